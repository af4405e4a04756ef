"""Storages for the package `limits`, and so for Flask-Limiter and SlowAPI.

Importing this module registers the URIs `libring://` and `async+libring://`.
"""

from __future__ import annotations

import asyncio
import math
import struct
import time
from collections.abc import Callable
from importlib.util import find_spec
from typing import Any, Final, NamedTuple, TypeAlias

if find_spec("limits") is None:
    raise ImportError("libring.limits needs limits 5 or later: pip install limits")

from limits import storage
from limits.aio import storage as aio
from limits.errors import ConfigurationError

from libring._adapters import (
    attempts,
    expiry_of,
    opened,
    select_node,
    to_amount,
    to_expiry,
    to_seconds,
)
from libring._errors import RingError
from libring._native.values import to_text
from libring.sync import Node, Partition

__all__ = ["AsyncRingStorage", "RingStorage"]

Admit: TypeAlias = Callable[[bytes, float], tuple[bytes, float] | None]
"""From a window and the time, the window with one more hit, and its expiry. None rejects it."""


class RingStorage(
    storage.Storage, storage.MovingWindowSupport, storage.SlidingWindowCounterSupport
):
    """Stores rate limits in a partition, under keys that begin with `key_prefix`.

    `options` holds `node`, or the options of `libring.open`. The node opens at its first use in
    each process. An outage raises a `libring.RingError`, or with `wrap_exceptions` a
    `limits.errors.StorageError`.
    """

    STORAGE_SCHEME = ["libring"]

    def __init__(
        self,
        uri: str | None = None,
        wrap_exceptions: bool = False,
        *,
        partition: str = "limits",
        key_prefix: str = "LIMITS",
        **options: Any,
    ) -> None:
        super().__init__(uri, wrap_exceptions=wrap_exceptions)
        if uri and uri.partition("://")[2]:
            remedy = "give `data`, `join` and others as the storage's options"
            raise ConfigurationError(f"libring: the URI must end after ://; {remedy}")
        try:
            to_text(partition, "partition")
            self._handle = select_node(options)
        except (TypeError, ValueError) as error:
            raise ConfigurationError(f"libring: {error}") from None
        self._name = partition
        self.key_prefix = key_prefix

    @property
    def node(self) -> Node:
        """This process's node, which opens at its first use. Do not close it."""
        return opened(self._handle)

    @property
    def base_exceptions(self) -> type[Exception]:
        return RingError

    def incr(self, key: str, expiry: int, amount: int = 1) -> int:
        """Counts a hit in a fixed window, which begins at its first hit. Returns the count."""
        seconds, amount = to_seconds(expiry, "expiry"), to_amount(amount)
        partition, retries = self._partition, attempts(self.node, "a hit")
        while True:
            next(retries)
            end = to_expiry(time.time() + seconds)
            count = partition.increment(self._key(FIXED, key), amount, expires_at=end)
            # Calls that have waited through a failover may each create a window that has already
            # ended. All of them would be its first hit.
            if count != amount or time.time() < end:
                return count

    def get(self, key: str) -> int:
        """Returns the count of a fixed window."""
        return int(self._read(FIXED, key) or 0)

    def get_expiry(self, key: str) -> float:
        """Returns the end of a fixed window, in seconds since 1970."""
        ttl = self._partition.ttl(self._key(FIXED, key))
        return time.time() if ttl is None else expiry_of(ttl, time.time())

    def acquire_entry(self, key: str, limit: int, expiry: int, amount: int = 1) -> bool:
        """Records a hit in a moving window, unless it would exceed the limit."""
        seconds, amount = to_seconds(expiry, "expiry"), to_amount(amount)

        def admit(stored: bytes, now: float) -> tuple[bytes, float] | None:
            hits = hits_since(stored, now - seconds)
            if sum(cost for _, cost in hits) + amount > to_amount(limit):
                return None
            if amount:
                hits.append((now, amount))
            end = max((at for at, _ in hits), default=now) + seconds
            return b"".join(HIT.pack(*hit) for hit in hits), end

        return self._acquire(MOVING, key, admit)

    def get_moving_window(self, key: str, limit: int, expiry: int) -> tuple[float, int]:
        """Returns the time of the oldest hit in a moving window, and the count."""
        stored, now = self._read(MOVING, key), time.time()
        hits = hits_since(stored, now - to_seconds(expiry, "expiry"))
        return min((at for at, _ in hits), default=now), sum(cost for _, cost in hits)

    def acquire_sliding_window_entry(
        self, key: str, limit: int, expiry: int, amount: int = 1
    ) -> bool:
        """Counts a hit in a sliding window, unless the weighted count would exceed the limit."""
        seconds, amount = to_seconds(expiry, "expiry"), to_amount(amount)

        def admit(stored: bytes, now: float) -> tuple[bytes, float] | None:
            end, previous, current = counters_at(stored, now, seconds)
            weight = min(1, (end - now) / seconds)
            if math.floor(previous * weight) + current + amount > to_amount(limit):
                return None
            return COUNTERS.pack(end, previous, current + amount), end + seconds

        return self._acquire(SLIDING, key, admit)

    def get_sliding_window(self, key: str, expiry: int) -> tuple[int, float, int, float]:
        """Returns the previous count and its remaining seconds, and the same of the current one."""
        stored, now = self._read(SLIDING, key), time.time()
        seconds = to_seconds(expiry, "expiry")
        end, previous, current = counters_at(stored, now, seconds)
        if not previous and not current:
            return 0, 0.0, 0, 0.0
        return previous, end - now if previous else 0.0, current, end + seconds - now

    def clear(self, key: str) -> None:
        """Resets one limit."""
        self._partition.batch({self._key(kind, key): None for kind in (FIXED, MOVING, SLIDING)})

    def clear_sliding_window(self, key: str, expiry: int) -> None:
        """Resets one sliding window."""
        self._partition.delete(self._key(SLIDING, key))

    def reset(self) -> int:
        """Resets all limits with this `key_prefix`. Returns the number of removed keys."""
        return self._partition.delete_range(prefix=f"{self.key_prefix}:")

    def check(self) -> bool:
        """Returns whether the partition can be read within the timeout."""
        try:
            self._read(FIXED, "")
        except RingError:
            return False
        return True

    @property
    def _partition(self) -> Partition:
        return self.node.partition(self._name)

    def _key(self, kind: str, key: str) -> str:
        """Each strategy has its own keys, so a deployment can change the strategy."""
        return f"{self.key_prefix}:{kind}:{key}"

    def _read(self, kind: str, key: str) -> bytes:
        found = self._partition.get(self._key(kind, key))
        return b"" if found is None else found.value

    def _acquire(self, kind: str, key: str, admit: Admit) -> bool:
        partition, key = self._partition, self._key(kind, key)
        retries = attempts(self.node, "a hit")
        while True:
            next(retries)
            stored, revision = partition.get(key) or (b"", 0)
            if (admitted := admit(stored, time.time())) is None:
                return False
            window, end = admitted[0], to_expiry(admitted[1])
            result = partition.compare_and_set(key, window, revision=revision, expires_at=end)
            if result.swapped and time.time() < end:  # as in `incr`
                return True


class AsyncRingStorage(aio.Storage, aio.MovingWindowSupport, aio.SlidingWindowCounterSupport):
    """`RingStorage` for the strategies of `limits.aio`. Its calls run on the loop's executor."""

    STORAGE_SCHEME = ["async+libring"]

    def __init__(
        self, uri: str | None = None, wrap_exceptions: bool = False, **options: Any
    ) -> None:
        super().__init__(uri, wrap_exceptions=wrap_exceptions)
        self._storage = RingStorage(uri, **options)

    @property
    def base_exceptions(self) -> type[Exception]:
        return RingError

    async def incr(self, key: str, expiry: int, amount: int = 1) -> int:
        return await asyncio.to_thread(self._storage.incr, key, expiry, amount)

    async def get(self, key: str) -> int:
        return await asyncio.to_thread(self._storage.get, key)

    async def get_expiry(self, key: str) -> float:
        return await asyncio.to_thread(self._storage.get_expiry, key)

    async def acquire_entry(self, key: str, limit: int, expiry: int, amount: int = 1) -> bool:
        return await asyncio.to_thread(self._storage.acquire_entry, key, limit, expiry, amount)

    async def get_moving_window(self, key: str, limit: int, expiry: int) -> tuple[float, int]:
        return await asyncio.to_thread(self._storage.get_moving_window, key, limit, expiry)

    async def acquire_sliding_window_entry(
        self, key: str, limit: int, expiry: int, amount: int = 1
    ) -> bool:
        acquire = self._storage.acquire_sliding_window_entry
        return await asyncio.to_thread(acquire, key, limit, expiry, amount)

    async def get_sliding_window(self, key: str, expiry: int) -> tuple[int, float, int, float]:
        return await asyncio.to_thread(self._storage.get_sliding_window, key, expiry)

    async def clear(self, key: str) -> None:
        await asyncio.to_thread(self._storage.clear, key)

    async def clear_sliding_window(self, key: str, expiry: int) -> None:
        await asyncio.to_thread(self._storage.clear_sliding_window, key, expiry)

    async def reset(self) -> int:
        return await asyncio.to_thread(self._storage.reset)

    async def check(self) -> bool:
        return await asyncio.to_thread(self._storage.check)


class Counters(NamedTuple):
    """A sliding window counter."""

    end: float
    """When the current window ends, in seconds since 1970."""
    previous: int
    current: int


def counters_at(stored: bytes, now: float, expiry: float) -> Counters:
    """Advances stored counters to `now`. As in Redis, a first hit begins the first window."""
    if stored:
        counters = Counters(*COUNTERS.unpack(stored))
        if now < counters.end:
            return counters
        if now < counters.end + expiry:
            return Counters(counters.end + expiry, counters.current, 0)
    return Counters(now + expiry, 0, 0)


def hits_since(stored: bytes, start: float) -> list[tuple[float, int]]:
    return [(at, cost) for at, cost in HIT.iter_unpack(stored) if at >= start]


FIXED: Final = "fixed"
MOVING: Final = "moving"
SLIDING: Final = "sliding"
# The stored forms: a moving window is a sequence of times and costs.
HIT: Final = struct.Struct("<dq")
COUNTERS: Final = struct.Struct("<dqq")
