"""Mirrors in simulations: outages, a replaced cluster, a dropped mirror, and simulated threads."""

from __future__ import annotations

import asyncio
import time

import pytest
from helpers import persist

import libring
import libring.sync
from libring.simulation import Sim, simulate

MEMBERS = ["m1", "m2", "m3"]


def test_only_a_mirror_with_max_staleness_fails_during_an_outage() -> None:
    async def scenario(sim: Sim) -> None:
        join = sim.cluster(3, shards=1)
        async with (
            libring.open(client=True, join=join) as writer,
            await sim.on("reader", lambda: libring.open(client=True, join=join)) as reader,
        ):
            await writer.partition("tokens").put("ada", "valid")
            lenient = await reader.partition("tokens").mirror()
            strict = await reader.partition("tokens").mirror(max_staleness=3)
            for _ in range(100):
                await asyncio.sleep(0.2)
                assert "ada" in strict and strict.staleness < 3

            sim.partition("reader", MEMBERS)
            await asyncio.sleep(20)
            assert "ada" in lenient and lenient.staleness >= 20
            assert strict.staleness >= 20 and strict.revision == lenient.revision
            for read in (lambda: strict.get("ada"), lambda: len(strict), strict.scan):
                with pytest.raises(libring.MirrorStale, match="maximum staleness") as stale:
                    read()
                assert stale.value.name == "RING_TIMEOUT"
            with pytest.raises(libring.RingTimeout) as timeout:
                await lenient.refresh(timeout=1)
            assert not isinstance(timeout.value, libring.MirrorStale)

            await writer.partition("tokens").delete("ada")
            sim.heal()
            for mirror in (lenient, strict):
                await persist(mirror.refresh)
                assert mirror.get("ada") is None

    simulate(scenario, limit=600)


def test_a_mirror_hides_expired_keys_during_an_outage() -> None:
    async def scenario(sim: Sim) -> None:
        join = sim.cluster(3, shards=1)
        async with await sim.on("app", lambda: libring.open(client=True, join=join)) as node:
            tokens = node.partition("tokens")
            await tokens.put("lasting", "valid")
            await tokens.put("up", "valid", while_up=True)
            await tokens.put("ttl", "valid", ttl=10)
            mirror = await tokens.mirror()
            await tokens.put("at", "valid", expires_at=time.time() + 20)
            await mirror.refresh()

            sim.partition("app", MEMBERS)
            await asyncio.sleep(8)
            assert [item.key for item in mirror] == [b"at", b"lasting", b"ttl", b"up"]
            await asyncio.sleep(4)
            assert "ttl" not in mirror and len(mirror) == 3
            await asyncio.sleep(10)
            assert mirror.get("at") is None
            assert [item.key for item in mirror] == [b"lasting", b"up"]
            sim.heal()

    simulate(scenario, limit=600)


def test_a_mirror_ends_when_another_cluster_replaces_its_own() -> None:
    async def serve() -> None:
        async with libring.open(memory=True, shards=1, listen="server:7000"):
            await asyncio.Event().wait()

    async def scenario(sim: Sim) -> None:
        sim.host("server", serve)
        async with libring.open(client=True, join="server:7000") as client:
            mirror = await client.partition("p").mirror()
            sim.restart("server")
            with pytest.raises(libring.MirrorReplaced, match="open a new node"):
                await mirror.changed()
            with pytest.raises(libring.MirrorReplaced):
                mirror.get("key")

    simulate(scenario, limit=600)


def test_a_dropped_mirror_stops_following_its_partition() -> None:
    async def scenario(sim: Sim) -> None:
        async with libring.open(memory=True, shards=1) as node:
            mirror = await node.partition("p").mirror()
            await asyncio.sleep(12)
            assert "ring_calls_open 0" not in (await node.metrics()).splitlines()
            del mirror
            await asyncio.sleep(12)
            assert "ring_calls_open 0" in (await node.metrics()).splitlines()

    simulate(scenario, limit=600)


def test_a_blocking_mirror_follows_virtual_time_on_a_simulated_thread() -> None:
    def scenario(sim: Sim) -> None:
        with libring.sync.open(client=True, join=sim.cluster(3, shards=1)) as node:
            partition = node.partition("p")
            with partition.mirror(max_staleness=3) as mirror:
                revision = partition.put("key", bytes(5000))
                assert mirror.changed() == revision
                assert mirror.get("key") == (bytes(5000), revision)
                assert [item.key for item in mirror] == [b"key"]
                for member in MEMBERS:
                    sim.crash(member)
                time.sleep(3.1)
                with pytest.raises(libring.MirrorStale):
                    mirror.get("key")

    simulate(lambda sim: asyncio.to_thread(scenario, sim), threads=True, limit=600)
