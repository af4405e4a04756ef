"""Workers: handlers that run on the jobs of a queue."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from contextvars import copy_context
from typing import Any, NamedTuple, TypeAlias

from libring._errors import error_of
from libring._native.core import RawEvent
from libring._native.reports import logger, stops_program
from libring._native.values import Arg, Op, to_count, to_nanos_or_zero
from libring._queue.jobs import Codec, Details, Job, decode
from libring._ring import lib
from libring._topic.failures import Failed, trace_of, unwrap
from libring._topic.procs import Link, split_records
from libring._topic.reporters import LocalReporter, reporters
from libring._topic.runners import Pool
from libring._topic.work import CONCURRENCY_MAX, JOB_CANCELLED, Run, Work

OnError: TypeAlias = Callable[[BaseException, Job[Any]], object]
"""Receives each failed attempt of a worker. It runs on the event loop, and must not block."""


class Offer(NamedTuple):
    """A claimed job. Its payload is decoded when its run begins."""

    job: Job[Any]
    payload: bytes
    run: int


class Worker(Work[Offer]):
    """A handler running on the jobs of a queue. `await` starts it; `async with` also stops it."""

    def __init__(
        self,
        link: Link,
        work: Op,
        pool: Pool,
        queue: str,
        codec: Codec[Any],
        on_error: OnError | None,
    ) -> None:
        super().__init__(link, work, pool, f"the worker of {queue}", copy_context())
        pool.passes_context = True
        self._queue = queue
        self._codec = codec
        self._on_error = on_error
        # By run: the failures that are reported only if the job turns out not to be cancelled.
        self._fenced: dict[int, BaseException] = {}

    def __repr__(self) -> str:
        return f"<libring.Worker of {self._queue!r}>"

    def set_concurrency(self, concurrency: int) -> None:
        """Changes the most handlers that run at once, 0 to 4,096. Running handlers continue."""
        self._must_be_here()
        op = Op(lib.RING_OP_QUEUE_WORK_CONCURRENCY)
        op.c.target = self._id
        op.c.limit = to_count(concurrency, "concurrency", most=CONCURRENCY_MAX)
        if not self._is_working:
            raise error_of(lib.RING_MISUSE, "set_concurrency: await the worker first")
        if self._supervisor is not None and not self._supervisor.done():
            self._pool.grow(concurrency)
            self._link.submit_detached(op)

    def _on_event(self, working: asyncio.Future[None], event: RawEvent) -> None:
        if event.kind == lib.RING_EV_RUN_CANCELLED and event.b == JOB_CANCELLED:
            self._fenced.pop(event.id, None)
        super()._on_event(working, event)

    def _to_claim(self, offer: RawEvent) -> Offer:
        token, [(id, fields, payload)] = split_records(offer.head + offer.data)
        return Offer(Details(fields).to_job(id, token.decode(), Job), payload, offer.id)

    def _to_input(self, claim: Offer) -> Job[Any]:
        return claim.job

    async def _call(self, run: Run[Offer]) -> list[bytes]:
        run.claim.job.data = decode(self._codec, run.claim.payload)
        token = run.claim.job.token
        reporters[id(token)] = LocalReporter(self._core.node, run.claim.run)
        try:
            return await super()._call(run)
        finally:
            del reporters[id(token)]

    def _to_outcome(self, failed: Failed, error: BaseException) -> list[Arg]:
        return to_outcome(failed, error)

    def _on_failed(self, claim: Offer, failed: Failed, error: BaseException) -> None:
        if failed.kind in ("postponed", "disk_full"):
            return
        if failed.is_fenced:
            self._fenced[claim.run] = unwrap(error)
        else:
            self._report(claim, unwrap(error))

    def _on_finished(self, claim: Offer, end: RawEvent) -> None:
        fenced = self._fenced.pop(claim.run, None)
        if fenced is not None and end.b != JOB_CANCELLED:
            self._report(claim, fenced)
        if end.status == lib.RING_ACKED:
            text = "the result is discarded: set it before the commit that acks the job"
            self._report(claim, error_of(end.status, text))
        elif end.status not in (0, lib.RING_CANCELLED):
            text = f"the job's outcome was not stored, and it may run again: {end.data.decode()}"
            self._report(claim, error_of(end.status, text))

    def _report(self, claim: Offer, error: BaseException) -> None:
        if self._on_error is None:
            text = "attempt %d of job %s in %s failed"
            logger.error(text, claim.job.attempt, claim.job.id, self._queue, exc_info=error)
            return
        try:
            if inspect.isawaitable(result := self._on_error(error, claim.job)):
                self._core.spawn(self._await_report(result))
        except BaseException as problem:
            if stops_program(problem):
                raise
            logger.exception("`on_error` of %s has failed", self._subject)

    async def _await_report(self, report: Awaitable[object]) -> None:
        try:
            await report
        except Exception:
            logger.exception("`on_error` of %s has failed", self._subject)


def to_outcome(failed: Failed, error: BaseException) -> list[Arg]:
    """The arguments of RING_OP_RUN_FINISH for a job whose attempt has ended with an exception."""
    if failed.kind == "postponed":
        return [Arg(lib.RING_ARG_POSTPONE, to_nanos_or_zero(failed.delay or 0, "delay"))]
    if failed.kind == "disk_full":
        return [Arg(lib.RING_ARG_DISK_FULL, 1)]
    return [
        *failed.to_args(),
        Arg(lib.RING_ARG_PERMANENT, failed.kind == "permanent" or None),
        Arg(lib.RING_ARG_ERROR_TYPE, failed.type.encode(errors="backslashreplace")),
        Arg(lib.RING_ARG_STACK, trace_of(error).encode(errors="backslashreplace")),
    ]
