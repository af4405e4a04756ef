"""Results, progress, cancellation, refs, children and failures of jobs."""

from __future__ import annotations

import asyncio
import copy
import dataclasses
import pickle
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, assert_type

import job_handlers
import pytest
from helpers import find_ports, one

import libring
from libring import ChildCounts, InvalidArgument, Job, JobInfo, LogId, NewJob, Node, Queue, sync
from libring.simulation import Sim, simulate

Handler = Callable[[Job[Any]], object]

in_both_pools = pytest.mark.parametrize("processes", [False, True], ids=["thread", "process"])
everywhere = pytest.mark.parametrize(
    ("handler", "processes"),
    [
        pytest.param(job_handlers.report_in_task, False, id="task"),
        pytest.param(job_handlers.report, False, id="thread"),
        pytest.param(job_handlers.report, True, id="process"),
    ],
)


async def keeping(node: Node) -> Queue[Any]:
    queue = node.queue("q")
    await queue.configure(keep_completed=3600, backoff=(0.001, 0.001))
    return queue


@asynccontextmanager
async def working(
    queue: Queue[Any], handler: Handler, processes: bool = False
) -> AsyncIterator[list[tuple[str | None, BaseException]]]:
    """Runs a worker, and yields the list of its errors with the refs of their jobs."""
    errors = []

    def on_error(error: BaseException, job: Job[Any]) -> None:
        errors.append((job.ref, error))

    async with queue.work(handler, concurrency=1, processes=processes, on_error=on_error):
        yield errors


async def ended(queue: Queue[Any], id: LogId) -> JobInfo[Any]:
    job = await queue.wait(id)
    assert job is not None
    return job


async def until_progress(queue: Queue[Any], id: LogId, progress: object) -> JobInfo[Any]:
    while (job := await queue.get(id)) and job.progress != progress:
        await asyncio.sleep(0.01)
    assert job is not None
    return job


@everywhere
async def test_progress_lasts_until_the_result_appears(
    handler: Handler, processes: bool, tmp_path: Path
) -> None:
    async with one(name="w") as node:
        queue = await keeping(node)
        id = await queue.add(str(tmp_path / "end"), ref="r")
        async with working(queue, handler, processes) as errors:
            job = await until_progress(queue, id, {"done": 99})
            assert (job.state, job.worker, job.result, job.ended_at) == ("running", "w", None, None)
            (tmp_path / "end").touch()
            job = await ended(queue, id)
        assert (job.state, job.result, job.progress) == ("completed", ["größe", "r"], None)
        assert job.started_at and job.ended_at and job.started_at <= job.ended_at
        assert pickle.loads(pickle.dumps(job)) == job == await queue.get(ref="r")
        assert not errors


@in_both_pools
async def test_progress_does_not_wait_for_the_event_loop(processes: bool, tmp_path: Path) -> None:
    async with one() as node:
        queue = await keeping(node)
        id = await queue.add(str(tmp_path))
        async with working(queue, job_handlers.flood, processes):
            await until_progress(queue, id, "begun")
            (tmp_path / "blocked").touch()
            deadline = time.monotonic() + 60
            while not (tmp_path / "reported").exists():
                assert time.monotonic() < deadline
                time.sleep(0.002)
            assert (await ended(queue, id)).state == "completed"


@everywhere
async def test_a_cancellation_stops_the_handler_and_is_no_error(
    handler: Handler, processes: bool, tmp_path: Path
) -> None:
    async with one() as node:
        queue = await keeping(node)
        await queue.configure(stall_timeout=6)  # an extension reveals the cancellation
        id = await queue.add(str(tmp_path / "never"), ref="r")
        async with working(queue, handler, processes) as errors:
            while (found := await queue.get(id)) and found.progress is None:
                await asyncio.sleep(0.01)
            assert await queue.cancel(ref="r")
            job = await ended(queue, id)
        assert (job.state, job.cancelled, job.result, job.failures) == ("dead", True, None, ())
        assert await queue.cancel(id) and not await queue.retry(id)
        status = await queue.status()
        assert status and (status.cancelled, status.counts.dead, status.totals.dead) == (1, 1, 0)
        assert not errors


@in_both_pools
async def test_the_ack_of_a_transaction_publishes_the_result(processes: bool) -> None:
    address = f"127.0.0.1:{find_ports(1)}"
    async with one(listen=address) as node:
        queue = await keeping(node)
        refs = ["early", "conflict", "late", "cancelled"]
        ids = [await queue.add({"join": address}, ref=ref) for ref in refs]
        async with working(queue, job_handlers.ack, processes) as errors:
            jobs = [await ended(queue, id) for id in ids]
        assert [job.state for job in jobs] == ["completed", "completed", "completed", "dead"]
        assert [job.result for job in jobs] == ["early", "conflict", None, None]
        assert [item.key async for item in node.partition("acked").scan()] == [b"early", b"late"]
        assert [(ref, type(error)) for ref, error in errors] == [("late", libring.Acked)]
        assert "the result is discarded" in str(errors[0][1])


async def test_a_fenced_handler_is_reported_unless_its_job_was_cancelled() -> None:
    error = libring.Fenced("another holder has the lease")

    async def handle(job: Job[None]) -> str:
        if job.attempt == 1:
            job.set_result("of a failed attempt")
            raise error
        return "ignored"

    async with one() as node:
        queue = await keeping(node)
        async with working(queue, handle) as errors:
            job = await ended(queue, await queue.add(None))
        assert errors == [(None, error)]
        assert (job.state, job.raw_result) == ("completed", None)
        assert job.failures[0].type == "libring.Fenced"


@in_both_pools
async def test_bad_results_and_progress_raise_in_the_handler(processes: bool) -> None:
    async with one() as node:
        queue = await keeping(node)
        async with working(queue, job_handlers.report_badly, processes):
            job = await ended(queue, await queue.add(None))
    expected = [
        ("InvalidArgument: progress", "1,025 bytes exceed the limit of 1,024"),
        ("InvalidArgument: progress", "give a JSON value"),
        ("InvalidArgument: result", "65,537 bytes exceed the limit of 65,536"),
        ("InvalidArgument: result", "give a JSON value"),
        ("InvalidArgument", "a second, different result"),
    ]
    for line, (kind, text) in zip(job.failures[0].error.splitlines(), expected, strict=True):
        assert kind in line and text in line
    assert job.result == "x" * 65534


@in_both_pools
async def test_the_last_failures_have_types_and_tracebacks(processes: bool) -> None:
    async with one(name="w") as node:
        queue = await keeping(node)
        async with working(queue, job_handlers.decline, processes):
            job = await ended(queue, await queue.add(None))
        assert [listed.failures async for listed in queue.jobs()] == [()]
    assert [(it.attempt, it.type, it.worker) for it in job.failures] == [
        (2, "job_handlers.Declined", "w"),
        (3, "job_handlers.Declined", "w"),
        (4, "KeyError", "w"),
    ]
    failure, long, _ = job.failures
    assert failure.error == "job_handlers.Declined: no payment: KeyError: 'card'"
    assert failure.started_at and failure.started_at <= failure.ended_at <= long.ended_at
    assert failure.stack and "KeyError: 'card'\n\nThe above exception was" in failure.stack
    assert failure.stack.count("  File ") == failure.stack.count(", in decline\n") == 2
    assert long.stack and len(long.stack) <= 4096 and long.stack.endswith("no payment\n")


async def test_a_parent_runs_after_its_children_have_ended_in_any_way() -> None:
    jobs: dict[str, Job[str]] = {}

    async def handle(job: Job[str]) -> None:
        jobs[job.data] = job
        job.set_result(job.data)
        job_handlers.obey(job)

    async with one() as node:
        queue = await keeping(node)
        first = NewJob("first", key="k", priority=2, headers={"h": "v"})
        children = [first, "permanent", NewJob("cancel", delay=3600), "remove"]
        id = await queue.add("parent", ref="r", children=iter(children))
        blocked = await queue.get(id)
        assert blocked and (blocked.state, blocked.due_at) == ("delayed", None)
        assert blocked.children == ChildCounts(pending=4)
        ids = [child.id async for child in queue.children(id) if child.outcome == "pending"]
        assert await queue.cancel(ids[2]) and await queue.remove(ids[3])

        async with working(queue, handle):
            await ended(queue, id)
            await ended(queue, await queue.add("childless", children=[]))
        assert list(jobs) == ["first", "permanent", "parent", "childless"]
        child = jobs["first"]
        assert (child.key, child.priority, child.headers) == ("k", 2, {"h": b"v"})
        assert (child.parent, child.children, (await ended(queue, ids[0])).parent) == (id, None, id)
        assert jobs["parent"].children == ChildCounts(completed=1, dead=1, cancelled=1, removed=1)
        assert jobs["childless"].children == ChildCounts()
        assert [(child.outcome, child.result) async for child in queue.children(ref="r")] == [
            ("completed", "first"),
            ("dead", None),
            ("cancelled", None),
            ("removed", None),
        ]


async def test_large_results_of_children_arrive_in_pages() -> None:
    async with one() as node:
        queue = await keeping(node)
        async with working(queue, lambda job: job.set_result([job.data, "x" * 65000])):
            await ended(queue, await queue.add(None, ref="r", children=range(40)))
        assert [child.result[0] async for child in queue.children(ref="r")] == list(range(40))
        children = queue.children(ref="r")
        await anext(children)
        await queue.remove(ref="r")
        with pytest.raises(libring.Interrupted):
            await children.to_list()


async def test_a_commit_returns_no_ids_of_children() -> None:
    async with one() as node:
        queue = await keeping(node)
        t = node.transaction()
        t.add(queue, "parent", ref="r", children=range(999))
        t.append("later", "record", delay=3600)
        t.add(node.queue("other"), "single")
        parent, scheduled, single = await t.commit()
        assert (type(scheduled), type(single)) == (libring.ScheduleId, LogId)
        assert len(await queue.children(parent).to_list()) == 999

        with pytest.raises(libring.Conflict) as conflict:
            async with node.transaction() as t:
                t.add(queue, "parent", children=[1, 2])
                t.expect("p", "absent", revision=1)
        assert conflict.value.key == b"absent"


async def test_a_ref_names_one_job() -> None:
    async with one() as node:
        queue = await keeping(node)
        id = await queue.add(1, ref=b"\xff", delay=3600)
        job = await queue.get(id)
        assert job and job.ref == "\udcff"
        again = await queue.add(2, ref=job.ref, children=[3])
        assert (again, again.duplicate, id.duplicate) == (id, True, False)
        with pytest.raises(libring.NameTaken):
            async with node.transaction() as t:
                t.put("p", "k", "v")
                t.add(queue, 3, ref=job.ref)
        assert await node.partition("p").get("k") is None

        waiter = asyncio.create_task(queue.wait(ref=job.ref))
        with pytest.raises(libring.RingTimeout):
            await queue.wait(id, timeout=0.05)
        assert await queue.retry(ref=job.ref) and await queue.remove(ref=job.ref)
        assert await waiter is None
        assert await queue.get(ref=job.ref) is None and not await queue.cancel(ref=job.ref)
        assert await queue.children(ref=job.ref).to_list() == []


async def test_bad_refs_and_children_change_nothing() -> None:
    cases: list[tuple[dict[str, Any], type[Exception], str]] = [
        ({"ref": ""}, InvalidArgument, "ref.*255"),
        ({"ref": "x" * 256}, InvalidArgument, "ref.*255"),
        ({"ref": 7}, TypeError, "ref: expected"),
        ({"children": range(1000)}, InvalidArgument, "999"),
        ({"children": "text"}, TypeError, "children: expected a list"),
        ({"children": [1, object()]}, InvalidArgument, "cannot be encoded"),
        ({"children": [1], "delay": 5}, InvalidArgument, "delay"),
    ]
    async with one() as node:
        queue = await keeping(node)
        for options, kind, text in cases:
            with pytest.raises(kind, match=text):
                await queue.add(None, **options)
            with pytest.raises(kind, match=text):
                async with node.transaction() as t:
                    t.add(queue, None, **options)
        with pytest.raises(InvalidArgument, match="dedup"):
            await queue.add(None, ref="r", dedupe="d")
        for call in (queue.get, queue.wait, queue.cancel, queue.retry, queue.remove):
            with pytest.raises(InvalidArgument, match="ref.*255"):
                await call(ref="x" * 256)
            with pytest.raises(TypeError, match="either"):
                await call("1-0", ref="r")
            with pytest.raises(TypeError, match="either"):
                await call()
        assert await queue.jobs().to_list() == []

        plain = node.queue("plain")
        with pytest.raises(InvalidArgument, match="keep_completed"):
            await plain.add(None, ref="r")
        with pytest.raises(InvalidArgument, match="keep_completed"):
            await plain.wait(await plain.add(None))


async def test_a_job_remains_plain_data() -> None:
    jobs = []

    async def handle(job: Job[int]) -> None:
        jobs.append(job)
        unpickled = pickle.loads(pickle.dumps(job))
        assert unpickled == job
        with pytest.raises(libring.Fenced, match="unpickled"):
            unpickled.set_result(1)
        dataclasses.replace(copy.deepcopy(job), data=2).set_result(2)

    async with one() as node:
        queue = await keeping(node)
        async with working(queue, handle):
            assert (await ended(queue, await queue.add(1, ref="r", children=[]))).result == 2
        jobs[0].set_progress("ignored")
        with pytest.raises(libring.Fenced, match="the attempt has ended"):
            jobs[0].set_result(2)
    of_unit_test = Job(LogId(1, 0), "data")
    of_unit_test.set_progress(1)
    of_unit_test.set_result(1)


def test_the_blocking_calls_work_in_a_simulation() -> None:
    def use(node: sync.Node) -> None:
        queue: sync.Queue[int] = node.queue("q")
        queue.configure(keep_completed=3600)

        def handle(job: Job[int]) -> None:
            job.set_progress(0.5)
            while job.ref == "endless" and not job.cancelled:
                time.sleep(1)
            job.set_result(job.data + sum(child.result for child in queue.children(job.id)))
            node.transact(lambda t: t.ack(job))

        errors: list[BaseException] = []
        with queue.work(handle, on_error=lambda error, _: errors.append(error)):
            node.transact(lambda t: t.add(queue, 1, ref="sum", children=[2, 3]))
            job = assert_type(queue.wait(ref="sum"), JobInfo[int] | None)
            assert job and job.result == 6

            id = queue.add(0, ref="endless", children=[1])
            time.sleep(30)
            assert (job := queue.get(ref="endless")) and job.progress == 0.5
            assert (status := queue.status()) and status.workers == 1
            assert queue.cancel(id)
            assert (job := queue.wait(id, timeout=7)) and job.cancelled
        assert not errors

    def main(join: list[str]) -> None:
        with sync.open(client=True, join=join) as node:
            use(node)

    async def scenario(sim: Sim) -> None:
        await asyncio.to_thread(main, sim.cluster(1, shards=1))

    simulate(scenario, threads=True, limit=120)
