"""The Python calls of run.py, which describes them: calls.py INTERFACE PLACE SIZE SECONDS."""

from __future__ import annotations

import asyncio
import itertools
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, Final

import libring
import libring.sync

INTERFACE, PLACE = sys.argv[1:3]
SIZE: Final = int(sys.argv[3])
SECONDS: Final = float(sys.argv[4])
VALUE: Final = b"x" * SIZE
TEXT: Final = VALUE.decode()
KEYS: Final = [f"k{number}" for number in range(20)]


def batches(name: str) -> Iterator[range]:
    """Yields the numbers of the calls to make, and prints their time. A third is a warm-up."""
    starts = itertools.count(0, len(KEYS))
    for seconds in (SECONDS / 2, SECONDS):
        began, count = time.perf_counter(), 0
        while time.perf_counter() - began < seconds:
            yield range(start := next(starts), start + len(KEYS))
            count += len(KEYS)
    print(f"{name}\t{(time.perf_counter() - began) * 1e6 / count}")


def measure(calls: dict[str, Callable[[int], object]]) -> None:
    for name, call in calls.items():
        for batch in batches(name):
            for number in batch:
                call(number)


def common_calls(node: Any) -> dict[str, Callable[[int], Any]]:
    """The calls that are written in the same way in both APIs."""
    stored, written = node.partition(f"stored-{SIZE}"), node.partition("written")
    topic, queue = node.topic("topic"), node.queue("queue")
    return {
        "get, a hit": lambda n: stored.get(KEYS[n % 20]),
        "get, a miss": lambda n: stored.get(f"absent{n}"),
        "get_many of 20": lambda _: stored.get_many(KEYS),
        "scan of 20": lambda _: stored.scan().to_list(),
        "put": lambda n: written.put(KEYS[n % 20], VALUE),
        "increment": lambda _: written.increment("count"),
        "commit of a record": lambda _: topic.commit(VALUE),
        "add of a job": lambda _: queue.add(TEXT),
    }


async def with_asyncio() -> None:
    async def rewrite(number: int) -> None:
        async with node.transaction() as transaction:
            await transaction.get("written", KEYS[number % 20])
            transaction.put("written", KEYS[number % 20], VALUE)

    async def hold(_: int) -> None:
        await (await lock.acquire()).release()

    async with libring.open(data=PLACE, shared=True) as node:
        lock = node.lock("lock")
        calls: dict[str, Callable[[int], Awaitable[object]]] = common_calls(node)
        for name, call in (calls | {"transaction": rewrite, "lock and release": hold}).items():
            for batch in batches(name):
                for number in batch:
                    await call(number)


def with_sync() -> None:
    def rewrite(number: int) -> None:
        with node.transaction() as transaction:
            transaction.get("written", KEYS[number % 20])
            transaction.put("written", KEYS[number % 20], VALUE)

    with libring.sync.open(data=PLACE, shared=True) as node:
        lock = node.lock("lock")
        others = {"transaction": rewrite, "lock and release": lambda _: lock.acquire().release()}
        measure(common_calls(node) | others)


def with_django(settings: dict[str, object]) -> None:
    from django.conf import settings as django_settings
    from django.core.cache import caches

    django_settings.configure(CACHES={"default": settings})
    cache = caches["default"]
    cache.set_many({**dict.fromkeys(KEYS, TEXT), "count": 0})
    calls: dict[str, Callable[[int], object]] = {
        "get, a hit": lambda n: cache.get(KEYS[n % 20]),
        "get, a miss": lambda n: cache.get(f"absent{n}"),
        "get_many of 20": lambda _: cache.get_many(KEYS),
        "put": lambda n: cache.set(KEYS[n % 20], TEXT),
        "increment": lambda _: cache.incr("count"),
    }
    measure(calls)


if INTERFACE == "asyncio":
    asyncio.run(with_asyncio())
elif INTERFACE == "sync":
    with_sync()
elif INTERFACE == "django":
    options = {"data": PLACE, "shared": True}
    with_django({"BACKEND": "libring.django.cache.RingCache", "OPTIONS": options})
else:
    with_django({"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": PLACE})
