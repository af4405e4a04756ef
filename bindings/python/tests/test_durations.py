"""Infinity means no limit, and a duration that is too large is reported as such."""

from __future__ import annotations

import asyncio
import math
from datetime import timedelta

import pytest
from helpers import one

import libring
from libring.simulation import Sim, simulate


def test_an_infinite_wait_outlasts_the_default_timeout() -> None:
    async def scenario(sim: Sim) -> None:
        join = sim.cluster(1, shards=1)
        async with libring.open(client=True, join=join, open_timeout=math.inf) as node:
            held = await node.lock("report").acquire()
            lock = asyncio.create_task(node.lock("report", wait=math.inf).acquire())
            claim = asyncio.create_task(node.topic("mails").proc("send").claim(wait=math.inf))
            await asyncio.sleep(100)
            assert not lock.done() and not claim.done()

            await held.release()
            await (await lock).release()
            await node.topic("mails").commit("hello", timeout=math.inf)
            assert await claim is not None
            await node.close(timeout=math.inf)

    simulate(scenario, seeds=1, limit=math.inf)


async def test_calls_accept_an_infinite_timeout() -> None:
    async with one(timeout=math.inf) as node:
        keys = node.partition("keys")
        await keys.put("key", "value", timeout=math.inf)
        assert len(await keys.scan(timeout=math.inf).to_list()) == 1
        async with keys.watch(timeout=math.inf), keys.mirror(max_staleness=math.inf) as mirror:
            await mirror.refresh(timeout=math.inf)
        async with node.semaphore("pool", permits=1, wait=math.inf):
            pass
        async with node.election("leader", wait=math.inf).elect():
            pass


@pytest.mark.parametrize("wait", [1e10, 10**400, timedelta.max])
async def test_a_duration_that_is_too_large_is_reported_as_such(wait: float | timedelta) -> None:
    async with one() as node:
        with pytest.raises(ValueError, match=r"^wait: .* is too large; .* math\.inf"):
            node.lock("report", wait=wait)


@pytest.mark.parametrize("wait", [0, -1, -math.inf, math.nan])
async def test_other_numbers_are_not_positive(wait: float) -> None:
    async with one() as node:
        with pytest.raises(ValueError, match="^wait: .* is not a positive number"):
            node.lock("report", wait=wait)


async def test_an_infinite_reclaim_timeout_is_none() -> None:
    async with one() as node:
        proc = node.topic("mails").proc("send", reclaim_timeout=math.inf)
        assert await proc.claim() is None
        assert (await proc.inspect()).reclaim_timeout is None
