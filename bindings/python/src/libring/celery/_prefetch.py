"""The jobs that one channel holds, within the prefetch count that all its queues share.

The channel *holds* a job from its take until Celery acknowledges or rejects it. Any thread may do
that, and a signal handler may cancel a consumer, so this module has no lock.
"""

from __future__ import annotations

import bisect
import itertools
import logging
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, NamedTuple

from libring import NoProc, PermanentError, Postpone, Retry, RingClosed, RingError
from libring._adapters import TTL_MAX
from libring.celery._acknowledgements import Acknowledgements
from libring.celery._messages import ETA, LEAD_TIME, PAYLOADS, decode, to_timestamp
from libring.celery._receiver import Delivery, Receiver
from libring.celery._setup import Setup
from libring.sync import Queue, TakenJob


@dataclass(eq=False, slots=True)
class Consumer:
    """The consumer of one job queue."""

    queue: str
    no_ack: bool
    callback: Callable[[Any], object]


class Held(NamedTuple):
    job: TakenJob[bytes]
    eta: float | None


@dataclass(eq=False, slots=True)
class Group:
    """As many queues as one take can have, and its take in flight."""

    queues: tuple[Queue[bytes], ...]
    count: int = 0
    cancel: Callable[[], None] | None = None

    def stop(self) -> None:
        cancel, self.cancel = self.cancel, None
        if cancel is not None:
            cancel()


class Prefetch:
    def __init__(
        self, receiver: Receiver, setup: Setup, to_message: Callable[[Any], Any], count: int
    ) -> None:
        self._receiver = receiver
        self._poller = receiver.poller
        self.acknowledgements: Final = Acknowledgements(receiver.poller)
        self._setup = setup
        self._to_message = to_message
        self._count = count
        self._consumers: dict[str, deque[Consumer]] = {}
        self._prepared: set[str] = set()
        self._groups: deque[Group] | None = None  # None after a change of the queues
        self._held: dict[int, Held] = {}  # by delivery tag, in the order of delivery
        self._etas: list[float] = []  # those of the tasks in the worker's timer, in order
        receiver.steps.append(self._advance)

    def set_count(self, count: int) -> None:
        """Sets the most jobs that the channel holds. 0 sets no limit."""
        self._count = count
        self._poller.wake()

    def consume(self, consumer: Consumer) -> None:
        self._prepare(consumer.queue)
        self._consumers.setdefault(consumer.queue, deque()).append(consumer)
        self._regroup()

    def cancel(self, consumer: Consumer) -> None:
        """Takes no more jobs for a consumer. Those that were delivered stay held."""
        self._consumers[consumer.queue].remove(consumer)
        if not self._consumers[consumer.queue]:
            del self._consumers[consumer.queue]
        self._regroup()
        for message in self._receiver.take_back(consumer):
            self.release(message.delivery_tag)

    def get(self, queue: str) -> Any:
        """Returns the next message of a queue, or None if it has none now."""
        self._receiver.collect()
        if queue not in self._prepared:
            self._prepare(queue)
        while jobs := self._receiver.node.take([self._queue(queue)], wait=0):
            if (message := self._hold(jobs[0])) is not None:
                return message
        return None

    def ack(self, tag: int, multiple: bool = False) -> None:
        """With `multiple`, also acknowledges all jobs that were delivered earlier."""
        if multiple and tag in self._held:
            for earlier in list(itertools.takewhile(tag.__ne__, list(self._held))):
                self._answer(earlier, self.acknowledgements.send)
        self._answer(tag, self.acknowledgements.send)

    def requeue(self, tag: int) -> None:
        """Counts an attempt, which marks the next delivery as a redelivery in any format."""
        self._answer(tag, partial(self._poller.fail, error=Retry(0, "requeued")))

    def release(self, tag: int) -> None:
        """Returns a job whose task has not started."""
        self._answer(tag, self._poller.release)

    def recover(self) -> None:
        """Requeues all jobs that were delivered."""
        waiting = {delivery.message.delivery_tag for delivery in self._receiver.jobs}
        for tag in list(self._held):
            if tag not in waiting:
                self.requeue(tag)

    def close(self) -> None:
        """Returns all jobs. Those whose tasks may have started are marked as redelivered."""
        for consumer in list(itertools.chain(*self._consumers.values())):
            self.cancel(consumer)
        self._receiver.steps.remove(self._advance)
        release_marks, now = False, time.time()
        with suppress(RingError):
            release_marks = self._receiver.node.format >= MARKING_FORMAT
        for tag, (_, eta) in list(self._held.items()):
            if release_marks if eta is None else eta > now:
                self.release(tag)
            else:
                self.requeue(tag)

    def _queue(self, name: str) -> Queue[bytes]:
        return self._receiver.node.queue(name, codec=PAYLOADS)

    def _prepare(self, name: str) -> None:
        """Sets the options of a queue, which this creates if necessary."""
        configure = partial(self._queue(name).configure, attempts=None, backoff=BACKOFF)
        self._setup.prepare(("options", name), configure)
        self._prepared.add(name)

    def _regroup(self) -> None:
        groups, self._groups = self._groups, None
        for group in groups or ():
            group.stop()
        self._poller.wake()

    def _advance(self) -> None:
        """Keeps a take in flight while there is room, and never for more jobs than that."""
        if (groups := self._groups) is None:
            queues = [self._queue(name) for name in list(self._consumers)]
            starts = range(0, len(queues), QUEUES_MAX)
            groups = deque(Group(tuple(queues[at : at + QUEUES_MAX])) for at in starts)
            self._groups = groups
        room = self._receiver.limit_take(self._room())
        for group in groups:
            if group.count > room:
                group.stop()
            if room and group.cancel is None:
                on_jobs, on_error = partial(self._on_jobs, group), partial(self._on_error, group)
                group.cancel = self._poller.take(group.queues, room, on_jobs, on_error)
                group.count = room
                if groups is not self._groups:  # a signal handler has cancelled a consumer
                    group.stop()

    def _room(self) -> int:
        if self._count:
            return max(0, min(self._count - len(self._held), COUNT_MAX))
        return max(0, AHEAD - len(self._receiver.jobs))

    def _on_jobs(self, group: Group, jobs: list[TakenJob[bytes]]) -> None:
        group.cancel = None
        if (groups := self._groups) is not None:
            groups.rotate(-1)
            for other in groups:  # its take counts on the same room
                other.stop()
        for job in jobs:
            if not (consumers := self._consumers.get(job.queue)):
                self._poller.release(job)
            elif (message := self._hold(job)) is not None:
                callback = partial(self._deliver, consumers[0], job)
                self._receiver.jobs.append(Delivery(consumers[0], message, callback))
                consumers.rotate(-1)

    def _on_error(self, group: Group, error: RingError) -> None:
        group.cancel = None
        if isinstance(error, NoProc):  # a queue was destroyed, with its options
            for name in list(self._consumers):
                self._prepare(name)
        else:
            self._receiver.fail(error)

    def _hold(self, job: TakenJob[bytes]) -> Any:
        """Returns the message of a job, or answers the job and returns None."""
        try:
            envelope = decode(job.data)
            in_job = job.headers.text(ETA) if ETA in job.headers else None
            eta = to_timestamp(in_job or (envelope.get("headers") or {}).get("eta"))
            # A job also counts as delivered after a worker has postponed it for its ETA.
            is_again = job.attempt > 1 or (job.was_delivered and eta is None)
            properties = envelope["properties"]
            properties["delivery_tag"] = tag = next(tags)
            properties["delivery_info"]["redelivered"] = is_again
            message = self._to_message(envelope)
        except Exception as error:
            cause = f"it is no message of kombu: {error!r}"
            logger.error("job %s of %s is dead: %s", job.id, job.queue, cause)
            self._poller.fail(job, PermanentError(cause))
            return None
        if eta is not None and (delay := self._delay_for(eta)):
            self._poller.fail(job, Postpone(delay))
            return None
        self._held[tag], message.job = Held(job, eta), job
        return message

    def _delay_for(self, eta: float) -> float:
        """The seconds for which a task must return to its queue, or 0 if the worker can hold it.

        Tasks in the worker's timer count as running, so too many would block those that are due.
        """
        now = time.time()
        if (left := eta - now) <= 0:
            return 0
        if left > LEAD_TIME + CLOCK_ERROR:
            return min(left - LEAD_TIME, TTL_MAX)
        del self._etas[: bisect.bisect(self._etas, now)]
        if len(self._etas) >= EARLY_MAX:
            return left
        bisect.insort(self._etas, eta)
        return 0

    def _deliver(self, consumer: Consumer, job: TakenJob[bytes], message: Any) -> None:
        if not job.is_held:
            return self.release(message.delivery_tag)
        if consumer.no_ack:
            self.ack(message.delivery_tag)
            message.job = None
        consumer.callback(message)

    def _answer(self, tag: int, answer: Callable[..., None]) -> None:
        """Does not block. The library repeats its call through an outage."""
        if (held := self._held.pop(tag, None)) is None:
            return
        with suppress(RingClosed):  # the node has released its claims
            answer(held.job, on_error=on_unanswered)
        # The outcome of a take in flight wakes the receiver anyway.
        if not (groups := self._groups) or groups[0].cancel is None:
            self._poller.wake()


def on_unanswered(error: RingError) -> None:
    logger.warning("a task may run again, unless it was cancelled or purged: %s", error)


logger: Final = logging.getLogger("libring")
tags: Final = itertools.count(1)
# Only a dead worker fails an attempt, and `stall_timeout` has then delayed the job already.
BACKOFF: Final = (0, 0)
# Without a prefetch count, the most messages that wait for their callbacks.
AHEAD: Final = 64
# The most tasks that a worker holds before their ETAs.
EARLY_MAX: Final = 100
# The limits of one take.
COUNT_MAX: Final = 4096
QUEUES_MAX: Final = 1024
# From this format on, a release marks a job as delivered.
MARKING_FORMAT: Final = 12
CLOCK_ERROR: Final = 2  # seconds
