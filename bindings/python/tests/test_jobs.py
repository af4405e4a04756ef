"""Job queues: each call, bad input, and handlers in tasks, on threads and in processes."""

from __future__ import annotations

import asyncio
import math
import pickle
import queue as queues
import threading
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta, timezone
from typing import Any
from zoneinfo import ZoneInfo

import job_handlers
import pytest
from helpers import member_and_client, one

import libring
from libring import (
    Codec,
    InvalidArgument,
    Job,
    JobCounts,
    JobInfo,
    LogId,
    NewJob,
    PermanentError,
    Queue,
    QueueStatus,
    Rate,
    sync,
)

RAW = Codec[bytes](bytes, bytes)


async def status_of(queue: Queue[Any]) -> QueueStatus:
    status = await queue.status()
    assert status is not None
    return status


async def stored(queue: Queue[Any], id: LogId) -> JobInfo[Any]:
    job = await queue.get(id)
    assert job is not None
    return job


async def until_counts(queue: Queue[Any], **counts: int) -> None:
    while (await status_of(queue)).counts != JobCounts(**counts):
        await asyncio.sleep(0.002)


async def hang(_: object) -> None:
    await asyncio.Event().wait()


async def test_a_handler_receives_a_job_with_its_options() -> None:
    jobs = asyncio.Queue[Job[Any]]()
    async with member_and_client() as (_, node):
        mails = node.queue("mails")
        id = await mails.add({"to": "ädä"}, key="ada", priority=-2, headers={"h": "v"})
        info = await stored(mails, id)
        assert (info.id, info.state, info.attempts, info.last_error) == (id, "waiting", 0, None)
        assert (info.key, info.priority, info.headers, info.due_at) == (
            "ada",
            -2,
            {"h": b"v"},
            None,
        )
        assert (info.data, info.payload) == ({"to": "ädä"}, '{"to":"ädä"}'.encode())

        async with mails.work(jobs.put):
            job = await jobs.get()
        options: dict[str, Any] = {"key": "ada", "priority": -2, "headers": {"h": b"v"}}
        assert job == Job(id, {"to": "ädä"}, attempt=1, token=job.token, **options)
        assert not job.cancelled
        assert await mails.get(str(id)) is None
        assert (await status_of(mails)).totals == libring.JobTotals(completed=1)


async def test_jobs_start_by_priority_and_are_added_once() -> None:
    jobs = asyncio.Queue[Job[Any]]()
    async with one() as node:
        queue = node.queue("q")
        batch = [NewJob("low", priority=-5), "plain", None, NewJob("high", priority=5)]
        ids, again = [await queue.add_many(batch, dedupe="batch") for _ in range(2)]
        assert [id.seq for id in ids] == [0, 1, 2, 3] and again == ids
        assert (ids[0].duplicate, again[0].duplicate) == (False, True)
        assert await queue.add_many([]) == []
        async with queue.work(jobs.put, concurrency=1):
            assert [(await jobs.get()).data for _ in ids] == ["high", "plain", None, "low"]


async def test_lists_span_pages_and_take_filters() -> None:
    async with one() as node:
        queue = node.queue("q")
        ids = await queue.add_many(NewJob(at, key=f"{at:03}") for at in range(300))
        due = datetime(2999, 1, 1, tzinfo=UTC)
        late = await queue.add("late", key="007", at=due)
        assert [job.id async for job in queue.jobs(state="waiting")] == ids
        assert [job.data async for job in queue.jobs(key="007")] == [7, "late"]
        assert [it.key for it in await queue.keys().to_list()] == [f"{at:03}" for at in range(300)]
        assert len(await queue.jobs().to_list()) == 301
        assert (await status_of(queue)).counts == JobCounts(waiting=300, delayed=1)
        assert [(job.id, job.state) async for job in queue.jobs(state="delayed")] == [
            (late, "delayed")
        ]


async def test_a_key_that_is_not_text_can_be_passed_back() -> None:
    async with one() as node:
        queue = node.queue("q")
        id = await queue.add(1, key=b"\xff\0")
        [key] = await queue.keys().to_list()
        assert [job.id async for job in queue.jobs(key=key.key)] == [id]


async def test_jobs_are_retried_and_removed_by_id() -> None:
    async with one() as node:
        queue = node.queue("q")
        first, *_ = await queue.add_many(["permanent"] * 3)
        async with queue.work(job_handlers.obey_in_task, on_error=lambda *_: None):
            await until_counts(queue, dead=3)
        assert [await queue.retry(first) for _ in range(2)] == [True, False]
        assert (await stored(queue, first)).attempts == 0
        assert await queue.retry_dead() == 2
        assert [await queue.remove(first) for _ in range(2)] == [True, False]

        due = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
        late = await queue.add("late", at=due)
        assert (await stored(queue, late)).due_at == due
        assert await queue.retry(late)
        worker = await queue.work(hang)
        await until_counts(queue, running=3)
        with pytest.raises(libring.Running):
            await queue.remove(late)
        await worker.stop(timeout=0)
        await until_counts(queue, waiting=3)
        assert (await stored(queue, late)).attempts == 0


async def test_configure_changes_only_the_given_options() -> None:
    async with one() as node:
        queue = node.queue("q")
        await queue.configure()
        defaults = (10, (1, 600), 0.2, 10, 10_000, None, {"concurrency": 1, "rate": None})
        expected: Any = (*defaults, 30 * 86_400, 0, None)
        assert (await status_of(queue)).options == libring.QueueOptions(*expected)

        await queue.configure(attempts=None, backoff=(2, timedelta(minutes=1)), jitter=0.5)
        await queue.configure(stall_timeout=3, max_running=4, rate=Rate(50, 1))
        await queue.configure(per_key={"rate": Rate(5, 2, 3)}, keep_dead=7, keep_completed=8)
        await queue.configure(per_key={"concurrency": 6})
        per_key = {"concurrency": 6, "rate": (5, 2, 3)}
        expected = (None, (2, 60), 0.5, 3, 4, (50, 1, 6), per_key, 7, 8, None)
        assert (await status_of(queue)).options == libring.QueueOptions(*expected)

        await queue.configure(rate=None)
        assert (await status_of(queue)).options.rate is None
        assert await node.queues() == [await queue.status()]


async def test_a_key_overrides_its_limits_until_it_is_reset() -> None:
    async with one() as node:
        queue = node.queue("q")
        await queue.configure(per_key={"rate": Rate(1000, 1, 1)})
        key = queue.key("acme")
        await key.configure(concurrency=2, rate=None)
        await key.pause()
        await queue.add_many([NewJob(1, key="acme")] * 3 + [NewJob(2, key="other")])
        await queue.work(hang)
        await until_counts(queue, running=1, waiting=3)
        limits: libring.KeySettings = {"concurrency": 2, "rate": None}
        assert await anext(queue.keys()) == libring.KeyStatus("acme", 3, 0, 0, True, limits, limits)
        await key.resume()
        await until_counts(queue, running=3, waiting=1)
        await key.reset()
        status = await anext(queue.keys())
        assert (status.limits, status.overrides) == ({"concurrency": 1, "rate": (1000, 1, 1)}, {})


async def test_clear_and_destroy_cancel_the_handlers(caplog: pytest.LogCaptureFixture) -> None:
    started, cancelled = asyncio.Queue[Job[Any]](), asyncio.Queue[bool]()

    async def handle(job: Job[Any]) -> None:
        started.put_nowait(job)
        try:
            await hang(job)
        finally:
            cancelled.put_nowait(job.cancelled)

    async with one() as node:
        queue = node.queue("q")
        await queue.configure(stall_timeout=0.6)
        worker = await queue.work(handle)
        await queue.add_many([NewJob(1, key="k")] * 2)
        await started.get()
        await queue.clear()
        assert await cancelled.get()
        assert (await status_of(queue)).counts == JobCounts()

        await queue.add(2)
        assert (await started.get()).data == 2
        assert await queue.destroy()
        assert isinstance(await worker.ended(), libring.NoProc)
        await cancelled.get()
        assert (await node.queues(), await node.topics()) == ([], [])
    assert "the worker of q stops" in caplog.text


async def test_a_topic_with_workers_must_be_adopted() -> None:
    async with one() as node:
        await node.topic("t").proc("old", shared=True, max_reclaims=3).create()
        await node.topic("t").commit({"from": "a topic"})
        with pytest.raises(libring.HasWorkers):
            await node.queue("t").add(1)
        queue = node.queue("t", proc="old")
        async with node.transaction() as t:
            t.add(queue, 2, key="k")
        assert [job.data async for job in queue.jobs()] == [{"from": "a topic"}, 2]
        status = await status_of(queue)
        assert (status.proc, status.options.attempts) == ("old", 3)


async def test_a_transaction_adds_and_completes_jobs() -> None:
    async def handle(job: Job[Any]) -> None:
        async with node.transaction() as t:
            t.increment("counts", job.data)
            t.ack(job)

    async with one() as node:
        queue, t = node.queue("q"), node.transaction()
        t.add(queue, "lost")
        t.expect("p", "k", revision=7)
        with pytest.raises(libring.Conflict):
            await t.commit()

        t = node.transaction()
        t.put("p", "k", "v")
        t.add(queue, "late", delay=3600, headers={"h": "v"})
        t.append("topic", "record", delay=3600)
        t.add(queue, "now", key="k", priority=3)
        late, record, now = await t.commit()
        assert [type(id) for id in (late, record, now)] == [LogId, libring.ScheduleId, LogId]
        found = [(it.id, it.state, it.key, it.priority, it.headers) async for it in queue.jobs()]
        assert found == [(late, "delayed", None, 0, {"h": b"v"}), (now, "waiting", "k", 3, {})]

        errors: list[BaseException] = []
        async with queue.work(handle, on_error=lambda error, _: errors.append(error)):
            await until_counts(queue, delayed=1)
        assert [item[:2] async for item in node.partition("counts").scan()] == [(b"now", b"1")]
        assert errors == []


PLACES = [
    pytest.param("_in_task", False, id="task"),
    pytest.param("", False, id="thread"),
    pytest.param("", True, id="process"),
]


@pytest.mark.parametrize(("suffix", "processes"), PLACES)
async def test_an_exception_decides_what_becomes_of_the_job(suffix: str, processes: bool) -> None:
    expected = {
        "return": ("completed", 0, None, None),
        "raise": ("retrying", 1, "LookupError: no address", 1),
        "retry": ("retrying", 1, "libring.Retry: busy", 2),
        "postpone": ("retrying", 0, None, 3),
        "permanent": ("dead", 1, "libring.PermanentError: gone", None),
        "group": ("dead", 1, "libring.PermanentError: gone", None),
    }
    if processes:
        expected["die"] = ("retrying", 1, "RuntimeError: the handler's process has ended: -9", 1)
    expected["full"] = expected["lost"] = ("retrying", 0, None, 0)
    failed: list[str] = []
    async with one() as node:
        queue = node.queue("q")
        await queue.configure(backoff=(3600, 3600), jitter=0, keep_completed=3600)
        await queue.add_many(list(expected))
        async with queue.work(
            getattr(job_handlers, f"obey{suffix}"),
            concurrency=1,
            processes=processes,
            on_error=lambda _, job: failed.append(job.data),
        ):
            await until_counts(queue, completed=1, dead=2, retrying=len(expected) - 3)
            jobs = await queue.jobs().to_list()
    for job in jobs:
        hours = job.due_at and round((job.due_at.timestamp() - time.time()) / 3600)
        assert (job.state, job.attempts, job.last_error, hours) == expected[job.data]
    assert failed == [name for name, (_, attempts, *_) in expected.items() if attempts]


@pytest.mark.parametrize(("suffix", "processes"), PLACES)
async def test_each_job_has_a_context_of_its_own(suffix: str, processes: bool) -> None:
    async with one() as node:
        queue = node.queue("q")
        await queue.add_many(NewJob(None, headers={"traceparent": it}) for it in "ab")
        job_handlers.trace.set("worker")
        handler = getattr(job_handlers, f"report_trace{suffix}")
        async with queue.work(handler, concurrency=1, processes=processes):
            await until_counts(queue, dead=2)
        base = "none" if processes else "worker"
        errors = [job.last_error async for job in queue.jobs()]
        assert errors == [f"libring.PermanentError: {base} {own}" for own in "ab"]


async def test_a_thread_learns_that_its_run_time_is_over() -> None:
    errors, has_returned = asyncio.Queue[BaseException](), threading.Event()

    def handle(job: Job[Any]) -> None:
        while not job.cancelled:
            time.sleep(0.002)
        has_returned.set()

    async with one() as node:
        queue = node.queue("q")
        await queue.configure(attempts=1)
        await queue.add(1)
        async with queue.work(handle, max_run_time=0.1, on_error=lambda it, _: errors.put(it)):
            assert isinstance(await errors.get(), TimeoutError)
            await until_counts(queue, dead=1)
        assert await asyncio.to_thread(has_returned.wait, 60)


async def test_failures_are_logged_and_a_bad_callback_loses_no_job(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with one() as node:
        queue = node.queue("q")
        id = await queue.add("permanent")
        async with queue.work(job_handlers.obey):
            await until_counts(queue, dead=1)
        assert f"attempt 1 of job {id} in q failed" in caplog.text
        await queue.add("permanent")
        async with queue.work(job_handlers.obey, on_error=lambda *_: 1 / 0):
            await until_counts(queue, dead=2)
        assert "`on_error` of the worker of q has failed" in caplog.text


async def test_extreme_errors_and_delays_end_their_attempts() -> None:
    async def handle(job: Job[int]) -> None:
        raise [PermanentError("é\ud800\x1b" * 9999), libring.Postpone(9e9), libring.Retry(9e9)][
            job.data
        ]

    async with one() as node:
        queue = node.queue("q")
        id, *_ = await queue.add_many(range(3))
        async with queue.work(handle, on_error=lambda *_: None):
            await until_counts(queue, dead=1, retrying=2)
        error = (await stored(queue, id)).last_error or ""
        assert error.startswith("libring.PermanentError: é\\ud800\x1b")
        assert 1000 < len(error.encode()) <= 1024


async def test_a_codec_replaces_json() -> None:
    jobs = asyncio.Queue[Job[Any]]()
    async with one() as node:
        queue = node.queue("q", codec=Codec(pickle.dumps, pickle.loads))
        assert (await stored(queue, await queue.add({1, 2}))).data == {1, 2}
        async with queue.work(jobs.put):
            assert (await jobs.get()).data == {1, 2}
        with pytest.raises(InvalidArgument, match="cannot be encoded"):
            await queue.add(lambda: None)


async def test_a_payload_that_is_not_json_is_refused() -> None:
    cycle: list[Any] = []
    cycle.append(cycle)
    async with one() as node:
        queue = node.queue("q")
        for data in [math.nan, [math.inf], b"bytes", {1}, cycle, "\ud800", {(1, 2): 3}]:
            for call in (queue.add_many([1, data]), queue.schedule("s", data, every=1)):
                with pytest.raises(InvalidArgument, match=r"^data: .* cannot be encoded.*`codec`"):
                    await call
            with pytest.raises(InvalidArgument, match="cannot be encoded"):
                node.transaction().add(queue, data)
        assert await queue.status() is None


async def test_a_payload_that_cannot_be_decoded_is_a_failed_attempt() -> None:
    payloads = [b"", b"{", b"NaN", b'"\xff"', b"[" * 100_000]
    handled: list[object] = []
    async with one() as node:
        queue = node.queue("q")
        await queue.configure(attempts=2, backoff=(0, 0))
        await node.queue("q", codec=RAW).add_many([*payloads, b'"\\ud83d\\ude00"'])
        async with queue.work(lambda job: handled.append(job.data), on_error=lambda *_: None):
            await until_counts(queue, dead=len(payloads))
        jobs = await queue.jobs().to_list()
    assert handled == ["😀"]
    assert [(job.payload, job.attempts) for job in jobs] == [(it, 2) for it in payloads]
    for job in jobs:
        assert "cannot be decoded as JSON" in (job.last_error or "") and "dead" in repr(job)
        with pytest.raises(InvalidArgument, match="cannot be decoded as JSON"):
            _ = job.data


BAD_CALLS: list[tuple[Callable[[Any], Any], type[Exception], str]] = [
    (lambda q: q.add(1, priority=6), InvalidArgument, "priority"),
    (lambda q: q.add(1, priority=-261), InvalidArgument, "priority"),
    (lambda q: q.add(1, priority=2**64), ValueError, "priority"),
    (lambda q: q.add(1, priority=1.5), TypeError, "priority"),
    (lambda q: q.add(1, key=""), InvalidArgument, "key"),
    (lambda q: q.add(1, key="k" * 256), InvalidArgument, "key"),
    (lambda q: q.add(1, key=7), TypeError, "key"),
    (lambda q: q.add(1, delay=-1), ValueError, "delay"),
    (lambda q: q.add(1, delay=1, at=2e9), TypeError, "delay"),
    (lambda q: q.add_many(range(1001)), InvalidArgument, "1,?000"),
    (lambda q: q.add_many({"a": 1}), TypeError, "jobs"),
    (lambda q: q.get("nonsense"), InvalidArgument, "id"),
    (lambda q: q.retry(7), TypeError, "id"),
    (lambda q: q.jobs(state="failed").to_list(), InvalidArgument, "state"),
    (lambda q: q.configure(attempts=0), InvalidArgument, "attempts"),
    (lambda q: q.configure(attempts=-1), InvalidArgument, "attempts"),
    (lambda q: q.configure(atempts=3), TypeError, "atempts"),
    (lambda q: q.configure(backoff=(2, 1)), InvalidArgument, "backoff"),
    (lambda q: q.configure(backoff=1), TypeError, "backoff"),
    (lambda q: q.configure(jitter=1.1), InvalidArgument, "jitter"),
    (lambda q: q.configure(jitter=math.nan), ValueError, "jitter"),
    (lambda q: q.configure(keep_dead=None), TypeError, "keep_dead"),
    (lambda q: q.configure(rate=Rate(0, 1)), InvalidArgument, "rate"),
    (lambda q: q.configure(rate=Rate(2**32 + 1, 1)), InvalidArgument, "rate"),
    (lambda q: q.configure(rate=5), TypeError, "rate"),
    (lambda q: q.configure(per_key={"rate": Rate(1, 0)}), InvalidArgument, "rate"),
    (lambda q: q.configure(per_key={"limit": 1}), TypeError, "limit"),
    (lambda q: q.key("k").configure(concurrency=0), InvalidArgument, "concurrency"),
    (lambda q: q.key("").pause(), InvalidArgument, "key"),
    (lambda q: q.schedule("s", 1), InvalidArgument, "(?i)cron"),
    (lambda q: q.schedule("s", 1, cron="* * * * *", every=5), InvalidArgument, "(?i)cron"),
    (lambda q: q.schedule("s", 1, cron="61 * * * *"), InvalidArgument, "61"),
    (lambda q: q.schedule("s", 1, cron="0 0 30 2 *"), InvalidArgument, "0 0 30 2"),
    (lambda q: q.schedule("s", 1, cron="@daily", time_zone="Mars/X"), InvalidArgument, "Mars/X"),
    (lambda q: q.schedule("s", 1, cron="@daily", time_zone=timezone.max), TypeError, "IANA"),
    (lambda q: q.schedule("s", 1, every=5, time_zone="UTC"), InvalidArgument, "(?i)zone"),
    (lambda q: q.schedule("s", 1, every=0.5), InvalidArgument, "1 s"),
    (lambda q: q.work(hang, concurrency=0), InvalidArgument, "(?i)concurrency"),
    (lambda q: q.work(hang, concurrency=4097), InvalidArgument, "(?i)concurrency"),
    (lambda q: q.work(None), TypeError, "handler"),
    (lambda q: q.work(hang, on_error="log"), TypeError, "on_error"),
    (lambda q: q.work(lambda _: None, processes=True), TypeError, "module-level"),
]


async def test_bad_arguments_are_named_and_change_nothing() -> None:
    async with one() as node:
        for call, kind, text in BAD_CALLS:
            with pytest.raises(kind, match=text):
                await call(node.queue("q"))
        wrong: Any = "q"
        with pytest.raises(TypeError, match="codec"):
            node.queue("q", codec=wrong)
        with pytest.raises(TypeError, match="queue"):
            node.transaction().add(wrong, 1)
        assert await node.queues() == []


def test_the_blocking_api() -> None:
    seen = queues.SimpleQueue[tuple[str, str]]()

    def handle(job: Job[str]) -> None:
        with node.transaction() as t:
            t.put("done", job.data, "")
            t.ack(job)
        seen.put((job.data, job_handlers.trace.get()))
        job_handlers.trace.set(job.data)
        if job.data == "last":
            worker.stop()

    with sync.open(memory=True, shards=4) as node:
        queue = node.queue("q", codec=Codec(str.encode, bytes.decode))
        queue.configure(attempts=3)
        queue.pause()
        queue.key("k").configure(concurrency=1)
        worker = queue.work(handle, concurrency=1)
        first = queue.add("first", key="k", priority=1, headers={"h": "v"})
        node.transact(lambda t: t.add(queue, "last", key="k"))
        [late] = queue.add_many([NewJob("late", delay=3600)])
        job = queue.get(first)
        assert job and (job.data, job.key, job.priority) == ("first", "k", 1)
        assert [job.id for job in queue.jobs(state="delayed")] == [late]
        assert [(key.key, key.waiting) for key in list(queue.keys())] == [("k", 2)]
        assert queue.remove(late) and not queue.retry(late) and queue.retry_dead() == 0
        queue.schedule("s", "data", cron="@yearly", time_zone="Asia/Tokyo", key="k", overlap=True)
        [it] = queue.schedules()
        assert (it.data, it.time_zone, it.key, it.overlap) == ("data", "Asia/Tokyo", "k", True)
        for zone in (ZoneInfo("Europe/Paris"), UTC):
            queue.schedule("s", "data", cron="@yearly", time_zone=zone)
            assert queue.schedules()[0].time_zone == str(zone)
        assert queue.unschedule("s")
        assert [(it.name, it.paused) for it in node.queues()] == [("q", True)]

        queue.resume()
        assert worker.ended() is None
        assert [seen.get(), seen.get()] == [("first", "none"), ("last", "none")]
        assert len(list(node.partition("done").scan())) == 2
        queue.clear()
        with queue.work(handle) as worker:
            assert queue.destroy() and queue.status() is None
            assert isinstance(worker.ended(), libring.NoProc)


def test_the_concurrency_of_a_worker_changes_while_its_handlers_run() -> None:
    started, end = threading.Semaphore(0), threading.Event()

    def hold(job: Job[int]) -> None:
        started.release()
        end.wait()

    with sync.open(memory=True, shards=1) as node:
        queue = node.queue("slots")
        queue.add_many([1, 2])
        with queue.work(hold, concurrency=1, bridge=True) as worker:
            assert started.acquire(timeout=60)
            with pytest.raises(ValueError, match="concurrency: "):
                worker.set_concurrency(4097)
            worker.set_concurrency(2)
            assert started.acquire(timeout=60)
            worker.set_concurrency(0)
            end.set()
            queue.wait_until_done()
        worker.set_concurrency(1)
