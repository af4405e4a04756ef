"""Nothing is acked or committed before its work has ended, and no work outlives its handler."""

from __future__ import annotations

import asyncio
import io
import os
import subprocess
import sys
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from batches import signalled, starts_a_program, yields
from helpers import one, until

from libring import Batch, Disabled, Job, Log, Node, Retry, Transaction, sync


async def texts(node: Node, topic: str) -> list[str]:
    return [log.text() async for log in node.topic(topic).range()]


async def test_lazy_results_are_run_before_the_ack() -> None:
    ran: list[str] = []

    def handle(log: Log) -> str:
        ran.append(log.text())
        return log.text()

    async def handle_later(log: Log) -> str:
        return handle(log)

    def generator(batch: Batch) -> Iterator[str]:
        yield from map(handle, batch.logs)

    async def async_generator(batch: Batch) -> AsyncIterator[str]:
        for log in batch.logs:
            yield handle(log)

    async def forgets_to_await(batch: Batch) -> object:
        return handle_later(batch.logs[0])

    pool = ThreadPoolExecutor(1)
    handlers: list[Any] = [
        generator,
        async_generator,
        forgets_to_await,
        lambda batch: map(handle, batch.logs),
        lambda batch: [handle_later(log) for log in batch.logs],
        lambda batch: pool.submit(handle, batch.logs[0]),
    ]
    async with one() as node:
        await node.topic("in").commit("a")
        for at, handler in enumerate(handlers):
            for to in ([], [f"out{at}"]):
                async with node.processor(f"p{at}-{len(to)}", handler, source="in", to=to):
                    await node.wait_for_procs()
                assert ran == ["a"], at
                ran.clear()
            assert await texts(node, f"out{at}") == ["a"]
        async with node.processor("process", yields, source="in", to="out", processes=True):
            await node.wait_for_procs()
        assert await texts(node, "out") == ["a"]
        file = io.StringIO("unread")
        async with node.processor("file", lambda _: file, source="in"):
            await node.wait_for_procs()
        assert file.read() == "unread"
    pool.shutdown()


async def test_a_generator_that_fails_halfway_acks_nothing() -> None:
    def handler(_: Batch) -> Iterator[str]:
        yield "half"
        raise ValueError

    async with one() as node:
        await node.topic("in").commit("a")
        processor = await node.processor("p", handler, source="in", to="out", max_reclaims=1)
        with pytest.raises(Disabled):
            await node.wait_for_procs()
        assert (await processor.procs[0].inspect()).next == 0
        assert [info.topic for info in await node.topics()] == ["in"]


@pytest.mark.parametrize(
    "nest",
    [
        lambda work: [[work]],
        lambda work: {"mails": [asyncio.ensure_future(work)]},
        lambda work: {"mail": work}.values(),
        lambda work: deque([work]),
        lambda work: [asyncio.sleep(0, result=[work])],
    ],
)
async def test_nested_work_ends_before_its_job(nest: Callable[[object], object]) -> None:
    states: list[str] = []
    async with one() as node:
        queue = node.queue("q")

        async def work(job: Job[None]) -> None:
            for _ in range(20):
                states.append(info.state if (info := await queue.get(job.id)) else "gone")

        async def handler(job: Job[None]) -> object:
            return nest(work(job))

        await queue.add(None)
        async with queue.work(handler):
            await queue.wait_until_done()
    assert states == ["running"] * 20


async def test_a_cyclic_result_completes_its_job() -> None:
    cycle: list[object] = []
    cycle.append([cycle])
    async with one() as node, node.queue("q").work(lambda _: cycle):
        await node.queue("q").add(None)
        await node.queue("q").wait_until_done()


async def test_a_job_is_retried_only_when_all_of_its_tasks_have_ended() -> None:
    steps: list[str] = []
    async with one() as node:
        queue = node.queue("q")

        async def fail() -> None:
            raise Retry(0)

        async def work(name: str) -> None:
            for _ in range(50):
                await node.partition("p").put("k", "v")
            steps.append(name)

        async def handler(job: Job[None]) -> object:
            steps.append(f"attempt {job.attempt}")
            if job.attempt == 1:
                return [fail(), work("not begun"), [asyncio.create_task(work("task"))]]
            if job.attempt == 2:
                return asyncio.gather(fail(), work("gathered"))
            return None

        await queue.add(None)
        async with queue.work(handler):
            await queue.wait_until_done()
    assert steps == ["attempt 1", "task", "attempt 2", "gathered", "attempt 3"]


async def test_an_aborted_run_cancels_all_of_its_tasks() -> None:
    tasks: list[asyncio.Task[object]] = []

    async def handler(_: object) -> object:
        tasks.extend(asyncio.create_task(asyncio.Event().wait()) for _ in range(3))
        return tasks

    async with one() as node, node.queue("q").work(handler) as worker:
        await node.queue("q").add(None)
        await until(lambda: tasks)
        await worker.stop(timeout=0)
        await asyncio.wait(tasks)
        assert all(task.cancelled() for task in tasks)


async def test_a_generator_handles_all_of_a_one_way_request() -> None:
    ended = asyncio.Event()

    async def handler(_: object) -> AsyncIterator[str]:
        yield "nobody reads this"
        ended.set()

    async with one() as node:
        node.handle("route", handler)
        await node.fire("key", "route")
        await ended.wait()


async def test_a_transaction_with_unfinished_work_commits_nothing() -> None:
    async def credit(t: Any) -> None:
        t.put("accounts", "to", "1")

    async def forgets_to_await(t: Any) -> object:
        t.put("accounts", "from", "0")
        return credit(t)

    def generator(t: Any) -> Iterator[None]:
        yield t.put("accounts", "to", "1")

    def lazy(t: Any) -> object:
        t.put("accounts", "from", "0")
        return (t.put("accounts", key, "1") for key in "ab")

    async with one() as node:
        with pytest.raises(TypeError, match="unfinished coroutine"):
            await node.transact(forgets_to_await)
        assert await node.partition("accounts").get("from") is None
    with sync.open(memory=True, shards=1) as other:
        for work in (generator, lazy):
            with pytest.raises(TypeError, match="work"):
                other.transact(work)
        assert other.partition("accounts").get("from") is None
        assert list(other.transact(lambda t: (key for key, _ in t.scan("accounts")))) == []


async def credit_later(t: Transaction) -> None:
    await t.get("accounts", "to")
    t.put("accounts", "to", "1")


@pytest.mark.parametrize(
    "defer",
    [
        lambda t: asyncio.gather(credit_later(t), return_exceptions=True),
        lambda t: {"credits": [credit_later(t)]},
        lambda t: map(lambda key: t.put("accounts", key, "1"), "ab"),
        lambda t: map(partial(t.put, "accounts", "to"), "1"),
    ],
)
async def test_a_transaction_finds_indirect_work(defer: Callable[[Transaction], object]) -> None:
    async def work(t: Transaction) -> object:
        t.put("accounts", "from", "0")
        return defer(t)

    async with one() as node:
        with pytest.raises(TypeError, match="unfinished .* uses the transaction"):
            await node.transact(work)
        assert await node.partition("accounts").scan().to_list() == []


async def test_a_transaction_may_return_work_that_does_not_use_it() -> None:
    async def work(t: Transaction) -> tuple[object, Iterator[str]]:
        await (ended := asyncio.gather(credit_later(t)))
        return ended, map(lambda item: item[0].decode(), await t.scan("accounts"))

    async with one() as node:
        _, keys = await node.transact(work)
        assert list(keys) == ["to"]


async def test_sigterm_spares_a_run_but_not_its_child_processes() -> None:
    async with one() as node:
        await node.topic("in").commit("a")
        await node.processor("p", signalled, source="in", to="out", processes=True, max_reclaims=1)
        await node.wait_for_procs()
        assert await texts(node, "out") == ["-15"]


async def test_an_aborted_run_ends_with_its_child_processes(tmp_path: Path) -> None:
    os.mkfifo(path := tmp_path / "fifo")
    async with one() as node:
        await node.topic("in").commit(str(path))
        processor = await node.processor(
            "p", starts_a_program, source="in", processes=True, reclaim_timeout=None
        )
        with await asyncio.to_thread(path.open) as fifo:
            assert await asyncio.to_thread(fifo.readline) == "started\n"
            processor.abandon()
            assert await asyncio.to_thread(fifo.read) == ""


@pytest.mark.parametrize("end", ["pass", "os._exit(0)"])
def test_a_run_ends_with_the_program(tmp_path: Path, end: str) -> None:
    os.mkfifo(path := tmp_path / "fifo")
    program = f"""
import os, batches, libring.sync
node = libring.sync.open(memory=True, shards=1)
node.topic("in").commit({str(path)!r})
node.processor("p", batches.starts_a_program, source="in", processes=True, reclaim_timeout=None)
input()
{end}
"""
    command, here = [sys.executable, "-c", program], Path(__file__).parent
    with subprocess.Popen(command, cwd=here, stdin=subprocess.PIPE) as parent, path.open() as fifo:
        assert fifo.readline() == "started\n"
        parent.communicate(b"\n", timeout=60)
        assert fifo.read() == ""


async def test_a_late_ack_is_not_a_handler_failure(caplog: pytest.LogCaptureFixture) -> None:
    async with one() as node:

        async def loses_its_claim(batch: Batch) -> None:
            if not batch.reclaims:
                await node.reclaim(batch.token)
            else:  # a late ack is not reported once the next attempt has acked the record
                await until(lambda: "could not ack" in caplog.text)

        await node.topic("in").commit("a")
        await node.processor("p", loses_its_claim, source="in")
        await node.wait_for_procs()
    assert not [record for record in caplog.records if record.exc_info]
