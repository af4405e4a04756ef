"""`libring.simulation`: faults, replay, reports, and what it refuses."""

from __future__ import annotations

import asyncio
import gc
import os
import random
import re
import runpy
import subprocess
import sys
import threading
import time
import weakref
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

import libring
import libring.sync
from libring.simulation import Sim, SimulationError, simulate


def copy(batch: libring.Batch) -> bytes:
    return batch.logs[0].body


async def work(join: list[str]) -> None:
    """Takes a lock, writes a key and commits a job, again and again, while it processes jobs."""
    while True:
        with suppress(libring.RingError):
            async with (
                libring.open(client=True, join=join) as node,
                node.processor("copy", copy, source="in", to="out"),
            ):
                while True:
                    async with node.lock("turn"):
                        await node.partition("counts").increment("turns")
                        await node.topic("in").commit("job")
                    await asyncio.sleep(random.random() * 2)
        await asyncio.sleep(1)


def digests(**options: Any) -> list[int]:
    """The digest of each run of two workers under chaos."""
    found = []

    async def scenario(sim: Sim) -> None:
        join = sim.cluster(3, shards=1)
        for name in "ab":
            sim.host(name, lambda: work(join))
        await sim.chaos(30)
        await asyncio.sleep(15)
        async with libring.open(client=True, join=join) as node:
            assert await node.topic("out").length() > 0
        found.append(sim.digest())

    simulate(scenario, **options)
    return found


def failure_of(main: Callable[[], Awaitable[object]]) -> str:
    async def scenario(sim: Sim) -> None:
        sim.host("a", main)
        await asyncio.sleep(5)

    with pytest.raises(SimulationError) as raised:
        simulate(scenario)
    assert 'on host "a"' in str(raised.value)
    return str(raised.value)


def test_a_seed_replays_in_this_process_and_in_another() -> None:
    _, *series = digests(seeds=3)
    assert len(set(series)) == 3
    program = "import test_simulation as it; print(it.digests(seed=3)[0])"
    command = [sys.executable, "-c", program]
    output = subprocess.run(command, cwd=Path(__file__).parent, capture_output=True, check=True)
    assert int(output.stdout) == series[2]


@pytest.mark.parametrize("fault", ["crash", "power_cut"])
def test_a_crashed_host_runs_no_finally_block_and_releases_nothing(fault: str) -> None:
    async def scenario(sim: Sim) -> None:
        join = sim.cluster(3, shards=1)
        steps = []

        async def hold() -> None:
            try:
                async with libring.open(client=True, join=join) as node, node.lock("door"):
                    steps.append("held")
                    await asyncio.Event().wait()
            finally:
                steps.append("finally")

        sim.host("a", hold)
        await asyncio.sleep(2)
        getattr(sim, fault)("a")
        async with libring.open(client=True, join=join) as node, node.lock("door", wait=30):
            assert 8 < sim.now() < 14
        assert steps == ["held"]
        sim.restart("a")
        await asyncio.sleep(20)
        assert steps == ["held", "held"]

    simulate(scenario)


@pytest.mark.parametrize(("fault", "is_kept"), [("stall", True), ("pause", False)])
def test_a_stall_keeps_a_lease_and_a_pause_loses_it(fault: str, is_kept: bool) -> None:
    async def scenario(sim: Sim) -> None:
        join = sim.cluster(3, shards=1)
        seen = []

        async def hold() -> None:
            async with libring.open(client=True, join=join) as node:
                lease = await node.lock("door").acquire()
                await asyncio.sleep(5)
                seen.append((sim.now(), lease.left > 0))

        sim.host("a", hold)
        await asyncio.sleep(2)
        getattr(sim, fault)("a", 30)
        await asyncio.sleep(40)
        assert seen == [(32, is_kept)]

    simulate(scenario)


def test_a_node_on_another_host_suffers_its_faults() -> None:
    async def scenario(sim: Sim) -> None:
        join = sim.cluster(3, shards=2)
        sim.zone("east", ["m1", "m2", "m3"])
        node = await sim.on("a", lambda: libring.open(client=True, join=join))
        await asyncio.sleep(5)
        assert (node.name, {member.zone for member in node.members()}) == ("a:1", {"east"})
        sim.partition("a", "east")
        with pytest.raises(libring.RingError):
            await node.partition("fruit").get("apple")
        sim.heal()
        await node.partition("fruit").put("apple", "red", timeout=30)
        sim.crash("a")
        with pytest.raises(libring.RingError):
            await node.partition("fruit").get("apple")
        await node.close()

    simulate(scenario)


def test_clocks_are_virtual_inside_and_real_outside() -> None:
    start, real = datetime(2031, 5, 1, tzinfo=UTC), time.time()

    async def read_real() -> float:
        await asyncio.get_running_loop().getaddrinfo("127.0.0.1", 0)
        return time.time()

    async def scenario(sim: Sim) -> None:
        async def step() -> None:
            sim.step_clock("a", -5)
            assert time.time() == start.timestamp() + 3595

        await asyncio.sleep(3600)
        assert (time.monotonic(), time.time()) == (3600, start.timestamp() + 3600)
        assert real <= await sim.outside(read_real) < real + 600
        assert await asyncio.to_thread(threading.get_ident) == threading.get_ident()
        assert sim.now() == 3600
        sim.host("a", step)
        while sim.now() < 3600.01:
            await asyncio.sleep(0)

    simulate(scenario, start=start)
    assert time.time() < real + 600 and gc.isenabled()


def test_a_failure_names_its_seed_its_line_and_its_command() -> None:
    async def scenario(sim: Sim) -> None:
        await asyncio.sleep(1.5)
        assert sim.seed != 3, "no apples"

    with pytest.raises(SimulationError) as raised:
        simulate(scenario, seeds=5)
    report = str(raised.value)
    assert raised.value.seed == 3
    for text in ["at 1.500 s", "assert sim.seed != 3", "no apples", "RING_SEED=3", "::test_a_fail"]:
        assert text in report
    assert Path(report.rpartition("timeline: ")[2]).exists()


def test_real_io_and_threads_fail_the_run_even_if_the_error_is_caught() -> None:
    async def connect() -> None:
        with suppress(Exception):
            await asyncio.open_connection("127.0.0.1", 1)

    async def call_from_thread() -> None:
        loop = asyncio.get_running_loop()
        thread = threading.Thread(target=loop.call_soon_threadsafe, args=(print,))
        thread.start()
        thread.join()
        await asyncio.sleep(1)

    async def block() -> None:
        libring.sync.open(memory=True)

    async def use_processes() -> None:
        async with libring.open(memory=True) as node:
            await node.processor("copy", copy, source="in", processes=True)

    async def back_up() -> None:
        async with libring.open() as node:
            await node.backup("never.backup")

    assert "create_connection(): real sockets" in failure_of(connect)
    assert "subprocess_exec(): real" in failure_of(lambda: asyncio.create_subprocess_exec("true"))
    assert "another thread has called" in failure_of(call_from_thread)
    assert "libring.sync needs real threads" in failure_of(block)
    assert "`processes` are not simulated" in failure_of(use_processes)
    assert "simulat" in failure_of(back_up)
    assert not os.path.exists("ring-data")


def test_an_unseeded_sleep_is_reported_as_nondeterministic() -> None:
    lengths = iter([1, 2])
    assert "is not deterministic" in failure_of(lambda: asyncio.sleep(next(lengths)))


def test_an_exit_in_any_task_ends_only_its_host(caplog: pytest.LogCaptureFixture) -> None:
    async def leave(code: int) -> None:
        sys.exit(code)

    async def idle() -> None:
        async with asyncio.TaskGroup():
            await asyncio.Event().wait()

    async def scenario(sim: Sim) -> None:
        sim.host("a", lambda: asyncio.gather(leave(0), idle()))
        sim.host("b", lambda: asyncio.gather(idle()))
        kept.append(asyncio.create_task(asyncio.wait_for(idle(), 1)))
        await asyncio.sleep(2)

    async def check() -> None:
        raise AssertionError("no apples")

    async def check_in_background() -> None:
        kept.append(asyncio.create_task(check()))
        await asyncio.sleep(60)

    kept: list[object] = []
    assert "no apples" in failure_of(check_in_background)
    simulate(scenario)
    assert "never retrieved, on host 'scenario'" in caplog.text
    assert "SystemExit: 3" in failure_of(lambda: asyncio.gather(leave(3)))


def test_cancelling_chaos_ends_its_faults() -> None:
    async def scenario(sim: Sim) -> None:
        async def main() -> None:
            starts.append(sim.now())
            await asyncio.Event().wait()

        starts: list[float] = []
        sim.host("a", main)
        with suppress(TimeoutError):
            await asyncio.wait_for(sim.chaos(300), 100)
        await asyncio.sleep(200)
        assert 0 < starts[-1] < 101

    simulate(scenario)


def test_a_scenario_can_skip_its_test() -> None:
    async def scenario(sim: Sim) -> None:
        pytest.skip("no apples")

    with pytest.raises(pytest.skip.Exception, match="no apples"):
        simulate(scenario)


def test_log_lines_name_their_time_and_host(caplog: pytest.LogCaptureFixture) -> None:
    async def scenario(sim: Sim) -> None:
        await asyncio.sleep(2)
        node = await sim.on("a", lambda: libring.open(memory=True))
        await node.close()

    with caplog.at_level("INFO"):
        simulate(scenario)
    assert re.search(r"2\.0\d\d s on a:1: started", caplog.text)


def test_wrong_arguments_are_explained() -> None:
    async def scenario(sim: Sim) -> None:
        with pytest.raises(libring.InvalidArgument, match='"m9"'):
            sim.crash("m9")
        with pytest.raises(TypeError, match="lambda"):
            sim.host("a", asyncio.sleep(1))  # type: ignore[arg-type]
        with pytest.raises(TypeError, match="listen: not an option of a cluster"):
            sim.cluster(3, listen="127.0.0.1:1")
        with pytest.raises(RuntimeError, match="its own event loops"):
            simulate(scenario)

    simulate(scenario)
    with pytest.raises(SimulationError, match="limit of virtual time"):
        simulate(lambda _: asyncio.Event().wait(), limit=60)


@pytest.mark.parametrize("name", ["kv", "pipeline"])
def test_an_example_runs_unchanged(name: str) -> None:
    main = runpy.run_path(str(Path(__file__).parent.parent / "examples" / f"{name}.py"))["main"]
    simulate(lambda _: main(), seeds=3)


def test_runs_leave_no_descriptor_and_no_thread() -> None:
    async def scenario(sim: Sim) -> None:
        join = sim.cluster(1, shards=1)
        sim.host("a", lambda: work(join))
        await asyncio.sleep(2)
        sim.restart("a")
        await asyncio.sleep(2)

    def count() -> int:
        return sum(
            len(os.listdir(path)) for path in ["/dev/fd", "/proc/self/task"] if Path(path).exists()
        )

    gc.collect()
    before = count()
    simulate(scenario, seeds=20)
    assert count() <= before


def test_a_run_that_has_ended_is_freed_with_its_nodes() -> None:
    nodes: list[weakref.ref[libring.Node]] = []

    async def scenario(sim: Sim) -> None:
        node = await libring.open(client=True, join=sim.cluster(1))
        nodes.append(weakref.ref(node))
        asyncio.get_running_loop().set_exception_handler(lambda *_: node)

    simulate(scenario, seeds=2)
    gc.collect()
    assert [node() for node in nodes] == [None] * 3
