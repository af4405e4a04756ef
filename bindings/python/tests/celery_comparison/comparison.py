"""Runs seeds on both brokers, and reports what is needed to understand a failure."""

from __future__ import annotations

import asyncio
import shutil
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from celery_comparison.checks import Violation, check, check_backlog, compare
from celery_comparison.history import History
from celery_comparison.journal import Event
from celery_comparison.plan import Plan, make_plan
from celery_comparison.processes import Preloaded
from celery_comparison.trial import run_trial


@dataclass
class Outcome:
    plan: Plan
    violations: list[Violation]
    """Those on libring, which fail the seed."""
    on_redis: list[Violation]
    """They show what Celery does on any broker, or that a rule is too strict."""


async def run_seeds(seeds: Iterable[int], parallel: int, folder: Path) -> list[Outcome]:
    """Prints a report for each seed, and keeps the files of those that fail in the folder."""
    slots = asyncio.Semaphore(parallel)

    async def run(plan: Plan) -> Outcome:
        async with slots:
            preloaded = patched if plan.pool == "gevent" else plain
            return await run_plan(plan, folder / str(plan.seed), preloaded)

    with closing(Preloaded()) as plain, closing(Preloaded("gevent")) as patched:
        async with asyncio.TaskGroup() as group:
            runs = [group.create_task(run(make_plan(seed))) for seed in seeds]
    return [it.result() for it in runs]


async def run_plan(plan: Plan, folder: Path, preloaded: Preloaded) -> Outcome:
    begin = time.monotonic()
    async with asyncio.TaskGroup() as group:
        trial = group.create_task(run_trial(plan, "libring", folder / "libring", preloaded))
        control = group.create_task(run_trial(plan, "redis", folder / "redis", preloaded))
    ring, redis = trial.result(), control.result()
    outcome = judge(ring, redis)

    verdict = f"FAILS {count_kinds(outcome.violations)}" if outcome.violations else "passes"
    aside = f" (on Redis: {count_kinds(outcome.on_redis)})" if outcome.on_redis else ""
    print(f"seed {plan.seed} {verdict}{aside} in {time.monotonic() - begin:.0f} s: {plan}")
    if outcome.violations:
        for name, history in (("libring", ring), ("redis", redis)):
            lines = (f"{describe(history, event)}\n" for event in history.events)
            (folder / name / "events.txt").write_text("".join(lines))
        print(*explain(outcome.violations, ring), sep="\n")
        print(f"  events and log output: {folder}")
        print(f"  replay: python -m celery_comparison --first {plan.seed} --seeds 1")
    else:
        shutil.rmtree(folder)
    return outcome


def judge(ring: History, redis: History) -> Outcome:
    violations = [*check(ring), *check_backlog(ring), *compare(ring, redis)]
    if not (redis.has_sent_all and any(it.runs for it in redis.messages.values())):
        violations.append(Violation("control", "the trial on Redis has not run"))
    # Redis returns the tasks of a killed worker only after its visibility timeout, and a new worker
    # may not know the revocations.
    fates = {worker.fate for worker in redis.workers.values() if worker.fate}
    is_expected = {"lost": "kill" in fates, "revoked": bool(fates)}
    return Outcome(
        ring.plan, violations, [it for it in check(redis) if not is_expected.get(it.kind)]
    )


def count_kinds(violations: list[Violation]) -> str:
    counts = Counter(it.kind for it in violations)
    return ", ".join(f"{count} {kind}" for kind, count in counts.items())


def explain(violations: list[Violation], history: History) -> Iterator[str]:
    """Shows the first violation of each kind, with the events of its task among the faults."""
    for kind in dict.fromkeys(it.kind for it in violations):
        first = next(it for it in violations if it.kind == kind)
        yield f"  {kind}: {first.text}"
        if first.task is not None:
            yield f"    {history.plan.tasks[first.task]}"
        for event in history.events:
            if event.task == first.task or event.kind in FAULTS:
                yield f"    {describe(history, event)}"


def describe(history: History, event: Event) -> str:
    origin = history.began or history.events[0].time
    text = f"{event.time - origin:7.3f} {event.worker or '-':3} {event.kind}"
    if event.task >= 0:
        text += f" task {event.task}, attempt {event.attempt} {event.delivery}".rstrip()
    if event.kind == "interrupted":
        return f"{text} since {event.value - origin:.3f}"
    if event.kind == "sending" and event.value:
        return f"{text} for {event.value - origin:.3f}"
    if event.kind == "received" and event.value:
        return f"{text} redelivered"
    return f"{text} {event.value}" if event.kind in ("gone", "backlog") else text


FAULTS: Final = ("ready", "kill", "warm", "cold", "gone", "interrupted")
