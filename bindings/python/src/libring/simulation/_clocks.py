"""Replaces the clocks of `time` during a run. Code outside of its hosts reads the real ones."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final
from unittest.mock import patch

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


# The run in progress, if there is one.
running: Final[list[Run]] = []
