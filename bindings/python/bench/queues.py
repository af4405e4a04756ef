"""Measures the empty jobs per second that a shared processor finishes, on one member with a disk.

python bench/queues.py [--rounds 3] [--jobs 20000]
"""

from __future__ import annotations

import argparse
import asyncio
import statistics
import tempfile
import time
from collections.abc import Callable
from typing import Final, TypeAlias

import libring

Handler: TypeAlias = Callable[[libring.Batch], object]

BATCH: Final = 1000
WORKERS: Final = 64


async def in_task(_: libring.Batch) -> None:
    pass


def on_thread(_: libring.Batch) -> None:
    pass


async def measure(node: libring.Node, name: str, handler: Handler, jobs: int) -> float:
    """Returns the rate from the start of the processor until its last ack."""
    for first in range(0, jobs, BATCH):
        await node.topic(name).commit_all([bytes(100)] * min(BATCH, jobs - first))
    begin = time.perf_counter()
    async with node.processor(name, handler, source=name, shared=True, concurrency=WORKERS):
        await node.wait_for_procs(name)
        return jobs / (time.perf_counter() - begin)


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="measurements of each handler")
    parser.add_argument("--jobs", type=int, default=20_000, help="jobs in one measurement")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as data:
        async with libring.open(data=data) as node:
            for handler in (in_task, on_thread):
                names = [f"{handler.__name__}-{round}" for round in range(args.rounds)]
                rates = [await measure(node, name, handler, args.jobs) for name in names]
                print(f"{handler.__name__:10} {statistics.median(rates):10,.0f} jobs/s")


if __name__ == "__main__":
    asyncio.run(main())
