"""Processors: handlers that claim (reserve) records automatically.

The library's worker loop claims, extends and ends the claims on its own threads (RING_OP_WORK).
This module only calls the handler. A *run* is one such call.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Generator, Iterable
from contextvars import ContextVar
from functools import partial
from typing import Any, Final, NamedTuple

from libring._errors import RingError, error_of
from libring._native.core import REFUSED, SPLIT, Answer, Told, runs_here, stops_program
from libring._native.values import Arg, Duration, Op, to_nanos_or_zero, to_text
from libring._request.handlers import logger
from libring._ring import ffi, lib
from libring._topic.proc_options import ProcOptions, warn_of_offset
from libring._topic.procs import Claim, Link, Proc, to_error_text
from libring._topic.records import RunningBatch
from libring._topic.runners import FailedInProcess, Pool, ProcessRunner, Runner, delay_of


class Run(NamedTuple):
    """A run whose handler has begun."""

    claim: Claim
    batch: RunningBatch
    runner: Runner | ProcessRunner
    task: asyncio.Task[Any]
    # Why the run was cancelled.
    cause: bytes = b""


class Processor:
    """A handler running on this node. `await` starts it; `async with` also stops it.

    `procs` are its procs, in the order of `source`, once it has started.
    """

    def __init__(
        self, link: Link, work: Op, sources: list[str], options: ProcOptions, pool: Pool
    ) -> None:
        self._link = link
        self._core = link.node.core
        self._work = work
        self._sources = sources
        self._options = options
        self._pool = pool
        self._id = 0
        self._begin = Op(lib.RING_OP_RUN_BEGIN)
        self._event = ffi.new("ring_event_t *")
        self._is_started = False
        self._is_stopping = False
        # Holds runs back until the caller has the processor, which its handler may refer to.
        self._is_ready = asyncio.Event()
        # Waits for the end of the library's loop.
        self._supervisor: asyncio.Task[None] | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._runs: dict[int, Run] = {}
        self._error: RingError | None = None
        self.procs: list[Proc] = []

    def __await__(self) -> Generator[Any, Any, Processor]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Processor:
        if self._is_started:
            return self
        self._is_started = True
        try:
            await self._pool.start()
            await self._start()
            for proc in self.procs if self._options.get("offset") else ():
                warn_of_offset(await proc.inspect(), self._options)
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
        """Stops claiming records and waits for all runs and their acks. The procs remain.

        After `timeout` seconds, it cancels the handlers and releases their claims without counting
        an attempt. If one of the processor's own handlers awaits the call, it does not wait.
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
                    run.claim.proc,
                )
        await self.ended()

    async def ended(self) -> RingError | None:
        """Waits until the processor has stopped. Returns the error if one caused the stop."""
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
        """Raises in a child of fork(), where the processor's tasks never run."""
        if self._core.loop is None:
            raise self._core.misplaced()

    def _stop_claiming(self, timeout: Duration | None) -> None:
        self._must_be_here()
        op = Op(lib.RING_OP_WORK_STOP)
        if timeout is not None:
            op.args(Arg(lib.RING_ARG_STOP_WITHIN, to_nanos_or_zero(timeout, "timeout")))
        self._is_stopping, op.c.target = True, self._id
        if self.procs:
            self._link.tell(op)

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
            raise self._error or error_of(lib.RING_CANCELLED, "processor: the node is closing")

    async def _supervise(self, tag: int, done: asyncio.Future[Answer]) -> None:
        try:
            status, _, _, text, _ = await done
            if status not in (0, lib.RING_CANCELLED):
                self._error = error_of(status, text)
                if self.procs:
                    logger.warning("the processor of %s stops: %s", self.procs[0].name, self._error)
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

    def _on_event(self, working: asyncio.Future[None], told: Told) -> None:
        data = told.head + told.data
        if told.kind == lib.RING_EV_RUN:
            task = self._core.spawn(self._serve(told.id, Claim(self._link, told.a, told.b, data)))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        elif told.kind == lib.RING_EV_WORKING:
            names = zip(self._sources, json.loads(data), strict=True)
            self.procs = [Proc(self._link, topic, name, None) for topic, name in names]
            self._pool.grow(told.a)
            working.set_result(None)
        elif told.kind == lib.RING_EV_RUN_CANCELLED and (run := self._runs.get(told.id)):
            run.batch._is_cancelled, self._runs[told.id] = True, run._replace(cause=data)
            if told.status == lib.RING_TIMEOUT:
                log_failure(run.claim, TimeoutError(data.decode()))
            elif told.status != lib.RING_CANCELLED:
                log_failure(run.claim, error_of(told.status, data))
            if not run.runner.is_on_thread:
                run.task.cancel()

    async def _serve(self, id: int, claim: Claim) -> None:
        await self._is_ready.wait()
        runner, task = await self._pool.take(), asyncio.current_task()
        assert task is not None
        try:
            self._begin.c.target = id
            is_withdrawn = lib.py_call(self._core.node, self._begin.c, self._event, ffi.NULL)
            lib.ring_events_release(self._event, 1)
            if not is_withdrawn:
                batch = RunningBatch(list(claim.logs), claim.topic, claim.token, claim.reclaims)
                await self._run(id, Run(claim, batch, runner, task))
        finally:
            if runs_here(task.get_loop()):
                self._pool.put_back(runner)

    async def _run(self, id: int, run: Run) -> None:
        self._runs[id] = run
        current_run.set(run)
        outcome = [Arg(lib.RING_ARG_RELEASE, 1)]
        try:
            outcome = [Arg(lib.RING_ARG_OUTPUT, body) for body in await run.runner.run(run.batch)]
        except BaseException as error:
            assert self._supervisor is not None
            is_ending = self._supervisor.cancelling() or not runs_here(run.task.get_loop())
            if is_ending or stops_program(error):
                raise
            cause = self._runs[id].cause
            outcome = [Arg(lib.RING_ARG_ERROR, cause)] if cause else to_failure(run.claim, error)
        finally:
            del self._runs[id]
            self._finish(id, run.claim, outcome)

    def _finish(self, id: int, claim: Claim, outcome: list[Arg]) -> None:
        core, op = self._core, Op(lib.RING_OP_RUN_FINISH)
        op.c.target, op.c.tag = id, (tag := next(core.tags))
        if outcome:
            op.args(*outcome)
        # This fails only if the node is closing, and the node then releases the claim.
        if lib.py_submit(core.node, core.queue, op.c) < REFUSED:
            core.listeners[tag] = partial(on_finished, claim)


def to_failure(claim: Claim, error: BaseException) -> list[Arg]:
    """Logs the exception of a handler, and returns the outcome of its run."""
    if isinstance(error, asyncio.CancelledError):
        error = RuntimeError("the handler was cancelled")
    log_failure(claim, error)
    text = to_error_text(error.summary if isinstance(error, FailedInProcess) else error)
    delay = delay_of(error)
    return [
        Arg(lib.RING_ARG_ERROR, text.encode(errors="backslashreplace")),
        Arg(lib.RING_ARG_DELAY, None if delay is None else to_nanos_or_zero(delay, "delay")),
    ]


def on_finished(claim: Claim, end: Told) -> None:
    if end.status in (0, lib.RING_CANCELLED):
        return
    error = error_of(end.status, end.data)
    if end.a:
        log_failure(claim, error)
    elif end.status == lib.RING_ACKED:
        text = "the processor of %s discards its output for %s, which was already acked"
        hint = ": append the output in the transaction that acks"
        logger.warning(text + hint, claim.proc, claim.logs[0].id)
    else:
        text = "the processor of %s could not ack %s, which may be handled again: %s"
        logger.warning(text, claim.proc, claim.logs[0].id, error)


def log_failure(claim: Claim, error: BaseException) -> None:
    logger.error("the processor of %s failed at %s", claim.proc, claim.logs[0].id, exc_info=error)


def to_topics(topics: str | Iterable[str], name: str) -> list[str]:
    """Validates topic names, so that an error can name its argument."""
    listed = [topics] if isinstance(topics, str) else list(topics)
    for topic in listed:
        if not TOPIC.fullmatch(to_text(topic, name)):
            raise ValueError(f"{name}: {topic!r} is not a name of letters, digits, _, -, . and :")
    if len(set(listed)) < len(listed):
        raise ValueError(f"{name}: it names a topic twice")
    return listed


# Set in the task of a handler, and inherited by the tasks that it starts.
current_run: Final[ContextVar[Run]] = ContextVar("current_run")
# Seconds after which `stop` warns that it may wait for its own caller.
DEADLOCK_TIME: Final = 2.0
TOPIC: Final = re.compile(rb"(\{[^}]+\})?[\w.:-]+")
# Seconds that the cancelled handlers of an aborted processor get for their cleanup.
CLEANUP_TIME: Final = 0.02
