"""What processors and the workers of job queues share.

The library's worker loop claims, extends and ends the claims on its own threads (RING_OP_WORK).
This module only calls the handler. A *run* is one such call.
"""

from __future__ import annotations

import asyncio
import math
from abc import ABC, abstractmethod
from collections.abc import Generator
from contextvars import Context, ContextVar
from functools import partial
from typing import Any, Final, Generic, NamedTuple, Self, TypeVar

from libring._errors import RingError, error_of
from libring._native.core import REFUSED, SPLIT, Answer, RawEvent, runs_here
from libring._native.reports import logger, stops_program
from libring._native.values import Arg, Duration, Op, to_nanos, to_nanos_or_zero
from libring._ring import ffi, lib
from libring._topic.failures import Failed, failure_of
from libring._topic.procs import Link, finish_op
from libring._topic.runners import Input, Pool, ProcessRunner, Runner

C = TypeVar("C")


class Run(NamedTuple, Generic[C]):
    """A run whose handler has begun."""

    claim: C
    input: Input
    runner: Runner | ProcessRunner
    task: asyncio.Task[Any]
    # Why the run was cancelled.
    cause: bytes = b""


class Work(ABC, Generic[C]):
    """A handler running on this node. `C` is what the library's loop offers for one run."""

    def __init__(
        self, link: Link, work: Op, pool: Pool, subject: str, context: Context | None = None
    ) -> None:
        """`subject` names the handler in messages. Each run gets a copy of `context`."""
        self._link = link
        self._core = link.node.core
        self._work = work
        self._pool = pool
        self._subject = subject
        self._context = context
        self._id = 0
        self._begin = Op(lib.RING_OP_RUN_BEGIN)
        self._event = ffi.new("ring_event_t *")
        self._is_started = False
        self._is_working = False
        self._is_stopping = False
        # Holds runs back until the caller has this object, which its handler may refer to.
        self._is_ready = asyncio.Event()
        # Waits for the end of the library's loop.
        self._supervisor: asyncio.Task[None] | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._runs: dict[int, Run[C]] = {}
        self._error: RingError | None = None

    def __await__(self) -> Generator[Any, Any, Self]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Self:
        if self._is_started:
            return self
        self._is_started = True
        try:
            await self._pool.start()
            await self._start()
            await self._check_started()
        except BaseException:
            self._is_started, self._error = False, None
            lib.py_cancel(self._core.node, self._id)
            self._pool.close()
            raise
        self._is_ready.set()
        if self._is_stopping:
            self._stop_claiming(None)
        return self

    async def __aexit__(self, error: object, *_: object) -> None:
        if error is not None:
            self.abandon()
        await self.stop()

    async def stop(self, *, timeout: Duration | None = None) -> None:
        """Stops claiming, and waits for all runs and their acks. Procs and queues remain.

        After `timeout` seconds, it cancels the handlers and releases their claims without counting
        an attempt. If one of these handlers awaits the call, it does not wait. In another task that
        a handler has started, as `wait_for` and `gather` do, it waits for that handler, and logs a
        warning after 2 s.
        """
        self._stop_claiming(timeout)
        if asyncio.current_task() in self._tasks:
            return
        if (run := current_run.get(None)) and run.task in self._tasks:
            await asyncio.wait([run.task], timeout=DEADLOCK_TIME)
            if not run.task.done():
                logger.warning(
                    "stop() in a task that a handler of %s has started waits for that handler: "
                    "await it directly, without wait_for() or gather()",
                    self._subject,
                )
        await self.ended()

    async def ended(self) -> RingError | None:
        """Waits until it has stopped. Returns the error if one caused the stop."""
        self._must_be_here()
        if self._supervisor is not None:
            await asyncio.wait([self._supervisor])
        return self._error

    def abandon(self) -> None:
        """Stops immediately: cancels running handlers and releases their claims."""
        self._must_be_here()
        self._is_stopping = True
        lib.py_cancel(self._core.node, self._id)

    def _must_be_here(self) -> None:
        """Raises in a child of fork(), where the tasks never run."""
        if self._core.loop is None:
            raise self._core.misplaced()

    def _stop_claiming(self, timeout: Duration | None) -> None:
        self._must_be_here()
        op = Op(lib.RING_OP_WORK_STOP)
        if timeout is not None:
            op.args(Arg(lib.RING_ARG_STOP_WITHIN, to_nanos_or_zero(timeout, "timeout")))
        self._is_stopping, op.c.target = True, self._id
        if self._is_working:
            self._link.submit_detached(op)

    async def _start(self) -> None:
        """Starts the library's loop, and waits until its procs exist."""
        core = self._core
        tag, queue, done = core.begin(SPLIT)
        self._work.c.tag = tag
        if (id := lib.py_submit(core.node, queue, self._work.c)) >= REFUSED:
            raise core.refused(tag, id, self._work)
        self._id, working = id, core.new_future()
        core.listeners[tag] = partial(self._on_event, working)
        self._supervisor = core.spawn(self._supervise(tag, done))
        await asyncio.wait([working, self._supervisor], return_when=asyncio.FIRST_COMPLETED)
        if not working.done():
            closing = f"{type(self).__name__.lower()}: the node is closing"
            raise self._error or error_of(lib.RING_CANCELLED, closing)

    async def _supervise(self, tag: int, done: asyncio.Future[Answer]) -> None:
        try:
            status, _, _, text, _ = await done
            if status not in (0, lib.RING_CANCELLED):
                self._error = error_of(status, text)
                if self._is_working:
                    logger.warning("%s stops: %s", self._subject, self._error)
            for task in self._tasks:
                if not task.cancelling():
                    task.cancel()
            if self._tasks:
                await asyncio.wait(self._tasks, timeout=CLEANUP_TIME)
        except asyncio.CancelledError:
            lib.py_cancel(self._core.node, self._id)  # the event loop is ending
            raise
        finally:
            self._core.listeners.pop(tag, None)
            self._pool.close()

    def _on_event(self, working: asyncio.Future[None], event: RawEvent) -> None:
        data = event.head + event.data
        if event.kind == lib.RING_EV_RUN:
            context = None if self._context is None else self._context.copy()
            task = self._core.spawn(self._serve(event.id, self._to_claim(event)), context)
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        elif event.kind == lib.RING_EV_WORKING:
            self._on_working(data)
            self._is_working = True
            self._pool.grow(event.a)
            working.set_result(None)
        elif event.kind == lib.RING_EV_RUN_CANCELLED and (run := self._runs.get(event.id)):
            run.input._is_cancelled, self._runs[event.id] = True, run._replace(cause=data)
            if not run.runner.is_on_thread:
                run.task.cancel()
            if event.status == lib.RING_TIMEOUT:
                self._report(run.claim, TimeoutError(data.decode()))
            elif event.status != lib.RING_CANCELLED and event.b != JOB_CANCELLED:
                self._report(run.claim, error_of(event.status, data))

    async def _serve(self, id: int, claim: C) -> None:
        await self._is_ready.wait()
        runner, task = await self._pool.take(), asyncio.current_task()
        assert task is not None
        try:
            self._begin.c.target = id
            is_withdrawn = lib.py_call(self._core.node, self._begin.c, self._event, ffi.NULL)
            lib.ring_events_release(self._event, 1)
            if not is_withdrawn:
                await self._run(id, Run(claim, self._to_input(claim), runner, task))
        finally:
            if runs_here(task.get_loop()):
                self._pool.put_back(runner)

    async def _run(self, id: int, run: Run[C]) -> None:
        self._runs[id] = run
        current_run.set(run)
        outcome = [Arg(lib.RING_ARG_RELEASE, 1)]
        try:
            outcome = [Arg(lib.RING_ARG_OUTPUT, body) for body in await self._call(run)]
        except BaseException as error:
            assert self._supervisor is not None
            is_ending = self._supervisor.cancelling() or not runs_here(run.task.get_loop())
            if is_ending or stops_program(error):
                raise
            if cause := self._runs[id].cause:
                outcome = [Arg(lib.RING_ARG_ERROR, cause)]
            else:
                if isinstance(error, asyncio.CancelledError):
                    error = RuntimeError("the handler was cancelled")
                failed = failure_of(error)
                outcome = self._to_outcome(failed, error)
                self._on_failed(run.claim, failed, error)
        finally:
            del self._runs[id]
            self._finish(id, run.claim, outcome)

    def _finish(self, id: int, claim: C, outcome: list[Arg]) -> None:
        core, op = self._core, finish_op(id, *outcome)
        op.c.tag = tag = next(core.tags)
        # This fails only if the node is closing, and the node then releases the claim.
        if lib.py_submit(core.node, core.queue, op.c) < REFUSED:
            core.listeners[tag] = partial(self._on_finished, claim)

    async def _call(self, run: Run[C]) -> list[bytes]:
        return await run.runner.run(run.input)

    async def _check_started(self) -> None:
        """Runs before the first handler does."""

    def _on_working(self, data: bytes) -> None:
        """Receives the data of RING_EV_WORKING."""

    @abstractmethod
    def _to_claim(self, offer: RawEvent) -> C: ...

    @abstractmethod
    def _to_input(self, claim: C) -> Input: ...

    @abstractmethod
    def _to_outcome(self, failed: Failed, error: BaseException) -> list[Arg]: ...

    def _on_failed(self, claim: C, failed: Failed, error: BaseException) -> None:
        """Receives the exception of a handler, once the outcome of its run is decided."""
        self._report(claim, error)

    @abstractmethod
    def _report(self, claim: C, error: BaseException) -> None:
        """Reports a failed attempt."""

    @abstractmethod
    def _on_finished(self, claim: C, end: RawEvent) -> None:
        """Receives the completion of the operation that has ended a run."""


def to_run_time(given: Duration | str | None) -> int | None:
    """Converts `max_run_time` to nanoseconds; -1 means no limit."""
    if isinstance(given, str):
        if given != "never":
            raise ValueError(f'max_run_time: expected seconds or "never", not {given!r}')
        return -1
    return -1 if given == math.inf else to_nanos(given, "max_run_time") or None


# Set in the task of a handler, and inherited by the tasks that it starts.
current_run: Final[ContextVar[Run[Any]]] = ContextVar("current_run")
# The maximum `concurrency` of a worker or a shared processor.
CONCURRENCY_MAX: Final = 4096
# The field `b` of a run's events if its job was cancelled, which is no failure of the worker.
JOB_CANCELLED: Final = 1
# Seconds after which `stop` warns that it may wait for its own caller.
DEADLOCK_TIME: Final = 2.0
# Seconds that cancelled handlers get for their cleanup after an abort.
CLEANUP_TIME: Final = 0.02
