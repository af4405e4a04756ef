"""Taking jobs, in both APIs and through a poller."""

from __future__ import annotations

import asyncio
import copy
import itertools
import pickle
import select
import sys
import threading
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

import pytest
from helpers import one, previous_format, run_python

import libring
import libring.sync
from libring.simulation import Sim, simulate


@pytest.fixture
def node() -> Iterator[libring.sync.Node]:
    with libring.sync.open(memory=True, shards=2, timeout=60) as opened:
        yield opened


def take_all(node: libring.sync.Node, count: int) -> list[libring.sync.TakenJob[Any]]:
    jobs: list[libring.sync.TakenJob[Any]] = []
    while len(jobs) < count:
        assert (more := node.take(["q"], count - len(jobs), wait=60))
        jobs += more
    return jobs


def dispatch_until(poller: libring.sync.Poller, is_so: Callable[[], object]) -> None:
    while not is_so():
        assert select.select([poller], [], [], 60)[0]
        poller.dispatch()


async def test_each_queue_has_its_codec() -> None:
    async with one() as node:
        raw = node.queue("raw", codec=libring.Codec[bytes](bytes, bytes))
        await node.queue("json").add({"a": 1}, key="ada", headers={"h": "v"})
        await raw.add(b"\xff", priority=3)
        taken = await node.take(["json", raw]) + await node.take(["json", raw])
        # In real time, a queue that responds late can lose its precedence.
        first, second = sorted(taken, key=lambda job: -job.priority)
        assert (first.queue, first.data, first.priority) == ("raw", b"\xff", 3)
        assert (second.queue, second.data, second.key) == ("json", {"a": 1}, "ada")
        assert (second.headers.text("h"), second.attempt, second.was_delivered) == ("v", 1, False)
        assert await node.take(["json", raw], wait=0) == []
        assert await node.take(["json", raw], wait=0.01) == []


async def test_each_answer_ends_the_claim() -> None:
    async with one() as node:
        await (queue := node.queue("q")).configure(keep_completed=60, backoff=(0, 0))
        id = await queue.add(1)
        seen = []
        for error in (None, libring.Postpone(0), "text", libring.Retry(0), KeyError("key")):
            [job] = await node.take([queue])
            seen.append((job.attempt, job.was_delivered))
            await (job.release() if error is None else job.fail(error))
            assert (job.is_held, job.cancelled) == (False, True)
        assert seen == [(1, False), (1, True), (1, True), (2, True), (3, True)]

        [job] = await node.take([queue])
        assert (job.is_held, job.last_error) == (True, "KeyError: 'key'")
        with pytest.raises(libring.InvalidArgument, match="result"):
            await job.complete(object())
        await job.complete({"sent": 1})
        await job.release()
        with pytest.raises(libring.Misuse, match="already"):
            await job.complete()
        assert (found := await queue.get(id)) and found.result == {"sent": 1}


async def test_a_transaction_acks_a_taken_job() -> None:
    async with one() as node:
        await (queue := node.queue("q")).configure(keep_completed=60)
        id = await queue.add(1)
        [job] = await node.take([queue])
        job.set_result(7)
        async with node.transaction() as t:
            t.ack(job)
        await job.release()
        assert (found := await queue.get(id)) and (found.state, found.result) == ("completed", 7)


async def test_a_cancelled_job_is_not_held_and_cannot_complete() -> None:
    async with one() as node:
        await (queue := node.queue("q")).configure(stall_timeout=3)
        await queue.cancel(await queue.add(0))
        await queue.add(1)
        [job] = await node.take([queue])
        await queue.cancel(job.id)
        while job.is_held:
            await asyncio.sleep(0.01)
        with pytest.raises(libring.Fenced, match=f'job {job.id} of queue "q"'):
            await job.complete()


async def test_a_worker_sees_that_its_job_was_delivered() -> None:
    async with one() as node:
        await (queue := node.queue("q")).add("released")
        await (await node.take([queue]))[0].release()
        await queue.add("new")
        seen: dict[str, bool] = {}
        async with queue.work(lambda job: seen.update({job.data: job.was_delivered})):
            await queue.wait_until_done()
        assert seen == {"released": True, "new": False}


async def test_a_release_leaves_no_mark_before_the_finalization() -> None:
    with previous_format():
        async with one() as node:
            await node.queue("q").add(1)
            await (await node.take(["q"]))[0].release()
            assert not (await node.take(["q"]))[0].was_delivered


async def test_a_cancellation_at_any_moment_loses_no_job() -> None:
    async with one() as node:
        for turns in range(40):
            await node.queue("q").add(turns)
            take = asyncio.create_task(node.take(["q"]))
            for _ in range(turns):
                await asyncio.sleep(0)
            [job] = await (node.take(["q"]) if take.cancel() else take)
            assert (job.data, job.attempt, job.was_delivered) == (turns, 1, False)
            await job.complete()


@pytest.mark.parametrize("is_polled", [False, True])
def test_an_interruption_at_any_call_loses_no_job(node: libring.sync.Node, is_polled: bool) -> None:
    def interrupt(frame: FrameType, event: str, _: object) -> None:
        is_taking = frame.f_globals["__name__"].startswith("libring._queue")
        is_call = event in ("call", "c_return") and frame.f_code.co_name != "__del__"
        if is_taking and is_call and next(calls) == moment:
            raise KeyboardInterrupt

    for moment in itertools.count():
        node.queue("q").add_many([0, 1])
        calls, jobs = itertools.count(), list[libring.sync.TakenJob[Any]]()
        with node.poller() as poller:
            sys.setprofile(interrupt)
            try:
                if is_polled:
                    poller.take(["q"], 2, jobs.extend, pytest.fail)  # type: ignore[arg-type]
                    dispatch_until(poller, jobs.__len__)
                else:
                    jobs += node.take(["q"], 2)
            except KeyboardInterrupt:
                pass
            finally:
                sys.setprofile(None)
        was_interrupted = not jobs
        jobs += take_all(node, 2 - len(jobs))
        assert sorted((job.data, job.attempt) for job in jobs) == [(0, 1), (1, 1)]
        for job in jobs:
            job.complete()
        if not was_interrupted:
            assert moment > 20
            break


def test_a_job_is_released_when_its_last_copy_is_dropped(node: libring.sync.Node) -> None:
    node.queue("q").add(1)
    kept = copy.copy(node.take(["q"])[0])
    assert (kept.is_held, node.take(["q"], wait=0)) == (True, [])
    with pytest.raises(TypeError, match="belongs to its process"):
        pickle.dumps(kept)
    del kept
    [job] = take_all(node, 1)
    assert (job.attempt, job.was_delivered) == (1, True)


def test_a_bad_payload_fails_its_attempt_and_ends_no_wait(
    node: libring.sync.Node, caplog: pytest.LogCaptureFixture
) -> None:
    raw = node.queue("q", codec=libring.Codec[bytes](bytes, bytes))
    raw.configure(attempts=1)
    bad = raw.add(b"{")
    raw.add(b"1")
    [job] = node.take(["q"])
    job.complete()
    raw.wait_until_done()
    assert (job.data, "cannot be decoded" in caplog.text) == (1, True)
    assert (found := raw.get(bad)) and found.state == "dead"


def test_bad_arguments(node: libring.sync.Node) -> None:
    bad: Any
    for bad in ("q", node.queue("q"), [1]):
        with pytest.raises(TypeError, match="queues: expected a list|name: expected str"):
            node.take(bad)
    for bad in ([], ["q", "q"], [f"q{number}" for number in range(1025)]):
        with pytest.raises(libring.InvalidArgument):
            node.take(bad)
    with pytest.raises(ValueError, match="count"):
        node.take(["q"], 0)
    with pytest.raises(ValueError, match="wait"):
        node.take(["q"], wait=-1)


def test_a_poller_takes_answers_and_tails(node: libring.sync.Node) -> None:
    jobs: list[libring.sync.TakenJob[Any]] = []
    seen: list[Any] = []
    node.queue("q").add_many(range(3))
    with node.poller() as poller:
        poller.take(["q"], 3, jobs.extend, seen.append)
        stop = poller.tail("t", ">", seen.append, seen.append)
        node.topic("t").commit("record", headers={"h": "v"})
        dispatch_until(poller, lambda: jobs and seen)
        stop()
        node.topic("t").commit("unseen")
        jobs += take_all(node, 3 - len(jobs))
        (thread := threading.Thread(target=poller.complete, args=(jobs[0],))).start()
        thread.join()
        poller.fail(jobs[1], libring.PermanentError("no"))
        poller.release(jobs[2])
    assert [(it.text(), it.headers.text("h")) for it in seen] == [("record", "v")]
    assert (status := node.queue("q").status()) and status.counts.running == 0
    assert (status.totals.completed, status.counts.dead) == (1, 1)
    with pytest.raises(libring.RingClosed, match="the poller is closed"):
        poller.dispatch()


def test_a_cancelled_take_of_a_poller_returns_its_jobs_unmarked(node: libring.sync.Node) -> None:
    seen: list[Any] = []
    node.queue("q").add(1)
    with node.poller() as poller:
        cancel = poller.take(["q"], 1, seen.append, seen.append)
        poller.wait(60)
        cancel()
        poller.dispatch()
        [job] = take_all(node, 1)
    assert (seen, job.was_delivered) == ([], False)


def test_a_poller_continues_after_an_exception_and_reports_errors(node: libring.sync.Node) -> None:
    def divide(record: libring.Record) -> None:
        seen.append(1 // int(record.text()))

    seen: list[Any] = []
    node.topic("t").commit_all(["0", "1"])
    node.queue("q").add(1)
    [job] = node.take(["q"])
    with node.poller() as poller:
        poller.tail("t", ">", divide, seen.append)
        with pytest.raises(ZeroDivisionError):
            dispatch_until(poller, lambda: False)
        dispatch_until(poller, lambda: seen == [1])
        node.queue("q").cancel(job.id)
        poller.complete(job, seen.append)
    assert isinstance(seen[1], libring.Fenced)


@pytest.mark.parametrize("library", ["gevent.monkey; gevent.monkey.patch_all", "eventlet"])
def test_a_take_blocks_only_its_green_thread(library: str) -> None:
    patch = library if ";" in library else "eventlet; eventlet.monkey_patch"
    program = f"""import {patch}()
import threading, libring.sync
with libring.sync.open(memory=True, shards=1, timeout=60) as node:
    threading.Timer(0.01, node.queue("q").add, ["green"]).start()
    [job] = node.take(["q"])
    job.complete()
    print(job.data, job.is_held)
"""
    assert run_python(program, warnings="ignore").stdout == "green False\n"


@pytest.mark.parametrize("is_blocking", [False, True])
def test_a_take_and_its_claim_last_through_virtual_time(is_blocking: bool) -> None:
    def blocking() -> None:
        with libring.sync.open(memory=True, shards=1) as node:
            node.queue("q").add("later", delay=120)
            assert node.take(["q"], wait=60) == []
            [job] = node.take(["q"])
            threading.Event().wait(60)
            held.append(job.is_held)
            job.complete()

    async def awaiting() -> None:
        async with one() as node:
            await node.queue("q").add("later", delay=120)
            assert await node.take(["q"], wait=60) == []
            [job] = await node.take(["q"])
            await asyncio.sleep(60)
            held.append(job.is_held)
            await job.complete()

    async def scenario(_: Sim) -> None:
        await (asyncio.to_thread(blocking) if is_blocking else awaiting())

    held: list[bool] = []
    simulate(scenario, threads=is_blocking, seed=1, limit=1000)
    assert held and all(held)
