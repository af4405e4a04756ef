"""Measures how long a task has waited for its first run, in ways that a slow machine leaves intact.

Only the worker that runs the task is considered, because Celery lets a task wait in a busy worker
while another is free.
"""

from __future__ import annotations

from itertools import pairwise
from math import inf
from typing import NamedTuple

from celery_comparison.history import WRITE_TIME, Delivery, History, Message
from celery_comparison.plan import STALL_TIMEOUT


class Wait(NamedTuple):
    overtakers: list[Message]
    """The tasks that its worker has started meanwhile, although it was not their turn."""
    idle: float
    """The longest uninterrupted time in which its worker had room, and started nothing."""


def measure_wait(history: History, message: Message | None) -> Wait:
    if message is None or not message.runs:
        return Wait([], 0)
    run = message.runs[0]
    since = available_since(history, run)
    return Wait(find_overtakers(history, run, since), longest_idle_time(history, run, since))


def available_since(history: History, run: Delivery) -> float:
    """When the task was due, and a worker that has lost it or stopped could no longer hold it."""
    message = run.message
    times = [message.sent, message.eta, run.worker.ready]
    for worker in history.workers.values():
        if message.spec.queue not in worker.spec.queues:
            continue
        ends = [it.end for it in history.outages(worker) if it.begin < run.started]
        if worker.fate == "kill" and worker.signalled < run.started:
            ends.append(worker.gone)
        elif worker.signalled < run.started:
            times.append(history.after(run.worker, worker.gone, WRITE_TIME))
        times += [history.after(run.worker, end, STALL_TIMEOUT + WRITE_TIME) for end in ends]
    return max(times)


def find_overtakers(history: History, run: Delivery, since: float) -> list[Message]:
    """A task with an ETA overtakes none, because Celery's timer ignores order and priority."""
    own = run.message

    def is_behind(other: Message) -> bool:
        if other.spec.priority != own.spec.priority:
            return other.spec.priority > own.spec.priority
        return other.spec.queue == own.spec.queue and other.sending > own.sent

    # From then on it is the first of its queue, with which other queues must take turns.
    first_since = max(
        (
            other.started
            for message in history.messages.values()
            if message.spec.queue == own.spec.queue and not is_behind(message)
            for other in message.runs
            if other.started < run.started
        ),
        default=-inf,
    )

    def skips_turn(other: Delivery) -> bool:
        spec = other.message.spec
        is_peer = spec.priority == own.spec.priority and spec.queue != own.spec.queue
        return is_peer and other.started > first_since

    return [
        other.message
        for other in run.worker.deliveries
        if since < other.started < run.started and not other.message.eta
        if is_behind(other.message) or skips_turn(other)
    ]


def longest_idle_time(history: History, run: Delivery, since: float) -> float:
    worker, interruptions = run.worker, history.interruptions(run.worker)
    steps = [time for it in worker.deliveries for time in (it.passed, it.ended)]
    steps += [time for span in interruptions for time in span]
    times = sorted(time for time in {since, *steps} if since <= time <= run.passed)
    return max(
        (
            end - begin
            for begin, end in pairwise(times)
            if worker.has_room_at(end)
            if not any(span.begin < end <= span.end for span in interruptions)
        ),
        default=0,
    )
