"""Replaces the clocks of `time` during a run. Code outside of its hosts reads the real ones."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any, Final
from unittest.mock import patch

from libring.simulation._patches import Builtin

if TYPE_CHECKING:
    from libring.simulation._run import Run


@contextmanager
def virtual_clocks(run: Run) -> Iterator[None]:
    names = [
        f"{name}{unit}" for name in ("monotonic", "perf_counter", "time") for unit in ("", "_ns")
    ]
    clocks: dict[str, Any] = {name: replacement(name) for name in names}
    running.append(run)
    try:
        with patch.multiple(time, **clocks):
            yield
    finally:
        running.pop()


def replacement(name: str) -> Callable[[], float]:
    """A module may import this during one run, and call it in later ones."""
    real: Callable[[], float] = getattr(time, name)

    def clock() -> float:
        for run in running:
            if run.is_inside:
                nanos = run.wall_clock() if name.startswith("time") else run.now
                return nanos if name.endswith("_ns") else nanos / 1e9
        return real()

    return clock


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
        patch.multiple(time, **remaining_clocks()),
    ):
        yield


def remaining_clocks() -> dict[str, Any]:
    """Derives the functions that time-machine does not cover from virtual ones."""

    def read(monotonic: str, real: Callable[[int], float], clock: int) -> object:
        is_virtual = clock == time.CLOCK_MONOTONIC and any(run.is_inside for run in running)
        return getattr(time, monotonic)() if is_virtual else real(clock)

    return {
        "ctime": Builtin(time.ctime, lambda real, at=None: real(time.time() if at is None else at)),
        "asctime": Builtin(time.asctime, lambda real, at=None: real(at or time.localtime())),
        "clock_gettime": Builtin(time.clock_gettime, partial(read, "monotonic")),
        "clock_gettime_ns": Builtin(time.clock_gettime_ns, partial(read, "monotonic_ns")),
    }


# The run in progress, if there is one.
running: Final[list[Run]] = []
