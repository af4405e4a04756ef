"""A cache backend for Django, with the conventions of its `RedisCache`."""

from __future__ import annotations

import pickle
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from typing import Any, Final, TypeVar

from asgiref.sync import sync_to_async
from django.core.cache.backends.base import DEFAULT_TIMEOUT, MEMCACHE_MAX_KEY_LENGTH, BaseCache
from django.core.cache.backends.redis import RedisSerializer
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import import_string
from django.views.decorators.debug import sensitive_variables

import libring.sync
from libring._adapters import (
    BATCH_KEYS_MAX,
    PAST,
    lifetime_in,
    opened,
    read_many,
    select_node,
    set_lifetime,
    to_amount,
    to_seconds,
)
from libring._native.lookup import cached_get
from libring._native.reports import logger
from libring._native.simulated import processes
from libring._native.values import to_count, to_flag
from libring._url import FORMS
from libring.django._cache_settings import CacheSettings, conflict_over
from libring.django._outages import TIMEOUTS, outages
from libring.django._session_keys import SessionKeys
from libring.sync import Partition

__all__ = ["RingCache"]

T = TypeVar("T")


class RingCache(BaseCache):
    """Stores a cache in a partition, by default "django-cache".

    `LOCATION` is the URL of a node, or the partition's name. `OPTIONS` holds `node`, `url` or the
    options of `libring.open`, and optionally these:

    - `partition`: the partition's name, if `LOCATION` is a URL.
    - `max_bytes`: the budget of the entries with a timeout, by default 256 MiB. Beyond it, the
      oldest are evicted, but never a session. None turns eviction off.
    - `IGNORE_EXCEPTIONS`: an outage is a miss, and does not raise a `libring.RingError`.
    - `serializer`: the default one unpickles what any writer has stored.

    As in Memcached, a value that is too large is not cached, nor is an evictable one for which the
    disk has no room. Two aliases may share a partition only if both name it, and their budgets do
    not differ.
    """

    @sensitive_variables()  # keeps the secret out of Django's error reports
    def __init__(self, location: str, params: dict[str, Any]) -> None:
        super().__init__(params)
        given = CacheSettings(location, params)
        # At the first call it would be too late: Django's engine `cache` takes an error of a `get`
        # for a logout. Django's system checks also create each cache.
        if conflict := conflict_over(given.partition, RingCache):
            params.pop("OPTIONS", None)  # an error report shows the variables of Django's frame
            raise ImproperlyConfigured(f"RingCache: {conflict}")
        self._options = given.node
        self._location = given.partition
        self._setting = "LOCATION or OPTIONS" if given.has_url else "OPTIONS"
        self._max_bytes = given.max_bytes
        self._ignores_outages = given.ignores_outages
        serializer = given.serializer or RedisSerializer
        if isinstance(serializer, str):
            serializer = import_string(serializer)
        self._serializer = serializer() if callable(serializer) else serializer
        self._is_pickled = type(self._serializer) is RedisSerializer
        self._last_read: libring.Partition | None = None

    @property
    @sensitive_variables()  # keeps the secret out of Django's error reports
    def node(self) -> libring.sync.Node:
        """This process's node, which it opens if necessary. Do not close it."""
        return opened(self._handle)

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        """Returns the key's value, or `default` if there is no such key."""
        name = self.make_and_validate_key(key, version)
        # A new handle would take longer than a hit in the read cache. The last one misses if its
        # node has closed or belongs to a parent process, but must not serve a simulated process.
        if (last := self._last_read) is not None and not processes:
            data = cached_get(last._address, last._name, name, None)
            if data is not NotImplemented:
                return default if data is None else self._decode(data)

        def read() -> libring.Value | None:
            partition = self._partition
            self._last_read = None if processes else partition._inner
            return partition.get(name)

        found = self._call([key], read)
        return default if found is None else self._decode(found.value)

    def validate_key(self, key: Any) -> None:
        """Warns of a key that Memcached would refuse. Django's own check is slow."""
        if len(key) > MEMCACHE_MAX_KEY_LENGTH or " " in key or not key.isprintable():
            super().validate_key(key)

    def has_key(self, key: Any, version: int | None = None) -> bool:
        """Returns whether the key exists, without transferring its value."""
        name = self.make_and_validate_key(key, version)
        return self._call([key], lambda: self._partition.ttl(name)) is not None

    def set(
        self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> None:
        """Sets a key for `timeout` seconds. With None it never expires, and 0 removes it."""
        name, data = self.make_and_validate_key(key, version), self._encode(value)
        seconds = self._seconds(timeout)

        def write() -> None:
            partition = self._partition_for(seconds, key in SessionKeys(self._location))
            if fits(partition, name, data):
                with suppress(*refusals_of(partition)):
                    partition.put(name, data, **lifetime_in(partition, seconds))
                    return
            partition.delete(name)  # the old value is stale

        self._call([key], write)

    def add(
        self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> bool:
        """Sets a key atomically if it does not exist. Returns whether it was set."""
        name, data = self.make_and_validate_key(key, version), self._encode(value)
        seconds = self._seconds(timeout)

        def write() -> bool:
            partition = self._partition_for(seconds, key in SessionKeys(self._location))
            if fits(partition, name, data):
                with suppress(*refusals_of(partition)):
                    return create(partition, name, data, seconds).swapped
            return False

        return self._call([key], write)

    def touch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        """Sets a key's expiry, and returns whether it exists. It undoes no concurrent change."""
        name, seconds = self.make_and_validate_key(key, version), self._seconds(timeout)

        def write() -> bool:
            partition = self._partition_for(seconds, key in SessionKeys(self._location))
            with suppress(*refusals_of(partition)):
                return set_lifetime(partition, name, seconds).swapped
            return False

        return self._call([key], write)

    def incr(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        """Adds to a 64-bit integer atomically. Raises `ValueError` if there is no such key."""
        name, amount = self.make_and_validate_key(key, version), to_amount(delta)

        def write() -> int:
            if (partition := self._partition).ttl(name) is None:
                raise ValueError(f"Key '{name}' not found.")
            # The expiry applies only if the key has just vanished, and then nothing is created. An
            # evictable key stays so, without a budget in this call.
            return partition.increment(name, amount, expires_at=PAST)

        return self._call([key], write)

    def delete(self, key: Any, version: int | None = None) -> bool:
        """Removes a key, and returns whether it existed."""
        name = self.make_and_validate_key(key, version)
        return self._call([key], lambda: self._partition.delete(name), is_deletion=True)

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        """Returns the values of those keys that exist."""
        given = {self.make_and_validate_key(key, version): key for key in keys}

        def read() -> dict[Any, bytes]:
            return {
                given[name]: found.value
                for batch in split(dict.fromkeys(given))
                for name, found in zip(batch, read_many(self._partition, list(batch)), strict=True)
                if found is not None
            }

        stored = self._call(given.values(), read) or {}
        return {key: self._decode(data) for key, data in stored.items()}

    def set_many(
        self, data: Mapping[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        """Sets keys in batches. Returns those that are not cached, or all in an ignored outage."""
        seconds = self._seconds(timeout)
        entries = [
            (key, self.make_and_validate_key(key, version), self._encode(value))
            for key, value in data.items()
        ]

        def write() -> list[Any]:
            uncached: list[str] = []
            sessions = SessionKeys(self._location)
            for is_session in (False, True):
                partition = self._partition_for(seconds, is_session)
                changes = {
                    name: encoded if fits(partition, name, encoded) else None
                    for key, name, encoded in entries
                    if (key in sessions) == is_session
                }
                for batch in split(changes):
                    uncached += write_batch(partition, batch, seconds)
            given = {name: key for key, name, _ in entries}
            return [given[name] for name in uncached]

        failed: list[Any] | None = self._call(data, write)
        return list(data) if failed is None else failed

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        """Removes keys in batches."""
        given = {self.make_and_validate_key(key, version): key for key in keys}

        def write() -> None:
            for batch in split(dict.fromkeys(given)):
                self._partition.batch(batch)

        self._call(given.values(), write, is_deletion=True)

    def clear(self) -> None:
        """Removes all keys of the partition, whatever their `KEY_PREFIX`. It is not atomic."""
        self._call([], lambda: self._partition.clear())

    # The inherited versions of these make a call for each key, and `aincr` would not be atomic.

    async def aincr(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        return await sync_to_async(self.incr)(key, delta, version)

    async def ahas_key(self, key: Any, version: int | None = None) -> bool:
        return await sync_to_async(self.has_key)(key, version)

    async def aget_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        return await sync_to_async(self.get_many)(keys, version)

    async def aset_many(
        self, data: Mapping[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        return await sync_to_async(self.set_many)(data, timeout, version)

    async def adelete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        await sync_to_async(self.delete_many)(keys, version)

    @cached_property
    @sensitive_variables()
    def _handle(self) -> libring.sync.Node:
        is_place = not isinstance(self._location, str) or "://" in self._location
        if is_place or (not self._options and "/" in self._location):
            raise ImproperlyConfigured(f"RingCache: LOCATION is a partition's name, or {FORMS}")
        if culling := self._options.keys() & {"MAX_ENTRIES", "CULL_FREQUENCY"}:
            remedy = "remove it, and set 'max_bytes' in OPTIONS"
            raise ImproperlyConfigured(f"RingCache: {min(culling)}: it evicts by size; {remedy}")
        if "MAX_BYTES" in self._options:
            raise ImproperlyConfigured("RingCache: MAX_BYTES: write 'max_bytes'")
        if foreign := [name for name in self._options if name.isupper()]:
            raise ImproperlyConfigured(f"RingCache: {foreign[0]}: an option for Redis; remove it")
        try:
            if self._max_bytes is not None:
                to_count(self._max_bytes, "max_bytes", least=BUDGET_MIN, most=2**63 - 1)
            to_flag(self._ignores_outages, "IGNORE_EXCEPTIONS")
            return select_node(self._options)
        except (TypeError, ValueError) as error:
            raise ImproperlyConfigured(f"RingCache: {self._setting}: {error}") from None

    @property
    def _partition(self) -> Partition:
        """A handle whose writes are not evictable."""
        return self.node.partition(self._location)

    def _partition_for(self, seconds: float | None, is_session: bool) -> Partition:
        """The handle for a write with this timeout."""
        is_evictable = not is_session and seconds is not None and seconds > 0
        max_bytes = self._max_bytes if is_evictable else None
        return self.node.partition(self._location, max_bytes=max_bytes)

    def _call(self, keys: Iterable[Any], work: Callable[[], T], is_deletion: bool = False) -> T:
        """Performs a call on these keys. As in django-redis, an ignored failure returns None."""
        if not self._ignores_outages:
            return work()
        place = self._handle, self._location
        if place in outages() and self._may_ignore(keys, is_deletion):
            return None  # type: ignore[return-value]
        try:
            return work()
        except (*TIMEOUTS, *UNAVAILABLE) as error:
            if not self._may_ignore(keys, is_deletion):
                raise
            if isinstance(error, TIMEOUTS):
                outages().begin(place, error)
            else:
                logger.warning('a call of the cache "%s" was ignored: %s', self._location, error)
            return None  # type: ignore[return-value]

    def _may_ignore(self, keys: Iterable[Any], is_deletion: bool) -> bool:
        """A session must not be lost, and even a copy of one must not outlive its logout."""
        sessions = SessionKeys(self._location)
        return all(not is_deletion and sessions.is_copy(key) for key in keys if key in sessions)

    def _encode(self, value: Any) -> bytes:
        data = self._serializer.dumps(value)
        return str(data).encode() if isinstance(data, (int, str)) else bytes(data)

    def _decode(self, data: bytes) -> Any:
        if self._is_pickled and data.startswith(pickle.PROTO):  # it would first try `int`, slowly
            return pickle.loads(data)
        return self._serializer.loads(data)

    def _seconds(self, timeout: Any) -> float | None:
        if timeout is DEFAULT_TIMEOUT:
            timeout = self.default_timeout
        return None if timeout is None else to_seconds(timeout, "timeout")


def fits(partition: Partition, key: str, data: bytes) -> bool:
    """Whether a value is small enough. Logs a warning otherwise."""
    if len(data) > (most := partition._node._node._value_bytes):
        cause = f"{len(data)} bytes exceed the limit of {most} (limits.value_bytes)"
    elif partition.max_bytes and (size := len(key.encode()) + len(data)) > partition.max_bytes:
        cause = f"{size} bytes exceed the budget of {partition.max_bytes} (max_bytes)"
    else:
        return True
    logger.warning(NOT_CACHED, partition.name, cause)
    return False


def refusals_of(partition: Partition) -> tuple[type[libring.RingError], ...]:
    """The errors that only leave an entry uncached. A tight disk refuses evictable writes first."""
    return () if partition.max_bytes is None else (libring.DiskFull,)


def write_batch(
    partition: Partition, batch: dict[str, bytes | None], seconds: float | None
) -> list[str]:
    """Returns the keys that are not cached. Their old values are stale, and so are removed."""
    with suppress(*refusals_of(partition)):
        partition.batch(batch, **lifetime_in(partition, seconds))
        return [name for name, data in batch.items() if data is None]
    partition.batch(dict.fromkeys(batch))
    return list(batch)


def create(partition: Partition, key: str, data: bytes, seconds: float | None) -> libring.Compared:
    """Writes a key only if it does not exist."""
    return partition.compare_and_set(key, data, revision=0, **lifetime_in(partition, seconds))


def split(changes: Mapping[str, bytes | None]) -> Iterator[dict[str, bytes | None]]:
    """Splits changes into batches that are within the limits of one call."""
    batch: dict[str, bytes | None] = {}
    total = 0
    for key, value in changes.items():
        size = len(key.encode()) + len(value or b"")
        if batch and (len(batch) == BATCH_KEYS_MAX or total + size > BATCH_BYTES_MAX):
            yield batch
            batch, total = {}, 0
        batch[key] = value
        total += size
    if batch:
        yield batch


BUDGET_MIN: Final = 1024  # what the smallest entry counts as
# The errors besides timeouts that `IGNORE_EXCEPTIONS` covers. Others are faults of the program.
UNAVAILABLE: Final = (
    libring.DirectoryLost,
    libring.DiskFull,
    libring.Locked,
    libring.RingBusy,
    libring.RingHalted,
)
NOT_CACHED: Final = 'a value was not cached in "%s": %s'
BATCH_BYTES_MAX: Final = 4 << 20
