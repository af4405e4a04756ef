"""Handlers of jobs, in a separate module because it imports faster than a test module."""

import asyncio
import math
import os
import signal
import sys
import time
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from pathlib import Path

from libring import (
    Conflict,
    DirectoryLost,
    DiskFull,
    Fenced,
    Job,
    PermanentError,
    Postpone,
    Retry,
    RingError,
    sync,
)

trace: ContextVar[str] = ContextVar("trace", default="none")


def obey(job: Job[str]) -> None:
    """Ends in the way that the payload names."""
    match job.data:
        case "raise":
            raise LookupError("no address")
        case "retry":
            raise Retry(7200, "busy")
        case "postpone":
            raise Postpone(10_800)
        case "permanent":
            raise PermanentError("gone")
        case "group":
            raise ExceptionGroup("a task group", [PermanentError("gone")])
        case "full":
            raise DiskFull("m1 has no room")
        case "lost":
            raise DirectoryLost("m1 has lost its LOCK")
        case "die":
            os.kill(os.getpid(), 9)


async def obey_in_task(job: Job[str]) -> None:
    obey(job)


def report_trace(job: Job[None]) -> None:
    """Leaves its trace in the context. Its error has the traces before and after that."""
    before = trace.get()
    trace.set(job.headers.text("traceparent") or "")
    raise PermanentError(f"{before} {trace.get()}")


async def report_trace_in_task(job: Job[None]) -> None:
    report_trace(job)


def report(job: Job[str]) -> None:
    """Reports progress, and waits until the file that the payload names exists."""
    for done in range(100):
        job.set_progress({"done": done})
    while not (Path(job.data).exists() or job.cancelled):
        time.sleep(0.002)
    job.set_result(["größe", job.ref])


async def report_in_task(job: Job[str]) -> None:
    await asyncio.to_thread(report, job)


def flood(job: Job[str]) -> None:
    """Reports more than a socket can buffer, once the worker's event loop is blocked."""
    job.set_progress("begun")
    while not Path(job.data, "blocked").exists():
        time.sleep(0.002)
    for done in range(2000):
        job.set_progress([done, "x" * 1000])
    Path(job.data, "reported").touch()


def report_badly(job: Job[None]) -> None:
    """Its error lists the errors of its calls. The second attempt has the largest result."""
    job.set_progress("x" * 1022)
    if job.attempt == 2:
        return job.set_result("x" * 65534)
    calls = [
        partial(job.set_progress, "x" * 1023),
        partial(job.set_progress, b"bytes"),
        partial(job.set_result, "x" * 65535),
        partial(job.set_result, math.nan),
        partial(job.set_result, 1),
        partial(job.set_result, 1),
        partial(job.set_result, 2),
    ]
    errors = []
    for call in calls:
        try:
            call()
        except RingError as error:
            errors.append(f"{type(error).__name__}: {error}")
    raise Retry(0, "\n".join(errors))


def ack(job: Job[dict[str, str]]) -> None:
    """Acks its job through a client of its own, with the variation that the job's ref names."""
    with sync.open(client=True, join=job.data["join"]) as node:
        if job.ref != "late":
            job.set_result(job.ref)
        if job.ref == "cancelled":
            node.queue("q").cancel(job.id)
        try:
            with suppress(Conflict), node.transaction() as t:
                t.expect("acked", "absent", revision=int(job.ref == "conflict"))
                t.put("acked", str(job.ref), "")
                t.ack(job)
        except Fenced as error:
            raise RuntimeError("the application's own error") from error
        job.set_result(job.ref)


class Declined(Exception):
    pass


def decline(job: Job[None]) -> None:
    try:
        raise KeyError("card" * (2000 if job.attempt == 3 else 1))
    except KeyError as error:
        raise (PermanentError if job.attempt == 4 else Declined)("no payment") from error


def close_stdout(job: Job[None]) -> None:
    sys.stdout.close()


def terminate_forks(job: Job[None]) -> None:
    """Signals each child at once, before it can have reset its handlers."""
    for _ in range(10):
        if (child := os.fork()) == 0:
            time.sleep(5)
            os._exit(0)
        os.kill(child, signal.SIGTERM)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == -signal.SIGTERM
