"""Keeps a child of the pool from being replaced or removed while its results wait for room.

Only the pool's progress frees the disk, so a child that waited at its exit could wait in vain.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from billiard.pool import EX_RECYCLE
from billiard.process import current_process

from libring.celery._writes import has_deferred, report_deferred


def suspend_recycling(**_: Any) -> None:
    """Runs in a child, before billiard's worker begins its loop."""
    report_deferred()  # a killed process may have had this id
    worker = getattr(current_process(), "_target", None)
    if worker is not None and hasattr(worker, "workloop"):
        worker.workloop = partial(work, worker.workloop, worker.on_ready_counter)


def work(loop: Callable[..., int], consumed: Any, pid: int) -> int:
    while (exitcode := loop(pid=pid)) == EX_RECYCLE and has_deferred(pid):
        if consumed is not None:  # each loop ends once the parent has counted its outcomes
            consumed.value = 0
    return exitcode


def suspend_shrinking(sender: Any, **_: Any) -> None:
    """Runs in the main process. A pool that shrinks terminates only inactive children."""
    pool = getattr(sender.pool, "_pool", None)
    if pool is not None and (is_active := getattr(pool, "_worker_active", None)):
        pool._worker_active = lambda child: is_active(child) or has_deferred(child.pid)
