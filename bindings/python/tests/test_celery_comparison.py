"""The rules of the comparison with Redis, on written journals: what each finds, and excuses."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from celery_comparison.checks import check, compare
from celery_comparison.history import History
from celery_comparison.journal import Event, Kind
from celery_comparison.plan import Plan, Task, Worker

TASK = Task(0, "a", priority=3, is_late=False, seconds=1, delay=0, delay_form="eta", retries=[])
LATE = replace(TASK, is_late=True)


def history(tasks: list[Task], *events: Event) -> History:
    """The workers w0 and w1 have one slot each. All tasks are sent in the first second."""
    workers = [Worker(1, ["a", "b"], [])]
    result = History(Plan(0, "threads", 1, "UTC", False, ["a", "b"], workers, [], tasks, []))
    start: list[Kind] = ["spawned", "ready"]
    before = [Event(0, kind, name) for name in ("w0", "w1") for kind in start]
    for number, task in enumerate(tasks):
        before.append(Event(number / 100, "sending", task=number, value=task.delay))
        before.append(Event(number / 100, "sent", task=number))
    for event in sorted([*before, Event(1, "finished"), *events], key=lambda it: it.time):
        result.add(event)
    return result


def run(worker: str, start: float, end: float | None, task: int = 0, **other: Any) -> list[Event]:
    times: dict[Kind, Any] = {"received": start, "passed": start, "started": start, "ended": end}
    times.update(other)  # type: ignore[arg-type]
    delivery = f"{worker} {task} {start}"
    return [
        Event(time, kind, worker, task, delivery=delivery, value=worker == "w1")
        for kind, time in times.items()
        if time is not None
    ]


def kill(time: float) -> list[Event]:
    return [Event(time, "kill", "w0"), Event(time + 0.01, "gone", "w0", value=-9)]


def pause(begin: float, end: float, worker: str = "w0") -> list[Event]:
    return [Event(end, "interrupted", worker, value=begin)]


def kinds(tasks: list[Task], *events: Event) -> list[str]:
    return [it.kind for it in check(history(tasks, *events))]


@pytest.mark.parametrize(
    ("task", "first", "is_excused"),
    [
        (TASK, run("w0", 2, 4), False),
        (TASK, run("w0", 2, None) + kill(2.1), True),
        (TASK, run("w0", 2, None) + kill(3), False),
        (TASK, run("w0", 2, 6) + pause(2.1, 5), True),
        (TASK, run("w0", 2, 6) + pause(1, 5, worker=""), True),
        (TASK, run("w0", 2, 6) + pause(2.1, 2.4), False),
        (TASK, run("w0", 2, 6) + pause(2.1, 5, worker="w1"), False),
        (TASK, run("w0", 6, 7, received=1) + pause(2, 5), False),
        (LATE, run("w0", 2, None) + kill(3), True),
        (LATE, run("w0", 2, 3) + kill(4), False),
        (LATE, [*run("w0", 2, 4), Event(3, "warm", "w0"), Event(4.1, "gone", "w0")], False),
        (LATE, [*run("w0", 2, None), Event(3, "cold", "w0"), Event(4, "gone", "w0")], True),
    ],
)
def test_only_a_fault_before_the_acknowledgement_excuses_a_second_run(
    task: Task, first: list[Event], is_excused: bool
) -> None:
    assert kinds([task], *first, *run("w1", 8, 9)) == ([] if is_excused else ["repeated"])


@pytest.mark.parametrize("passed", [1.9, 5.02])
def test_a_pause_does_not_excuse_a_task_that_waited_for_room(passed: float) -> None:
    busy = run("w0", 1, 5.01, task=1)
    twice = run("w0", 5.02, 6, received=1.5, passed=passed) + run("w1", 4, 5)
    assert kinds([TASK, TASK], *busy, *pause(2, 5), *twice) == ["repeated"]


def test_a_stall_excuses_only_the_tasks_that_start_before_it_shows() -> None:
    during = run("w0", 2, 3) + run("w0", 3, 4, task=1) + pause(1, 5, worker="")
    again = run("w1", 6, 7) + run("w1", 7, 8, task=1)
    assert [it.task for it in check(history([TASK, TASK], *during, *again))] == [1]


def test_a_second_run_must_be_marked() -> None:
    assert kinds([LATE], *run("w0", 2, 6), *pause(3, 5), *run("w0", 7, 8)) == ["unmarked"]


def test_only_a_task_with_early_acknowledgement_may_die_with_its_worker() -> None:
    assert kinds([TASK], *run("w0", 2, None), *kill(3)) == []
    assert kinds([LATE], *run("w0", 2, None), *kill(3)) == ["lost"]
    assert kinds([TASK], *run("w0", 2, None, started=None), *kill(2.1)) == []
    assert kinds([TASK], *run("w0", 2, None, passed=None, started=None), *kill(2.1)) == ["lost"]


def test_no_task_runs_before_its_eta() -> None:
    assert kinds([replace(TASK, delay=3)], *run("w0", 3, 4)) == []
    assert kinds([replace(TASK, delay=3)], *run("w0", 2.9, 4)) == ["early"]


def test_a_revocation_counts_once_the_worker_has_had_time_to_receive_it() -> None:
    revocation = [Event(2, "revoking", task=0), Event(2.1, "revoked", task=0)]
    assert kinds([TASK], *revocation, *run("w0", 2.5, 5)) == []
    assert kinds([TASK], *revocation, *run("w0", 4, 5)) == ["revoked"]
    assert kinds([TASK], *revocation, *pause(2, 3.9), *run("w0", 4, 5)) == []


def test_a_revocation_also_applies_to_a_new_worker() -> None:
    revocation = [Event(2, "revoking", task=0), Event(2.1, "revoked", task=0)]
    new = [Event(4, "spawned", "w2"), Event(5, "ready", "w2"), *run("w2", 6, 7)]
    assert kinds([TASK], *revocation, *new) == ["revoked"]


def in_order(tasks: list[Task], order: list[int]) -> History:
    runs = [run("w0", 1 + at, 2 + at, task) for at, task in enumerate(order)]
    return history(tasks, *(event for events in runs for event in events))


@pytest.mark.parametrize(
    ("other", "is_overtaken"),
    [
        (TASK, True),
        (replace(TASK, queue="b"), True),
        (replace(TASK, queue="b", priority=6), True),
        (replace(TASK, queue="b", priority=0), False),
    ],
)
def test_a_task_waits_only_for_its_turn(other: Task, is_overtaken: bool) -> None:
    tasks = [TASK] + [other] * 8
    last, first = in_order(tasks, [*range(1, 9), 0]), in_order(tasks, [*range(9)])
    assert [it.kind for it in compare(last, first)] == (["overtaken"] if is_overtaken else [])
    assert list(compare(last, last)) == []


def test_a_task_does_not_wait_while_its_worker_is_idle() -> None:
    redis = history([TASK], *run("w0", 1, 2))
    assert [it.kind for it in compare(history([TASK], *run("w0", 4, 5)), redis)] == ["idle"]
    assert list(compare(history([TASK], *run("w0", 4, 5), *pause(1, 3, "")), redis)) == []
