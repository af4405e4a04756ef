"""The jobs that one channel holds, within the prefetch count that all its queues share.

Each consumed queue has a worker loop of the library, as a bridge. The loop *offers* a job, and the
channel *holds* it from the start of its run until Celery acknowledges or rejects it.

Each loop may claim all of the free room, because any of the queues may be the one with work. An
offer for which no room is left waits for some. After about 1 s the library withdraws it, so that
no job waits behind a long task while another worker is idle.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import takewhile
from typing import Any, Final

from libring._errors import RingClosed, error_of
from libring._native.core import DONE, RawEvent
from libring._native.reports import logger
from libring._native.values import Arg, Op
from libring._queue.jobs import Details
from libring._ring import ffi, lib
from libring._topic.procs import new_op, split_records
from libring._topic.work import CONCURRENCY_MAX
from libring.celery._messages import decode
from libring.celery._receiver import Delivery, Receiver


@dataclass(eq=False, slots=True)
class Consumer:
    """The consumer of one job queue."""

    queue: str
    no_ack: bool
    callback: Callable[[Any], object]
    loop: int | None = None
    """The id of its worker loop, while one takes jobs."""
    concurrency: int = 0
    held: int = 0


class Prefetch:
    def __init__(self, receiver: Receiver, to_message: Callable[[Any], Any], count: int) -> None:
        self._receiver = receiver
        self._events = receiver.events
        self._to_message = to_message
        self._count = count
        self._consumers: list[Consumer] = []
        self._offers: deque[tuple[Consumer, RawEvent]] = deque()
        self._held: dict[int, Consumer] = {}  # by the id of the run, which is the delivery tag
        self._begin = Op(lib.RING_OP_RUN_BEGIN)
        self._begun = ffi.new("ring_event_t *")
        receiver.steps.append(self._advance)

    def set_count(self, count: int) -> None:
        """Sets the most jobs that the channel holds. 0 sets no limit."""
        self._count = count
        self._events.wake()

    def consume(self, consumer: Consumer) -> None:
        self._start(consumer)
        self._consumers.append(consumer)

    def cancel(self, consumer: Consumer) -> None:
        """Takes no more jobs of a queue. Those that were delivered stay held."""
        self._consumers.remove(consumer)
        for message in self._receiver.take_back(consumer):
            self._finish(message.delivery_tag, RELEASE)
        if consumer.loop is not None:
            stop = Op(lib.RING_OP_WORK_STOP)
            stop.c.target, consumer.loop = consumer.loop, None
            with suppress(RingClosed):
                self._events.submit(stop)

    def ack(self, tag: int, multiple: bool = False) -> None:
        """With `multiple`, also acknowledges all jobs that were delivered earlier."""
        if multiple and tag in self._held:
            for earlier in list(takewhile(tag.__ne__, self._held)):
                self._finish(earlier)
        self._finish(tag)

    def requeue(self, tag: int) -> None:
        """Counts an attempt, so that the next delivery is marked as a redelivery."""
        self._finish(tag, Arg(lib.RING_ARG_ERROR, b"requeued"), Arg(lib.RING_ARG_DELAY, 0))

    def recover(self) -> None:
        """Requeues all jobs that were delivered."""
        waiting = {delivery.message.delivery_tag for delivery in self._receiver.ready}
        for tag in self._held.keys() - waiting:
            self.requeue(tag)

    def close(self) -> None:
        """Returns all jobs, without counting an attempt."""
        for consumer in list(self._consumers):
            self.cancel(consumer)
        for tag in list(self._held):
            self._finish(tag, RELEASE)
        self._receiver.steps.remove(self._advance)

    def _start(self, consumer: Consumer) -> None:
        """Sets the options of the queue, which this creates if necessary, and starts its loop."""
        self._receiver.node.queue(consumer.queue).configure(attempts=None, backoff=BACKOFF)
        consumer.concurrency = max(1, min(self._room(), CONCURRENCY_MAX))
        op = new_op(lib.RING_OP_QUEUE_WORK, None, consumer.queue.encode())
        op.args(
            Arg(lib.RING_ARG_CONCURRENCY, consumer.concurrency),
            Arg(lib.RING_ARG_MAX_RUN_TIME, -1),
            Arg(lib.RING_ARG_BRIDGE, 1),
        )
        consumer.loop = self._events.submit(op, partial(self._on_event, consumer))

    def _on_event(self, consumer: Consumer, event: RawEvent) -> None:
        if event.kind == lib.RING_EV_RUN:
            self._offers.append((consumer, event))
        elif event.kind == lib.RING_EV_RUN_CANCELLED and event.status == lib.RING_CANCELLED:
            logger.info("a task of %s continues: %s", consumer.queue, event.data.decode())
        elif event.kind == lib.RING_EV_RUN_CANCELLED:
            text = "a task of %s was purged, or has gone to another worker, and may run twice: %s"
            logger.warning(text, consumer.queue, event.data.decode())
        elif event.kind == DONE and consumer.loop is not None:
            consumer.loop = None
            if event.status != lib.RING_NO_PROC:  # `_advance` creates a destroyed queue again
                self._receiver.fail(error_of(event.status, event.data))

    def _advance(self) -> None:
        while self._offers and self._room():
            self._accept(*self._offers.popleft())
        room = self._room()
        for consumer in self._consumers:
            if consumer.loop is None:
                self._start(consumer)
            concurrency = min(consumer.held + room, CONCURRENCY_MAX)
            if concurrency != consumer.concurrency:
                op = Op(lib.RING_OP_QUEUE_WORK_CONCURRENCY)
                op.c.target, op.c.limit = consumer.loop, concurrency
                self._events.submit(op)
                consumer.concurrency = concurrency

    def _room(self) -> int:
        if self._count:
            return max(0, self._count - len(self._held))
        return max(0, AHEAD - len(self._receiver.ready))

    def _accept(self, consumer: Consumer, offer: RawEvent) -> None:
        self._begin.c.target = tag = offer.id
        is_withdrawn = lib.py_call(self._events.core.node, self._begin.c, self._begun, ffi.NULL)
        lib.ring_events_release(self._begun, 1)
        if is_withdrawn:
            return
        self._held[tag] = consumer
        consumer.held += 1
        _, [(id, fields, payload)] = split_records(offer.head + offer.data)
        try:
            envelope = decode(payload)
            properties = envelope["properties"]
            properties["delivery_tag"] = tag
            properties["delivery_info"]["redelivered"] = Details(fields).failed_attempts > 0
            message = self._to_message(envelope)
        except Exception as error:
            cause = f"it is no message of kombu: {error!r}"
            logger.error("job %s of %s is dead: %s", id, consumer.queue, cause)
            self._finish(tag, Arg(lib.RING_ARG_ERROR, cause.encode()), PERMANENT)
            return
        callback = partial(self._ack_and_call, consumer) if consumer.no_ack else consumer.callback
        self._receiver.ready.append(Delivery(consumer, message, callback))

    def _ack_and_call(self, consumer: Consumer, message: Any) -> None:
        self.ack(message.delivery_tag)
        consumer.callback(message)

    def _finish(self, tag: int, *outcome: Arg) -> None:
        """Does not block. The library repeats its call through an outage."""
        if (consumer := self._held.pop(tag, None)) is None:
            return
        consumer.held -= 1
        op = Op(lib.RING_OP_RUN_FINISH)
        op.c.target = tag
        if outcome:
            op.args(*outcome)
        with suppress(RingClosed):  # the node has released its claims
            self._events.submit(op, partial(on_finished, consumer.queue))
        if self._offers or len(self._consumers) > 1 or consumer.concurrency != self._count:
            self._events.wake()


def on_finished(queue: str, end: RawEvent) -> None:
    if end.status not in (0, lib.RING_CANCELLED):
        text = "the acknowledgement of a task of %s has failed, so it may run again: %s"
        logger.warning(text, queue, end.data.decode())


RELEASE: Final = Arg(lib.RING_ARG_RELEASE, 1)
PERMANENT: Final = Arg(lib.RING_ARG_PERMANENT, 1)
# Only a dead worker fails an attempt, and `stall_timeout` has then delayed the job already.
BACKOFF: Final = (0, 0)
# Without a prefetch count, the most messages that wait for their callbacks.
AHEAD: Final = 64
