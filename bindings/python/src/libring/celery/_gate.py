"""Passes a worker's tasks to its pool. Every task comes this way, also from a timer or a bucket.

A task cannot be recalled from the queue of a pool, and another worker receives it if its claim is
lost meanwhile. So tasks wait here, where `inspect reserved` and the autoscaler still count them.

Invariants:

1. A task passes only when the pool has a free slot, the node holds its job, and the revocations
   are known. Tasks pass in the order of their arrival.
2. Each call of the pool has a slot until its outcome has arrived.
3. No task passes while an acknowledgement of its queue is overdue. Its own might not arrive before
   its claim ends either, so a long stall would repeat every task that the worker has prefetched.
"""

from __future__ import annotations

import logging
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from celery.concurrency import solo, thread
from celery.exceptions import TaskRevokedError
from celery.worker import state

from libring import RingError
from libring.celery._receiver import TICK, Receiver
from libring.celery._revocations import Revocations


class Gate:
    def __init__(self, consumer: Any) -> None:
        """Takes over the calls of the pool of Celery's `consumer`."""
        self._consumer = consumer
        self._pool = pool = consumer.pool
        self._is_solo = isinstance(pool, solo.TaskPool)
        self._is_in_process = self._is_solo or pool.is_green or isinstance(pool, thread.TaskPool)
        self._receiver: Receiver | None = None
        self._revocations: Revocations | None = None
        self._waiting: deque[Any] = deque()
        self._slots: dict[object, bool] = {}  # whether the pool has accepted the call
        self._passing = threading.Lock()  # never awaited: its holder does the others' work
        self._resumes_at = 0.0
        self._sweeps_at = 0.0
        self._freed_at = 0.0
        self._quick_tasks = 0
        self._is_stopped = False
        self._apply_async = pool.apply_async
        pool.apply_async = self._apply_in_slot

    def open(self, receiver: Receiver, revocations: Revocations | None) -> None:
        """Begins to serve a new connection."""
        self.close()
        self._receiver, self._revocations = receiver, revocations
        receiver.steps.append(self._on_step)
        if revocations is not None:
            receiver.steps.append(revocations.on_step)
        receiver.limit_take = self._limit_solo_take if self._is_solo else self._limit_take
        for slot, is_accepted in list(self._slots.items()):
            if not is_accepted:  # Celery has discarded the call with the last connection
                self._slots.pop(slot, None)

    def close(self) -> None:
        """Returns the waiting tasks, so that they need not wait for the running ones."""
        self._abandon_waiting()
        revocations, self._revocations = self._revocations, None
        if revocations is not None:
            revocations.close()

    def stop(self) -> None:
        """Returns the waiting tasks and all later ones. A signal handler may call it."""
        self._is_stopped = True
        self._abandon_waiting()

    def submit(self, request: Any) -> None:
        """Receives a task that Celery would start now. Any thread may call it."""
        self._waiting.append(request)
        if self._is_stopped:
            self._abandon_waiting()
        self._advance()

    def awaits_child(self) -> bool:
        """Whether a call for another process has been neither accepted nor ended."""
        return not (self._is_in_process or all(self._slots.values()))

    def _abandon_waiting(self) -> None:
        while (request := self._pop()) is not None:
            abandon(request)

    def _pop(self) -> Any:
        try:
            return self._waiting.popleft()
        except IndexError:
            return None

    def _on_step(self) -> None:
        if time.monotonic() >= self._sweeps_at and self._passing.acquire(blocking=False):
            try:
                self._sweep()
            finally:
                self._passing.release()
        self._advance()

    def _sweep(self) -> None:
        """Drops the lost tasks, which would use the room and the rate limits of others."""
        self._sweeps_at = time.monotonic() + SWEEP_INTERVAL
        for request in filter(is_lost, list(self._waiting)):
            drop_from(self._waiting, request, request)
        for bucket in filter(None, list(self._consumer.task_buckets.values())):
            for item in list(bucket.contents):
                if is_lost(item[0]):
                    drop_from(bucket.contents, item, item[0])

    def _advance(self) -> None:
        while self._waiting and self._can_pass() and self._passing.acquire(blocking=False):
            try:
                if self._can_pass() and (request := self._pop()) is not None:
                    self._pass(request)
            finally:
                self._passing.release()

    def _can_pass(self) -> bool:
        pool = self._pool
        is_open = pool.active and not (self._is_stopped or is_stopping())
        if not is_open or time.monotonic() < self._resumes_at:
            return False
        # Before Celery 5.7, `num_processes` of gevent's pool counts only the running tasks.
        size = pool.limit if pool.is_green else pool.num_processes
        return (size is None or len(self._slots) < size) and not self._is_next_stalled()

    def _is_next_stalled(self) -> bool:
        try:
            request = self._waiting[0]
        except IndexError:  # another thread has passed it
            return False
        job = job_of(request)
        return job is not None and request.message.channel.is_stalled(job.queue) and job.is_held

    def _pass(self, request: Any) -> None:
        try:
            is_revoked = not is_lost(request) and self._is_revoked(request)
        except RingError as error:
            logger.warning("the task %s waits until revocations can be read: %s", request.id, error)
            self._waiting.appendleft(request)
            self._resumes_at = time.monotonic() + TICK
            return
        if is_lost(request):
            return drop(request)
        if is_revoked:
            return discard_revoked(request)
        with suppress(TaskRevokedError):
            request.execute_using_pool(self._pool)

    def _is_revoked(self, request: Any) -> bool:
        revocations, job = self._revocations, job_of(request)
        if revocations is None or job is None:
            return False
        stamps = request.stamps if request.stamped_headers else {}
        return revocations.covers(request.id, stamps, job.id.ms / 1000, state.REVOKE_EXPIRES)

    def _apply_in_slot(self, target: Any, *arguments: Any, **options: Any) -> Any:
        slot = object()
        for name in ("callback", "error_callback"):
            options[name] = partial(self._on_outcome, slot, options.get(name))
        options["accept_callback"] = partial(self._on_accept, slot, options.get("accept_callback"))
        if self._is_in_process:
            target = partial(self._run, slot, target)
        self._slots[slot] = False
        try:
            is_long = self._is_solo and self._quick_tasks < QUICK_TASKS
            if is_long and self._consumer.hub and self._receiver is not None:
                self._receiver.run_steps()  # cancels the take in flight
            return self._apply_async(target, *arguments, **options)
        except BaseException:
            self._slots.pop(slot, None)
            raise

    def _on_accept(self, slot: object, callback: Any, *arguments: Any) -> None:
        self._slots[slot] = True
        try:
            if callback is not None:
                callback(*arguments)
        except BaseException:
            if self._is_in_process:  # the task will not run
                self._free(slot)
            raise

    def _run(self, slot: object, target: Callable[..., Any], *arguments: Any, **named: Any) -> Any:
        """Runs a task in this process, where an exception of `target` reaches no callback."""
        began = time.monotonic()
        try:
            return target(*arguments, **named)
        except BaseException:
            self._free(slot)
            raise
        finally:
            is_quick = time.monotonic() - began < QUICK_TIME
            self._quick_tasks = self._quick_tasks + 1 if is_quick else 0

    def _on_outcome(self, slot: object, callback: Any, *arguments: Any, **named: Any) -> None:
        try:
            if callback is not None:
                callback(*arguments, **named)
        finally:
            self._free(slot)

    def _free(self, slot: object) -> None:
        self._slots.pop(slot, None)
        self._freed_at = time.monotonic()
        if not (self._pool.is_green or self._is_solo):
            self._advance()
        elif self._receiver is not None and (self._waiting or self._is_solo):
            self._receiver.poller.wake()  # the caller still has its place in the pool

    def _limit_take(self, room: int) -> int:
        """A take costs as much as several jobs, so room adds up while quick tasks are waiting."""
        is_supplied = len(self._waiting) > room
        return 0 if is_supplied and time.monotonic() < self._freed_at + QUICK_TIME else room

    def _limit_solo_take(self, room: int) -> int:
        """A busy solo worker can return no task, so it takes ahead only while tasks are quick."""
        if self._quick_tasks >= QUICK_TASKS:
            return room
        is_busy = self._slots or self._waiting or (self._receiver and self._receiver.jobs)
        return 0 if is_busy else min(room, 1)


def job_of(request: Any) -> Any:
    """None for a broadcast, and for a task of a queue that needs no acknowledgement."""
    return getattr(request.message, "job", None)


def is_lost(request: Any) -> bool:
    return (job := job_of(request)) is not None and not job.is_held


def is_stopping() -> bool:
    """An exit code of 0 is a request too."""
    stops, ends = state.should_stop, state.should_terminate
    return (stops is not None and stops is not False) or (ends is not None and ends is not False)


def drop_from(waiting: deque[Any], item: object, request: Any) -> None:
    with suppress(ValueError):  # a timer's thread has taken it
        waiting.remove(item)
        drop(request)


def drop(request: Any) -> None:
    text = "the task %s does not start here: it was cancelled or purged, or its claim has timed out"
    logger.warning(text, request.humaninfo())
    abandon(request)


def discard_revoked(request: Any) -> None:
    """Leaves the id out of `state.revoked`, which would drop its later uses on all workers."""
    if request.revoked():
        return
    state.revoked.add(request.id)
    try:
        request.revoked()  # announces and acknowledges it
    finally:
        state.revoked.discard(request.id)


def abandon(request: Any) -> None:
    """Returns a task that has not started. This worker may have received it again already."""
    state.reserved_requests.discard(request)
    if state.requests.get(request.id) is request:
        state.requests.pop(request.id, None)
    if job_of(request) is not None:
        request.message.channel.release(request.message.delivery_tag)


logger: Final = logging.getLogger("libring")
# A solo worker takes ahead after this many tasks in a row have each ended within `QUICK_TIME`.
QUICK_TASKS: Final = 16
# In seconds.
QUICK_TIME: Final = 0.01
SWEEP_INTERVAL: Final = 1
