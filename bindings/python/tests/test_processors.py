"""Processors: in tasks, on threads and in processes."""

from __future__ import annotations

import asyncio
import multiprocessing
import re
import sys
import time
from typing import Any

import pytest
from batches import exits, troubled
from helpers import member_and_client, one

import libring
from libring import Batch, Node, sync


async def texts(node: Node, topic: str) -> list[str]:
    return [log.text() async for log in node.topic(topic).range()]


async def hangs_once(batch: Batch) -> object:
    return batch.reclaims or await asyncio.Event().wait()


async def test_several_sources_take_turns_and_each_output_gets_all_results() -> None:
    async def label(batch: Batch) -> object:
        return [batch.topic, *batch.logs]

    async with one() as node:
        await node.commit((topic, number) for topic in "ab" for number in (1, 2, 3))
        processor = await node.processor(
            "p", label, source=["a", "b"], to=["x", "y"], count=2, concurrency=1
        )
        await node.wait_for_procs(["p__a", "p__b"])
        for topic in "xy":
            assert re.fullmatch("([ab]12|[ab]3){4}", "".join(await texts(node, topic)))
        await processor.procs[0].destroy()
        assert isinstance(await processor.ended(), libring.NoProc)
        assert (await node.processor("p", label, source="b")).procs[0].name == "p__b"


async def test_a_failing_record_is_dead_lettered_while_another_processor_hangs() -> None:
    def parse(batch: Batch) -> object:
        return [log.json() or sys.exit() for log in batch.logs]

    async with one() as node:
        await node.topic("in").commit_all(["1", "bad", "0", "3"])
        await node.processor("stuck", hangs_once, source="in", reclaim_timeout=None)
        await node.processor(
            "p", parse, source="in", to="out", count=4, max_reclaims=1, dead_letter="dead"
        )
        await node.wait_for_procs("p")
        assert (await texts(node, "out"), await texts(node, "dead")) == (["1", "3"], ["bad", "0"])


async def test_a_run_that_hangs_loses_its_records_wherever_it_runs() -> None:
    def until_cancelled(batch: Batch) -> object:
        while not batch.reclaims and not batch.cancelled:
            time.sleep(0.01)
        return batch.reclaims

    options: dict[str, Any] = dict(source="in", to="out", reclaim_timeout=0.2, max_reclaims=1000)
    async with one() as node:
        await node.topic("in").commit("hang")
        await node.processor("task", hangs_once, **options)
        await node.processor("thread", until_cancelled, **options)
        await node.processor("process", troubled, processes=True, **options)
        await node.wait_for_procs()
        assert await node.topic("out").length() == 3
    for child in multiprocessing.active_children():
        child.join(60)
        assert not child.is_alive()


async def test_a_process_is_replaced_when_it_has_died_and_after_its_runs(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with one() as node:
        await node.topic("in").commit_all(["die", "raise", "x" * 2**21])
        async with node.processor(
            "p", troubled, source="in", to="out", processes=True, restart_after=3
        ):
            await node.wait_for_procs()
        first, second, third = await texts(node, "out")
    assert first == second != third
    assert "process has ended" in caplog.text and "ValueError: as asked" in caplog.text


async def test_handlers_that_block_the_event_loop_run_once_each() -> None:
    async def blocks(batch: Batch) -> object:
        time.sleep(2.5 if batch.logs[0].text() == "a" else 0)
        return batch.reclaims

    async with one() as node:
        await node.topic("in").commit_all(["a", "b", "c"])
        await node.processor("p", blocks, source="in", to="out", shared=True, reclaim_timeout=2)
        await node.wait_for_procs()
        assert await texts(node, "out") == ["0", "0", "0"]


class Panic(BaseException):
    pass


@pytest.mark.parametrize("kind", [Panic, GeneratorExit, KeyboardInterrupt, asyncio.CancelledError])
def test_any_exception_fails_only_its_attempt(kind: type[BaseException]) -> None:
    def fails(given: Any) -> object:
        if getattr(given, "reclaims", 0):
            return "again"
        raise kind

    async def fails_in_task(given: Any) -> Any:
        return fails(given)

    with sync.open(memory=True, shards=1) as node:
        node.topic("in").commit("a")
        node.processor("thread", fails, source="in", to="out")
        node.processor("task", fails_in_task, source="in", to="out")
        node.wait_for_procs(timeout=60)
        assert node.topic("out").length() == 2


async def test_any_exception_of_a_request_handler_reaches_the_caller() -> None:
    async def panics(_: libring.Request) -> None:
        raise Panic

    async with one() as node:
        node.handle("route", panics)
        with pytest.raises(libring.HandlerError, match="Panic"):
            await node.request("key", "route")


def test_a_handler_may_stop_its_processor() -> None:
    async def stops(_: Batch) -> None:
        await in_task._inner.stop()

    with sync.open(memory=True, shards=1) as node:
        on_thread: sync.Processor = node.processor("p", lambda _: on_thread.stop(), source="in")
        in_task = node.processor("q", stops, source="in")
        node.topic("in").commit("a")
        assert (on_thread.ended(), in_task.ended()) == (None, None)
        assert [proc.lag for proc in node.procs()] == [0, 0]


async def test_stopping_waits_for_a_run_and_closing_releases_its_records() -> None:
    runs: asyncio.Queue[asyncio.Event] = asyncio.Queue()

    async def handler(_: Batch) -> None:
        runs.put_nowait(finish := asyncio.Event())
        await finish.wait()

    async with member_and_client() as (member, client):
        await member.topic("in").commit_all(["a", "b"])
        async with client.processor("p", handler, source="in"):
            (await runs.get()).set()
        worker = await client.processor("p", handler, source="in", reclaim_timeout=None)
        await runs.get()
        await worker.stop(timeout=0.001)
        await client.processor("p", handler, source="in")
        await runs.get()
        await client.close()
        claim = await member.topic("in").existing_proc("p").claim(wait=60)
        assert claim and (claim.logs[0].text(), claim.reclaims) == ("b", 0)


async def test_an_invalid_processor_creates_no_proc() -> None:
    wrongs = dict(source=[], to="a b", count=0, restart_after=1, processes=True, offset="?", cout=1)
    async with one() as node:
        for name, wrong in wrongs.items():
            options: dict[str, Any] = {"source": "in", name: wrong}
            with pytest.raises((TypeError, ValueError), match=name):
                await node.processor("p", lambda _: None, **options)
        assert await node.procs() == []


async def test_an_exit_in_a_process_is_named_in_the_dead_letter() -> None:
    async with one() as node:
        await node.topic("in").commit_all(["a", "b"])
        options: dict[str, Any] = dict(source="in", max_reclaims=1, dead_letter="dead")
        await node.processor("p", exits, processes=True, **options)
        await node.wait_for_procs("p")
        errors = [log.headers["dead.error"] async for log in node.topic("dead").range()]
        assert errors == [b"SystemExit: 3"] * 2


async def test_a_stop_that_waits_for_its_own_handler_warns(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def stops(_: Batch) -> None:
        await asyncio.gather(processor.stop(timeout=0.5))

    monkeypatch.setattr("libring._topic.work.DEADLOCK_TIME", 0)
    async with one() as node:
        await node.topic("in").commit("a")
        processor = await node.processor("p", stops, source="in")
        await processor.ended()
    assert "await it directly" in caplog.text
