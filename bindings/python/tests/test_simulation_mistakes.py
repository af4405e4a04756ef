"""Common mistakes in a first simulation, and how they are explained."""

from __future__ import annotations

import asyncio
import select
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient

import libring
import libring.sync
from libring.simulation import Sim, SimulationError, simulate


def open_and_close() -> None:
    libring.sync.open(memory=True, shards=1).close()


@pytest.mark.parametrize("retried", [libring.RingError, Exception])
def test_a_test_client_without_threads_opens_no_real_node(retried: type[Exception]) -> None:
    @asynccontextmanager
    async def lifespan(_: FastAPI) -> AsyncIterator[None]:
        async with libring.open(client=True, join=[f"127.0.0.1:{server.getsockname()[1]}"]):
            yield

    def serve() -> None:
        with suppress(retried), TestClient(FastAPI(lifespan=lifespan)):
            pass
        time.sleep(0.01)
        retries.append(1)

    async def scenario(sim: Sim) -> None:
        sim.host("a", lambda: asyncio.to_thread(serve))
        await asyncio.sleep(1)

    retries: list[int] = []
    with socket.create_server(("127.0.0.1", 0)) as server:
        with pytest.raises(
            SimulationError, match=r'"a": a real thread.*threads=True.*\n.*lifespan'
        ):
            simulate(scenario)
        assert not select.select([server], [], [], 0)[0]
    assert not retries


def test_an_ignored_open_on_a_nested_thread_fails_the_run() -> None:
    def in_thread(work: Callable[[], None]) -> None:
        with ThreadPoolExecutor() as pool:
            pool.submit(work)

    async def scenario(sim: Sim) -> None:
        in_thread(lambda: in_thread(open_and_close))

    with pytest.raises(SimulationError, match=r"^seed 1 failed.*a real thread"):
        simulate(scenario)


def test_a_real_thread_does_other_work_and_opens_nodes_outside() -> None:
    async def scenario(sim: Sim) -> None:
        assert pool.submit(abs, -1).result() == 1
        await sim.outside(lambda: asyncio.wrap_future(pool.submit(open_and_close)))

    with ThreadPoolExecutor(1) as pool:
        simulate(scenario)
        pool.submit(open_and_close).result()


def test_a_shared_node_names_both_hosts() -> None:
    async def scenario(sim: Sim) -> None:
        async with libring.open(memory=True, shards=1) as node:
            sim.host("b", lambda: node.partition("fruit").get("apple"))
            await asyncio.sleep(1)

    with pytest.raises(SimulationError, match=r'opened on host "scenario".*host "b".*app factory'):
        simulate(scenario)


def test_chaos_must_be_awaited_or_run_as_a_task() -> None:
    async def forget(sim: Sim) -> None:
        sim.chaos(5)  # type: ignore[unused-coroutine]

    async def use_tasks(sim: Sim) -> None:
        tasks = [asyncio.create_task(sim.chaos(5)) for _ in range(2)]
        tasks[0].cancel()

    with pytest.raises(SimulationError, match=r"must await `sim\.chaos`"):
        simulate(forget)
    simulate(use_tasks)


def test_long_sleeps_on_a_hosts_loop_name_their_line(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(sim: Sim) -> None:
        for _ in range(5):
            time.sleep(0.001)

    notices: list[str] = []
    monkeypatch.setattr("libring.simulation._process.STUCK_AFTER", 0.002)
    monkeypatch.setattr("libring.simulation._process.print_uncaptured", notices.append)
    simulate(scenario, threads=True)
    notice, _ = notices
    assert "asyncio.to_thread" in notice and "time.sleep(0.001)" in notice


def test_other_ids_in_a_second_run_suggest_entropy() -> None:
    async def scenario(sim: Sim) -> None:
        async with libring.open(client=True, join=sim.cluster(1, shards=1)) as node:
            await node.partition("orders").put("last", uuid.uuid4().hex)
        raise AssertionError

    with pytest.raises(SimulationError, match=r"(?s)sent other contents.*`entropy=True`"):
        simulate(scenario)


@pytest.mark.parametrize("runner", [[], ["-m", "pytest"]])
def test_ctrl_c_shows_the_seed_the_time_and_the_wait(runner: list[str], tmp_path: Path) -> None:
    (tmp_path / "test_stuck.py").write_text("""if True:
        import asyncio, signal
        from libring.simulation import simulate

        async def scenario(sim):
            asyncio.get_running_loop().call_later(90, signal.raise_signal, signal.SIGINT)
            await asyncio.Event().wait()

        def test_stuck():
            signal.signal(signal.SIGINT, signal.default_int_handler)
            simulate(scenario, seed=7)

        if __name__ == "__main__":
            test_stuck()
    """)
    command = [sys.executable, *runner, "test_stuck.py"]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)
    output = ended.stdout + ended.stderr
    assert "seed 7 was stopped at 90.000 s of virtual time\nthe scenario waits at:" in output
    assert "await asyncio.Event().wait()" in output
