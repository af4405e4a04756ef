"""Hazards in the host process must harm neither the process nor the library."""

from __future__ import annotations

import asyncio
import gc
import multiprocessing
import os
import sys
import threading
from pathlib import Path

import pytest
import uvloop
from helpers import find_built, one, run_python, until

import libring
from libring import RingClosed, RingForked, RingPanicked

needs_linux = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc or LD_PRELOAD")

OPEN = """
import asyncio, os, signal, threading, libring
async def forever():
    await asyncio.Event().wait()
def one():
    return libring.open(memory=True, shards=4)
"""


async def test_operations_end_with_their_node() -> None:
    async with one() as node:
        users = node.partition("users")
        node.handle("never", lambda request: asyncio.Event().wait())
        calls = [asyncio.create_task(users.put(f"k{at}", "v")) for at in range(1000)]
        watch = users.watch()
        await watch.ready()
        changed = asyncio.ensure_future(anext(users.watch()))
        asked = asyncio.create_task(node.request("k", "never", timeout=0.5))
        await asyncio.sleep(0)
        await node.close(timeout=0.1)
        ended = await asyncio.gather(*calls, asked, changed, return_exceptions=True)
        assert all(isinstance(end, (int, libring.RingError, tuple)) for end in ended), ended


async def test_closing_twice_and_calls_on_a_closed_node() -> None:
    node = await one()
    users = node.partition("users")
    await asyncio.gather(node.close(), node.close())
    await node.close()
    for call in (users.get("ada"), users.info(), node.request("k", "r"), node.metrics()):
        with pytest.raises(RingClosed):
            await call
    with pytest.raises(RingClosed):
        node.members()
    with pytest.raises(RingClosed):
        node.handle("route", lambda request: None)
    with pytest.raises(RingClosed):
        users.watch()
    with pytest.raises(RingClosed):
        await anext(users.scan())


async def test_a_cancelled_call_is_cancelled_in_the_library() -> None:
    async with one() as node:
        users = node.partition("users")
        # A repeated get would end at once, from the read cache.
        calls = [asyncio.create_task(users.get(f"user-{n}")) for n in range(1000)]
        await asyncio.sleep(0)
        for call in calls:
            call.cancel()
        await asyncio.wait(calls)
        assert all(call.cancelled() for call in calls)
        assert not node.core.futures, "their events are ignored"
        assert await users.put("ada", "countess") > 0


async def test_an_unreferenced_node_stops() -> None:
    node = await one(name="lost")
    core = node.core
    with pytest.warns(ResourceWarning, match="'lost' was not closed"):
        del node
        gc.collect()
    assert not core.queue


@needs_linux
async def test_a_cancelled_open_leaks_nothing() -> None:
    threads = count_threads()
    opening = asyncio.ensure_future(one().__aenter__())
    await asyncio.sleep(0)
    opening.cancel()
    with pytest.raises(asyncio.CancelledError):
        await opening
    await until(lambda: count_threads() <= threads)


def count_threads() -> int:
    return len(os.listdir("/proc/self/task"))


def count_files() -> int:
    return len(os.listdir("/proc/self/fd"))


def resident_pages() -> int:
    return int(Path("/proc/self/statm").read_text().split()[1])


@needs_linux
async def test_a_thousand_nodes_one_after_the_other_leak_nothing() -> None:
    async def round(at: int) -> None:
        async with one() as node:
            users = node.partition("users")
            node.handle("echo", lambda request: request.body)
            assert (await node.request("ada", "echo", "x")).body == b"x"
            watch = users.watch()
            writing = asyncio.create_task(users.put("ada", "countess"))
            await asyncio.sleep(0)
            if at % 100 == 0:  # a new cluster takes a moment to elect leaders
                await writing
                await watch.ready()
            writing.cancel()

    for at in range(200):
        await round(at)
    before = count_files(), count_threads()
    pages = resident_pages()
    for at in range(800):
        await round(at)
    await until(lambda: (count_files(), count_threads()) <= before)
    grown = (resident_pages() - pages) * os.sysconf("SC_PAGE_SIZE")
    assert grown < 800 * 10_000, f"{grown // 800} bytes for each node"


@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded:DeprecationWarning")
async def test_a_child_of_fork_does_not_affect_the_node() -> None:
    async with one() as node:
        await node.partition("users").put("ada", "countess")
        context = multiprocessing.get_context("fork")
        answers = context.SimpleQueue()
        lease = await node.lock("door").acquire()
        child = context.Process(target=use_in_child, args=(node, lease, answers))
        child.start()
        await asyncio.to_thread(child.join)
        assert child.exitcode == 0
        assert answers.get() == "refused"
        assert await node.partition("users").get("ada") is not None
        assert lease.is_held and await lease.release(), "the child must not release the lease"


def use_in_child(
    node: libring.Node, lease: libring.Lease, answers: multiprocessing.SimpleQueue[str]
) -> None:
    async def use() -> None:
        assert not lease.is_held
        for call in (
            node.partition("users").get("ada"),
            node.lock("door").acquire(),
            lease.release(),
            node.request("k", "r"),
            node.close(),
        ):
            with pytest.raises(RingForked):
                await call
        with pytest.raises(RingForked):
            node.members()
        answers.put("refused")

    asyncio.run(use())


@pytest.mark.parametrize(
    "program",
    [
        "async def main():\n await one()\n",
        "async def main():\n"
        " node = await one()\n"
        " users = node.partition('users')\n"
        " calls = [asyncio.create_task(users.put('k', 'v')) for _ in range(1000)]\n"
        " await asyncio.sleep(0)\n",
        "async def main():\n"
        " global node, watch\n"
        " node = await one()\n"
        " node.handle('r', lambda request: forever())\n"
        " asyncio.create_task(node.request('k', 'r'))\n"
        " watch = node.partition('users').watch()\n"
        " await watch.ready()\n",
        "async def main():\n"
        " global node, lease, waits\n"
        " node = await one()\n"
        " lease = await node.lock('l').acquire()\n"
        " waits = asyncio.create_task(node.lock('l').acquire())\n"
        " await asyncio.sleep(0)\n",
        "async def main():\n"
        " global opening\n"
        " opening = asyncio.ensure_future(one().__aenter__())\n"
        " await asyncio.sleep(0)\n",
    ],
)
def test_the_interpreter_exits_with_pending_operations(program: str) -> None:
    for _ in range(5):
        ended = run_python(f"{OPEN}{program}asyncio.run(main())", warnings="ignore")
        assert (ended.returncode, ended.stderr) == (0, "")


def test_the_interpreter_exits_while_threads_wait() -> None:
    program = """
import threading, time, libring.sync
node = libring.sync.open(memory=True, shards=4)
users = node.partition("users")
def write():
    while True: users.put("k", "v")
def watch():
    for change in users.watch(): pass
node.handle("r", lambda request: time.sleep(1000))
def ask():
    node.request("k", "r")
def lead():
    with node.election("e").elect(): time.sleep(1000)
for work in (write, write, watch, ask, lead, lead):
    threading.Thread(target=work, daemon=True).start()
while users.get("k") is None: pass
"""
    for _ in range(5):
        ended = run_python(program, warnings="ignore")
        assert ended.returncode == 0, ended.stderr


@pytest.mark.parametrize(
    "wait",
    [
        "next(users.watch())",
        "node.request('k', 'never')",
        "list(node.events())",
        "node.track('k').wait()",
        "[node.lock('l', wait=100).acquire() for _ in range(2)]",
        "node.lock('l').acquire().lost()",
        "libring.sync.open(client=True, join='127.0.0.1:1', open_timeout=100)",
    ],
)
def test_ctrl_c_ends_a_wait_of_a_thread(wait: str) -> None:
    program = f"""
import signal, threading, time, libring.sync
node = libring.sync.open(memory=True, shards=4)
users = node.partition("users")
node.handle("never", lambda request: time.sleep(1000))
signal.setitimer(signal.ITIMER_REAL, 0.3)
signal.signal(signal.SIGALRM, signal.default_int_handler)
begin = time.monotonic()
try:
    {wait}
except KeyboardInterrupt:
    print("interrupted", time.monotonic() - begin < 5)
users.put("k", "the node goes on")
"""
    ended = run_python(program, warnings="ignore")
    assert (ended.stdout, ended.returncode) == ("interrupted True\n", 0), ended.stderr


def test_ctrl_c_ends_a_program_with_an_event_loop() -> None:
    program = """
async def main():
    async with one() as node:
        signal.setitimer(signal.ITIMER_REAL, 0.3)
        async for change in node.partition("users").watch(): pass
signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it
signal.signal(signal.SIGALRM, lambda *_: os.kill(os.getpid(), signal.SIGINT))
try:
    asyncio.run(main())
except KeyboardInterrupt:
    print("interrupted")
"""
    ended = run_python(OPEN + program)
    assert (ended.stdout, ended.stderr, ended.returncode) == ("interrupted\n", "", 0)


def test_a_loop_that_is_closed_with_its_node_open() -> None:
    loop = asyncio.new_event_loop()
    opening = one()

    async def begin() -> libring.Node:
        return await opening

    node = loop.run_until_complete(begin())
    loop.close()
    with pytest.warns(ResourceWarning):
        del node
        gc.collect()


async def test_another_loop_is_refused() -> None:
    async with one() as node:

        def use() -> None:
            with pytest.raises(RuntimeError, match="another event loop"):
                asyncio.run(node.partition("users").put("ada", "countess"))

        await asyncio.to_thread(use)
        # Any thread may make calls that do not wait.
        assert await asyncio.to_thread(node.owner, "ada") == node.whoami()


def test_uvloop_works_unchanged() -> None:
    async def use() -> None:
        async with one() as node:
            node.handle("echo", lambda request: request.body)
            await node.partition("users").put("ada", "countess")
            assert [item.key async for item in node.partition("users").scan()] == [b"ada"]
            assert (await node.request("ada", "echo", "x")).body == b"x"
            async with node.lock("door") as lease:
                assert lease.is_held

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(use())


@needs_linux
def test_a_panic_in_the_library_stops_only_its_node() -> None:
    program = """
from libring._native.values import Op
async def main():
    other = await one()
    for panic in (0xF002, 0xF003):
        node = await one()
        for _ in range(2):
            try:
                answer = await node.core.perform(Op(panic))
                raise libring._errors.error_of(answer[0], answer[3])
            except libring.RingPanicked as error:
                assert error.outcome_unknown
        await node.close()
    await other.partition("users").put("ada", "countess")
    await other.close()
    print("ended well")
asyncio.run(main())
"""
    ended = run_python(OPEN + program, library=find_built("libring_test_ops.so"))
    assert (ended.stdout, ended.returncode) == ("ended well\n", 0), ended.stderr


def test_errors_have_the_expected_classes_and_attributes() -> None:
    assert issubclass(libring.RingTimeout, TimeoutError)
    assert issubclass(RingForked, RingClosed)
    assert RingPanicked("x").outcome_unknown and libring.OutcomeUnknown("x").outcome_unknown
    assert not libring.RingTimeout("x").outcome_unknown
    assert threading.current_thread() is threading.main_thread()
