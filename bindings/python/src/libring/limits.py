"""Storages for the package `limits`, and so for Flask-Limiter and SlowAPI.

Importing this module registers the URIs `libring://` and `async+libring://`.

A window is timed by its key's TTL, and so by the shard. A moving or sliding window stores times,
which start from the clock of its first hit. They also determine the time at which the key expires,
so that time minus the remaining TTL is the window's present, whatever the clock of the reader.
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
    expiry_in,
    expiry_of,
    opened,
    select_node,
    to_amount,
    to_seconds,
)
from libring._errors import RingError
from libring._native.values import to_text
from libring._startup import start_with_server
from libring.sync import Node, Partition

__all__ = ["AsyncRingStorage", "RingStorage"]

Admit: TypeAlias = Callable[[bytes, float], bytes | None]
"""From a window and its time, the window with one more hit. None rejects the hit."""
End: TypeAlias = Callable[[bytes, float], float]
"""From a window and its length, the window's time at which its key expires."""


class RingStorage(
    storage.Storage, storage.MovingWindowSupport, storage.SlidingWindowCounterSupport
):
    """Stores rate limits in a partition, under keys that begin with `key_prefix`.

    `uri` names the node, or `options` holds `node` or the options of `libring.open`. The node opens
    at its first use in each process, and a member with a port when its server starts. An outage
    raises a `libring.RingError`, or with `wrap_exceptions` a `limits.errors.StorageError`.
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
        if uri:
            options = {"url": uri.strip().removeprefix("async+"), **options}
        try:
            to_text(partition, "partition")
            self._handle = select_node(options)
        except (TypeError, ValueError) as error:
            raise ConfigurationError(f"libring: {error}") from None
        self._name = partition
        self.key_prefix = key_prefix

    @property
    def node(self) -> Node:
        """This process's node, which it opens if necessary. Do not close it."""
        return opened(self._handle)

    @property
    def base_exceptions(self) -> type[Exception]:
        return RingError

    def incr(self, key: str, expiry: int, amount: int = 1) -> int:
        """Counts a hit in a fixed window, which begins at its first hit. Returns the count."""
        seconds, amount = to_seconds(expiry, "expiry"), to_amount(amount)
        return self._partition.increment(self._key(FIXED, key), amount, **expiry_in(seconds))

    def get(self, key: str) -> int:
        """Returns the count of a fixed window."""
        found = self._partition.get(self._key(FIXED, key))
        return 0 if found is None else int(found.value)

    def get_expiry(self, key: str) -> float:
        """Returns the end of a fixed window, in seconds since 1970."""
        ttl = self._partition.ttl(self._key(FIXED, key))
        return time.time() if ttl is None else expiry_of(ttl, time.time())

    def acquire_entry(self, key: str, limit: int, expiry: int, amount: int = 1) -> bool:
        """Records a hit in a moving window, unless it would exceed the limit."""
        seconds, amount = to_seconds(expiry, "expiry"), to_amount(amount)

        def admit(stored: bytes, now: float) -> bytes | None:
            hits = hits_since(stored, now - seconds)
            if sum(cost for _, cost in hits) + amount > to_amount(limit):
                return None
            # A new TTL counts from its commit, so the window's time loses the delay of that write.
            # A last entry without a cost lets the hits until its time keep the TTL.
            last = moving_end(stored, 0)
            hits += [(now, amount), (last if now <= last else now + RENEWAL_INTERVAL, 0)]
            return b"".join(HIT.pack(*hit) for hit in hits)

        return self._acquire(self._key(MOVING, key), seconds, moving_end, admit)

    def get_moving_window(self, key: str, limit: int, expiry: int) -> tuple[float, int]:
        """Returns the time of the oldest hit in a moving window, and the count."""
        seconds = to_seconds(expiry, "expiry")
        stored, _, now = self._read_window(self._key(MOVING, key), seconds, moving_end)
        hits = hits_since(stored, now - seconds)
        age = now - min((at for at, _ in hits), default=now)
        return time.time() - age, sum(cost for _, cost in hits)

    def acquire_sliding_window_entry(
        self, key: str, limit: int, expiry: int, amount: int = 1
    ) -> bool:
        """Counts a hit in a sliding window, unless the weighted count would exceed the limit."""
        seconds, amount = to_seconds(expiry, "expiry"), to_amount(amount)

        def admit(stored: bytes, now: float) -> bytes | None:
            end, previous, current = counters_at(stored, now, seconds)
            weight = min(1, (end - now) / seconds)
            if math.floor(previous * weight) + current + amount > to_amount(limit):
                return None
            return COUNTERS.pack(end, previous, current + amount)

        return self._acquire(self._key(SLIDING, key), seconds, sliding_end, admit)

    def get_sliding_window(self, key: str, expiry: int) -> tuple[int, float, int, float]:
        """Returns the previous count and its remaining seconds, and the same of the current one."""
        seconds = to_seconds(expiry, "expiry")
        stored, _, now = self._read_window(self._key(SLIDING, key), seconds, sliding_end)
        end, previous, current = counters_at(stored, now, seconds)
        if not previous and not current:
            return 0, 0.0, 0, 0.0
        return previous, end - now if previous else 0.0, current, end + seconds - now

    def clear(self, key: str) -> None:
        """Resets one limit."""
        self._partition.batch({self._key(kind, key): None for kind in KINDS})

    def clear_sliding_window(self, key: str, expiry: int) -> None:
        """Resets one sliding window."""
        self._partition.delete(self._key(SLIDING, key))

    def reset(self) -> int:
        """Resets all limits with this `key_prefix`. Returns the number of removed keys."""
        # Another storage's prefix may begin with this one, as "shop:api" does with "shop".
        return sum(self._partition.delete_range(prefix=self._key(kind, "")) for kind in KINDS)

    def check(self) -> bool:
        """Returns whether the partition can be read within the timeout."""
        try:
            self._partition.get(self._key(FIXED, ""))
        except RingError:
            return False
        return True

    @property
    def _partition(self) -> Partition:
        return self.node.partition(self._name)

    def _key(self, kind: str, key: str) -> str:
        """Each strategy has its own keys, so a deployment can change the strategy."""
        return f"{self.key_prefix}:{kind}:{key}"

    def _read_window(self, key: str, seconds: float, end: End) -> Window:
        partition, retries = self._partition, attempts(self.node, "a read of a window")
        found = partition.get(key)
        while found is not None:
            next(retries)
            before, ttl = end(found.value, seconds), partition.ttl(key)
            # A write between the reads may have renewed the TTL, which then has another end.
            found = partition.get(key)
            if found and ttl and end(found.value, seconds) == before:
                return Window(*found, time.time() if ttl.left is None else before - ttl.left)
        return Window(b"", 0, time.time())

    def _acquire(self, key: str, seconds: float, end: End, admit: Admit) -> bool:
        partition, retries = self._partition, attempts(self.node, "a hit")
        while True:
            next(retries)
            stored, revision, now = self._read_window(key, seconds, end)
            if (window := admit(stored, now)) is None:
                return False
            until = end(window, seconds)
            is_kept = stored and end(stored, seconds) == until
            expiry: dict[str, Any] = {"keep_ttl": True} if is_kept else expiry_in(until - now)
            if partition.compare_and_set(key, window, revision=revision, **expiry):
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


class Window(NamedTuple):
    """A moving or a sliding window, as it was read."""

    stored: bytes
    revision: int
    now: float
    """The window's own time."""


class Counters(NamedTuple):
    """A sliding window counter."""

    end: float
    """When the current window ends."""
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
    return [(at, cost) for at, cost in HIT.iter_unpack(stored) if cost and at >= start]


def moving_end(stored: bytes, expiry: float) -> float:
    latest: float = max((at for at, _ in HIT.iter_unpack(stored)), default=0)
    return latest + expiry


def sliding_end(stored: bytes, expiry: float) -> float:
    return Counters(*COUNTERS.unpack(stored)).end + expiry


FIXED: Final = "fixed"
MOVING: Final = "moving"
SLIDING: Final = "sliding"
KINDS: Final = (FIXED, MOVING, SLIDING)
RENEWAL_INTERVAL: Final = 1  # seconds
# The stored forms: a moving window is a sequence of times and costs.
HIT: Final = struct.Struct("<dq")
COUNTERS: Final = struct.Struct("<dqq")

start_with_server()
