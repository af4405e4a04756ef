"""Compares Celery and Channels on a shared member with both on Redis, in alternating rounds.

python bench/brokers.py [--rounds 3] [--tasks 2000] [--death-wait 15]

It needs redis-server, and the packages celery[redis], channels and channels-redis.
"""

from __future__ import annotations

import argparse
import asyncio
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any, Final

from libring.channels import RingChannelLayer

CHECKOUT: Final = Path(__file__).resolve().parents[3]
sys.path += [str(CHECKOUT / "bench"), str(CHECKOUT / "bindings/python/tests")]

from celery_shop.workers import Shop, kill, open_shop, runs, until  # noqa: E402
from redis_server import HOST, redis_server  # noqa: E402


def send(shop: Shop, count: int, queue: str, has_results: bool) -> None:
    for number in range(count):
        shop.app.send_task("add", (number, 1), queue=queue, ignore_result=not has_results)


def finish(shop: Shop, queue: str) -> None:
    """Waits for a last task. Only the worker's other process can still be busy."""
    shop.app.send_task("add", (0, 0), queue=queue).get()


def flow(shop: Shop, count: int) -> float:
    start = time.perf_counter()
    send(shop, count, "celery", False)
    finish(shop, "celery")
    return count / (time.perf_counter() - start)


def backlog(shop: Shop, count: int, has_results: bool) -> float:
    first = shop.app.send_task("add", (0, 0), queue="backlog")
    send(shop, count, "backlog", has_results)
    shop.app.control.add_consumer("backlog", reply=True, limit=1)
    first.get()  # a worker on Redis takes up to 1 s to notice a further queue
    start = time.perf_counter()
    finish(shop, "backlog")
    rate = count / (time.perf_counter() - start)
    shop.app.control.cancel_consumer("backlog", reply=True, limit=1)
    return rate


def round_trip(shop: Shop, size: int) -> float:
    times = []
    for _ in range(200):
        start = time.perf_counter()
        shop.app.send_task("echo", ("x" * size,)).get()
        times.append(time.perf_counter() - start)
    return 1000 * statistics.median(times)


def delay_after_death(shop: Shop, wait: float) -> str:
    """Kills the first worker, which on libring hosts the member, while it runs a task."""
    shop.app.send_task("hang_once", (str(file := shop.folder / "runs"),))
    until(lambda: runs(file))
    shop.worker()
    kill(shop.processes[0])
    start = time.monotonic()
    until(lambda: len(runs(file)) > 1 or time.monotonic() > start + wait)
    return f"{time.monotonic() - start:.1f}" if len(runs(file)) > 1 else f"over {wait:g}"


async def group_send(layer: Any, sockets: int) -> float:
    """The milliseconds until all sockets of a process have a group's message."""
    channels = [await layer.new_channel() for _ in range(sockets)]
    for channel in channels:
        await layer.group_add("room", channel)
    times = []
    for _ in range(200 if sockets == 1 else 10):
        start = time.perf_counter()
        await asyncio.gather(*map(layer.receive, channels), layer.group_send("room", {"a": "b"}))
        times.append(time.perf_counter() - start)
    for channel in channels:
        await layer.group_discard("room", channel)
    return 1000 * statistics.median(times)


def time_layer(shop: Shop, sockets: int) -> float:
    url = shop.app.conf.broker_url
    redis_layer = import_module("channels_redis.core").RedisChannelLayer
    layer = (redis_layer if url.startswith("redis") else RingChannelLayer)(hosts=[url])
    return asyncio.run(group_send(layer, sockets))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--tasks", type=int, default=2000)
    parser.add_argument("--death-wait", type=float, default=15)
    given = parser.parse_args()
    rows: dict[str, Callable[[Shop], float]] = {
        "tasks a second, while one process sends them": partial(flow, count=given.tasks),
        "tasks a second, from a backlog": partial(backlog, count=given.tasks, has_results=False),
        "the same, with results": partial(backlog, count=given.tasks, has_results=True),
        "round trip of a task, ms": partial(round_trip, size=100),
        "the same, with 100 kB": partial(round_trip, size=100_000),
        "group message to 1 socket, ms": partial(time_layer, sockets=1),
        "group message to 1,000 sockets, ms": partial(time_layer, sockets=1000),
    }
    with ExitStack() as stack:
        shops = []
        for options in SYSTEMS.values():
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            url = f"libring://{folder}/ring"
            if options is not None:
                url = f"redis://{HOST}:{stack.enter_context(redis_server(*options))}"
            shops.append(stack.enter_context(open_shop(folder, url, task_acks_late=True)))
            shops[-1].worker()
        print(f"| | {' | '.join(SYSTEMS)} |\n|---|---|---|---|")
        for name, measure in rows.items():
            rounds = [[measure(shop) for shop in shops] for _ in range(given.rounds)]
            medians = map(statistics.median, zip(*rounds, strict=True))
            cells = (f"{it:,.0f}" if it >= 100 else f"{it:.1f}" for it in medians)
            print(f"| {name} | {' | '.join(cells)} |", flush=True)
        delays = (delay_after_death(shop, given.death_wait) for shop in shops)
        print(f"| seconds until a killed worker's task runs again | {' | '.join(delays)} |")


# The options of redis-server.
SYSTEMS: Final = {
    "libring": None,
    "Redis, default": (),
    "Redis, `appendfsync always`": ("--appendonly", "yes", "--appendfsync", "always"),
}

if __name__ == "__main__":
    main()
