"""Simulated threads: waits, pools, faults, and locks outside of a run."""

from __future__ import annotations

import _thread
import asyncio
import copy
import gc
import logging
import os
import pickle
import queue
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import Any

import pytest
from helpers import run_python

import libring
import libring.sync
from libring.simulation import Sim, SimulationError, simulate


def simulate_blocking(scenario: Callable[[Sim], object], **options: Any) -> None:
    simulate(lambda sim: asyncio.to_thread(scenario, sim), threads=True, limit=10_000, **options)


def add_host(sim: Sim, name: str, main: Callable[[], object]) -> None:
    sim.host(name, lambda: asyncio.to_thread(main))


def test_each_timeout_takes_virtual_time() -> None:
    def scenario(sim: Sim) -> None:
        def hold() -> None:
            with lock, reentrant, reentrant:
                threading.Event().wait()

        lock = threading.Lock()
        reentrant = threading.RLock()
        holder = threading.Thread(target=hold)
        holder.start()
        waits: list[Callable[..., object]] = [
            lambda timeout: time.sleep(timeout),
            lambda timeout: asyncio.run(asyncio.sleep(timeout)),
            holder.join,
            lock.acquire,
            reentrant.acquire,
            threading.Event().wait,
            threading.Semaphore(0).acquire,
            threading.Barrier(2).wait,
            queue.Queue[int]().get,
            queue.SimpleQueue[int]().get,
            Future[int]().result,
        ]
        for wait in waits:
            start = sim.now()
            with suppress(queue.Empty, TimeoutError, threading.BrokenBarrierError):
                assert not wait(timeout=100)
            assert sim.now() == start + 100, wait

    simulate_blocking(scenario)


def test_the_seed_orders_threads() -> None:
    def scenario(sim: Sim) -> None:
        def write(name: str) -> None:
            for _ in range(5):
                with lock:
                    order.append(name)
                    time.sleep(1)

        order: list[str] = []
        with ThreadPoolExecutor() as pool:
            pool.map(write, "abcd")
        assert sim.now() == 20
        orders.append("".join(order))

    lock = threading.Lock()
    orders: list[str] = []
    simulate_blocking(scenario, seeds=4)
    assert orders[0] == orders[1] and len(set(orders)) == 4
    assert not all("aaaaa" in order for order in orders), "the holder starves the waiters"


def test_a_thread_that_spins_lets_time_pass() -> None:
    def scenario(sim: Sim) -> None:
        while sim.now() == 0:
            time.sleep(0)

    simulate_blocking(scenario)


def test_each_process_has_its_own_id_and_its_own_copy_of_a_pool() -> None:
    def identify(_: int) -> int:
        time.sleep(1)
        return int(local.process)

    def scenario(sim: Sim) -> None:
        def main() -> None:
            assert set(pool.map(identify, range(32))) == {os.getpid()}
            assert sim.now() == 1, "the default size depends on the machine"
            pool.shutdown()
            ids.add(os.getpid())

        for name in "ab":
            add_host(sim, name, main)
        time.sleep(30)

    ids: set[int] = set()
    local = threading.local()
    with ThreadPoolExecutor(initializer=lambda: setattr(local, "process", os.getpid())) as pool:
        simulate_blocking(scenario)
        assert pool.submit(lambda: local.process).result() == os.getpid()
    assert (len(ids), len(set(map(str, ids)))) == (4, 2)


@pytest.mark.parametrize("fault", ["pause", "stall"])
def test_a_fault_delays_threads(fault: str) -> None:
    def scenario(sim: Sim) -> None:
        def main() -> None:
            time.sleep(2)
            done.set()

        done = threading.Event()
        add_host(sim, "a", main)
        time.sleep(1)
        getattr(sim, fault)("a", 30)
        done.wait()
        assert sim.now() == 31

    simulate_blocking(scenario)


def test_a_crash_unwinds_threads_but_reaches_nothing(caplog: pytest.LogCaptureFixture) -> None:
    def scenario(sim: Sim) -> None:
        def hold() -> None:
            try:
                with lock, libring.sync.open(client=True, join=join) as own, own.lock("door"):
                    threading.Event().wait()
            finally:
                steps.append("finally")
                logging.getLogger("shop").error("unwound")
                node.partition("fruit").put("apple", "red")

        def main() -> None:
            with ThreadPoolExecutor(1) as pool:
                pool.submit(hold)
                pool.submit(steps.append, "queued")

        steps: list[str] = []
        join = sim.cluster(1, shards=1)
        with libring.sync.open(client=True, join=join) as node:
            add_host(sim, "a", main)
            time.sleep(2)
            sim.crash("a")
            with lock, node.lock("door", wait=30):
                assert 8 < sim.now() < 14
            assert steps == ["finally"]
            assert node.partition("fruit").get("apple") is None

    lock = threading.Lock()
    simulate_blocking(scenario)
    assert not caplog.text


def test_a_thread_that_catches_everything_does_not_block_the_exit() -> None:
    ended = run_python("""if True:
        import asyncio, contextlib, time
        from libring.simulation import simulate

        def persist():
            while True:
                with contextlib.suppress(BaseException):
                    time.sleep(1)

        async def scenario(sim):
            sim.host("a", lambda: asyncio.to_thread(persist))
            await asyncio.sleep(2)
            sim.restart("a")
            await asyncio.sleep(2)

        simulate(scenario, threads=True)
    """)
    assert (ended.returncode, ended.stderr) == (0, "")


def test_blocking_handlers_workers_and_watches() -> None:
    def scenario(sim: Sim) -> None:
        def greet(request: libring.sync.Request) -> str:
            time.sleep(1)
            return f"hello, {request.text()}"

        def store(job: libring.Job[str]) -> None:
            greetings.put(job.data, node.request(job.data, "greet", job.data).text())

        with libring.sync.open(memory=True, shards=1) as node:
            greetings = node.partition("greetings")
            node.handle("greet", greet)
            with node.queue("names").work(store), greetings.watch() as changes:
                node.queue("names").add("Ada")
                assert next(changes).value == b"hello, Ada"
                assert 1 <= sim.now() < 3

    simulate_blocking(scenario, seeds=2)


def test_a_thread_local_value_is_destroyed_inside_the_simulation() -> None:
    class Value:
        def __del__(self) -> None:
            times.append(time.time())

    def scenario(sim: Sim) -> None:
        local = threading.local()
        thread = threading.Thread(target=lambda: setattr(local, "value", Value()))
        thread.start()
        thread.join()
        assert times.pop() == time.time()

    times: list[float] = []
    simulate_blocking(scenario)


def test_an_assertion_on_a_thread_fails_the_run() -> None:
    def check() -> None:
        raise AssertionError("no apples")

    def scenario(sim: Sim) -> None:
        threading.Timer(3, check).start()
        time.sleep(10)

    with pytest.raises(SimulationError, match=r"(?s)failed at 3.000 s.*no apples"):
        simulate_blocking(scenario)


def test_the_loop_of_a_host_may_only_block_while_no_time_passes() -> None:
    async def wait_for_threads(sim: Sim) -> None:
        pool = ThreadPoolExecutor()
        assert pool.submit(len, "ab").result() == 2
        pool.submit(time.sleep, 1).result()

    async def call_node(sim: Sim) -> None:
        node = await asyncio.to_thread(libring.sync.open, memory=True, shards=1)
        node.partition("fruit").put("apple", "red")

    for scenario, line in [(wait_for_threads, "time.sleep, 1"), (call_node, "apple")]:
        with pytest.raises(SimulationError, match=f"(?s)blocks the host's event loop.*{line}"):
            simulate(scenario, threads=True)


def test_a_wait_for_an_older_lock_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    def on_report(text: str) -> None:
        reports.append(text)
        if older.locked():
            older.release()

    def scenario(sim: Sim) -> None:
        if not reports:
            older.acquire()

    reports: list[str] = []
    older = _thread.allocate_lock()
    older.acquire()
    monkeypatch.setattr("libring.simulation._threads.STUCK_AFTER", 2)
    monkeypatch.setattr("libring.simulation._threads.print_uncaptured", on_report)
    simulate_blocking(scenario)
    assert "a lock that was created before" in reports[0] and "older.acquire()" in reports[0]


def test_runs_leave_no_thread_and_no_descriptor_although_their_nodes_are_kept() -> None:
    def scenario(sim: Sim) -> None:
        nodes.append(libring.sync.open(memory=True, shards=1))
        nodes[-1].partition("fruit").put("apple", "red")

    nodes: list[libring.sync.Node] = []
    gc.collect()
    threads = set(threading.enumerate())
    descriptors = len(os.listdir("/dev/fd"))
    simulate_blocking(scenario, seeds=5)
    assert set(threading.enumerate()) <= threads
    assert len(os.listdir("/dev/fd")) <= descriptors


@pytest.mark.parametrize("name", ["Lock", "RLock"])
def test_a_lock_acts_as_the_real_one_outside_of_a_run(name: str) -> None:
    real = _thread.allocate_lock() if name == "Lock" else _thread.RLock()
    lock = getattr(threading, name)()
    assert isinstance(lock, type(real)) and isinstance(real, type(lock))
    assert repr(lock).split(" at ")[0] == repr(real).split(" at ")[0]
    with ExitStack() as stack, ThreadPoolExecutor() as pool:
        assert stack.enter_context(lock) is True
        assert pool.submit(lock.acquire, timeout=0.01).result() is False
    with pytest.raises(RuntimeError):
        lock.release()
    with pytest.raises(ValueError):
        lock.acquire(False, 1)
    for duplicate in (copy.copy, pickle.dumps):
        with pytest.raises(TypeError, match="cannot pickle"):
            duplicate(lock)


def test_sleep_acts_as_a_built_in_function() -> None:
    class Retry:
        sleep: Any = time.sleep

    Retry().sleep(0)
    assert pickle.loads(pickle.dumps(time.sleep)) is time.sleep
