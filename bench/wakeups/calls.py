"""The Python program of run.py, which describes it: calls.py API ROLE PLACE CALLERS."""

from __future__ import annotations

import asyncio
import os
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

import libring
import libring.sync

API, ROLE, PLACE = sys.argv[1:4]
CALLERS: Final = int(sys.argv[4])
KEYS: Final = 1000
VALUE: Final = b"x" * 256
BODY: Final = b"x" * 64


def options_of_role() -> dict[str, Any]:
    secret = {"secret": it} if (it := os.environ.get("RING_SECRET")) else {}
    if ROLE.startswith("client"):
        return {"client": True, "join": PLACE, **secret}
    if ROLE == "responder":
        return {"memory": True, "listen": PLACE, **secret}
    return {"data": PLACE, "shared": True, **secret}


def call_of_role(node: libring.Node | libring.sync.Node) -> Callable[[int], Any]:
    partition = node.partition("bench")
    if ROLE.endswith("request"):
        return lambda _: node.request("key", "echo", BODY)
    if ROLE.endswith("miss"):
        return lambda n: partition.get(f"absent{n}")
    return lambda n: partition.put(f"k{n % KEYS}", VALUE)


async def with_asyncio() -> None:
    async def echo(request: libring.Request) -> bytes:
        return request.body

    async def caller(numbers: Iterator[int]) -> None:
        for number in numbers:
            await call(number)

    counts = asyncio.StreamReader()
    loop = asyncio.get_running_loop()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(counts), sys.stdin)
    async with libring.open(**options_of_role()) as node:
        if ROLE == "responder":
            node.handle("echo", echo)
        call, end = call_of_role(node), 0
        print("ready", flush=True)
        async for count in counts:
            began, numbers = time.perf_counter(), iter(range(end, end := end + int(count)))
            await asyncio.gather(*(caller(numbers) for _ in range(CALLERS)))
            print(time.perf_counter() - began, flush=True)


def with_sync() -> None:
    def caller(numbers: range) -> None:
        for number in numbers:
            call(number)

    # The pool keeps its threads, so that run.py can read their counts.
    with libring.sync.open(**options_of_role()) as node, ThreadPoolExecutor(CALLERS) as pool:
        if ROLE == "responder":
            node.handle("echo", lambda request: request.body)
        call, end = call_of_role(node), 0
        print("ready", flush=True)
        for count in sys.stdin:
            began, numbers = time.perf_counter(), range(end, end := end + int(count))
            list(pool.map(caller, (numbers[first::CALLERS] for first in range(CALLERS))))
            print(time.perf_counter() - began, flush=True)


if API == "asyncio":
    asyncio.run(with_asyncio())
else:
    with_sync()
