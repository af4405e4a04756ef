"""Every argument takes effect or is reported. Errors name the call and its subject."""

from __future__ import annotations

from dataclasses import astuple
from datetime import timedelta
from typing import Any

import pytest
from helpers import member_and_client, one, run_python

import libring


async def test_claims_and_processors_keep_the_options_that_are_not_given() -> None:
    async def rules() -> tuple[Any, ...]:
        return astuple(await topic.existing_proc("p").inspect())[3:7]

    async with one() as node:
        topic = node.topic("t")
        await topic.proc("p", max_reclaims=3, reclaim_timeout=600, dead_letter="dead").create()
        async with node.processor("p", print, source="t"):
            assert await rules() == (3, 600, "dead_letter", "dead")
        async with node.processor("p", print, source="t", on_max_reclaims="continue"):
            assert await rules() == (3, 600, "continue", None)
        await node.available([topic.proc("p", max_reclaims=5)])
        assert await rules() == (5, 600, "continue", None)
        await topic.commit("a")
        claim = await topic.proc("p", reclaim_timeout=None, dead_letter="other").claim(wait=60)
        assert claim and claim.left is None
        assert await rules() == (5, None, "dead_letter", "other")
        await topic.proc("p").create()
        assert await rules() == (10, 10, "disable", None)


async def test_an_offset_without_effect_is_reported() -> None:
    async with one() as node:
        topic = node.topic("t")
        for name, offset in (("a", "$>"), ("b", await topic.commit("a"))):
            for _ in range(2):
                await topic.proc(name, offset=offset).claim()
        late = topic.proc("a", offset=">")
        for call in (
            late.claim(),
            late.create(),
            node.processor("a", print, source="t", offset=">"),
        ):
            with pytest.warns(RuntimeWarning, match='offset: ">" has no effect'):
                await call


async def test_a_timedelta_is_accepted_as_a_duration() -> None:
    minute = timedelta(minutes=1)
    async with one(timeout=minute) as node:
        assert node.timeout == 60
        await node.partition("p").put("k", "v", ttl=minute, timeout=minute)
        async with node.lock("l", lease=10 * minute, wait=minute) as lease:
            assert 60 < lease.left <= 600
        await node.topic("t").commit("a")
        with pytest.raises(libring.InvalidArgument, match="an age of 0 .* no proc"):
            await node.topic("t").gc(age=timedelta(0))
        assert await node.topic("t").gc(count=0) == 1
        proc = node.topic("t").proc("p", reclaim_timeout=minute)
        assert await proc.claim(wait=timedelta(0)) is None
        assert (await proc.inspect()).reclaim_timeout == 60
        with pytest.raises(ValueError, match="ttl"):
            await node.partition("p").put("k", "v", ttl=timedelta(0))


async def test_no_argument_is_misinterpreted() -> None:
    async with one() as node:
        users: Any = node.partition("users")
        for changes in (["ab"], [{"key": "k", "value": "v"}]):
            with pytest.raises(TypeError, match="changes"):
                await users.batch(changes)
        with pytest.raises(TypeError, match="age"):
            await node.gc(age=False)
        for call in (users.scan, node.topic("t").range, node.topic("t").tail):
            with pytest.raises(ValueError, match="limit"):
                call(limit=0)
    with pytest.raises(libring.InvalidArgument, match="a client stores nothing"):
        libring.open(client=True, data="unused")


async def test_a_single_connection_is_only_for_clients() -> None:
    with pytest.raises(libring.InvalidArgument, match="only for clients"):
        await one(single_connection=True)


async def test_a_client_has_no_status_of_its_own_and_cannot_leave() -> None:
    async with member_and_client() as (member, client):
        for call in (client.status, client.leave):
            with pytest.raises(libring.InvalidArgument, match="is a client, not a member"):
                await call()
        assert (await client.status(member.whoami()))["member"] == member.whoami()


def test_a_dropped_lease_stays_held_with_a_visible_warning() -> None:
    program = """
import libring.sync
with libring.sync.open(memory=True, shards=1) as node:
    kept = node.lock("kept").acquire()
    if node.lock("door").try_acquire():
        assert not node.lock("door").try_acquire()
del kept
"""
    ended = run_python(program, warnings="ignore::ResourceWarning")
    assert ended.stderr.startswith('<string>:5: RuntimeWarning: the lease of "door" was dropped')
    assert (ended.stderr.count("Warning:"), ended.returncode) == (1, 0)


async def test_errors_of_a_closed_node_name_the_call_and_its_subject() -> None:
    node = await one()
    await node.close()
    calls = {
        'put in "users"': node.partition("users").put("k", "v"),
        'request to route "greet"': node.request("k", "greet"),
        'acquire of "door"': node.lock("door").acquire(),
        'commit to topic "t"': node.commit([("t", "a")]),
        'claim from proc "p"': node.topic("t").proc("p").claim(),
        'resume of proc "p"': node.topic("t").proc("p").resume(),
        "list of procs": node.procs(),
    }
    for text, call in calls.items():
        with pytest.raises(libring.RingClosed, match=f"^{text}: the node is closed"):
            await call


@pytest.mark.parametrize("kind", [bytearray, memoryview])
async def test_every_kind_of_bytes_works_as_a_key_a_value_and_a_bound(kind: Any) -> None:
    async with one() as node:
        partition = node.partition("p")
        await partition.put(kind(b"a"), kind(b"1"), ttl=600)
        revision = await partition.batch([(kind(b"b"), kind(b"2"))])
        assert await partition.increment(kind(b"a")) == 2
        assert await partition.get_many([kind(b"b")]) == [(b"2", revision)]
        assert [item.key async for item in partition.scan(end=kind(b"b"))] == [b"a"]
        assert libring.slot(kind(b"a")) == libring.slot("a")
