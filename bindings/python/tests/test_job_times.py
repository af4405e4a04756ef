"""Delays, backoff and schedules of job queues, in virtual time."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from itertools import pairwise
from typing import Any

import pytest

import libring
from libring import Job, Postpone, Queue, Retry
from libring.simulation import Sim, simulate


def with_queue(
    scenario: Callable[[Queue[Any]], Awaitable[None]], start: datetime | None = None
) -> None:
    """Runs a scenario on the client of a simulated member."""

    async def run(sim: Sim) -> None:
        async with libring.open(client=True, join=sim.cluster(1, shards=1)) as node:
            await scenario(node.queue("q"))

    simulate(run, start=start, limit=600)


def gaps(times: list[float]) -> list[float]:
    return [later - earlier for earlier, later in pairwise(times)]


def test_a_job_waits_for_its_delay_its_backoff_and_its_postponement() -> None:
    async def scenario(queue: Queue[Any]) -> None:
        times, attempts = [time.time()], []
        endings = [KeyError(1), KeyError(2), Postpone(7), Retry(1, "busy")]

        def handle(job: Job[Any]) -> None:
            times.append(time.time())
            attempts.append((job.attempt, job.last_error))
            if endings:
                raise endings.pop(0)

        await queue.configure(backoff=(2, 60), jitter=0)
        await queue.add("job", delay=10)
        async with queue.work(handle, on_error=lambda *_: None):
            await asyncio.sleep(30)
        assert gaps(times) == pytest.approx([10, 2, 4, 7, 1], abs=0.5)
        errors = [None, "KeyError: 1", "KeyError: 2", "KeyError: 2", "libring.Retry: busy"]
        assert attempts == list(zip([1, 2, 3, 3, 4], errors, strict=True))

    with_queue(scenario)


def test_schedules_add_jobs_at_their_occurrences() -> None:
    def at(minute: int, second: int = 0) -> datetime:
        return datetime(2026, 7, 6, 7, minute, second, tzinfo=UTC)

    async def scenario(queue: Queue[Any]) -> None:
        jobs = []

        async def handle(job: Job[Any]) -> None:
            assert job.scheduled_at and 0 <= time.time() - job.scheduled_at.timestamp() < 1
            jobs.append((job.schedule, job.scheduled_at, job.data, job.key, job.priority))

        rule: dict[str, Any] = {"cron": "1 9 * * 1-5", "time_zone": "Europe/Paris"}
        await queue.schedule("digest", {"n": 1}, **rule, key="k", priority=2)
        await queue.schedule("tick", None, every=25)
        async with queue.work(handle):
            await asyncio.sleep(35)
        assert jobs == [
            ("tick", at(0, 50), None, None, 0),
            ("digest", at(1), {"n": 1}, "k", 2),
            ("tick", at(1, 15), None, None, 0),
        ]

        await asyncio.sleep(50)  # without a worker, the second occurrence is skipped
        digest, tick = await queue.schedules()
        assert (digest.cron, digest.time_zone, digest.data) == (*rule.values(), {"n": 1})
        assert digest.next_at == at(1).replace(day=7)
        assert (tick.every, tick.added, tick.skipped) == (25, 3, 1)
        [job] = await queue.jobs().to_list()
        assert (job.id, job.schedule, job.scheduled_at) == (tick.last_job, "tick", at(1, 40))
        assert [await queue.unschedule("tick") for _ in range(2)] == [True, False]

    with_queue(scenario, start=at(0, 45))
