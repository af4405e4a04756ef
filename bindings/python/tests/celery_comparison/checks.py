"""The rules that a history must satisfy."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from math import inf
from typing import Final, NamedTuple

from celery_comparison.history import WRITE_TIME, Delivery, History, Life, Message, Span
from celery_comparison.plan import DISTANT
from celery_comparison.waits import measure_wait


class Violation(NamedTuple):
    kind: str
    text: str
    task: int | None = None


def check(history: History) -> list[Violation]:
    """The rules that need no second broker."""
    found = [*check_processes(history)]
    for message in history.messages.values():
        for rule in (check_publication, check_repeats, check_marks, check_eta, check_revocation):
            found += rule(history, message)
    for message in unfinished(history):
        found.append(violation("lost", message, "has not run to its end"))
    return found


def compare(history: History, redis: History) -> Iterator[Violation]:
    """No task waits much longer than on Redis."""
    for key, message in history.messages.items():
        wait, usual = measure_wait(history, message), measure_wait(redis, redis.messages.get(key))
        if wait.idle > usual.idle + IDLE_MARGIN:
            text = (
                f"waits for {wait.idle:.1f} s while its worker has room; on Redis {usual.idle:.1f}"
            )
            yield violation("idle", message, text)
        if not wait.overtakers:
            continue
        # Timing decides which tasks a worker has already prefetched, and whose turn is next.
        spec = message.runs[0].worker.spec
        margin = spec.concurrency * (history.plan.prefetch_multiplier + 1) + len(spec.queues)
        if len(wait.overtakers) > len(usual.overtakers) + margin:
            tasks = [it.task for it in wait.overtakers]
            text = (
                f"is overtaken by {len(tasks)} tasks, on Redis by {len(usual.overtakers)}: {tasks}"
            )
            yield violation("overtaken", message, text)


def check_backlog(history: History) -> Iterator[Violation]:
    """In the end, the broker has exactly the tasks that are not yet due."""
    distant = sum(task.delay == DISTANT for task in history.plan.tasks)
    if history.backlog != distant:
        yield Violation("backlog", f"{history.backlog} jobs are left, instead of {distant}")


def unfinished(history: History) -> list[Message]:
    """The messages that must still run."""

    def is_finished(message: Message) -> bool:
        if message.spec.is_late:
            return any(run.ended < inf for run in message.runs)
        # An early acknowledgement precedes the start.
        return bool(message.runs) or any(
            it.worker.has_room_at(it.passed)
            and it.worker.is_cut_short_in(Span(it.passed, durable_after(history, it, it.passed)))
            for it in message.deliveries
            if it.passed < inf
        )

    return [
        message
        for message in history.messages.values()
        if message.sent < inf and message.spec.delay != DISTANT
        if not (message.is_discarded or is_finished(message))
    ]


def check_processes(history: History) -> Iterator[Violation]:
    if not history.has_sent_all:
        yield Violation("sender", "the sender has not finished: see sender.log")
    for task, revocation in history.revocations.items():
        if revocation.end == inf:
            yield Violation("refused", f"task {task} is not revoked: see sender.log", task)
    for name, worker in history.workers.items():
        if not worker.is_ready:
            yield Violation("worker", f"{name} has not become ready: see {name}.log")
        elif worker.fate is None and worker.gone < inf:
            yield Violation("worker", f"{name} has exited by itself: see {name}.log")
        elif worker.fate != "kill" and worker.exit_code == -signal.SIGKILL:
            yield Violation("worker", f"{name} has not ended its shutdown: see {name}.log")


def check_publication(history: History, message: Message) -> Iterator[Violation]:
    """Publications are repeated without a limit, so only the end of a worker interrupts one."""
    if message.sent < inf:
        return
    before = history.messages.get((message.task, message.attempt - 1))
    if before is None or any(run.ended < run.worker.signalled for run in before.runs):
        yield violation("refused", message, "is not sent: see the log output")


def check_repeats(history: History, message: Message) -> Iterator[Violation]:
    may_repeat = may_repeat_late if message.spec.is_late else may_repeat_early
    allowed = message.publications + sum(may_repeat(history, run) for run in message.runs)
    if len(message.runs) > allowed:
        yield violation("repeated", message, f"runs {len(message.runs)} times, not {allowed}")


def may_repeat_early(history: History, run: Delivery) -> bool:
    """Whether a fault came between passing it to a pool with room, and the acknowledgement."""
    worker = run.worker
    window = Span(run.passed - RECORDING_TIME, durable_after(history, run, run.started))
    # A pause may have separated the decision to pass it from the record of that.
    pauses = [it.begin for it in history.pauses(worker) if window.begin < it.end < run.passed]
    had_room = worker.has_room_at(min([run.passed, *pauses]))
    return had_room and has_fault(history, worker, window) and not ignores_stall(history, run)


def ignores_stall(history: History, run: Delivery) -> bool:
    """Whether it was passed to the pool although a stall held up an earlier acknowledgement."""
    acknowledgements = [
        other.ended if other.message.spec.is_late else other.started
        for other in run.worker.deliveries
        if other.message.spec.queue == run.message.spec.queue
    ]
    return any(
        stall.begin + WRITE_TIME < time < run.passed - WRITE_TIME
        for stall in history.stalls()
        if run.passed < stall.end - WRITE_TIME
        for time in acknowledgements
    )


def may_repeat_late(history: History, run: Delivery) -> bool:
    """Whether a fault came between its reception by Celery and the acknowledgement."""
    window = Span(run.received - RECORDING_TIME, durable_after(history, run, run.ended))
    return has_fault(history, run.worker, window)


def has_fault(history: History, worker: Life, window: Span) -> bool:
    return worker.is_cut_short_in(window) or any(map(window.overlaps, history.outages(worker)))


def durable_after(history: History, delivery: Delivery, time: float) -> float:
    return history.after(delivery.worker, time, WRITE_TIME)


def check_marks(history: History, message: Message) -> Iterator[Violation]:
    if sum(not run.is_marked for run in message.runs) > message.publications:
        yield violation("unmarked", message, "runs again without the flag `redelivered`")


def check_eta(history: History, message: Message) -> Iterator[Violation]:
    for run in message.runs:
        if (lead := message.eta - run.started) > timer_error(history, run):
            yield violation("early", message, f"runs {lead:.3f} s before its ETA")


def timer_error(history: History, run: Delivery) -> float:
    """gevent counts a timer from the start of the iteration of its loop that has set it."""
    if history.plan.pool != "gevent":
        return TIMER_ERROR
    iteration = Span(run.received - ITERATION_TIME, run.received + RECORDING_TIME)
    pauses = [it for it in history.pauses(run.worker) if it.overlaps(iteration)]
    return ITERATION_TIME + sum(it.end - it.begin for it in pauses)


def check_revocation(history: History, message: Message) -> Iterator[Violation]:
    if (revocation := history.revocations.get(message.task)) is None:
        return
    for run in message.runs:
        if run.passed > history.after(run.worker, revocation.end, BROADCAST_TIME):
            text = f"is passed to the pool {run.passed - revocation.end:.1f} s after its revocation"
            yield violation("revoked", message, text)


def violation(kind: str, message: Message, text: str) -> Violation:
    return Violation(kind, f"attempt {message.attempt} of task {message.task} {text}", message.task)


# In seconds.
BROADCAST_TIME: Final = 1
IDLE_MARGIN: Final = 1.5
ITERATION_TIME: Final = 0.5
RECORDING_TIME: Final = 0.1  # from a step of a worker to its record
TIMER_ERROR: Final = 0.01
