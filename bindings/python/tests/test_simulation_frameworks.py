"""Web frameworks in a simulation, and lost responses."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import threading
from contextlib import suppress
from functools import partial
from pathlib import Path

import anyio
import pytest

import libring
from libring.simulation import Sim, SimulationError, simulate


@pytest.mark.parametrize("framework", ["fastapi", "flask", "django"])
def test_a_shop_runs_under_chaos_and_replays_elsewhere(framework: str, tmp_path: Path) -> None:
    def digests(**variables: str) -> list[str]:
        command = [sys.executable, str(Path(__file__).with_name("shops.py")), framework]
        variables = {**os.environ, **variables}
        ended = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True)
        assert ended.returncode == 0, ended.stderr
        return ended.stdout.split()

    first, repeated, second = digests(RING_SEEDS="2")
    assert first == repeated != second
    assert digests(RING_SEED="2") == [second, second]


def test_hosts_share_no_thread_of_anyio_with_each_other_or_the_real_world() -> None:
    async def find_thread() -> None:
        seen.add(await anyio.to_thread.run_sync(threading.current_thread))

    async def scenario(sim: Sim) -> None:
        await find_thread()
        sim.host("a", find_thread)
        await asyncio.sleep(1)

    seen: set[threading.Thread] = set()
    asyncio.run(find_thread())
    simulate(scenario)
    assert len(seen) == 5


def test_lost_responses_find_a_blind_retry() -> None:
    async def scenario(sim: Sim, *, deduplicates: bool) -> None:
        async with libring.open(client=True, join=sim.cluster(1, shards=1)) as node:
            orders = node.topic("orders")
            sim.lose_responses("scenario", 0.2)
            pending = list("abcde")
            while pending:
                with suppress(libring.OutcomeUnknown):
                    await orders.commit(pending[-1], dedupe=pending[-1] if deduplicates else None)
                    pending.pop()
            assert await orders.length() == 5, "an order was stored twice"

    with pytest.raises(SimulationError, match="AssertionError: an order was stored twice"):
        simulate(partial(scenario, deduplicates=False), seeds=5)
    simulate(partial(scenario, deduplicates=True), seeds=5)


def test_wrong_arguments_are_explained() -> None:
    async def scenario(sim: Sim) -> None:
        with pytest.raises(libring.InvalidArgument, match='"m9"'):
            sim.lose_responses("m9", 0.5)
        with pytest.raises(libring.InvalidArgument, match="probability"):
            sim.lose_responses("scenario", 30)
        with pytest.raises(TypeError, match="probability: expected a number"):
            sim.lose_responses("scenario", "half")  # type: ignore[arg-type]

    simulate(scenario)
    with pytest.raises(TypeError, match="threads: expected True or False"):
        simulate(scenario, threads=4)  # type: ignore[arg-type]
