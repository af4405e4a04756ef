"""Waits for child processes, which are real. A wait takes no virtual time; its timeout is real."""

from __future__ import annotations

import multiprocessing.connection
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from multiprocessing.pool import Pool, ThreadPool
from multiprocessing.process import BaseProcess
from subprocess import Popen
from types import SimpleNamespace
from typing import Any, Final
from unittest.mock import patch

from libring.simulation._patches import wrap, wrapped
from libring.simulation._process import current_process
from libring.simulation._threads import current_thread


@contextmanager
def adapted_children() -> Iterator[None]:
    supervise = staticmethod(wrap(vars(Pool)["_wait_for_updates"].__func__, wait_for_updates))
    with (
        patch.object(subprocess, "time", REAL_TIME),
        patch.object(multiprocessing.connection, "time", REAL_TIME),
        patch.object(Pool, "_wait_for_updates", supervise),
        wrapped(Pool, "__init__", create_pool),
        wrapped(ProcessPoolExecutor, "submit", submit),
        wrapped(Popen, "poll", poll),
        wrapped(BaseProcess, "is_alive", poll),
    ):
        yield


def wait_for_updates(real: Callable[..., None], sentinels: list[Any], *arguments: Any) -> None:
    """A thread of each `ThreadPool` waits on a pipe, to which only simulated threads write."""
    if thread := current_thread():
        thread.wait(lambda: multiprocessing.connection.wait(sentinels, 0), None)
    real(sentinels, *arguments)


def create_pool(real: Callable[..., None], pool: Pool, *arguments: Any, **keywords: Any) -> None:
    if not isinstance(pool, ThreadPool):
        vars(pool)["_state"] = "INIT"  # for its destructor
        refuse_pool("multiprocessing.Pool()")
    real(pool, *arguments, **keywords)


def submit(real: Callable[..., object], pool: Any, /, *arguments: Any, **keywords: Any) -> object:
    if pool._executor_manager_thread is None:
        refuse_pool("ProcessPoolExecutor.submit()")
    return real(pool, *arguments, **keywords)


def refuse_pool(call: str) -> None:
    """One thread of the pool would keep the turn, and wait for work that another must send."""
    if (process := current_process()) and process.simulates_threads():
        process.refuse(f"{call}: {PROCESS_POOL}")


def poll(real: Callable[[object], object], child: object) -> object:
    result = real(child)
    if (result is None or result is True) and (process := current_process()):
        process.run.suspects.polls.add(real.__qualname__)
    return result


# Copied before any function is replaced.
REAL_TIME: Final = SimpleNamespace(**vars(time))
PROCESS_POOL: Final = (
    "process pools are not simulated: use a thread pool in this test, or `sim.outside`"
)
