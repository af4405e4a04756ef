"""Takes jobs from several queues. The library chooses among them, and extends the claims."""

from __future__ import annotations

import time
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

from libring._errors import InvalidArgument, error_of
from libring._native.core import DONE, EVENT, FORKED, Events, cut
from libring._native.reports import logger
from libring._native.values import Arg, Duration, Op, ProcFields, to_count, to_nanos_or_zero
from libring._queue.jobs import Details, decode
from libring._queue.taken import RELEASE, HeldJob, Hold, to_failure
from libring._ring import lib
from libring._topic.procs import Link, finish_op, split_records
from libring._topic.records import LogId

if TYPE_CHECKING:
    from libring._queue.queues import Queue

J = TypeVar("J", bound=HeldJob[Any])


class QueueList:
    """The queues of a take, and its operation, which further takes can use again."""

    def __init__(self, queues: Iterable[Queue[Any]]) -> None:
        self.queues: Final = list(queues)
        self.op: Final = Op(lib.RING_OP_JOB_TAKE)
        self.op.procs([ProcFields(it._name, it._proc_name) for it in self.queues])


class Take(Generic[J]):
    """A take in flight. If it is dropped or closed, the library returns its unread jobs."""

    def __init__(
        self, link: Link, listed: QueueList, count: int, wait_ns: int, kind: type[J]
    ) -> None:
        listed.op.c.limit = to_count(count, "count", 1, 2**32 - 1)
        listed.op.c.wait_ns = wait_ns
        self._link = link
        self._listed = listed
        self._terms = count, wait_ns, kind
        self.feed: Final = link.calls.feed(listed.op)
        self.has_skipped = False
        """Whether a job was left out, because its payload could not be decoded."""

    def again(self) -> Take[J]:
        """Replaces this take with an equal one."""
        self.feed.close()
        return Take(self._link, self._listed, *self._terms)

    def poll(self) -> list[J] | None:
        """The jobs, or None if the take still waits. An interruption returns them to the queue."""
        events, jobs = Events(1), []
        try:
            if (count := lib.ring_cq_drain(self.feed.queue, events.array, 1)) != 1:
                if count == lib.RING_FORKED:
                    raise error_of(count, FORKED)
                return None
            status, data = read_done(events)
            if not status:
                jobs = [self._to_job(*record) for record in split_records(data)[1]]
                jobs = [job for job in jobs if self._decode(job)]
        except BaseException:
            self._undo(events)
            raise
        finally:
            lib.ring_events_release(events.array, 1)
        if status:
            raise error_of(status, data)
        return jobs

    def _to_job(self, id: LogId, fields: bytes, payload: bytes) -> J:
        details = Details(fields)
        job = details.to_job(id, details.token, self._terms[2])
        queue = self._listed.queues[details.queue]
        job.queue, job.data = queue.name, (queue._codec, payload)
        job._hold = Hold(self._link, details.run, job)
        return job

    def _decode(self, job: J) -> bool:
        """As in a worker, a payload that cannot be decoded fails its attempt."""
        try:
            job.data = decode(*job.data)
        except InvalidArgument as error:
            self._link.submit_detached(job._hold.to_op(*to_failure(error)))
            job._hold.on_answered()
            text = "attempt %d of job %s in %s failed"
            logger.error(text, job.attempt, job.id, job.queue, exc_info=error)
            self.has_skipped = True
            return False
        return True

    def _undo(self, events: Events) -> None:
        if events.array[0].kind == DONE and not events.array[0].status:
            for _, fields, _ in split_records(read_done(events)[1])[1]:
                self._link.submit_detached(finish_op(Details(fields).run, RELEASE, UNRECEIVED))


async def take(
    link: Link, listed: QueueList, count: int, wait: Duration | None, kind: type[J]
) -> list[J]:
    wait_ns = NO_LIMIT if wait is None else to_nanos_or_zero(wait, "wait")
    deadline = time.monotonic_ns() + wait_ns
    while True:
        call = Take(link, listed, count, wait_ns, kind)
        try:
            while (jobs := call.poll()) is None:
                await call.feed.wait()
        finally:
            call.feed.close()
        if jobs or not call.has_skipped:
            return jobs
        if wait is not None:
            wait_ns = max(0, deadline - time.monotonic_ns())


def check_list(queues: object) -> None:
    if isinstance(queues, (str, bytes)) or not isinstance(queues, Iterable):
        raise TypeError(f"queues: expected a list of names or queues, not {type(queues).__name__}")


def read_done(events: Events) -> tuple[int, bytes]:
    _, _, _, status, _, _, at, size, _ = EVENT.unpack(events.bytes)
    return status, cut(at, size, 0)[0]


NO_LIMIT: Final = -1  # as `wait_ns`
UNRECEIVED: Final = Arg(lib.RING_ARG_UNRECEIVED, 1)
