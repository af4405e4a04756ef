"""Takes jobs and reads topics for an event loop other than asyncio's."""

from __future__ import annotations

import itertools
import time
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any, Self, TypeAlias

import libring
from libring._errors import RingError, error_of
from libring._native.core import DONE, REFUSED, Inbox, RawEvent, open_queue, refusal
from libring._native.green import Readable
from libring._native.reports import logger
from libring._native.values import Arg, Duration, Op, to_nanos_or_zero
from libring._queue.taken import RELEASE, to_failure
from libring._queue.takes import NO_LIMIT, QueueList, Take
from libring._ring import lib
from libring._topic.procs import Failure, new_op
from libring._topic.records import Position, to_position
from libring._topic.topics import to_log
from libring.sync._queues import Queue, TakenJob, unwrap_queues

if TYPE_CHECKING:
    from libring.sync import Node

OnError: TypeAlias = Callable[[RingError], object]
Cancel: TypeAlias = Callable[[], None]


class Poller:
    """Begins calls without blocking, and has one descriptor for their results.

    Watch `fileno()` in your event loop, or call `wait`, and then call `dispatch`, which runs the
    callbacks. Any thread may call `wake` and answer jobs. Only one at a time may make other calls.
    """

    def __init__(self, node: Node) -> None:
        self._queues = node._inner
        self._link = node._inner._link()
        # `close` only drops it, so that it outlasts the calls of other threads.
        self._inbox: Inbox | None = Inbox(open_queue())
        self._fd: int = lib.ring_cq_fd(self._inbox.queue)
        self._readable = Readable(self._fd)
        self._tags = itertools.count(1)
        # By tag.
        self._takes: dict[int, tuple[Take[TakenJob[Any]], Callable[[Any], object], OnError]] = {}
        self._listeners: dict[int, Callable[[RawEvent], object]] = {}
        self._tails: dict[int, int] = {}  # the ids of their operations
        self._events: deque[tuple[int, RawEvent]] = deque()
        self._listed: tuple[object, QueueList] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def fileno(self) -> int:
        """A descriptor that is readable while `dispatch` has work. Never read from it."""
        return self._fd

    def wait(self, timeout: Duration | None = None) -> None:
        """Waits until the descriptor is readable, or `timeout` has passed."""
        self._open_inbox()
        self._readable.wait(None if timeout is None else to_nanos_or_zero(timeout, "timeout") / 1e9)

    def wake(self) -> None:
        """Makes the descriptor readable until the next `dispatch`."""
        if inbox := self._inbox:
            lib.ring_cq_wakeup(inbox.queue)

    def dispatch(self) -> None:
        """Runs the callbacks of the results that have arrived. This does not block.

        An exception of a callback propagates, and the next call continues after it.
        """
        inbox = self._open_inbox()
        try:
            self._events += inbox.drain_tagged()
            while self._events:
                tag, event = self._events.popleft()
                if tag in self._takes:
                    self._poll(tag)
                elif listener := self._listeners.get(tag):
                    if event.kind == DONE:
                        self._forget(tag)
                    listener(event)
        except BaseException:
            for tag in list(self._takes):  # an interruption may have lost its notification
                self._watch(tag)
            self.wake()
            raise

    def take(
        self,
        queues: Iterable[str | Queue[Any]],
        count: int,
        on_jobs: Callable[[list[TakenJob[Any]]], object],
        on_error: OnError,
    ) -> Cancel:
        """Begins `Node.take` without a limit on its wait. Returns a function that cancels it.

        One of the callbacks runs once, unless the take is cancelled first, which loses no job. The
        list is empty if no payload could be decoded. To save the conversion of many queues, pass
        the same tuple each time.
        """
        self._open_inbox()
        if not (self._listed and self._listed[0] is queues and isinstance(queues, tuple)):
            self._listed = queues, self._queues._to_list(unwrap_queues(queues))
        call = Take(self._link, self._listed[1], count, NO_LIMIT, TakenJob)
        self._takes[tag := next(self._tags)] = call, on_jobs, on_error
        self._watch(tag)
        return partial(self._cancel, tag)

    def tail(
        self,
        topic: str,
        offset: Position,
        on_record: Callable[[libring.Record], object],
        on_error: OnError,
    ) -> Cancel:
        """Begins `Topic.tail`, which an error ends. Returns a function that cancels it.

        The next page of records is fetched only after a `dispatch`.
        """

        def on_event(event: RawEvent) -> None:
            if event.kind == DONE:
                on_error(error_of(event.status, event.data))
            elif (record := to_log(self._link, event)) is not None:
                on_record(record)

        name = self._queues.topic(topic)._topic
        op = new_op(lib.RING_OP_TAIL, None, name, to_position(offset, "offset"))
        op.c.more_flags = lib.RING_WITH_HEADERS
        tag, id = self._submit(op, on_event)
        self._tails[tag] = id
        return partial(self._cancel, tag)

    def complete(
        self,
        job: TakenJob[Any],
        on_error: OnError | None = None,
        on_completed: Callable[[], object] | None = None,
    ) -> None:
        """Begins `job.complete()`. Without `on_error`, an error is logged."""
        self._answer(job, on_error, on_answered=on_completed)

    def fail(self, job: TakenJob[Any], error: Failure, on_error: OnError | None = None) -> None:
        """Begins `job.fail(error)`. Without `on_error`, an error is logged."""
        self._answer(job, on_error, *to_failure(error))

    def release(self, job: TakenJob[Any], on_error: OnError | None = None) -> None:
        """Begins `job.release()`. Without `on_error`, an error is logged."""
        if not job._hold.is_answered:
            self._answer(job, on_error, RELEASE)

    def close(self) -> None:
        """Cancels the takes and tails, and waits for the answers, for at most the node's timeout.

        Jobs that the program has received stay held.
        """
        if self._inbox is None or self._link.node.core.loop is None:  # closed, or inherited
            return
        try:
            for tag in [*self._takes, *self._tails]:
                self._cancel(tag)
            deadline = time.monotonic() + self._link.node.timeout
            while self._listeners and (left := deadline - time.monotonic()) > 0:
                self.wait(left)
                self.dispatch()
        finally:
            self._inbox = None
            self._listeners.clear()

    def _open_inbox(self) -> Inbox:
        if (inbox := self._inbox) is None:
            raise error_of(lib.RING_CLOSED, "the poller is closed; the call had no effect")
        return inbox

    def _watch(self, tag: int) -> None:
        if (found := self._takes.get(tag)) and (inbox := self._inbox):
            lib.ring_cq_notify(found[0].feed.queue, inbox.queue, tag)

    def _poll(self, tag: int) -> None:
        call, on_jobs, on_error = self._takes[tag]
        try:
            if (jobs := call.poll()) is None:
                return self._watch(tag)
        except RingError as error:
            self._cancel(tag)
            on_error(error)
        except BaseException:  # the take may have returned its jobs, and would then wait forever
            self._takes[tag] = call.again(), on_jobs, on_error
            raise
        else:
            self._cancel(tag)
            on_jobs(jobs)

    def _cancel(self, tag: int) -> None:
        if (found := self._takes.pop(tag, None)) is not None:
            found[0].feed.close()
        elif (id := self._tails.get(tag)) is not None:
            self._forget(tag)
            lib.py_cancel(self._link.node.core.node, id)

    def _forget(self, tag: int) -> None:
        self._listeners.pop(tag, None)
        self._tails.pop(tag, None)

    def _answer(
        self,
        job: TakenJob[Any],
        on_error: OnError | None,
        *outcome: Arg,
        on_answered: Callable[[], object] | None = None,
    ) -> None:
        def on_done(event: RawEvent) -> None:
            if (error := hold.to_error(event.status, event.data, outcome)) is None:
                if on_answered is not None:
                    on_answered()
            elif on_error is None:
                logger.warning("the answer to a job has failed: %s", error)
            else:
                on_error(error)

        if (hold := job._hold).link.node is not self._link.node:
            raise error_of(lib.RING_MISUSE, "job: another node has taken it; use that one's poller")
        self._submit(hold.to_op(*outcome), on_done)
        hold.on_answered()

    def _submit(self, op: Op, listener: Callable[[RawEvent], object]) -> tuple[int, int]:
        """Returns the tag and the id of the operation."""
        inbox = self._open_inbox()
        op.c.tag = tag = next(self._tags)
        self._listeners[tag] = listener  # first, because another thread may dispatch at once
        if (id := lib.py_submit(self._link.node.core.node, inbox.queue, op.c)) >= REFUSED:
            del self._listeners[tag]
            raise refusal(id, op)
        return tag, id
