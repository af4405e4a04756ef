"""Key expiry for every kind of write, counters, and multi-key operations."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from helpers import one

import libring
from libring import Change, Ttl, sync


async def minutes(partition: libring.Partition, key: str) -> int | None:
    found = await partition.ttl(key)
    assert found is not None
    return None if found.left is None else round(found.left / 60)


async def test_every_write_takes_an_expiry() -> None:
    async with one() as node:
        p = node.partition("p")
        assert (await p.compare_and_set("a", "1", revision=0, ttl=600)).swapped
        await p.batch({"b": "1", "gone": None, "c": "1"}, ttl=1200)
        await p.increment("d", ttl=1800)
        await p.put("a", "2", keep_ttl=True)
        await p.compare_and_set("b", "2", expect="1", keep_ttl=True)
        await p.increment("d", ttl=60)
        await p.put("c", "2")
        assert [await minutes(p, key) for key in "abcd"] == [10, 20, None, 30]

        async with node.transaction() as t:
            t.put("p", "a", await t.get("p", "b") or "", keep_ttl=True)
            t.delete("p", "b")
            t.put("p", "b", "3", keep_ttl=True)
            t.put("p", "c", "3", ttl=2400)
            t.put("p", "c", "4", keep_ttl=True)
            t.put("p", "d", "3", ttl=2400)
            t.put("p", "d", "4")
            t.put("p", "e", "3", while_up=True)
        assert [await minutes(p, key) for key in "abcd"] == [10, None, 40, None]
        assert (await p.ttl("e"), await p.ttl("gone")) == (Ttl(None, True), None)


async def test_a_counter_has_64_bits_and_refuses_other_values() -> None:
    async with one() as node:
        p = node.partition("p")
        assert [await p.increment("n", by) for by in (1, 0, -3)] == [1, 1, -2]
        assert await p.increment("low", -(2**63)) == -(2**63)
        with pytest.raises(libring.Overflow):
            await p.increment("low", -1)
        await p.put("text", "one")
        with pytest.raises(libring.NotInteger):
            await p.increment("text")


async def test_many_keys_are_read_listed_and_removed() -> None:
    async with one() as node:
        p = node.partition("p")
        revision = await p.batch({"a1": '{"n":1}', "a2": "", "b": "é", "c": "4"})
        a, missing, empty, b = await p.get_many(["a1", "x", b"a2", "b"])
        assert (
            a
            and b
            and (a.json(), missing, empty, b.text()) == ({"n": 1}, None, (b"", revision), "é")
        )
        assert await p.get_many([]) == []
        assert [item.json() for item in await p.scan(start="c").to_list()] == [4]
        assert [Change(b"k", value, 1).json() for value in (b"1", None)] == [1, None]
        await node.partition("q").put("large", bytes(2**20))
        with pytest.raises(libring.TooLarge):
            await node.partition("q").get_many(["large"] * 13)

        first, second = await node.partitions()
        assert {first, second} == {"p", "q"} and await node.partitions(prefix="q") == ["q"]
        assert await node.partitions(limit=1) + await node.partitions(after=first) == [
            first,
            second,
        ]
        assert [await p.delete_range(prefix="a"), await p.delete_range(end="c")] == [2, 1]
        assert (await p.clear(), await node.partitions()) == (1, ["q"])


async def test_an_invalid_call_changes_nothing() -> None:
    async with one() as node:
        p: Any = node.partition("p")
        revision = await p.put("k", "1")
        for name, call in {
            "put: give either `ttl` or `keep_ttl`": p.put("k", "2", ttl=1, keep_ttl=True),
            "batch: give either": p.batch({"k": "2"}, while_up=True, keep_ttl=True),
            "increment: give either": p.increment("k", ttl=1, while_up=True),
            "value: None": p.compare_and_set("k", None, expect="1", ttl=1),
            "ttl": p.compare_and_set("k", "2", expect="1", ttl=0),
            "by: expected int": p.increment("k", 1.5),
            "by: 9223372036854775808": p.increment("k", 2**63),
            "keys: expected a list": p.get_many("k"),
            "keys: a key": p.get_many([1]),
            "delete_range: give": p.delete_range(prefix=""),
            "prefix: cannot": p.delete_range(prefix="k", end="l"),
            "limit": node.partitions(limit=0),
        }.items():
            with pytest.raises((TypeError, ValueError), match=f"^{name}"):
                await call
        with pytest.raises(libring.InvalidArgument):
            await p.get_many(["k"] * 4097)
        assert await p.get("k") == (b"1", revision)


def test_keys_work_without_an_event_loop() -> None:
    with sync.open(memory=True, shards=4) as node:
        p = node.partition("p")
        node.transact(lambda t: t.put("p", "a", "1", while_up=True))
        assert (p.increment("a", 2), p.ttl("a")) == (3, Ttl(None, True))
        assert p.get_many(["a"]) == [p.get("a")] and node.partitions() == ["p"]
        assert [item.text() for item in p.scan().to_list()] == ["3"]
        assert (p.delete_range(start="b"), p.clear()) == (0, 1)


async def test_expires_at_takes_a_datetime_or_seconds() -> None:
    async with one() as node:
        p, now = node.partition("p"), datetime.now(UTC)
        await p.put("a", "1", expires_at=now + timedelta(minutes=10))
        await p.increment("b", expires_at=now.timestamp() + 1200)
        assert [await minutes(p, key) for key in "ab"] == [10, 20]
        with pytest.raises(ValueError, match="expires_at: this datetime has no time zone"):
            await p.put("a", "1", expires_at=now.replace(tzinfo=None))
        with pytest.raises(ValueError, match="expires_at: .* in seconds since 1970"):
            await p.put("a", "1", expires_at=now.timestamp() * 1000)
        with pytest.raises(TypeError, match="either `ttl` or `expires_at`"):
            await p.put("a", "1", ttl=1, expires_at=now)
        with pytest.raises(ValueError, match="300 may be a duration"):
            await p.put("a", "1", expires_at=300)


async def test_info_names_the_voters_and_keeps_its_length() -> None:
    async with one() as node:
        info = await node.partition("p").info()
        assert (info.voters, info.leader, len(info)) == ([node.whoami()], node.whoami(), 8)
