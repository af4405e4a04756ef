"""A session engine for Django, on the `RingCache` that `SESSION_CACHE_ALIAS` names."""

from __future__ import annotations

import logging
import time
from typing import Any, Final, NamedTuple

from asgiref.sync import sync_to_async
from django.contrib.sessions.backends import cache as cache_sessions
from django.contrib.sessions.backends.base import CreateError, UpdateError
from django.core.cache.backends.base import BaseCache

from libring import RingError, Value
from libring._adapters import expiry_of, rewrite, set_lifetime, to_expiry, to_seconds
from libring.django.cache import RingCache, create
from libring.sync import Partition

__all__ = ["SessionStore"]


class SessionStore(cache_sessions.SessionStore):
    """Differs from Django's cache sessions in four ways, if its cache is a `RingCache`:

    1. An outage raises a `libring.RingError`, and does not end the session.
    2. A save is atomic, so it never restores a session that another request has deleted.
    3. A save of unchanged data writes nothing, until a tenth of the lifetime has passed.
    4. Such a save leaves alone the data that another request has saved, and also its lifetime.
    """

    _cache: BaseCache
    _session_key: str | None
    _seen: Seen | None = None
    _outage: tuple[RingError, float] | None = None  # a failed load, and when to try again

    def load(self) -> dict[str, Any]:
        """Returns the stored data. A session that is absent or cannot be decoded is empty."""
        if not isinstance(cache := self._cache, RingCache):
            return super().load()
        if (stored := self._fetch(cache)) is not None:
            try:
                data: dict[str, Any] = cache._decode(stored.value)
                self._seen = Seen(cache._encode(data), stored)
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
            written = create(cache._partition, key, data, cache._seconds(self.get_expiry_age()))
            if not written:
                raise CreateError
        else:
            data, lifetime = cache._encode(dict(self.items())), self.get_expiry_age()
            if (seen := self._seen) is not None and data == seen.data:
                if not is_recent(cache, key, lifetime):
                    stored = extend(cache._partition, key, seen.stored, cache._seconds(lifetime))
                    self._seen = Seen(data, stored)
                return
            if not (written := rewrite(cache._partition, key, data, cache._seconds(lifetime))):
                raise UpdateError
        self._seen = Seen(data, Value(data, written.revision))

    async def aload(self) -> dict[str, Any]:
        return await sync_to_async(self.load)()

    async def asave(self, must_create: bool = False) -> None:
        await sync_to_async(self.save)(must_create)

    def _validate_session_key(self, key: str | None) -> bool:
        """A cookie may be longer than a key of a partition."""
        is_valid = super()._validate_session_key(key)  # type: ignore[misc]
        return bool(is_valid) and len(key or "") <= SESSION_KEY_MAX

    def _fetch(self, cache: RingCache) -> Value | None:
        # After a failure, the middleware and the error report each load the session again. The
        # request would wait for a timeout each time.
        if self._outage is not None and time.monotonic() < self._outage[1]:
            raise self._outage[0]
        try:
            return cache._partition.get(cache.make_key(self.cache_key))
        except RingError as error:
            self._outage = error, time.monotonic() + OUTAGE_PAUSE
            raise


class Seen(NamedTuple):
    """A session, as a request has last loaded or saved it."""

    data: bytes
    """In this process's encoding. Equal data may have several, so the stored one may differ."""
    stored: Value


def extend(partition: Partition, key: str, seen: Value, seconds: float | None) -> Value:
    """Sets the lifetime of a session that still has this value. Returns its new `seen`."""
    result = set_lifetime(partition, key, seconds, seen.revision)
    if not result and result.revision:
        # Another request may only have extended it. That must not end the extensions by a store
        # that lives long, as that of a WebSocket does.
        found = partition.get(key)
        if found is not None and found.value != seen.value:
            return seen
        result = set_lifetime(partition, key, seconds, (found or seen).revision)
    if result:
        return Value(seen.value, result.revision)
    if not result.revision:
        raise UpdateError
    return seen


def is_recent(cache: RingCache, key: str, lifetime: int) -> bool:
    """Whether the key exists, and less than a tenth of this lifetime has passed."""
    ttl, now = cache._partition.ttl(key), time.time()
    seconds = to_expiry(now + to_seconds(lifetime, "the session's lifetime")) - now
    # Django rounds the time until a fixed date down to seconds.
    return ttl is not None and 0.9 * seconds < expiry_of(ttl, now) - now <= seconds + 1


SESSION_KEY_MAX: Final = 200  # characters; Django generates 32
OUTAGE_PAUSE: Final = 1  # seconds
