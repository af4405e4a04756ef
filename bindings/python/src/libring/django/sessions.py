"""A session engine for Django, on the `RingCache` that `SESSION_CACHE_ALIAS` names."""

from __future__ import annotations

import logging
import time
from typing import Any, Final

from asgiref.sync import sync_to_async
from django.contrib.sessions.backends import cache as cache_sessions
from django.contrib.sessions.backends.base import CreateError, UpdateError
from django.core.cache.backends.base import BaseCache

from libring import RingError
from libring._adapters import expiry_of, to_expiry, to_seconds
from libring.django.cache import RingCache, create, rewrite

__all__ = ["SessionStore"]


class SessionStore(cache_sessions.SessionStore):
    """Differs from Django's cache sessions in three ways, if its cache is a `RingCache`:

    1. An outage raises a `libring.RingError`, and does not end the session.
    2. A save is atomic, so it never restores a session that another request has deleted.
    3. A save of unchanged data writes nothing, until a tenth of the lifetime has passed.
    """

    _cache: BaseCache
    _session_key: str | None
    _stored: bytes | None = None  # the data, as it was last loaded or saved
    _outage: tuple[RingError, float] | None = None  # a failed load, and when to try again

    def load(self) -> dict[str, Any]:
        """Returns the stored data. A session that is absent or cannot be decoded is empty."""
        if not isinstance(cache := self._cache, RingCache):
            return super().load()
        if (stored := self._fetch(cache)) is not None:
            try:
                data: dict[str, Any] = cache._decode(stored)
                # Equal data may have several encodings, so `stored` would not do.
                self._stored = cache._encode(data)
                return data
            except Exception as error:
                logger = logging.getLogger("django.contrib.sessions")
                logger.warning("a session cannot be decoded, and ends: %r", error)
        self._session_key = None
        return {}

    def save(self, must_create: bool = False) -> None:
        """Stores the data. Raises `UpdateError` if the session has ended since it was loaded."""
        if not isinstance(cache := self._cache, RingCache) or self.session_key is None:
            return super().save(must_create)
        key = cache.make_key(self.cache_key)
        if must_create:
            # Unlike `add`, this raises for a session that is too large.
            data = cache._encode(self._get_session(no_load=True))  # type: ignore[attr-defined]
            if not create(cache._partition, key, data, cache._seconds(self.get_expiry_age())):
                raise CreateError
            self._stored = data
            return
        data, lifetime = cache._encode(dict(self.items())), self.get_expiry_age()
        is_changed = data != self._stored
        if not is_changed and is_recent(cache, key, lifetime):
            return
        # Unchanged data must not replace what a concurrent request has saved.
        changed = data if is_changed else None
        if not rewrite(cache._partition, key, changed, cache._seconds(lifetime)):
            raise UpdateError
        self._stored = data

    async def aload(self) -> dict[str, Any]:
        return await sync_to_async(self.load)()

    async def asave(self, must_create: bool = False) -> None:
        await sync_to_async(self.save)(must_create)

    def _validate_session_key(self, key: str | None) -> bool:
        """A cookie may be longer than a key of a partition."""
        is_valid = super()._validate_session_key(key)  # type: ignore[misc]
        return bool(is_valid) and len(key or "") <= SESSION_KEY_MAX

    def _fetch(self, cache: RingCache) -> bytes | None:
        # After a failure, the middleware and the error report each load the session again. The
        # request would wait for a timeout each time.
        if self._outage is not None and time.monotonic() < self._outage[1]:
            raise self._outage[0]
        try:
            found = cache._partition.get(cache.make_key(self.cache_key))
        except RingError as error:
            self._outage = error, time.monotonic() + OUTAGE_PAUSE
            raise
        return None if found is None else found.value


def is_recent(cache: RingCache, key: str, lifetime: int) -> bool:
    """Whether the key exists, and less than a tenth of this lifetime has passed."""
    ttl, now = cache._partition.ttl(key), time.time()
    seconds = to_expiry(now + to_seconds(lifetime, "the session's lifetime")) - now
    # Django rounds the time until a fixed date down to seconds.
    return ttl is not None and 0.9 * seconds < expiry_of(ttl, now) - now <= seconds + 1


SESSION_KEY_MAX: Final = 200  # characters; Django generates 32
OUTAGE_PAUSE: Final = 1  # seconds
