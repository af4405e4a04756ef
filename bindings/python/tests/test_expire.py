"""Calls that change only the expiry of a key."""

from __future__ import annotations

import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from helpers import one, previous_format

import libring
from libring import Ttl, sync

HOUR = 3600


@pytest.fixture
def node() -> Iterator[sync.Node]:
    with sync.open(memory=True, shards=4) as opened:
        yield opened


def hours_of(ttl: Ttl | None) -> int | None:
    assert ttl is not None
    return None if ttl.left is None else round(ttl.left / HOUR)


async def test_a_key_keeps_its_value_and_gets_a_new_revision() -> None:
    async with one() as node:
        codes = node.partition("codes")
        revision = await codes.put("k", "v", while_up=True)
        expiries: list[dict[str, Any]] = [
            {"ttl": HOUR},
            {"ttl": timedelta(hours=2)},
            {"expires_at": time.time() + 3 * HOUR},
            {"expires_at": datetime.now(UTC) + timedelta(hours=4)},
        ]
        async with codes.watch() as watch:
            for hours, expiry in enumerate(expiries, 1):
                changed = await codes.expire("k", **expiry)
                assert changed and changed.revision > revision
                revision = changed.revision
                assert await anext(watch) == (b"k", b"v", revision)
                assert hours_of(await codes.ttl("k")) == hours
        assert (lasting := await codes.persist("k"))
        assert await codes.get("k") == (b"v", lasting.revision)
        assert await codes.ttl("k") == Ttl(None, False)


def test_another_revision_changes_nothing(node: sync.Node) -> None:
    codes = node.partition("codes")
    old, new = codes.put("k", "1"), codes.put("k", "2", ttl=HOUR)
    assert codes.expire("k", ttl=5 * HOUR, revision=old) == (False, new)
    assert codes.persist("k", revision=old) == (False, new)
    assert hours_of(codes.ttl("k")) == 1
    assert (changed := codes.expire("k", ttl=5 * HOUR, revision=new))
    assert codes.persist("k", revision=changed.revision)


def test_a_key_that_has_expired_is_not_revived(node: sync.Node) -> None:
    codes = node.partition("codes")
    codes.put("k", "v")
    assert (ended := codes.expire("k", expires_at=0))
    for revision in (None, ended.revision):
        assert codes.expire("k", ttl=HOUR, revision=revision) == (False, 0)
        assert codes.persist("k", revision=revision) == (False, 0)
    assert codes.get("k") is None


def test_a_key_is_evictable_while_it_has_an_expiry(node: sync.Node) -> None:
    plain, pages = node.partition("pages"), node.partition("pages", max_bytes=1 << 20)

    def is_evictable() -> bool:
        assert (ttl := plain.ttl("k"))
        return ttl.evictable

    plain.put("k", "v")
    assert plain.expire("k", ttl=HOUR) and not is_evictable()
    assert pages.expire("k", ttl=HOUR) and is_evictable()
    assert plain.expire("k", ttl=HOUR) and is_evictable()
    assert pages.persist("k") and not is_evictable()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({}, "give `ttl` or `expires_at`; persist"),
        ({"ttl": None}, "give `ttl` or `expires_at`; persist"),
        ({"ttl": 1, "expires_at": 0}, "give either `ttl` or `expires_at`"),
        ({"ttl": 0}, "ttl: "),
        ({"expires_at": HOUR}, "expires_at: .* may be a duration"),
    ],
)
def test_a_wrong_expiry_is_refused(node: sync.Node, options: dict[str, Any], message: str) -> None:
    with pytest.raises((TypeError, ValueError), match=message):
        node.partition("codes").expire("k", **options)
    with pytest.raises((TypeError, ValueError), match=message):
        node.transaction().expire("codes", "k", **options)


def test_the_revision_of_an_absent_key_does_not_match_every_key(node: sync.Node) -> None:
    with pytest.raises(ValueError, match="revision: 0 is not between 1 and"):
        node.partition("codes").persist("k", revision=0)


def test_a_transaction_changes_an_expiry_after_its_earlier_changes(node: sync.Node) -> None:
    codes = node.partition("codes")
    codes.batch(dict.fromkeys(["old", "lasting", "deleted", "replaced", "counted"], "1"), ttl=HOUR)
    with node.transaction() as t:
        t.put("codes", "new", "2")
        t.put("codes", "kept", "2")
        t.delete("codes", "deleted")
        t.increment("codes", "counted")
        for key in ("old", "new", "kept", "deleted", "replaced", "counted", "absent"):
            t.expire("codes", key, ttl=5 * HOUR)
        t.persist("codes", "lasting")
        t.put("codes", "replaced", "3", ttl=2 * HOUR)
        t.put("codes", "kept", "3", keep_ttl=True)
        assert t.get_many("codes", ["old", "new", "deleted"]) == [b"1", b"2", None]
        t.increment("codes", "new")
    assert {it.key: (it.value, hours_of(codes.ttl(it.key))) for it in codes.scan()} == {
        b"counted": (b"2", 5),
        b"kept": (b"3", 5),
        b"lasting": (b"1", None),
        b"new": (b"3", 5),
        b"old": (b"1", 5),
        b"replaced": (b"3", 2),
    }


async def test_a_transaction_that_conflicts_changes_no_expiry() -> None:
    async with one() as node:
        codes = node.partition("codes")
        await codes.put("k", "v", ttl=HOUR)
        t = node.transaction()
        assert await t.get("codes", "k") == b"v"
        t.persist("codes", "k")
        await codes.expire("k", ttl=2 * HOUR)
        with pytest.raises(libring.Conflict):
            await t.commit()
        assert hours_of(await codes.ttl("k")) == 2


def test_the_calls_begin_with_the_finalization() -> None:
    with previous_format(), sync.open(memory=True, shards=1) as node:
        codes = node.partition("codes")
        node.finalize_upgrade(11)
        revision = codes.put("k", "v")
        with pytest.raises(libring.OldCluster):
            codes.expire("k", ttl=HOUR)
        with pytest.raises(libring.OldCluster):
            node.transact(lambda t: t.persist("codes", "k"))

        node.finalize_upgrade(12)
        assert codes.expire("k", ttl=HOUR, revision=revision)
