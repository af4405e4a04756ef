"""The read cache, the program order of calls, and a transaction's `get_many`."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any, TypeVar

import pytest
from helpers import one

import libring
import libring.sync

T = TypeVar("T")


def hit(read: Coroutine[Any, Any, T]) -> T:
    """The result of a read that does not wait, as only a hit does."""
    try:
        read.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise LookupError("a miss")


async def warm(partition: libring.Partition, *keys: str) -> None:
    while True:
        await partition.get_many(keys)
        try:
            hit(partition.get_many(keys))
        except LookupError:
            continue
        return


@pytest.mark.parametrize("value", [b"", b"small", bytes(100_000)], ids=len)
def test_a_hit_has_the_result_of_a_miss(value: bytes) -> None:
    async def main() -> None:
        async with one() as node:
            partition = node.partition("p")
            expected = libring.Value(value, await partition.put("k", value))
            await warm(partition, "k", "absent")
            assert type(found := hit(partition.get(b"k", timeout=1))) is libring.Value
            assert found == expected
            assert hit(partition.get("absent")) is None
            assert hit(partition.get_many(iter(["absent", "k"]))) == [None, expected]
            assert hit(partition.ttl("k")) == libring.Ttl(None, False)
            assert hit(partition.ttl("absent")) is None
            assert await partition.get(bytearray(b"k")) == expected

    asyncio.run(main())


async def test_a_hit_follows_a_change_of_the_expiry() -> None:
    async with one() as node:
        pages = node.partition("p", max_bytes=1024)
        await pages.put("k", "v")
        await warm(pages, "k")
        changed = await pages.expire("k", ttl=3600)
        await warm(pages, "k")
        assert hit(pages.get("k")) == (b"v", changed.revision)
        assert (ttl := hit(pages.ttl("k"))) and ttl.left and ttl.evictable
        await pages.persist("k")
        await warm(pages, "k")
        assert (ttl := hit(pages.ttl("k"))) and not ttl.left and not ttl.evictable


def test_a_wrong_call_fails_although_it_could_hit() -> None:
    async def main() -> None:
        async with one() as node:
            partition = node.partition("p")
            await warm(partition, "k")
            with pytest.raises(ValueError, match="timeout"):
                await partition.get("k", timeout=-1)
            with pytest.raises(RuntimeError, match="another event loop"):
                await asyncio.to_thread(asyncio.run, partition.get("k"))
        with pytest.raises(libring.RingClosed):
            await partition.get("k")

    asyncio.run(main())


def test_a_loop_that_polls_a_key_lets_a_timer_write_it() -> None:
    async def main() -> None:
        async with one() as node, asyncio.TaskGroup() as tasks:
            partition, polls = node.partition("p"), 0
            await warm(partition, "done")
            loop = asyncio.get_running_loop()
            loop.call_later(0.02, lambda: tasks.create_task(partition.put("done", "")))
            while await partition.get("done") is None:
                polls += 1
            assert polls > 0

    asyncio.run(main())


def test_a_read_sees_an_earlier_write_that_was_not_awaited() -> None:
    async def main() -> None:
        async with one() as node:
            partition = node.partition("p")
            for value in map(str, range(50)):
                await warm(partition, "k")
                _, found = await asyncio.gather(partition.put("k", value), partition.get("k"))
                assert found is not None and found.text() == value

    asyncio.run(main())


def test_a_transaction_reads_many_keys_beside_its_own_changes() -> None:
    with libring.sync.open(memory=True, shards=4) as node:
        partition = node.partition("p")
        partition.batch(dict.fromkeys(["kept", "deleted", "changed"], "old"))
        transaction = node.transaction()
        transaction.put("p", "changed", "new")
        transaction.delete("p", "deleted")
        values = transaction.get_many("p", ["changed", "absent", "kept", "deleted"])
        assert values == [b"new", None, b"old", None]
        transaction.increment("p", "count")
        with pytest.raises(libring.InvalidArgument):
            transaction.get_many("p", ["count"])
        partition.put("absent", "other")
        with pytest.raises(libring.Conflict):
            transaction.commit()
