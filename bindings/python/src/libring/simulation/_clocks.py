"""Replaces the clocks of `time`. Code outside of a run's hosts reads the real ones.

A *bound* clock is installed at import, for modules that keep the function. Each run also replaces
the attributes of `time`, which a tool such as freezegun may have overwritten since.
"""

from __future__ import annotations

import importlib
import math
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final
from unittest.mock import patch

from libring.simulation._patches import Builtin, replace, replace_on_hosts

if TYPE_CHECKING:
    from libring.simulation._process import Process
    from libring.simulation._run import Run


def install() -> None:
    with suppress(ImportError):
        native = importlib.import_module("_time_machine")
        for name in ("patch", "unpatch", "patch_if_needed"):
            if hasattr(native, name):
                replace(native, name, with_real_clocks)
    for name in CLOCKS:
        replace_on_hosts(time, name, partial(read_bound, name))
    for name, derive in DERIVED.items():
        replace_on_hosts(time, name, partial(read_derived, derive))


def with_real_clocks(real: Callable[[], None]) -> None:
    """time-machine writes to the C structs of these functions, and would corrupt other objects."""
    with patch.multiple(time, **REAL):
        real()


class BoundClock:
    """The time of a process's bound clocks, in nanoseconds.

    Virtual time stands still during a real wait or a busy loop, so a loop with a deadline would
    never end. This clock then runs ahead, by amounts that replay, until virtual time catches up.

    Limits: it counts only sleeps, and the timeouts of locks, queues, selectors and `recv`.
    """

    def __init__(self, run: Run) -> None:
        self._run = run
        self._now = 0
        self._reads = 0

    def lead(self) -> int:
        """How far the clock is ahead of virtual time."""
        if self._now < self._run.now:
            self._now = self._run.now
            self._reads = 0
        self._reads += 1
        if self._reads > READS_MAX:
            self._now += 1000
        return self._now - self._run.now

    def after_real_wait(self, seconds: float) -> None:
        self._now = max(self._now, self._run.now) + math.ceil(seconds * 1e6) * 1000


def read_bound(name: str, process: Process, real: Callable[[], float]) -> float:
    return read(name, process.run, process.clock.lead()) if process.run.is_inside else real()


def read(name: str, run: Run, lead: int = 0) -> float:
    nanos = lead + (run.wall_clock() if name.startswith("time") else run.now)
    return nanos if name.endswith("_ns") else nanos / 1e9


@contextmanager
def virtual_clocks(run: Run) -> Iterator[None]:
    clocks: dict[str, Any] = {name: replacement(name) for name in CLOCKS}
    running.append(run)
    try:
        with patch.multiple(time, **clocks):
            yield
    finally:
        running.pop()


def replacement(name: str) -> Callable[[], float]:
    """A module may import this during one run, and call it in later ones."""

    def clock(real: Callable[[], float]) -> float:
        for run in running:
            if run.is_inside:
                return read(name, run)
        return real()

    return Builtin(getattr(time, name), clock)


@contextmanager
def virtual_dates(run: Run) -> Iterator[None]:
    """Covers `datetime` and the other native readers of the wall clock, through time-machine."""
    try:
        import time_machine
    except ImportError:
        raise ImportError("dates: time-machine is missing: install `libring[simulation]`") from None

    def wall_clock() -> int:
        return run.wall_clock() if run.is_inside else time_machine.escape_hatch.time.time_ns()

    if time_machine.escape_hatch.is_travelling():
        yield
        return
    with (
        time_machine.travel(0) as traveller,
        patch.object(traveller, "time_ns", wall_clock),
        patch.object(run, "has_virtual_dates", True),
    ):
        yield


def read_derived(
    derive: Callable[..., object], process: Process, real: Callable[..., object], *arguments: object
) -> object:
    is_virtual = process.run.has_virtual_dates and process.run.is_inside
    return derive(real, *arguments) if is_virtual else real(*arguments)


def read_by_id(monotonic: str, real: Callable[[int], float], clock: int) -> object:
    return getattr(time, monotonic)() if clock == time.CLOCK_MONOTONIC else real(clock)


CLOCKS: Final = ("monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns", "time", "time_ns")
# The functions that time-machine does not cover, derived from virtual ones.
DERIVED: Final[dict[str, Callable[..., object]]] = {
    "ctime": lambda real, at=None: real(time.time() if at is None else at),
    "asctime": lambda real, at=None: real(at or time.localtime()),
    "clock_gettime": partial(read_by_id, "monotonic"),
    "clock_gettime_ns": partial(read_by_id, "monotonic_ns"),
}
REAL: Final[dict[str, Any]] = {name: getattr(time, name) for name in (*CLOCKS, *DERIVED)}
# After this many reads at one virtual time, each read of a bound clock takes a microsecond.
READS_MAX: Final = 100_000
# The run in progress, if there is one.
running: Final[list[Run]] = []
