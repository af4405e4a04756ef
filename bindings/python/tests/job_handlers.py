"""Handlers of jobs, in a separate module because it imports faster than a test module."""

import os
from contextvars import ContextVar

from libring import DiskFull, Job, PermanentError, Postpone, Retry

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
