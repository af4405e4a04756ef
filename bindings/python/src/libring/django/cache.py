"""A cache backend for Django, with the conventions of its `RedisCache`."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from typing import Any, Final

from asgiref.sync import sync_to_async
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache
from django.core.cache.backends.redis import RedisSerializer
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import import_string
from django.views.decorators.debug import sensitive_variables

import libring.sync
from libring._adapters import attempts, opened, select_node, to_amount, to_expiry, to_seconds
from libring._native.reports import logger

__all__ = ["RingCache"]


class RingCache(BaseCache):
    """Stores a cache in the partition `LOCATION`, by default "django-cache". It never evicts.

    `OPTIONS` holds `node`, or the options of `libring.open`, and optionally a `serializer`. The
    default one unpickles what any writer has stored. An outage raises a `libring.RingError`.
    As in Memcached, a value that is too large is not cached.
    """

    def __init__(self, location: str, params: dict[str, Any]) -> None:
        super().__init__(params)
        self._location = location or "django-cache"
        self._options = dict(params.get("OPTIONS", {}))
        serializer = self._options.pop("serializer", None) or RedisSerializer
        if isinstance(serializer, str):
            serializer = import_string(serializer)
        self._serializer = serializer() if callable(serializer) else serializer

    @property
    @sensitive_variables()  # keeps the secret out of Django's error reports
    def node(self) -> libring.sync.Node:
        """This process's node, which opens at its first use. Do not close it."""
        return opened(self._handle)

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        """Returns the key's value, or `default` if there is no such key."""
        found = self._partition.get(self.make_and_validate_key(key, version))
        return default if found is None else self._decode(found.value)

    def has_key(self, key: Any, version: int | None = None) -> bool:
        """Returns whether the key exists, without transferring its value."""
        return self._partition.ttl(self.make_and_validate_key(key, version)) is not None

    def set(
        self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> None:
        """Sets a key for `timeout` seconds. With None it never expires, and 0 removes it."""
        key = self.make_and_validate_key(key, version)
        node, data = self.node, self._encode(value)
        partition = node.partition(self._location)
        if self._fits(node, data):
            partition.put(key, data, expires_at=self._expiry(timeout))
        else:
            partition.delete(key)  # the old value is stale

    def add(
        self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> bool:
        """Sets a key atomically if it does not exist. Returns whether it was set."""
        key, data = self.make_and_validate_key(key, version), self._encode(value)
        return self._fits(self.node, data) and self._create(key, data, timeout)

    def touch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        """Sets a key's expiry, and returns whether it exists. It undoes no concurrent change."""
        return self._rewrite(self.make_and_validate_key(key, version), None, timeout)

    def incr(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        """Adds to a 64-bit integer atomically. Raises `ValueError` if there is no such key."""
        partition, key = self._partition, self.make_and_validate_key(key, version)
        if partition.ttl(key) is None:
            raise ValueError(f"Key '{key}' not found.")
        # The expiry applies only if the key has just vanished, and then nothing is created.
        return partition.increment(key, to_amount(delta), expires_at=PAST)

    def delete(self, key: Any, version: int | None = None) -> bool:
        """Removes a key, and returns whether it existed."""
        return self._partition.delete(self.make_and_validate_key(key, version))

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        """Returns the values of those keys that exist."""
        given = {self.make_and_validate_key(key, version): key for key in keys}
        return {
            given[key]: self._decode(found.value)
            for batch in split(dict.fromkeys(given))
            for key, found in zip(batch, self._read(list(batch)), strict=True)
            if found is not None
        }

    def set_many(
        self, data: Mapping[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        """Sets keys in batches. Returns those whose values are too large. Other failures raise."""
        changes: dict[str, bytes | None] = {}
        failed = []
        for given, value in data.items():
            key, encoded = self.make_and_validate_key(given, version), self._encode(value)
            changes[key] = encoded if self._fits(self.node, encoded) else None
            if changes[key] is None:
                failed.append(given)
        for batch in split(changes):
            self._partition.batch(batch, expires_at=self._expiry(timeout))
        return failed

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        """Removes keys in batches."""
        for batch in split({self.make_and_validate_key(key, version): None for key in keys}):
            self._partition.batch(batch)

    def clear(self) -> None:
        """Removes all keys of the partition, whatever their `KEY_PREFIX`. It is not atomic."""
        self._partition.clear()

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
    def _handle(self) -> libring.sync.Node:
        if not isinstance(self._location, str) or "://" in self._location:
            remedy = "give the addresses of members as 'join' in OPTIONS"
            raise ImproperlyConfigured(f"RingCache: LOCATION is a partition's name; {remedy}")
        if culling := self._options.keys() & {"MAX_ENTRIES", "CULL_FREQUENCY"}:
            remedy = "remove it, and bound the size with TIMEOUT"
            raise ImproperlyConfigured(f"RingCache: {min(culling)}: it never evicts; {remedy}")
        try:
            return select_node(self._options)
        except (TypeError, ValueError) as error:
            raise ImproperlyConfigured(f"RingCache: OPTIONS: {error}") from None

    @property
    def _partition(self) -> libring.sync.Partition:
        return self.node.partition(self._location)

    def _encode(self, value: Any) -> bytes:
        data = self._serializer.dumps(value)
        return str(data).encode() if isinstance(data, (int, str)) else bytes(data)

    def _decode(self, data: bytes) -> Any:
        return self._serializer.loads(data)

    def _expiry(self, timeout: Any) -> float | None:
        """A date, unlike a TTL, also passes while the cluster is stopped."""
        if timeout is DEFAULT_TIMEOUT:
            timeout = self.default_timeout
        if timeout is None:
            return None
        seconds = to_seconds(timeout, "timeout")
        return PAST if seconds <= 0 else to_expiry(time.time() + seconds)

    def _fits(self, node: libring.sync.Node, data: bytes) -> bool:
        """Whether a value is small enough. Logs a warning otherwise."""
        if len(data) <= (most := node._node._value_bytes):
            return True
        cause = f"{len(data)} bytes exceed the limit of {most} (limits.value_bytes)"
        logger.warning('a value was not cached in "%s": %s', self._location, cause)
        return False

    def _create(self, key: str, data: bytes, timeout: Any) -> bool:
        """Writes a key only if it does not exist, and returns whether it was written."""
        expiry = self._expiry(timeout)
        return self._partition.compare_and_set(key, data, revision=0, expires_at=expiry).swapped

    def _rewrite(self, key: str, data: bytes | None, timeout: Any) -> bool:
        """Writes a key only if it exists, and returns whether it does. None keeps its value."""
        partition = self._partition
        retries = attempts(self.node, f'a write to "{self._location}"')
        while True:
            next(retries)
            if (found := partition.get(key)) is None:
                return False
            value, expiry = found.value if data is None else data, self._expiry(timeout)
            if partition.compare_and_set(
                key, value, revision=found.revision, expires_at=expiry
            ).swapped:
                return True

    def _read(self, keys: list[str]) -> list[libring.Value | None]:
        try:
            return self._partition.get_many(keys)
        except libring.TooLarge:
            if (half := len(keys) // 2) == 0:
                raise
        return self._read(keys[:half]) + self._read(keys[half:])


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


PAST: Final = 0  # as `expires_at`
BATCH_KEYS_MAX: Final = 4096
BATCH_BYTES_MAX: Final = 4 << 20
