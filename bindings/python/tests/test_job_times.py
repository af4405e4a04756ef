"""Delays, backoff, rates and schedules of job queues, in virtual time."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from itertools import pairwise
from typing import Any

import pytest

import libring
from libring import Job, NewJob, Postpone, Queue, Rate, Retry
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


def test_each_key_keeps_its_order_and_its_rate_after_a_pause() -> None:
    async def scenario(queue: Queue[Any]) -> None:
        starts: dict[str | None, dict[int, float]] = {"slow": {}, "fast": {}}

        async def handle(job: Job[int]) -> None:
            starts[job.key][job.data] = time.monotonic()

        await queue.configure(per_key={"rate": Rate(1, 2)})
        await queue.key("fast").configure(rate=Rate(2, 1))
        await queue.pause()
        await queue.add_many(NewJob(at, key=key) for key in starts for at in range(5))
        async with queue.work(handle):
            await asyncio.sleep(5)
            assert starts == {"slow": {}, "fast": {}}
            await queue.resume()
            await asyncio.sleep(10)
        for key, gap in [("slow", 2), ("fast", 0.5)]:
            assert list(starts[key]) == [*range(5)]
            assert gaps(list(starts[key].values())) == pytest.approx([gap] * 4, abs=0.1)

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


def test_cron_expressions_are_accepted_as_people_copy_them() -> None:
    days = {"@daily": 2, "0 0 * jan SUN": 4, "0 0 * * 7": 4, " 0  0\t* * Mon-fri ": 2}

    async def scenario(queue: Queue[Any]) -> None:
        for cron in days:
            await queue.schedule(cron, None, cron=cron)
        await asyncio.sleep(2)
        found = {it.name: it.next_at for it in await queue.schedules()}
        assert found == {cron: datetime(2026, 1, day, tzinfo=UTC) for cron, day in days.items()}

    with_queue(scenario)


def test_the_job_of_a_crashed_worker_runs_again() -> None:
    async def scenario(sim: Sim) -> None:
        join, attempts = sim.cluster(1, shards=1), asyncio.Queue[int]()

        async def handle(job: Job[Any]) -> None:
            await attempts.put(job.attempt)
            await asyncio.sleep(60)

        async def work() -> None:
            async with libring.open(client=True, join=join) as node:
                await (await node.queue("q").work(handle)).ended()

        sim.host("worker", work)
        async with libring.open(client=True, join=join) as node:
            await node.queue("q").add(1, key="k")
            assert await attempts.get() == 1
            sim.restart("worker")
            assert await attempts.get() == 2

    simulate(scenario, limit=60)
