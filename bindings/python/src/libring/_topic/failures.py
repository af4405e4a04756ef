"""The exceptions with which a handler decides what becomes of its records or its job."""

from __future__ import annotations

from typing import Literal, NamedTuple

from libring._errors import DiskFull
from libring._native.values import Arg, Duration, to_nanos_or_zero
from libring._ring import lib
from libring._topic.procs import to_error_text


class Retry(Exception):
    """A handler raises this to fail the attempt. `delay` then replaces the backoff."""

    __module__ = "libring"  # the name is part of the stored error

    def __init__(self, delay: Duration, reason: str = "the handler asks for a retry") -> None:
        super().__init__(delay, reason)
        self.delay = to_nanos_or_zero(delay, "delay") / 1e9

    def __str__(self) -> str:
        return str(self.args[1])


class Postpone(Exception):
    """A job's handler raises this to run again after `delay`, without counting an attempt."""

    __module__ = "libring"

    def __init__(self, delay: Duration) -> None:
        super().__init__(delay)
        self.delay = to_nanos_or_zero(delay, "delay") / 1e9

    def __str__(self) -> str:
        return f"postponed by {self.delay} s"


class PermanentError(Exception):
    """A job's handler raises this to make the job dead at once."""

    __module__ = "libring"


class Failed(NamedTuple):
    """What the library needs of a handler's exception, which itself may not be picklable."""

    summary: str
    kind: Literal["failed", "permanent", "postponed", "disk_full"] = "failed"
    delay: float | None = None

    def to_args(self) -> list[Arg]:
        """The outcome of a failed attempt."""
        delay = self.delay if self.kind == "failed" else None
        return [
            Arg(lib.RING_ARG_ERROR, self.summary.encode(errors="backslashreplace")),
            Arg(lib.RING_ARG_DELAY, None if delay is None else to_nanos_or_zero(delay, "delay")),
        ]


class FailedInProcess(RuntimeError):
    """A handler has raised an exception in its process."""

    def __init__(self, failed: Failed, trace: str) -> None:
        super().__init__(f"the handler has failed in its process:\n{trace}")
        self.failed = failed


def failure_of(error: BaseException) -> Failed:
    # A `TaskGroup` wraps even a single exception.
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    if isinstance(error, FailedInProcess):
        return error.failed
    summary = to_error_text(error)
    if isinstance(error, Retry):
        return Failed(summary, "failed", error.delay)
    if isinstance(error, Postpone):
        return Failed(summary, "postponed", error.delay)
    if isinstance(error, PermanentError):
        return Failed(summary, "permanent")
    return Failed(summary, "disk_full" if isinstance(error, DiskFull) else "failed")
