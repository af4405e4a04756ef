"""Opens that are cancelled or time out, in virtual time."""

from __future__ import annotations

import asyncio

import pytest

import libring
from libring.simulation import Sim, simulate


async def cancel_join(sim: Sim, join: list[str], time: float) -> list[str]:
    """Cancels a join whose event loop was blocked for `time`. Returns the exception's notes."""
    name = f"joiner-{time * 1000:.0f}"
    notes: list[list[str]] = []

    async def main() -> None:
        task = asyncio.current_task()
        assert task is not None
        asyncio.get_running_loop().call_later(0.001, task.cancel)
        sim.stall(name, time)
        with pytest.raises(asyncio.CancelledError) as cancelled:
            await libring.open(name=name, listen=f"{name}:7000", join=join, memory=True)
        notes.append(getattr(cancelled.value, "__notes__", []))

    sim.host(name, main)
    while not notes:
        await asyncio.sleep(1)
    return notes[0]


def test_a_cancelled_join_is_undone_even_if_the_member_is_a_voter() -> None:
    async def scenario(sim: Sim) -> None:
        join = sim.cluster(1, shards=1)
        async with libring.open(client=True, join=join) as client:
            for time in (0.002, 0.02, 3):
                assert await cancel_join(sim, join, time) == []
                await client.partition("p").put("key", "value")
                assert len(client.members()) == 1

    simulate(scenario, seeds=1)


def test_a_cancelled_join_reports_that_it_could_not_leave() -> None:
    async def scenario(sim: Sim) -> None:
        join = sim.cluster(1, shards=1)
        asyncio.get_running_loop().call_later(2, sim.pause, "m1", 30)
        [note] = await cancel_join(sim, join, 3)
        assert "could not leave" in note

    simulate(scenario, seeds=1)


def test_a_client_waits_for_its_open_timeout() -> None:
    async def scenario(sim: Sim) -> None:
        join = sim.cluster(1, shards=1)
        sim.pause("m1", 5)
        async with libring.open(client=True, join=join, timeout=1, open_timeout=20):
            assert sim.now() >= 5

    simulate(scenario, seeds=1)


def test_a_timeout_names_the_reason() -> None:
    async def scenario(sim: Sim) -> None:
        join = sim.cluster(1, shards=1)
        reasons: list[str] = []

        async def main() -> None:
            with pytest.raises(libring.RingTimeout) as raised:
                await libring.open(name="m1", listen="b:1", join=join, memory=True, open_timeout=8)
            reasons.append(str(raised.value))

        sim.host("b", main)
        while not reasons:
            await asyncio.sleep(1)
        assert "another running member has this name" in reasons[0]

    simulate(scenario, seeds=1)
