"""The calls of conform.py for job queues."""

from __future__ import annotations

import asyncio
from dataclasses import astuple
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final

from conform_topics import present

import libring
from libring import Job, NewJob, Node, Queue, Rate

if TYPE_CHECKING:
    from conform import Args, Pairs

# The Python name of each call.
JOB_CALLS: Final = {
    "job_add": "queue.add",
    "job_add_many": "queue.add_many",
    "job_get": "queue.get",
    "jobs": "queue.jobs",
    "job_retry": "queue.retry",
    "job_retry_dead": "queue.retry_dead",
    "job_remove": "queue.remove",
    "job_cancel": "queue.cancel",
    "job_wait": "queue.wait",
    "job_children": "queue.children",
    "work": "queue.work",
    "worker_ended": "worker.ended",
    "take": "node.take",
    "taken_held": "job.is_held",
    "taken_complete": "job.complete",
    "taken_fail": "job.fail",
    "taken_release": "job.release",
    "queue_configure": "queue.configure",
    "queue_status": "queue.status",
    "queues": "node.queues",
    "queue_pause": "queue.pause",
    "queue_resume": "queue.resume",
    "queue_clear": "queue.clear",
    "queue_wait": "queue.wait_until_done",
    "queue_destroy": "queue.destroy",
    "queue_keys": "queue.keys",
    "key_configure": "key.configure",
    "key_pause": "key.pause",
    "key_resume": "key.resume",
    "key_reset": "key.reset",
    "schedule_set": "queue.schedule",
    "schedule_remove": "queue.unschedule",
    "schedules": "queue.schedules",
}


async def job_call(call: str, node: Node, args: Args) -> Pairs | None:
    if call == "queues":
        return [("queue", (it.name, it.proc)) for it in await node.queues()]
    if call.startswith("take"):
        return await take_call(call, node, args)
    queue, body = queue_of(node, args), args.data("body")
    id, ref = args.text("id") or None, args.get("ref")
    match call:
        case "job_add":
            return [("id", str(await queue.add(body, dedupe=args.get("dedupe"), **job(args))))]
        case "job_add_many":
            return [("id", str(id)) for id in await queue.add_many(new_jobs(args, "job"))]
        case "job_get":
            return described(found) if (found := await queue.get(id, ref=ref)) else None
        case "jobs":
            state: Any = args.text("state") or None
            listed = queue.jobs(state=state, key=args.get("key"))
            return [("job", (it.data, it.state)) async for it in listed]
        case "job_retry":
            return [("retried", await queue.retry(id, ref=ref))]
        case "job_retry_dead":
            return [("retried", await queue.retry_dead())]
        case "job_remove":
            return [("removed", await queue.remove(id, ref=ref))]
        case "job_cancel":
            return [("cancelled", await queue.cancel(id, ref=ref))]
        case "job_wait":
            found = await queue.wait(id, ref=ref, timeout=args.seconds("wait_ms"))
            return ended(found) if found else None
        case "job_children":
            return [pair async for it in queue.children(id, ref=ref) for pair in child(it)]
        case "work":
            return await work(node, queue, args)
        case "worker_ended":
            worker = await queue.work(lambda _: None)
            await queue.destroy()
            if error := await worker.ended():
                raise error
        case "queue_configure":
            await queue.configure(**settings(args))
        case "queue_status":
            if status := await queue.status():
                return options(status.options) if args.has("options") else counts(status)
        case "queue_pause" | "queue_resume" | "queue_clear":
            await getattr(queue, call.removeprefix("queue_"))()
        case "queue_wait":
            await queue.wait_until_done(timeout=args.seconds("wait_ms"))
        case "queue_destroy":
            return [("existed", await queue.destroy())]
        case "queue_keys":
            return [pair for key in await queue.keys().to_list() for pair in key_status(key)]
        case "key_configure":
            await queue.key(args.data("key")).configure(**key_settings(args))
        case "key_pause" | "key_resume" | "key_reset":
            await getattr(queue.key(args.data("key")), call.removeprefix("key_"))()
        case "schedule_set":
            await queue.schedule(args.text("name"), body, **schedule(args))
        case "schedule_remove":
            return [("removed", await queue.unschedule(args.text("name")))]
        case _:
            return [pair for it in await queue.schedules() for pair in schedule_status(it)]
    return None


async def work(node: Node, queue: Queue[bytes], args: Args) -> Pairs:
    does, reports = args.text("does"), asyncio.Queue[list[tuple[str, Any]]]()

    async def handle(job: Job[bytes]) -> None:
        report = [("job", job.data), *attempt(job)]
        if args.has("progress"):
            job.set_progress(args.number("progress"))
            while (found := await queue.get(job.id)) and found.progress is None:
                await asyncio.sleep(0.002)
            report.append(("progress", found and found.progress))
        if args.has("result"):
            job.set_result(args.number("result"))
        if does == "remove":
            try:
                await queue.remove(job.id)
            except libring.RingError as error:
                report.append(("refused", error.name.removeprefix("RING_").lower()))
        elif does == "ack":
            async with node.transaction() as t:
                t.put("acked", job.data, "yes")
                t.ack(job)
        reports.put_nowait(report)
        if does in FAILURES:
            raise FAILURES[does]

    concurrency = args.number("concurrency") if args.has("concurrency") else 1
    async with queue.work(handle, concurrency=concurrency, on_error=lambda *_: None):
        return [pair for _ in range(args.number("count") or 1) for pair in await reports.get()]


async def take_call(call: str, node: Node, args: Args) -> Pairs | None:
    match call:
        case "take":
            queues = [queue_of(node, args, name) for name in args.all("queue")]
            count = args.id("count") if args.has("count") else 1
            jobs = await node.take(queues, count, wait=args.seconds("wait_ms") or 0)
            taken.update({it.data: it for it in jobs})
            return [pair for it in jobs for pair in taken_job(it)]
        case "taken_held":
            return [("held", taken[args.data("job")].is_held)]
        case "taken_complete":
            await taken.pop(args.data("job")).complete(args.number("result"))
        case "taken_fail":
            await taken.pop(args.data("job")).fail(FAILURES[args.text("does")])
        case _:
            await taken.pop(args.data("job")).release()
    return None


def taken_job(job: libring.TakenJob[bytes]) -> Pairs:
    return [("job", (job.data, job.queue)), *attempt(job), ("delivered", job.was_delivered)]


def attempt(job: Job[bytes]) -> Pairs:
    yield from present(attempt=job.attempt, key=job.key, priority=job.priority or None)
    yield from present(error=job.last_error)
    yield from relations(job)
    yield from present(schedule=job.schedule and (job.schedule, to_ms(job.scheduled_at)))
    yield from (("header", header) for header in job.headers.items())


def queue_of(node: Node, args: Args, name: str | None = None) -> Queue[bytes]:
    codec = libring.Codec[bytes](bytes, bytes)
    return node.queue(name or args.text("queue"), proc=args.text("proc") or None, codec=codec)


def job(args: Args) -> dict[str, Any]:
    return {
        "key": args.get("key"),
        "priority": args.number("priority"),
        "ref": args.get("ref"),
        "children": new_jobs(args, "child") or None,
        **args.record(),
    }


def new_jobs(args: Args, name: str) -> list[NewJob[bytes]]:
    return [NewJob(it, key=key or None, priority=int(n)) for it, key, n in args.parts(name)]


def schedule(args: Args) -> dict[str, Any]:
    return {
        "cron": args.text("cron") or None,
        "time_zone": args.text("time_zone") or None,
        "every": args.seconds("every_ms"),
        "key": args.get("key"),
        "priority": args.number("priority"),
        "overlap": args.has("overlap"),
    }


def settings(args: Args) -> dict[str, Any]:
    times = ["stall_timeout", "keep_dead", "keep_completed"]
    given = dict(present(**{name: args.seconds(f"{name}_ms") for name in times}))
    given |= present(max_running=args.number("max_running"), per_key=key_settings(args))
    if args.has("attempts"):
        given["attempts"] = None if args.text("attempts") == "none" else args.id("attempts")
    if args.has("backoff_min_ms"):
        given["backoff"] = args.seconds("backoff_min_ms"), args.seconds("backoff_max_ms")
    if args.has("jitter_percent"):
        given["jitter"] = args.id("jitter_percent") / 100
    return given | rate_setting(args, "rate")


def key_settings(args: Args) -> dict[str, Any]:
    given = dict(present(concurrency=args.number("key_concurrency")))
    return given | rate_setting(args, "key_rate")


def rate_setting(args: Args, name: str) -> dict[str, Any]:
    return {"rate": to_rate(*args.parts(name)[0])} if args.has(name) else {}


def to_rate(limit: bytes, per_ms: bytes = b"", *burst: bytes) -> Rate | None:
    return None if limit == b"none" else Rate(int(limit), int(per_ms) / 1000, *map(int, burst))


def described(job: libring.JobInfo[bytes]) -> Pairs:
    yield from present(job=(job.data, job.state), id=str(job.id), attempts=job.attempts)
    yield from present(key=job.key, priority=job.priority or None, error=job.last_error)
    yield from relations(job)
    yield from present(due=to_ms(job.due_at))
    yield from (("header", header) for header in job.headers.items())


def relations(job: Job[bytes] | libring.JobInfo[bytes]) -> Pairs:
    children = job.children and astuple(job.children)
    return present(ref=job.ref, parent=job.parent and str(job.parent), children=children)


def ended(job: libring.JobInfo[bytes]) -> Pairs:
    yield from present(job=(job.data, job.state), cancelled=job.cancelled)
    yield from present(result=job.result, worker=job.worker)
    yield from (("failure", (failure.attempt, failure.worker)) for failure in job.failures)


def child(found: libring.Child) -> Pairs:
    return present(child=(str(found.id), found.outcome), result=found.result)


def counts(status: libring.QueueStatus) -> Pairs:
    totals = astuple(status.totals)[:3]
    return present(paused=status.paused, counts=astuple(status.counts), totals=totals)


def options(found: libring.QueueOptions) -> Pairs:
    return present(
        attempts=found.attempts,
        backoff=tuple(map(to_ms, found.backoff)),
        jitter_percent=round(found.jitter * 100),
        stall_timeout_ms=to_ms(found.stall_timeout),
        max_running=found.max_running,
        rate=rate(found.rate),
        **limits(found.per_key),
        keep_dead_ms=to_ms(found.keep_dead),
        keep_completed_ms=to_ms(found.keep_completed),
    )


def key_status(key: libring.KeyStatus) -> Pairs:
    counts = key.waiting, key.running, key.retrying
    return present(key=key.key, counts=counts, paused=key.paused, **limits(key.limits))


def schedule_status(found: libring.ScheduleStatus[bytes]) -> Pairs:
    return present(
        schedule=(found.name, found.data),
        cron=found.cron and (found.cron, found.time_zone),
        every_ms=to_ms(found.every),
        key=found.key,
        priority=found.priority or None,
        overlap=found.overlap,
    )


def limits(found: libring.KeySettings) -> dict[str, Any]:
    return {"key_concurrency": found["concurrency"], "key_rate": rate(found["rate"])}


def rate(found: Any) -> object:
    return found and (found.limit, to_ms(found.per), found.burst)


def to_ms(time: datetime | float | None) -> int | None:
    seconds = time.timestamp() if isinstance(time, datetime) else time
    return None if seconds is None else round(seconds * 1000)


FAILURES: Final = {
    "fail": RuntimeError("no luck"),
    "retry": libring.Retry(0, "busy"),
    "permanent": libring.PermanentError("gone"),
    "postpone": libring.Postpone(3600),
}
taken: Final[dict[bytes, libring.TakenJob[bytes]]] = {}  # by body, until they are answered
