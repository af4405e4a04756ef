"""What hosts share with the real process: imported clocks, signals, descriptors and children."""

from __future__ import annotations

import asyncio
import multiprocessing
import multiprocessing.connection
import os
import queue
import select
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from importlib import import_module
from multiprocessing.pool import ThreadPool
from typing import Any

import pytest
from helpers import run_python

from libring.simulation import Sim, SimulationError, simulate


def on_thread(work: Callable[[], object]) -> None:
    simulate(lambda _: asyncio.to_thread(work), threads=True, limit=600)


def run_after_import(program: str) -> None:
    ended = run_python(f"from libring.simulation import simulate\nif True:{program}")
    assert (ended.returncode, ended.stderr) == (0, "")


def receive_nothing() -> None:
    reader, writer = socket.socketpair()
    with reader, writer:
        reader.settimeout(0.004)
        reader.recv(1)


def test_functions_that_a_later_module_binds_are_simulated() -> None:
    run_after_import("""
        import asyncio, os, sched
        from os import getpid, urandom
        from time import *

        def check():
            events = sched.scheduler()
            events.enter(600, 0, int)
            events.run()
            assert monotonic() == perf_counter() == clock_gettime(CLOCK_MONOTONIC) == 600
            assert monotonic_ns() == perf_counter_ns() == clock_gettime_ns(CLOCK_MONOTONIC)
            assert time() == time_ns() / 1e9 == 1_767_225_600 + 600
            assert ctime() == asctime() == ctime(time())
            assert getpid() == os.getpid() != real_id
            drawn.add(urandom(16))

        drawn, real_id, before = set(), getpid(), time()
        simulate(lambda _: asyncio.to_thread(check), threads=True, entropy=True, dates=True)
        assert len(drawn) == 1 and getpid() == real_id and 0 < time() - before < 600
    """)


def test_replaced_functions_act_as_the_real_ones_outside_of_runs() -> None:
    run_after_import("""
        import copy, inspect, os, pickle, signal, time, time_machine
        from unittest.mock import patch

        class Cache:
            clock = time.time

        for function in (time.time, time.monotonic, os.getpid, os.urandom):
            assert pickle.loads(pickle.dumps(function)) is copy.deepcopy(function) is function
            assert inspect.isbuiltin(function)
        with time_machine.travel(7, tick=False):
            assert Cache().clock() == time.clock_gettime(time.CLOCK_REALTIME) == 7
        assert Cache().clock() > 7
        with patch("signal.signal", autospec=True), patch("time.time", autospec=True):
            signal.signal(0, time.time())
    """)


@pytest.mark.parametrize(
    "wait",
    [
        lambda: time.sleep(0.004),
        lambda: threading.Event().wait(0.004),
        lambda: select.select([], [], [], 0.004),
        lambda: queue.SimpleQueue().get(timeout=0.004),
        receive_nothing,
        lambda: None,
    ],
)
def test_a_deadline_of_a_bound_clock_passes_during_real_waits(wait: Callable[[], object]) -> None:
    async def scenario(sim: Sim) -> None:
        while monotonic() < 0.01:
            with suppress(queue.Empty, TimeoutError):
                wait()
        sim.note(str(monotonic()))
        await asyncio.sleep(1)
        assert monotonic() == 1

    monotonic = time.monotonic
    simulate(scenario)


def test_the_signal_handlers_of_a_thread_belong_to_its_process() -> None:
    def main() -> None:
        received: list[int] = []
        for number in (signal.SIGTERM, signal.SIGALRM):
            assert signal.signal(number, lambda it, _: received.append(it)) == before[number]
            assert signal.getsignal(number) != before[number]
        assert signal.set_wakeup_fd(-1) == -1
        signal.alarm(1000)
        signal.setitimer(signal.ITIMER_REAL, 1000)
        os.kill(os.getpid(), 0)
        os.kill(os.getpid(), signal.SIGTERM)
        signal.raise_signal(signal.SIGALRM)
        assert received == [signal.SIGTERM, signal.SIGALRM]

    before = {it: signal.getsignal(it) for it in (signal.SIGTERM, signal.SIGALRM)}
    on_thread(main)
    assert before == {it: signal.getsignal(it) for it in before}
    assert signal.alarm(0) == 0
    with pytest.raises(SimulationError, match=r"os\.kill\(\)"):
        on_thread(lambda: os.kill(os.getpid(), signal.SIGKILL))


@pytest.mark.parametrize("threads", [False, True])
def test_an_immediate_exit_ends_only_its_host(threads: bool) -> None:
    ended = run_python(f"""if True:
        from libring.simulation import simulate
        import asyncio, os

        async def main():
            await asyncio.to_thread(os._exit, status)
            raise AssertionError

        async def scenario(sim):
            sim.host("a", main)
            await asyncio.sleep(1)

        for status in (0, 3):
            simulate(scenario, threads={threads})
    """)
    assert 'on host "a": os._exit(3)' in ended.stderr


def test_queries_about_the_own_process_describe_the_real_one() -> None:
    def main() -> None:
        assert psutil.Process().pid == psutil.Process(os.getpid()).pid == real_id
        assert psutil.Process().memory_info().rss > 0
        assert os.getpgid(os.getpid()) == os.getpgid(0)

    psutil = import_module("psutil")
    real_id = os.getpid()
    on_thread(main)


def test_a_thread_pool_of_multiprocessing_is_simulated() -> None:
    def main() -> None:
        with ThreadPool(2) as pool:
            pool.map(time.sleep, [60] * 4)
            pool.close()
            pool.join()
        assert time.monotonic() == 120
        with ThreadPool(2) as pool, pytest.raises(multiprocessing.TimeoutError):
            pool.apply_async(time.sleep, [60]).get(1)

    simulate(lambda _: asyncio.to_thread(main), threads=True, seeds=5)


def test_process_pools_are_refused_by_name() -> None:
    with pytest.raises(SimulationError, match=r"multiprocessing\.Pool\(\)"):
        on_thread(lambda: multiprocessing.Pool(1))
    with ProcessPoolExecutor(1) as pool, pytest.raises(SimulationError, match=r"r\.submit\(\): "):
        on_thread(lambda: pool.submit(int))


def test_a_wait_for_a_child_takes_no_virtual_time() -> None:
    def main() -> None:
        subprocess.run(["sleep", "0.05"], timeout=60)
        with pytest.raises(subprocess.TimeoutExpired):
            subprocess.run(["sleep", "60"], timeout=0.05)
        child = multiprocessing.get_context("spawn").Process(target=signal.pause)
        child.start()
        child.join(0.05)
        child.kill()
        child.join()
        assert time.monotonic() == 0

    on_thread(main)


@pytest.mark.parametrize(
    ("call", "create", "wait"),
    [
        ("os.read", "socketpair", lambda end: os.read(end.fileno(), 1)),
        ("socket.recv", "socketpair", lambda end: end.recv(1)),
        ("select.select", "Pipe", lambda end: select.select([end], [], [])),
        ("Selector.select", "Pipe", lambda end: multiprocessing.connection.wait([end])),
        ("Connection.recv", "Pipe", lambda end: end.recv()),
    ],
)
def test_a_wait_on_a_pipe_between_threads_is_refused_by_name(
    call: str, create: str, wait: Callable[[Any], object], monkeypatch: pytest.MonkeyPatch
) -> None:
    def main() -> None:
        reader, writer = multiprocessing.Pipe(False) if create == "Pipe" else socket.socketpair()
        with reader, writer:
            wait(reader)

    monkeypatch.setattr("libring.simulation._descriptors.INPUT_TIMEOUT", 0)
    with pytest.raises(SimulationError, match=rf"{call}\(\): a wait on a pipe"):
        on_thread(main)


def test_a_pipe_with_input_or_with_a_child_works(monkeypatch: pytest.MonkeyPatch) -> None:
    def main() -> None:
        reader, writer = socket.socketpair()
        with reader, writer:
            writer.send(b"a")
            assert reader.recv(1) == b"a"
            with subprocess.Popen("sleep 0.05; echo b", shell=True, stdout=writer.fileno()):
                assert reader.recv(1) == b"b"

    monkeypatch.setattr("libring.simulation._descriptors.INPUT_TIMEOUT", 0)
    on_thread(main)


def test_a_blocked_thread_of_a_library_shows_its_call(monkeypatch: pytest.MonkeyPatch) -> None:
    notices: list[str] = []
    monkeypatch.setattr("libring.simulation._threads.STUCK_AFTER", 0.3)
    monkeypatch.setattr("libring.simulation._threads.print_uncaptured", notices.append)
    simulate(lambda _: asyncio.to_thread(subprocess.run, ["sleep", "0.8"]), threads=True)
    assert "subprocess.py" in "".join(notices)


def test_a_report_names_a_polled_child() -> None:
    def main() -> None:
        with subprocess.Popen("cat", stdin=subprocess.PIPE) as child:
            child.poll()
            time.sleep(next(polls))

    polls = iter([1, 2])
    with pytest.raises(SimulationError, match=r"Likely cause: `Popen\.poll\(\)`"):
        on_thread(main)


def test_a_report_names_a_global_whose_thread_has_ended() -> None:
    class Connection(threading.Thread):
        """Serves its calls on a thread, as a connection of aiosqlite does."""

        def __init__(self) -> None:
            super().__init__()
            self.calls: queue.Queue[threading.Event] = queue.Queue()
            self.start()

        def run(self) -> None:
            while True:
                self.calls.get().set()

    def query(pool: list[Connection]) -> None:
        if not pool:
            pool.append(Connection())
        pool[0].calls.put(done := threading.Event())
        done.wait()

    shared: list[Connection] = []
    with pytest.raises(SimulationError, match=rf"Likely cause: .* thread of `{__name__}`.*`main`"):
        on_thread(lambda: query(shared))

    lengths = iter([1, 2])
    with pytest.raises(SimulationError, match="not deterministic") as raised:
        on_thread(lambda: time.sleep(len([Connection()]) + next(lengths)))
    assert "Likely cause" not in str(raised.value)
