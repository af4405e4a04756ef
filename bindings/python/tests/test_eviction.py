"""Budgets, expiring counters in transactions, and TTLs that count a stop."""

from __future__ import annotations

import asyncio
import time
from typing import Any

import pytest
from helpers import one, previous_format

import libring
from libring import Budget, Ttl, sync
from libring.simulation import Sim, simulate

KIB = 1024
HOUR = 3600


async def keys_of(partition: libring.Partition) -> list[str]:
    return [item.key.decode() async for item in partition.scan()]


async def test_every_write_with_an_expiry_is_evictable() -> None:
    async with one() as node:
        pages = node.partition("pages", max_bytes=2 * KIB)
        await pages.put("a", "1", ttl=HOUR)
        await pages.put("b", "1", expires_at=time.time() + HOUR)
        await pages.compare_and_set("c", "1", revision=0, ttl=HOUR)
        assert await keys_of(pages) == ["b", "c"]
        await pages.increment("d", ttl=HOUR)
        assert await keys_of(pages) == ["c", "d"]
        await pages.batch({"e": "1", "absent": None}, ttl=HOUR)
        assert await keys_of(pages) == ["d", "e"]
        await pages.batch({"f": "1", "g": "1"}, ttl=HOUR)
        assert await keys_of(pages) == ["f", "g"]


async def test_other_writes_are_not_evictable() -> None:
    async with one() as node:
        pages = node.partition("pages", max_bytes=KIB)
        await node.partition("pages").put("plain", "1", ttl=HOUR)
        await pages.put("plain", "2", keep_ttl=True)
        await pages.put("ephemeral", "1", while_up=True)
        await pages.put("lasting", "1", ttl=HOUR)
        await pages.put("lasting", bytes(2 * KIB))
        await pages.increment("counter")
        await pages.batch({"batch": "1"})
        assert await pages.compare_and_set("batch", None, expect="1")
        for key in "yz":
            await pages.put(key, "1", ttl=HOUR)
        assert await keys_of(pages) == ["counter", "ephemeral", "lasting", "plain", "z"]


async def test_a_partition_reports_the_use_of_its_budget() -> None:
    async with one() as node:
        pages = node.partition("pages", max_bytes=4 * KIB)
        await pages.put("lasting", "1")
        assert (await pages.info()).budget is None
        for key in "abc":
            await pages.put(key, bytes(1500 - 1), ttl=HOUR)
        info = await node.partition("pages").info()
        assert info.budget == Budget(max_bytes=4 * KIB, bytes=3000, keys=2, evictions=1)
        assert (len(info), info.keys) == (8, 3)


def test_a_ttl_shows_whether_its_key_is_evictable() -> None:
    with sync.open(memory=True, shards=1) as node:
        pages = node.partition("pages", max_bytes=KIB)
        pages.put("page", "1", ttl=HOUR)
        pages.put("lasting", "1")
        pages.put("ephemeral", "1", while_up=True)
        node.partition("pages").put("session", "1", ttl=HOUR)
        for key in ("page", "lasting", "ephemeral", "session"):
            assert (ttl := pages.ttl(key)) and len(ttl) == 2
            assert ttl.evictable == (key == "page")


async def test_a_value_above_the_budget_is_refused() -> None:
    async with one() as node:
        pages = node.partition("pages", max_bytes=2 * KIB)
        revision = await pages.put("k", bytes(2 * KIB - 1), ttl=HOUR)
        with pytest.raises(libring.TooLarge):
            await pages.put("k", bytes(2 * KIB), ttl=HOUR)
        assert await pages.get("k") == (bytes(2 * KIB - 1), revision)


def test_a_budget_is_checked_and_needs_no_event_loop() -> None:
    with sync.open(memory=True, shards=1) as node:
        pages = node.partition("pages", max_bytes=KIB)
        pages.batch({"a": "1", "b": "1"}, ttl=HOUR)
        assert (pages.max_bytes, [item.key for item in pages.scan()]) == (KIB, [b"b"])
        wrong: Any
        for wrong in (0, -1, 2**63, 1.5, "1MB", True):
            with pytest.raises((TypeError, ValueError), match="^max_bytes: "):
                node.partition("pages", max_bytes=wrong)
        with pytest.raises(TypeError, match="partition: expected str"):
            node.transaction().put(pages, "k", "1", ttl=HOUR)  # type: ignore[arg-type]


def test_an_increment_of_a_transaction_gives_a_new_key_its_expiry() -> None:
    with sync.open(memory=True, shards=4) as node:
        counters = node.partition("counters")
        counters.put("old", "1")
        with node.transaction() as t:
            t.increment("counters", "old", ttl=HOUR)
            t.increment("counters", "ttl", max=5, ttl=HOUR)
            t.increment("counters", "dated", expires_at=time.time() + HOUR)
            t.increment("counters", "ephemeral", while_up=True)
            with pytest.raises(TypeError, match="increment: give either"):
                t.increment("counters", "both", ttl=1, while_up=True)
        hour = pytest.approx(HOUR, abs=200)
        ttls: list[object] = [counters.ttl(key) for key in ("old", "ttl", "dated", "ephemeral")]
        assert ttls == [Ttl(None, False), (hour, False), (hour, False), Ttl(None, True)]


def test_eviction_and_expiring_increments_begin_with_the_finalization() -> None:
    with previous_format(), sync.open(memory=True, shards=1) as node:
        pages = node.partition("pages", max_bytes=KIB)
        pages.batch({"a": "1", "b": "1"}, ttl=HOUR)
        with pytest.raises(libring.OldCluster):
            node.transact(lambda t: t.increment("counters", "n", ttl=HOUR))

        node.finalize_upgrade(11)
        pages.batch({"c": "1", "d": "1"}, ttl=HOUR)
        assert [item.key for item in pages.scan()] == [b"a", b"b", b"d"]
        node.transact(lambda t: t.increment("counters", "n", ttl=HOUR))


def test_a_ttl_counts_a_stop() -> None:
    async def scenario(sim: Sim) -> None:
        async with libring.open(client=True, join=sim.cluster(1, shards=1)) as node:
            codes = node.partition("codes")
            await codes.put("short", "1", ttl=60)
            await codes.put("long", "1", ttl=HOUR)
            begin = sim.now()

            sim.crash("m1")
            await asyncio.sleep(120)
            sim.restart("m1")

            assert await codes.get("short", timeout=60) is None
            assert (ttl := await codes.ttl("long"))
            assert ttl.left == pytest.approx(HOUR - (sim.now() - begin), abs=2)

    simulate(scenario)
