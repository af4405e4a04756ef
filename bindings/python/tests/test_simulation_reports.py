"""The report of a failing seed, and the ways to end a simulation early."""

from __future__ import annotations

import asyncio
import logging
import os
import re
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from helpers import run_python

from libring.simulation import Sim, SimulationError, simulate


def test_a_report_has_only_its_own_frames_and_log_lines(caplog: pytest.LogCaptureFixture) -> None:
    def check(seed: int) -> None:
        log.warning("seed %d", seed)
        assert seed != 3

    async def scenario(sim: Sim) -> None:
        await asyncio.to_thread(check, sim.seed)

    log = logging.getLogger("shop")
    log.warning("seed none")
    with pytest.raises(SimulationError) as raised:
        simulate(scenario, seeds=5, threads=True)
    assert re.findall(r", in (\w+)", str(raised.value)) == ["scenario", "check"]
    assert re.findall(r"seed (\w+)", caplog.text) == ["none", "3"]


@pytest.mark.parametrize(
    "runner", ["pytest", "python -m unittest", "python -m unittest discover", "python test_shop.py"]
)
def test_the_replay_command_runs_one_test_and_one_seed(runner: str, tmp_path: Path) -> None:
    def run(command: str) -> str:
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        variables = {**os.environ, "PATH": path, "PYTEST_CURRENT_TEST": ""}
        ended = subprocess.run(command, shell=True, cwd=tests, env=variables, capture_output=True)
        return (ended.stdout + ended.stderr).decode()

    tests = tmp_path / "tests"
    tests.mkdir()
    (tmp_path / "pytest.ini").touch()
    (tests / "test_shop.py").write_text("""if True:
        import logging, unittest
        from libring.simulation import simulate

        async def scenario(sim):
            logging.getLogger("shop").warning("logged by seed %d", sim.seed)
            assert sim.seed != 3

        class Shop(unittest.TestCase):
            def test_orders(self):
                simulate(scenario, seeds=5)

            def test_other(self):
                self.fail("the other test")

        if __name__ == "__main__":
            unittest.main()
    """)
    report = run(runner)
    assert re.findall(r"logged by seed (\d)", report) == ["3"]
    replay = run(re.findall("replay: (.*)", report)[0])
    assert "seed 3 failed" in replay and "the other test" not in replay


def test_the_limit_shows_where_the_scenario_waits() -> None:
    def wait_for_payment() -> None:
        threading.Event().wait()

    async def wait_for_order() -> None:
        await asyncio.to_thread(wait_for_payment)

    async def scenario(sim: Sim) -> None:
        await wait_for_order()

    with pytest.raises(SimulationError, match="the scenario waits at:") as raised:
        simulate(scenario, limit=60, threads=True)
    functions = re.findall(r", in (\w+)", str(raised.value))
    assert functions == ["scenario", "wait_for_order", "wait_for_payment"]


def test_the_limit_names_a_real_thread() -> None:
    async def scenario(sim: Sim) -> None:
        threading.Thread().start()
        await asyncio.Event().wait()

    with pytest.raises(SimulationError, match=r"has started a thread.*threads=True"):
        simulate(scenario, limit=60)


@pytest.mark.parametrize(
    "work",
    [
        "asyncio.Event().wait()",
        "asyncio.gather(swallow(), asyncio.Event().wait())",
        "asyncio.to_thread(read_clock)",
        "asyncio.to_thread(select.select, [], [], [])",
    ],
)
def test_a_signal_ends_the_whole_series(work: str) -> None:
    ended = run_python(f"""if True:
        import asyncio, contextlib, select, signal, time
        from libring.simulation import simulate

        def time_out(*_):
            raise TimeoutError

        def read_clock():
            while True:
                time.sleep(time.time() % 1)

        async def swallow():
            with contextlib.suppress(TimeoutError):
                time.sleep(60)

        async def scenario(sim):
            print("started")
            sim.cluster(1, shards=1)
            signal.setitimer(signal.ITIMER_REAL, 0.2)
            await {work}

        signal.signal(signal.SIGALRM, time_out)
        try:
            simulate(scenario, seeds=5, threads=True, limit=10**8)
        except TimeoutError:
            simulate(lambda _: asyncio.to_thread(time.sleep, 1), threads=True)
            print(signal.getsignal(signal.SIGALRM) is time_out)
    """)
    assert (ended.stdout, ended.stderr) == ("started\nTrue\n", "")
