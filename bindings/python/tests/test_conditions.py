"""Results as conditions: one that means "no" is false, and one that means "yes" is true."""

from __future__ import annotations

from helpers import one

from libring import sync


async def test_a_compare_and_set_is_true_only_if_it_has_swapped() -> None:
    async with one() as node:
        seats = node.partition("seats")
        assert await seats.compare_and_set("12A", "ada", revision=0)
        assert not await seats.compare_and_set("12A", "bob", expect="eve")
        assert not (failed := await seats.compare_and_set("12A", "bob", revision=0))
        swapped, revision = failed
        assert swapped is False
        assert await seats.compare_and_set("12A", None, revision=revision)


async def test_a_read_is_true_if_the_key_exists_even_with_an_empty_value() -> None:
    async with one() as node:
        done = node.partition("done")
        await done.put("empty", "")
        async with done.mirror() as mirror, node.transaction() as t:
            for key, exists in (("empty", True), ("absent", False)):
                results = [
                    await done.get(key),
                    await done.get_local(key),
                    *await done.get_many([key]),
                    await done.ttl(key),
                    mirror.get(key),
                    await t.get("done", key),
                ]
                assert list(map(bool, results)) == [exists] * len(results)
            t.put("done", "own", "")
            assert (own := await t.get("done", "own")) and own == b""


async def test_a_schedule_is_true_if_it_has_records() -> None:
    async with one() as node:
        topic = node.topic("t")
        id = await topic.commit("later", delay=3600)
        assert await topic.scheduled()
        assert await topic.cancel(id)
        assert not await topic.scheduled()


def test_blocking_calls_have_the_same_conditions() -> None:
    with sync.open(memory=True, shards=1) as node:
        seats = node.partition("seats")
        assert not seats.get_local("12A")
        assert seats.compare_and_set("12A", "", revision=0)
        assert not seats.compare_and_set("12A", "bob", revision=0)
        assert seats.get_local("12A")
        assert node.transact(lambda t: t.get("seats", "12A"))
        assert not node.topic("t").scheduled()
