"""Transactions: commits, retries and the release of leases."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from typing import Any

import pytest
from helpers import member_and_client, one

from libring import Conflict, InvalidArgument, Misuse, NotHeld, Transaction, sync


@pytest.fixture(scope="module")
def node() -> Iterator[sync.Node]:
    with sync.open(memory=True, shards=4, timeout=60) as opened:
        yield opened


async def test_concurrent_transfers_lose_no_update() -> None:
    async def transfer(t: Transaction) -> int:
        found = await asyncio.gather(t.get("checking", "ada"), t.get("savings", "ada"))
        checking, savings = (int(value or 0) for value in found)
        t.put("checking", "ada", str(checking - 1))
        t.put("savings", "ada", str(savings + 1))
        return checking + savings

    async with one(timeout=60) as node:
        async with node.transaction() as t:
            t.put("checking", "ada", "100")
        assert await asyncio.gather(*(node.transact(transfer) for _ in range(8))) == [100] * 8
        assert await node.transact(lambda t: t.scan("savings")) == [(b"ada", b"8")]


def test_threads_increment_one_counter(node: sync.Node) -> None:
    def count(t: sync.Transaction) -> int:
        found = int(t.get("count", "k") or 0)
        t.put("count", "k", str(found + 1))
        return found

    with ThreadPoolExecutor(4) as threads:
        assert sorted(threads.map(node.transact, [count] * 8)) == list(range(8))


def test_reads_repeat_and_see_own_changes(node: sync.Node) -> None:
    node.partition("own").batch({key: key for key in "abcd"})
    with pytest.raises(Conflict) as error, node.transaction() as t:
        value = bytearray(b"new")
        t.put("own", "bb", value)
        value.clear()
        t.put("other", "b", "")
        t.delete("own", "a")
        assert (t.get("own", "a"), t.get("other", "b"), t.get("own", "c")) == (None, b"", b"c")
        assert t.scan("own", limit=1) == [(b"b", b"b")]
        assert t.scan("own", prefix="b", reverse=True) == [(b"bb", b"new"), (b"b", b"b")]
        node.partition("own").put("c", "changed")
        assert t.get("own", "c") == b"c"
    assert (error.value.partition, error.value.key) == ("own", b"c")
    assert node.partition("other").get("b") is None


@pytest.mark.parametrize(
    ("keys", "outside", "inside"),
    [
        ({"limit": 1}, b"b\0", b"b"),
        ({"limit": 1, "reverse": True}, b"c", b"e"),
        ({"limit": 9, "end": "x"}, b"x", b"w"),
        ({"prefix": b"b\xff"}, b"c", b"b\xff\xff"),
        ({"prefix": b"\xff"}, b"c", b"\xff\xff"),
    ],
)
def test_a_scan_conflicts_only_within_the_range_that_it_has_read(
    node: sync.Node, keys: dict[str, Any], outside: bytes, inside: bytes
) -> None:
    partition = node.partition(repr(keys))
    partition.batch({"b": "", "d": ""})
    with node.transaction() as t:
        t.scan(partition.name, **keys)
        partition.put(outside, "")
    with pytest.raises(Conflict), node.transaction() as t:
        t.scan(partition.name, **keys)
        partition.put(inside, "")


def test_a_function_is_retried_only_for_stale_reads(node: sync.Node) -> None:
    runs = []

    def raises(t: sync.Transaction) -> None:
        runs.append(t.get("again", "a"))
        if len(runs) == 1:
            node.partition("again").put("a", "changed")
        t.get("again", "b")
        t.put("again", "b", "never")
        raise LookupError

    def expects(t: sync.Transaction) -> None:
        runs.append(t.get("again", "b"))
        t.expect("again", "a", revision=0)

    with pytest.raises(LookupError):
        node.transact(raises)
    with pytest.raises(Conflict):
        node.transact(expects)
    assert runs == [None, b"changed", None]


def test_retries_stop_at_the_timeout(node: sync.Node, monkeypatch: pytest.MonkeyPatch) -> None:
    runs: list[bytes | None] = []
    clock = SimpleNamespace(monotonic=lambda: 25 * len(runs))
    monkeypatch.setattr("libring._transactions.time", clock)

    def loses(t: sync.Transaction) -> None:
        runs.append(t.get("hot", "k"))
        node.partition("hot").put("k", "")

    with pytest.raises(Conflict):
        node.transact(loses)
    assert len(runs) == 3


def test_a_lease_that_a_commit_releases_is_not_lost(node: sync.Node) -> None:
    with node.lock("door", lease=600) as lease:
        with pytest.raises(Conflict), node.transaction() as t:
            t.release(lease)
            t.expect("work", "k", value="other")
        node.transact(lambda t: t.release(lease))
        assert not lease.is_held
    with pytest.raises(NotHeld):
        node.transact(lambda t: t.release(lease))
    node.transact(lambda t: t.release(node.lock("door", lease=600).acquire()))


async def test_operations_that_are_pending_at_the_commit() -> None:
    async with member_and_client() as (member, client):
        door = client.lock("door", lease=600)
        async with door as lease, client.transaction() as t:
            t.release(lease)

        with pytest.raises(Misuse, match="not awaited"):
            async with client.transaction() as t:
                t.put("a", "k", "never")
                read = asyncio.create_task(t.get("a", "other"))
                await asyncio.sleep(0)
        assert (await read, await client.partition("a").get("k")) == (None, None)

        lease = await door.acquire()
        t = client.transaction()
        t.release(lease)
        commit = asyncio.create_task(t.commit())
        await asyncio.sleep(0)
        assert commit.cancel()
        await lease.lost()
        assert not lease.is_held
        assert await (await member.lock("door", wait=60).acquire()).release()


def test_a_transaction_ends_once(node: sync.Node) -> None:
    with pytest.raises(LookupError), node.transaction() as raised:
        raised.put("ends", "k", "never")
        raise LookupError
    with node.transaction() as committed:
        assert committed.get("ends", "k") is None
        committed.commit()
    for t in (raised, committed, node.transact(lambda t: t)):
        with pytest.raises(Misuse):
            t.put("ends", "k", "")
        with pytest.raises(Misuse):
            t.get("ends", "k")
        with pytest.raises(Misuse):
            t.commit()
    with pytest.raises(Misuse, match="itself"):
        node.transact(lambda t: t.commit())


def test_a_wrong_argument_is_named(node: sync.Node) -> None:
    async def coroutine(t: sync.Transaction) -> None: ...

    t = node.transaction()
    seven: Any = 7
    wrong: list[tuple[str, Callable[[], object]]] = [
        ("work", lambda: node.transact(seven)),
        ("work", lambda: node.transact(coroutine)),
        ("timeout", lambda: node.transaction(timeout=0)),
        ("partition", lambda: t.get("", "k")),
        ("key", lambda: t.delete("a", seven)),
        ("value", lambda: t.put("a", "k", seven)),
        ("expect", lambda: t.expect("a", "k")),
        ("expect", lambda: t.expect("a", "k", revision=1, value="v")),
        ("lease", lambda: t.release(seven)),
        ("token", lambda: t.release_as("door", "me", 0)),
        ("limit", lambda: t.scan("a", limit=0)),
        ("prefix", lambda: t.scan("a", prefix="a", end="b")),
    ]
    for name, call in wrong:
        with pytest.raises((TypeError, ValueError), match=f"^{name}:"):
            call()


def test_an_exceeded_limit_is_reported(node: sync.Node) -> None:
    with pytest.raises(InvalidArgument, match="4096"), node.transaction() as t:
        for key in range(4097):
            t.put("many", str(key), "")
    node.partition("many").batch({str(key): "" for key in range(4096)})
    node.partition("many").put("more", "")
    with pytest.raises(InvalidArgument, match="4096"):
        node.transaction().scan("many")
    with pytest.raises(InvalidArgument, match="key"):
        node.transact(lambda t: t.put("a", bytes(1 << 17), ""))
