"""The exceptions with which a handler decides what becomes of its records or its job."""

from __future__ import annotations

import traceback
from typing import Final, Literal, NamedTuple

from libring._errors import DirectoryLost, DiskFull, Fenced
from libring._native.simulated import simulated_process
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


class PermanentCause(PermanentError):
    """Makes its cause permanent. Only the cause is stored and reported."""


class Failed(NamedTuple):
    """What the library needs of a handler's exception, which itself may not be picklable."""

    summary: str
    type: str
    is_fenced: bool
    """Whether a call of the handler was fenced, as the ack of a cancelled job is."""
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
        self.trace = trace


def failure_of(error: BaseException) -> Failed:
    # A `TaskGroup` wraps even a single exception.
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    if isinstance(error, FailedInProcess):
        return error.failed
    failed = Failed(to_error_text(unwrap(error)), type_of(error), is_fenced(error))
    if isinstance(error, Retry):
        return failed._replace(delay=error.delay)
    if isinstance(error, Postpone):
        return failed._replace(kind="postponed", delay=error.delay)
    if isinstance(error, PermanentError):
        return failed._replace(kind="permanent")
    if isinstance(error, DiskFull | DirectoryLost):
        return failed._replace(kind="disk_full")
    return failed


def unwrap(error: BaseException) -> BaseException:
    cause = error.__cause__
    return cause if isinstance(error, PermanentCause) and cause is not None else error


def type_of(error: BaseException) -> str:
    """The name of an exception's class, or of the cause that it merely wraps."""
    if type(error) in (PermanentCause, PermanentError, Retry) and error.__cause__ is not None:
        error = error.__cause__
    module = type(error).__module__
    return PREFIXES.get(module, f"{module}.") + type(error).__qualname__


def is_fenced(error: BaseException) -> bool:
    pending: list[BaseException | None] = [error]
    seen = set()  # causes can form a cycle
    while pending:
        if isinstance(cause := pending.pop(), Fenced):
            return True
        if cause is not None and id(cause) not in seen:
            seen.add(id(cause))
            pending += [cause.__cause__, cause.__context__]
            pending += cause.exceptions if isinstance(cause, BaseExceptionGroup) else ()
    return False


def trace_of(error: BaseException) -> str:
    """The traceback with all causes, without the frames of this package above the handler."""
    if isinstance(error, FailedInProcess):
        return error.trace
    error = unwrap(error)
    trace = error.__traceback__
    while trace and trace.tb_frame.f_globals.get("__name__", "").startswith(CALLERS):
        trace = trace.tb_next
    # Frames have paths and line numbers, on which a simulation's digest must not depend.
    limit = 0 if simulated_process() else None
    return "".join(traceback.format_exception(type(error), error, trace, limit))


# The modules whose classes are known by another name. A pool's process renames the main module.
PREFIXES: Final = {"builtins": "", "libring._errors": "libring.", "__mp_main__": "__main__."}
CALLERS: Final = ("libring._", "libring.django.", "asyncio.")
