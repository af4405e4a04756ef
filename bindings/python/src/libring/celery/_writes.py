"""Carries the writes of the result backend through an outage and through a full disk.

A worker waits for the end of an outage. It must not wait for room on the disk, because only its
own progress frees the space of the backlog. The refused writes wait in its memory instead.

Limits: a process that is killed loses them, although their tasks were acknowledged. A late
acknowledgement cannot wait for them, because it is what frees the space and the prefetch count.
"""

from __future__ import annotations

import atexit
import logging
import mmap
import os
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Any, Final, TypeVar

from billiard.pool import EX_OK, EX_RECYCLE
from celery.signals import worker_process_shutdown
from kombu.exceptions import OperationalError

from libring import DiskFull
from libring._adapters import TRANSIENT

T = TypeVar("T")


class Deferred:
    """The writes of a process that a full disk has refused. A thread repeats them in order."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._writes: deque[tuple[Callable[[], object], int]] = deque()  # with their sizes
        self._bytes = 0
        self._is_disk_full = False
        self._thread: threading.Thread | None = None

    @staticmethod
    def of(url: str) -> Deferred:
        """Celery has a backend for each thread. Those of one process and store share an order."""
        key = os.getpid(), url
        return instances.get(key) or instances.setdefault(key, Deferred())

    def run(self, write: Callable[[], object], size: int) -> None:
        """Makes a write of `size` bytes now, or later if the disk is full. It may be repeated."""
        if self._writes and threading.current_thread() is not self._thread:
            with self._changed:
                # Once the disk has room, the thread must catch up, or writes would stay deferred.
                self._changed.wait_for(self._may_proceed, OUTAGE_MAX)
                if self._writes and self._bytes < DEFERRED_BYTES_MAX:
                    return self._append(write, size)
        try:
            write()
        except DiskFull as error:
            with self._changed:
                if self._bytes >= DEFERRED_BYTES_MAX:
                    raise
                if not self._writes:
                    logger.warning("results wait in this process for room on the disk: %s", error)
                self._is_disk_full = True
                self._append(write, size)

    def finish(self, timeout: float) -> None:
        """Waits for the writes, before the process exits."""
        with self._changed:
            if self._writes and timeout:
                logger.warning("the exit waits up to %d s for room for its results", timeout)
            if not self._changed.wait_for(lambda: not self._writes, timeout):
                logger.error("%d writes of results are lost: the disk is full", len(self._writes))

    def _may_proceed(self) -> bool:
        return not self._writes or (self._is_disk_full and self._bytes < DEFERRED_BYTES_MAX)

    def _append(self, write: Callable[[], object], size: int) -> None:
        self._writes.append((write, size + WRITE_BYTES))
        self._bytes += size + WRITE_BYTES
        report_deferred()
        if self._thread is None:
            self._thread = threading.Thread(target=self._drain, name="libring-results", daemon=True)
            self._thread.start()

    def _drain(self) -> None:
        while True:
            write, size = self._writes[0]
            is_done = attempt(write)
            with self._changed:
                self._is_disk_full = not is_done
                if is_done:
                    self._writes.popleft()
                    self._bytes -= size
                report_deferred()
                self._changed.notify_all()
                if not self._writes:
                    self._thread = None
                    return
            if not is_done:
                time.sleep(RETRY_PAUSE)


def attempt(write: Callable[[], object]) -> bool:
    """Returns False if the write must be repeated."""
    try:
        write()
    except DiskFull:
        return False
    except Exception:
        logger.exception("a result that has waited for room on the disk is lost")
    return True


def persist(work: Callable[[], T]) -> T:
    """Repeats a step through an outage. After an error, Celery would acknowledge the task.

    It raises `DiskFull` at once, also if kombu has wrapped that.
    """
    deadline = time.monotonic() + OUTAGE_MAX
    while True:
        try:
            return work()
        except (*TRANSIENT, OperationalError) as error:
            if isinstance(cause := error.__cause__, DiskFull):
                raise cause from None
            if isinstance(error, DiskFull) or time.monotonic() >= deadline:
                raise
            logger.warning("the result backend tries again: %s", error)
            time.sleep(RETRY_PAUSE)


def has_deferred(pid: int) -> bool:
    """Whether writes wait in this process, or in one that it has forked."""
    return bool(reports[pid % len(reports)])


def report_deferred() -> None:
    reports[os.getpid() % len(reports)] = any(it._writes for it in own_instances())


def own_instances() -> list[Deferred]:
    return [deferred for (pid, _), deferred in instances.copy().items() if pid == os.getpid()]


def finish_all(exitcode: int | None = EX_OK, **_: Any) -> None:
    """A child of the pool that is being terminated does not wait."""
    for deferred in own_instances():
        deferred.finish(OUTAGE_MAX if exitcode in (EX_OK, EX_RECYCLE) else 0)


DEFERRED_BYTES_MAX: Final = 64 << 20
WRITE_BYTES: Final = 1024  # the memory of a deferred write apart from its value
# In seconds.
RETRY_PAUSE: Final = 1
OUTAGE_MAX: Final = 600
logger: Final = logging.getLogger("libring")
instances: Final[dict[tuple[int, str], Deferred]] = {}  # by process id and URL
# A byte for each possible process id, which forks share. Only the touched pages take memory.
reports: Final = mmap.mmap(-1, 1 << 22)
atexit.register(finish_all)  # it precedes the earlier hook that closes the nodes
worker_process_shutdown.connect(finish_all)  # a child of the pool skips `atexit`
