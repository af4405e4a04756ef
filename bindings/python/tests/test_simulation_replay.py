"""Ids, dates and order in a simulation, and where they stay real."""

from __future__ import annotations

import asyncio
import concurrent.futures
import importlib
import os
import secrets
import sys
import time
import uuid
from asyncio import as_completed
from collections.abc import Awaitable, Callable
from datetime import UTC, date, datetime
from pathlib import Path
from typing import Any

import anyio
import pytest
import time_machine
from helpers import run_python

import libring
from libring.simulation import Sim, SimulationError, simulate


def results(scenario: Callable[[Sim], Awaitable[object]], **options: Any) -> list[Any]:
    """The result of each run. The first seed has two."""
    found = []

    async def keep(sim: Sim) -> None:
        found.append(await scenario(sim))

    simulate(keep, **options)
    return found


def test_ids_repeat_with_their_seed_only_on_request() -> None:
    async def scenario(sim: Sim) -> object:
        return uuid.uuid4(), secrets.randbelow(2**64), await asyncio.to_thread(secrets.token_hex)

    first, repeated, second = results(scenario, seeds=2, entropy=True, threads=True)
    assert first == repeated and set(first).isdisjoint(second)
    first, repeated = results(scenario)
    assert set(first).isdisjoint(repeated)


def test_entropy_stays_real_outside_of_hosts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def draw() -> bytes:
        return os.urandom(16)

    async def scenario(sim: Sim) -> Callable[[int], bytes]:
        drawn.append(await sim.outside(draw))
        with concurrent.futures.ThreadPoolExecutor() as foreign:
            drawn.append(foreign.submit(os.urandom, 16).result())
        drawn.append(importlib.import_module("signing").KEY)
        del sys.modules["signing"]
        return os.urandom

    drawn: list[bytes] = []
    real = os.urandom
    (tmp_path / "signing.py").write_text("import os\nKEY = os.urandom(16)")
    monkeypatch.syspath_prepend(tmp_path)
    for captured in results(scenario, entropy=True):
        drawn.append(captured(16))
    assert len(set(drawn)) == 8
    assert os.urandom is real


def test_entropy_stays_real_in_a_forked_child() -> None:
    program = """if True:
        import os
        from libring.simulation import simulate

        async def scenario(sim):
            if os.fork() == 0:
                print(os.urandom(16).hex(), os.getpid(), flush=True)
                os._exit(0)
            os.wait()

        simulate(scenario, entropy=True, threads=True)
    """
    ended = run_python(program, warnings="ignore::DeprecationWarning")
    assert (len(set(ended.stdout.split())), ended.stderr) == (4, "")


def test_every_clock_is_virtual_with_dates() -> None:
    def check() -> None:
        time.sleep(60)
        assert captured(UTC) == datetime(2001, 6, 15, 0, 1, tzinfo=UTC)
        assert date.today().year == time.gmtime().tm_year == time.localtime().tm_year == 2001
        assert time.ctime()[-4:] == time.asctime()[-4:] == time.strftime("%Y") == "2001"
        assert time.clock_gettime(time.CLOCK_REALTIME) == time.time()
        assert time.clock_gettime(time.CLOCK_MONOTONIC) == 60

    async def read() -> datetime:
        return datetime.now(UTC)

    async def scenario(sim: Sim) -> None:
        await asyncio.to_thread(check)
        assert await sim.outside(read) >= before

    captured = datetime.now
    before = captured(UTC)
    simulate(scenario, start=datetime(2001, 6, 15, tzinfo=UTC), dates=True, threads=True)
    assert captured(UTC) >= before
    with time_machine.travel(0, tick=False):
        assert results(lambda _: read(), dates=True)[0].year == 1970


def test_dates_name_their_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "time_machine", None)
    with pytest.raises(ImportError, match=r"libring\[simulation\]"):
        simulate(lambda _: asyncio.sleep(1), dates=True)


def test_real_ids_and_dates_may_be_stored() -> None:
    async def scenario(sim: Sim) -> None:
        async with libring.open(client=True, join=sim.cluster(1, shards=1)) as node:
            await node.partition("orders").put(str(uuid.uuid4()), str(datetime.now()))

    simulate(scenario)


def test_a_report_of_nondeterminism_names_the_missing_options() -> None:
    lengths = iter([1, 2])
    with pytest.raises(SimulationError, match=r"entropy=True.*dates=True") as raised:
        simulate(lambda _: asyncio.sleep(next(lengths)), threads=True)
    assert "threads=True" not in str(raised.value)


def test_as_completed_starts_in_the_order_given() -> None:
    async def scenario(sim: Sim) -> None:
        calls = [asyncio.sleep(0, number) for number in range(50)]
        assert [await done for done in as_completed(calls)] == list(range(50))

    simulate(scenario)


def test_sets_of_cancel_scopes_and_futures_have_one_order() -> None:
    async def scenario(sim: Sim) -> list[int]:
        async def wait(number: int) -> None:
            try:
                with anyio.CancelScope() as scope:
                    kept.append(scope)
                    await anyio.sleep_forever()
            finally:
                order.append(number)

        order: list[int] = []
        async with anyio.create_task_group() as group:
            for number in range(50):
                group.start_soon(wait, number)
            await anyio.sleep(1)
            group.cancel_scope.cancel()
        futures = [concurrent.futures.Future[None]() for _ in range(50)]
        kept.append(futures)
        return order + [futures.index(future) for future in set(futures)]

    kept: list[object] = []  # so that the second run has other addresses
    first, repeated = results(scenario)
    assert first == repeated
