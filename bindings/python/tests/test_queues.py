"""Job queues: shared consumers, their processors, extended claims, backoff and dead letters."""

from __future__ import annotations

import asyncio
import math
import os
import threading
from typing import Any

import pytest
from batches import busy_at_first, outlasts, troubled
from helpers import member_and_client, one

import libring
from libring import Batch, sync


async def test_runs_overlap_up_to_the_concurrency_without_a_descriptor_each() -> None:
    running, most, full = 0, 0, asyncio.Event()

    async def copy(batch: Batch) -> object:
        nonlocal running, most
        most = max(most, running := running + 1)
        if running == 32:
            full.set()
        await full.wait()
        running -= 1
        return batch.logs

    async with one() as node:
        descriptors = len(os.listdir("/dev/fd"))
        async with node.processor(
            "p", copy, source=["a", "b.c"], to="out", shared=True, concurrency=32
        ):
            await node.commit((("a", "b.c")[at % 2], at) for at in range(50))
            await node.wait_for_procs()
            assert len(os.listdir("/dev/fd")) < descriptors + 10
        assert sorted([log.json() async for log in node.topic("out").range()]) == [*range(50)]
    assert most == 32


async def test_a_handler_that_outlasts_its_claim_runs_once_wherever_it_runs() -> None:
    async def in_task(batch: Batch) -> object:
        return await asyncio.to_thread(outlasts, batch)

    options: dict[str, Any] = dict(source="in", to="out", reclaim_timeout=0.8, concurrency=2)
    async with one() as node:
        await node.processor("task", in_task, shared=True, **options)
        await node.processor("thread", outlasts, shared=True, **options)
        await node.processor("process", outlasts, shared=True, processes=True, **options)
        await node.processor("serial", outlasts, max_run_time="never", **options)
        await node.topic("in").commit("a", headers={"seconds": "1.6"})
        await node.wait_for_procs()
        assert [log.json() async for log in node.topic("out").range()] == [0] * 4


async def test_a_run_is_cancelled_at_max_run_time_and_when_its_claim_is_fenced() -> None:
    started, cancelled = asyncio.Event(), asyncio.Queue[bytes]()

    async def hang(batch: Batch) -> None:
        started.set()
        try:
            await asyncio.Event().wait()
        finally:
            cancelled.put_nowait(batch.logs[0].body)

    async with one() as node:
        await node.commit([("a", "fenced"), ("b", "slow")])
        async with node.processor("a", hang, source="a", shared=True, reclaim_timeout=1) as worker:
            await started.wait()
            await worker.procs[0].seek("$>")
            assert await cancelled.get() == b"fenced"
        await node.processor("b", hang, source="b", shared=True, max_run_time=0.05, max_reclaims=1)
        letter = await anext(node.topic("b-dead").tail())
        assert b"longer than max_run_time (50ms)" in letter.headers["dead.error"]
        assert await cancelled.get() == b"slow"


async def test_stopping_waits_for_runs_and_acks_and_claims_nothing_more() -> None:
    started, finish = asyncio.Semaphore(0), asyncio.Event()

    async def handler(_: Batch) -> None:
        started.release()
        await finish.wait()

    async with one() as node:
        await node.topic("in").commit_all(range(10))
        worker = await node.processor("p", handler, source="in", shared=True, concurrency=4)
        for _ in range(4):
            await started.acquire()
        stopping = asyncio.create_task(worker.stop())
        assert (await worker.procs[0].inspect()).pending == 4 and not stopping.done()
        finish.set()
        await stopping
        info = await worker.procs[0].inspect()
        assert (info.lag, info.pending, info.retries) == (6, 0, 0)


@pytest.mark.parametrize("is_graceful", [True, False])
async def test_ending_a_busy_processor_costs_no_record_an_attempt(is_graceful: bool) -> None:
    runs: list[tuple[int, int]] = []
    busy = asyncio.Event()

    async def handler(batch: Batch) -> None:
        runs.append((batch.logs[0].json(), batch.reclaims))
        if len(runs) == 20:
            busy.set()

    options: dict[str, Any] = dict(source="in", shared=True, concurrency=8, reclaim_timeout=3600)
    async with member_and_client() as (member, client):
        await member.topic("in").commit_all(range(60))
        worker = await client.processor("p", handler, **options)
        await busy.wait()
        if is_graceful:
            await worker.stop()
        await client.close()
        async with member.processor("p", handler, **options):
            await member.wait_for_procs(timeout=30)
    assert set(runs) == {(number, 0) for number in range(60)}
    assert len(runs) == 60 or not is_graceful


@pytest.mark.parametrize("processes", [False, True])
async def test_a_dead_letter_has_its_origin_and_can_be_replayed(processes: bool) -> None:
    options: dict[str, Any] = dict(shared=True, concurrency=1, max_reclaims=1, processes=processes)
    async with one() as node:
        jobs, dead = node.topic("jobs"), node.topic("jobs-dead")
        id = await jobs.commit("raise", headers={"trace": "t"})
        await jobs.commit("fine")
        async with node.processor("p", troubled, source="jobs", **options):
            await node.wait_for_procs()
        [letter] = [log async for log in dead.range()]
        assert {name: letter.headers.text(name) for name in letter.headers} == {
            "trace": "t",
            "dead.topic": "jobs",
            "dead.id": str(id),
            "dead.proc": "p",
            "dead.attempts": "1",
            "dead.error": "ValueError: as asked",
        }
        assert [await dead.replay(proc=name) for name in "qpp"] == [0, 1, 0]
        back = await anext(jobs.revrange())
        assert (back.body, back.headers) == (
            b"raise",
            {"trace": b"t", "replay.id": str(id).encode()},
        )
        await dead.commit("no origin")
        with pytest.raises(libring.InvalidArgument):
            await dead.replay()
        assert await dead.replay(to="other") == 1


async def test_an_output_that_cannot_be_committed_fails_its_record() -> None:
    async with one(limits={"value_bytes": 4096}) as node:
        await node.topic("in").commit("a")
        await node.processor(
            "p", lambda _: bytes(5000), source="in", to="out", shared=True, max_reclaims=1
        )
        letter = await anext(node.topic("in-dead").tail())
        assert b"4096" in letter.headers["dead.error"]


async def test_claims_of_a_shared_proc_are_extended_delayed_and_fenced_one_by_one() -> None:
    async with one() as node:
        await node.topic("t").commit_all(["a", "b"])
        proc = node.topic("t").proc("p", shared=True, max_pending=5, backoff=(60, 120))
        first, second = await proc.claim(), await proc.claim()
        assert first and second
        await first.extend(600)
        await first.extend(1)
        assert 500 < (first.left or 0) <= 600 and 500 < await node.extend(second.token, 600) <= 600
        await first.reclaim(error=ValueError("\udc80"))
        await node.reclaim(second.token, delay=0)
        again = await proc.claim(wait=30)
        assert again and (again.logs, again.reclaims) == (second.logs, 1)

        await proc.update(max_pending=7, backoff=None)
        assert await proc.claim() is None
        info = await proc.inspect()
        assert (info.shared, info.max_pending, info.backoff) == (True, 7, None)
        assert (info.pending, info.retries, info.dead_letter) == (1, 1, "t-dead")
        assert info.oldest_age is not None and info.oldest_age < 120
        await proc.seek("$>")
        with pytest.raises(libring.Fenced):
            await again.extend(1)
        assert (await proc.inspect()).oldest_age is None


async def test_a_processor_keeps_the_options_and_the_kind_of_an_existing_proc() -> None:
    async with one() as node:
        topic = node.topic("t")
        await topic.proc("shared", shared=True, max_pending=5, backoff=(2, 3)).create()
        await topic.proc("serial").create()
        async with node.processor("shared", print, source="t", shared=True, max_reclaims=4) as p:
            info = await p.procs[0].inspect()
        assert (info.max_reclaims, info.max_pending, info.backoff) == (4, 5, (2, 3))
        for call in (
            node.processor("shared", print, source="t"),
            node.processor("serial", print, source="t", shared=True),
            topic.proc("serial", shared=True).claim(),
            topic.proc("serial", shared=True).create(),
            topic.proc("serial").update(max_pending=3),
        ):
            with pytest.raises(libring.WrongKind):
                await call


async def test_invalid_options_create_no_proc() -> None:
    wrongs: list[tuple[str, Any]] = [
        ("shared", "yes"),
        ("concurrency", 0),
        ("concurrency", 4097),
        ("max_pending", 0),
        ("backoff", 5),
        ("backoff", (2, 1)),
        ("backoff", (None, 1)),
        ("max_run_time", 0),
        ("max_run_time", "forever"),
        ("reclaim_timeout", None),
        ("on_max_reclaims", "disable"),
    ]
    async with one() as node:
        for name, wrong in wrongs:
            options: dict[str, Any] = {"shared": True, name: wrong}
            with pytest.raises((TypeError, ValueError), match=f"^{name}|a shared proc"):
                await node.processor("p", print, source="t", **options)
        with pytest.raises(libring.InvalidArgument, match="shared subscription"):
            await node.topic("t").subscribe(shared=True)
        proc: Any = node.topic("t").proc("p")
        for name, call in {
            "offset: cannot": proc.update(offset=">"),
            "offset: expected": proc.seek(""),
            "dead_letter": proc.update(dead_letter=None),
            "time": node.extend("1.1.p@t", 0),
            "delay": node.reclaim("1.1.p@t", delay=-1),
        }.items():
            with pytest.raises((TypeError, ValueError), match=f"^{name}"):
                await call
        with pytest.raises(libring.NoProc):
            await proc.update(max_reclaims=1)
        assert await node.procs() == []


async def test_a_cancelled_record_keeps_its_key_unless_the_key_is_freed() -> None:
    async with one() as node:
        topic = node.topic("t")
        for key, free_key in [("kept", False), ("freed", True)]:
            await topic.cancel(await topic.commit("a", delay=3600, dedupe=key), free_key=free_key)
            again = await topic.commit("a", delay=3600, dedupe=key)
            assert again.duplicate == again.cancelled != free_key
        await topic.retain(age=0, finished=True)
        [info] = await node.topics(scheduled=True)
        assert info.scheduled == 1 and info.retention and info.retention.finished


def test_queues_work_without_an_event_loop() -> None:
    together = threading.Barrier(3, timeout=60)
    with sync.open(memory=True, shards=4) as node:
        jobs = node.topic("jobs")
        assert jobs.cancel(jobs.commit("never", delay=60)) and jobs.scheduled().records == 0
        jobs.commit_all(["a", "b", "c"], dedupe="k")
        with node.processor("p", lambda _: together.wait(), source="jobs", shared=True) as worker:
            node.wait_for_procs()
        [proc] = worker.procs
        proc.update(max_reclaims=1)
        proc.seek(">")
        claim = proc.claim(wait=60)
        assert claim is not None
        claim.extend(60)
        assert (claim.left or 0) > 30 and node.extend(claim.token, 60) > 30
        claim.reclaim(error="no")
        assert next(node.topic("jobs-dead").range()).headers["dead.error"] == b"no"
        assert node.topic("jobs-dead").replay() == 1
        jobs.delete(force=True)
        assert "jobs" not in [info.topic for info in node.topics()]


@pytest.mark.parametrize("processes", [False, True])
async def test_a_handler_sets_the_delay_of_its_retry(processes: bool) -> None:
    options: dict[str, Any] = {"shared": True, "concurrency": 1, "backoff": (3600, 3600)}
    options |= {"processes": processes, "max_run_time": math.inf}
    async with one() as node, node.processor("p", busy_at_first, source="a", to="b", **options):
        await node.topic("a").commit("x")
        await node.wait_for_procs()
        assert [log.json() async for log in node.topic("b").range()] == [1]


async def test_discarded_output_and_a_mistyped_topic_are_reported(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def acks(batch: Batch) -> str:
        await node.ack(batch.token)
        return "lost"

    async with one() as node:
        async with node.processor("p", acks, source="a", to="b", shared=True) as processor:
            await node.topic("a").commit("x")
            assert "Append it in the transaction that acks" in str(await processor.ended())
        assert "has acked its claim itself" in caplog.text
        with pytest.raises(libring.NameTaken, match='belongs to the topic "a", not to "typo"'):
            await node.processor("p", acks, source="typo")
