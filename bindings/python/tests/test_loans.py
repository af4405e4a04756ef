"""A client's thread borrows the node's sockets when it begins a call, and an event loop's further
calls are held until its next iteration. These tests disturb a process while the loan is out."""

from __future__ import annotations

import asyncio
import json
import signal
import subprocess
import sys
import textwrap
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any, Final

import pytest
from helpers import one

import libring
import libring.sync

TIMEOUT: Final = 100  # seconds for a call; only a defect reaches it
HOLD_TIME: Final = 10  # seconds of a lease and a claim; a shorter one could expire under load
KEYS: Final = list("01234567")

PRELUDE: Final = f"""
import asyncio, ctypes, json, os, signal, sys, threading, libring, libring.sync
options, KEYS, HOLD_TIME = json.loads(sys.argv[1]), {KEYS}, {HOLD_TIME}
read, byte = ctypes.PyDLL(None).read, ctypes.create_string_buffer(1)

def hold_gil():
    # Returns at the end of stdin.
    while read(0, byte, ctypes.c_size_t(1)) != 0:
        pass

def fork():
    if (child := os.fork()) == 0:
        signal.alarm({TIMEOUT})
        with libring.sync.open(**options) as own:
            count = own.partition("child").increment("k")
        os._exit(count - 1)
    assert os.waitpid(child, 0)[1] == 0
"""

# Each holder puts all keys, is disturbed until its stdin ends, and prints what its watch has seen.
ASYNC_HOLDER: Final = """
async def main():
    async with libring.open(**options) as node:
        lease = await node.lock("l", lease=HOLD_TIME).acquire()
        [job] = await node.take(["q"])
        watch = node.partition("p").watch()
        await watch.ready()
        # After `sleep(0)`, the calls have begun, and the loop is still in the same iteration.
        begin = lambda: [asyncio.create_task(node.partition("p").put(key, "v")) for key in KEYS]
{disturbance}
        await asyncio.gather(*calls)
        keys = []
        while "last" not in keys:
            keys.append((await anext(watch)).key.decode())
        await job.complete()
        print(json.dumps([keys, await lease.release()]))
asyncio.run(main())
"""
SYNC_HOLDER: Final = """
def main():
    with libring.sync.open(**options) as node:
        lease = node.lock("l", lease=HOLD_TIME).acquire()
        [job] = node.take(["q"])
        watch = node.partition("p").watch()
        watch.ready()
        put = lambda key: node.partition("p").put(key, "v")
{disturbance}
        keys = []
        while "last" not in keys:
            keys.append(next(watch).key.decode())
        job.complete()
        print(json.dumps([keys, lease.release()]))
main()
"""
BESIDE_A_CALLER: Final = """
    from concurrent.futures import ThreadPoolExecutor
    calling, done = threading.Event(), threading.Event()
    def call():
        for key in KEYS:
            put(key)
        calling.set()
        while not done.is_set():
            node.partition("other").put("k", "v")
    with ThreadPoolExecutor() as pool:
        caller = pool.submit(call)
        try:
            calling.wait()
            {action}
            hold_gil()
        finally:
            done.set()
        caller.result()
"""


def holder(template: str, disturbance: str) -> str:
    indented = textwrap.indent(textwrap.dedent(disturbance), " " * 8)
    return PRELUDE + template.format(disturbance=indented)


HOLDERS: Final = {
    "a loop that holds the GIL": holder(
        ASYNC_HOLDER,
        """
        calls = begin()
        await asyncio.sleep(0)
        hold_gil()
        """,
    ),
    "a loop that cancels its first call and a held one": holder(
        ASYNC_HOLDER,
        """
        other = lambda: asyncio.create_task(node.partition("other").put("k", "v"))
        first, calls, held = other(), begin(), other()
        await asyncio.sleep(0)
        first.cancel()
        held.cancel()
        await asyncio.wait([first, held])
        await asyncio.to_thread(sys.stdin.read)
        """,
    ),
    "a loop that forks": holder(
        ASYNC_HOLDER,
        """
        calls = begin()
        await asyncio.sleep(0)
        fork()
        await asyncio.to_thread(sys.stdin.read)
        """,
    ),
    "a thread that holds the GIL": holder(SYNC_HOLDER, BESIDE_A_CALLER.format(action="")),
    "a thread that forks": holder(SYNC_HOLDER, BESIDE_A_CALLER.format(action="fork()")),
    "a thread that is interrupted": holder(
        SYNC_HOLDER,
        """
        for key in KEYS:
            put(key)
        def interrupt(*_):
            fired.append(True)
            raise KeyboardInterrupt
        signal.signal(signal.SIGALRM, interrupt)
        interruptions = 0
        while interruptions < 20:
            fired = []
            try:
                signal.setitimer(signal.ITIMER_REAL, 0.001)
                while not fired:  # a finalizer may swallow the exception
                    node.partition("other").put("k", "v")
            except KeyboardInterrupt:
                interruptions += 1
        sys.stdin.read()
        """,
    ),
    "a green thread that holds the GIL": "import gevent.monkey; gevent.monkey.patch_all()"
    + holder(
        SYNC_HOLDER,
        """
        calls = [gevent.spawn(put, key) for key in KEYS]
        gevent.sleep(0)
        hold_gil()
        gevent.joinall(calls, raise_error=True)
        """,
    ),
}


def command(program: str, options: dict[str, Any]) -> list[str]:
    flags = ["-X", "faulthandler", "-W", "ignore::DeprecationWarning"]
    return [sys.executable, *flags, "-c", program, json.dumps(options)]


@asynccontextmanager
async def open_member() -> AsyncIterator[tuple[libring.Node, dict[str, Any]]]:
    """Yields a member, and the options of a client."""
    async with one(listen="127.0.0.1:0", shards=1, timeout=TIMEOUT) as member:
        address = member.members()[0].address
        yield member, {"client": True, "join": address, "timeout": TIMEOUT}


async def test_calls_a_lease_a_claim_and_a_watch_survive_each_disturbance() -> None:
    # The holders run at once, because each takes longer than a lease.
    async with asyncio.TaskGroup() as group:
        for name, program in HOLDERS.items():
            group.create_task(check_holder(name, program))


async def check_holder(name: str, program: str) -> None:
    try:
        async with open_member() as (member, client):
            await compete_with_holder(member, command(program, client))
    except BaseException as error:
        error.add_note(f"the holder: {name}")
        raise


async def compete_with_holder(member: libring.Node, arguments: list[str]) -> None:
    queue, partition = member.queue("q"), member.partition("p")
    await queue.configure(stall_timeout=HOLD_TIME)
    await queue.add("job")
    watch = partition.watch()
    await watch.ready()
    pipe = subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*arguments, stdin=pipe, stdout=pipe)

    async def read_output() -> bytes:
        assert process.stdout
        output = await process.stdout.read()
        assert await process.wait() == 0
        return output

    try:
        async with asyncio.TaskGroup() as group:
            output = group.create_task(read_output())
            keys = [(await anext(watch)).key.decode() for _ in KEYS]
            assert sorted(keys) == KEYS
            await partition.put("early", "v")
            jobs = group.create_task(member.take([queue], wait=HOLD_TIME + 2))
            with pytest.raises(libring.Taken):
                await member.lock("l", wait=HOLD_TIME + 2).acquire()
            assert await jobs == []
            await partition.put("last", "v")
            assert process.stdin
            process.stdin.close()
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()

    assert json.loads(output.result()) == [[*keys, "early", "last"], True]
    status = await queue.status()
    assert status and (status.totals.completed, status.totals.failed) == (1, 0)


async def test_calls_that_have_just_begun_complete_before_their_node_closes() -> None:
    async with open_member() as (member, client), libring.open(**client) as node:
        calls = [asyncio.create_task(node.partition("p").put(key, "v")) for key in KEYS]
        await asyncio.sleep(0)
        await node.close()
        await asyncio.gather(*calls)
        assert [item.key.decode() async for item in member.partition("p").scan()] == KEYS


VICTIM: Final = """
async def main():
    node = await libring.open(**options)
    print(node.is_host, flush=True)
    await asyncio.to_thread(sys.stdin.read)
    calls = [asyncio.create_task(node.partition("p").put(key, "v")) for key in KEYS]
    await asyncio.sleep(0)
    os.kill(os.getpid(), signal.SIGKILL)
asyncio.run(main())
"""


@pytest.mark.parametrize("role", ["client", "host"])
def test_a_blocking_caller_continues_when_another_is_killed(role: str, tmp_path: Path) -> None:
    options: dict[str, Any] = {"shared": True, "shards": 1, "timeout": TIMEOUT}
    options["data"] = str(tmp_path)
    with ExitStack() as stack:
        host = stack.enter_context(libring.sync.open(**options)) if role == "client" else None
        arguments, pipe = command(PRELUDE + VICTIM, options), subprocess.PIPE
        victim = stack.enter_context(subprocess.Popen(arguments, stdin=pipe, stdout=pipe))
        stack.callback(victim.kill)
        assert victim.stdin and victim.stdout
        assert victim.stdout.readline().decode() == f"{role == 'host'}\n"
        node = host or stack.enter_context(libring.sync.open(**options))
        lease = node.lock("l", lease=TIMEOUT).acquire()
        counts = node.partition("counts")
        watch = counts.watch()
        watch.ready()

        def step(count: int) -> int:
            assert (counts.increment("k"), next(watch).json()) == (count + 1, count + 1)
            return count + 1

        count = step(0)

        victim.stdin.close()
        while victim.poll() is None:
            count = step(count)
        step(count)

        assert (victim.returncode, node.is_host, lease.release()) == (-signal.SIGKILL, True, True)
