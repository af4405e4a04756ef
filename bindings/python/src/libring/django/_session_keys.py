"""Recognizes sessions among the keys of a cache, because Django's engines use its plain methods."""

from __future__ import annotations

from collections.abc import Iterator

from django.conf import settings
from django.contrib.sessions.backends.base import SessionBase
from django.contrib.sessions.backends.cache import SessionStore

from libring.django._cache_settings import CacheSettings


class SessionKeys:
    """The keys of all imported session engines, before `KEY_FUNCTION` is applied."""

    def __init__(self, location: str) -> None:
        self._has_database: dict[str, bool] = {}  # by prefix
        for engine in {SessionStore, *subclasses(SessionBase)}:
            if not hasattr(engine, "cache_key"):
                continue
            # Without a known prefix, any key in the cache of the sessions may be one.
            if (prefix := prefix_of(engine)) or location == location_of_sessions():
                others = self._has_database.get(prefix, True)
                self._has_database[prefix] = others and hasattr(engine, "get_model_class")
        self._prefixes = tuple(self._has_database)

    def __contains__(self, key: object) -> bool:
        return isinstance(key, str) and key.startswith(self._prefixes)

    def is_copy(self, key: str) -> bool:
        """Whether a database has this session too, as with the engine `cached_db`."""
        return self._has_database[max(filter(key.startswith, self._prefixes), key=len)]


def subclasses(base: type[object]) -> Iterator[type]:
    for subclass in base.__subclasses__():
        yield subclass
        yield from subclasses(subclass)


def prefix_of(engine: type) -> str:
    """The prefix of an engine's keys. It is empty if the engine computes them in its own way."""
    owner = next(it for it in engine.__mro__ if "cache_key" in vars(it))
    prefix = getattr(engine, "cache_key_prefix", None)
    is_constant = owner.__module__.startswith("django.contrib.sessions.")
    return prefix if is_constant and isinstance(prefix, str) else ""


def location_of_sessions() -> object:
    return CacheSettings.of(settings.CACHES.get(settings.SESSION_CACHE_ALIAS, {})).partition
