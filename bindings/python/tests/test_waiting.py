"""The waits of a member that has restarted without a majority, in virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Any

import pytest

import libring
import libring.sync
from libring.simulation import Sim, simulate


async def open_member(sim: Sim, name: str, open_timeout: float = 3600) -> libring.Node:
    join = [f"{other}:7000" for other in "abc"]
    return await sim.on(
        name,
        lambda: libring.open(
            name=name,
            listen=f"{name}:7000",
            data="data",
            join=join,
            expect=3,
            shards=1,
            open_timeout=open_timeout,
        ),
    )


async def restart_alone(sim: Sim, open_timeout: float = 3600) -> libring.Node:
    for name in "abc":
        sim.host(name, lambda: asyncio.Event().wait())
    nodes = await asyncio.gather(*(open_member(sim, name) for name in "abc"))
    await asyncio.gather(*(node.wait_until_ready() for node in nodes))
    for node in nodes:
        await node.close()
    return await open_member(sim, "a", open_timeout)


def start_workers(node: libring.Node) -> list[asyncio.Future[Any]]:
    starts: list[Awaitable[object]] = [
        node.queue("jobs").work(print),
        node.processor("copy", print, source="in"),
    ]
    return [asyncio.ensure_future(start) for start in starts]


def test_workers_and_the_wait_for_readiness_outlast_the_timeout_of_calls() -> None:
    async def scenario(sim: Sim) -> None:
        node = await restart_alone(sim)
        waits = [*start_workers(node), asyncio.ensure_future(node.wait_until_ready())]
        with pytest.raises(libring.RingTimeout, match="reaches 1 of 3 members"):
            await node.wait_until_ready(timeout=30)
        assert not any(wait.done() for wait in waits)

        async with node, await open_member(sim, "b"):
            await asyncio.gather(*waits)
            assert node.readiness()

    simulate(scenario, seeds=1)


def test_the_open_timeout_limits_the_start_of_workers() -> None:
    async def scenario(sim: Sim) -> None:
        async with await restart_alone(sim, open_timeout=30) as node:
            starts = start_workers(node)
            assert not (await asyncio.wait(starts, timeout=29))[0]
            for start in starts:
                with pytest.raises(libring.RingTimeout, match="no majority is connected"):
                    await asyncio.wait_for(start, 2)

    simulate(scenario, seeds=1)


def test_closing_ends_the_waits() -> None:
    async def scenario(sim: Sim) -> None:
        node = await restart_alone(sim)
        waits = [*start_workers(node), asyncio.ensure_future(node.wait_until_ready())]
        await asyncio.sleep(20)
        await node.close()
        for wait in waits:
            with pytest.raises(libring.Cancelled):
                await wait

    simulate(scenario, seeds=1)


def test_a_cancelled_start_creates_nothing_later() -> None:
    async def scenario(sim: Sim) -> None:
        node = await restart_alone(sim)
        waits = [*start_workers(node), asyncio.ensure_future(node.wait_until_ready())]
        await asyncio.sleep(1)
        for wait in waits:
            wait.cancel()

        async with node, await open_member(sim, "b"):
            await node.wait_until_ready()
            await asyncio.sleep(10)
            assert await node.procs() == []

    simulate(scenario, seeds=1)


def test_a_blocking_node_waits_until_it_is_ready() -> None:
    with libring.sync.open(memory=True) as node:
        node.wait_until_ready()
        assert node.readiness()
