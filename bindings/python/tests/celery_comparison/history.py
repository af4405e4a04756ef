"""What a journal shows of workers, publications and deliveries.

The time of a step that has not happened is infinite.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from math import inf
from typing import Final, NamedTuple

from celery_comparison.journal import Event
from celery_comparison.plan import DISTANT, STALL_TIMEOUT, Plan, Task, Worker


class History:
    def __init__(self, plan: Plan) -> None:
        self.plan: Final = plan
        self.events: Final[list[Event]] = []
        self.workers: Final[dict[str, Life]] = {}
        self.messages: Final[dict[tuple[int, int], Message]] = {}  # by task and attempt
        self.revocations: Final[dict[int, Span]] = {}  # by task: from the call to its return
        self.began: float = 0
        self.has_sent_all = False
        self.backlog: int | None = None
        self._deliveries: dict[str, Delivery] = {}
        self._interruptions: defaultdict[str, list[Span]] = defaultdict(list)

    def add(self, event: Event) -> None:
        self.events.append(event)
        key = event.task, event.attempt
        match event.kind:
            case "spawned":
                spec = self.plan.workers[int(event.value)]
                self.workers[event.worker] = Life(event.worker, spec, event.time)
            case "ready":
                self.workers[event.worker].ready = event.time
            case "kill" | "warm" | "cold":
                self.workers[event.worker].fate = event.kind
                self.workers[event.worker].signalled = event.time
            case "gone":
                self.workers[event.worker].gone = event.time
                self.workers[event.worker].exit_code = int(event.value)
            case "interrupted":
                self._interruptions[event.worker].append(Span(event.value, event.time))
            case "sending":
                first = Message(*key, self.plan.tasks[event.task], event.time, event.value)
                self.messages.setdefault(key, first).publications += 1
            case "sent":
                self.messages[key].sent = min(self.messages[key].sent, event.time)
            case "revoking":
                self.revocations[event.task] = Span(event.time, inf)
            case "revoked":
                self.revocations[event.task] = Span(self.revocations[event.task].begin, event.time)
            case "received":
                message, worker = self.messages[key], self.workers[event.worker]
                delivery = Delivery(message, worker, bool(event.value), event.time)
                self._deliveries[event.delivery] = delivery
                message.deliveries.append(delivery)
                worker.deliveries.append(delivery)
            case "passed" | "started" | "ended":
                setattr(self._deliveries[event.delivery], event.kind, event.time)
            case "discarded":
                self.messages[key].is_discarded = True
            case "began":
                self.began = event.time
            case "finished":
                self.has_sent_all = True
            case "backlog":
                self.backlog = int(event.value)

    def is_running(self) -> bool:
        """Whether a task is in the pool of a live worker."""
        return any(life.gone == inf and not life.is_idle_at(inf) for life in self.workers.values())

    def last_activity(self) -> float:
        """The last step of a worker or task, or a later ETA."""
        steps = (it.time for it in reversed(self.events) if it.kind in ("ready", "sent", "ended"))
        etas = (it.eta for it in self.messages.values() if it.spec.delay != DISTANT)
        return max([next(steps, 0), *etas])

    def stalls(self) -> list[Span]:
        return self._interruptions[""]

    def pauses(self, worker: Life) -> list[Span]:
        return self._interruptions[worker.name]

    def interruptions(self, worker: Life) -> list[Span]:
        """The periods in which a worker or the broker was paused or slow, in their order.

        Those that leave no time for a write between them count as one.
        """
        merged: list[Span] = []
        for span in sorted(self.stalls() + self.pauses(worker)):
            if merged and span.begin <= merged[-1].end + WRITE_TIME:
                merged[-1] = Span(merged[-1].begin, max(merged[-1].end, span.end))
            else:
                merged.append(span)
        return merged

    def outages(self, worker: Life) -> list[Span]:
        """The interruptions that can end a worker's claims, of which a third may have passed."""
        return [it for it in self.interruptions(worker) if it.end - it.begin > STALL_TIMEOUT / 2]

    def after(self, worker: Life, time: float, seconds: float) -> float:
        """When a worker has had that many seconds without an interruption, counted from `time`."""
        for span in self.interruptions(worker):
            if time < span.end and span.begin < time + seconds:
                seconds -= max(0, span.begin - time)
                time = span.end
        return time + seconds


@dataclass(eq=False)
class Life:
    """One process of `celery worker`."""

    name: str
    spec: Worker
    spawned: float
    ready: float = inf
    fate: str | None = None
    signalled: float = inf
    gone: float = inf
    exit_code: int | None = None
    deliveries: list[Delivery] = field(default_factory=list)

    @property
    def is_ready(self) -> bool:
        return self.ready < inf

    def load_at(self, time: float) -> int:
        """The number of tasks in its pool, just before that time."""
        return sum(it.passed < time <= it.ended for it in self.deliveries)

    def is_idle_at(self, time: float) -> bool:
        return self.load_at(time) == 0

    def has_room_at(self, time: float) -> bool:
        return self.load_at(time) < self.spec.concurrency

    def is_cut_short_in(self, span: Span) -> bool:
        """Whether a kill or a cold shutdown ends its tasks in that period."""
        return self.fate in ("kill", "cold") and span.overlaps(Span(self.signalled, self.gone))


@dataclass(eq=False)
class Message:
    """One attempt of a task. A retry has several publications if the attempt before it repeats."""

    task: int
    attempt: int
    spec: Task
    sending: float
    eta: float
    sent: float = inf
    publications: int = 0
    is_discarded: bool = False
    deliveries: list[Delivery] = field(default_factory=list)

    @property
    def runs(self) -> list[Delivery]:
        return sorted((it for it in self.deliveries if it.started < inf), key=lambda it: it.started)


@dataclass(eq=False)
class Delivery:
    message: Message
    worker: Life
    is_marked: bool
    """Whether it has the flag `redelivered`."""
    received: float
    passed: float = inf
    started: float = inf
    ended: float = inf


class Span(NamedTuple):
    begin: float
    end: float

    def overlaps(self, other: Span) -> bool:
        return self.begin <= other.end and other.begin <= self.end


# Seconds in which a write becomes durable. The sender records slower ones as interruptions.
WRITE_TIME: Final = 0.3
