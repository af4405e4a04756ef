"""An adapter that has opened a client continues on a cluster that has replaced the client's."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from celery import Celery
from celery_shop.workers import TIMEOUT, open_shop, runs
from celery_shop.workers import until as wait_until
from helpers import until
from replaceable import Replaceable, replaceable

import libring.celery
import libring.sync
from libring._adapters import opened, select_node
from libring.channels import RingChannelLayer
from libring.limits import RingStorage


@pytest.fixture
def cluster() -> Iterator[Replaceable]:
    with replaceable() as started:
        yield started


def test_threads_share_one_new_client_and_the_old_one_closes(cluster: Replaceable) -> None:
    handle = select_node({"url": cluster.url})
    for _ in range(2):
        old = opened(handle)
        cluster.replace_for(old)
        with ThreadPoolExecutor(8) as pool:
            [new] = set(pool.map(opened, [handle] * 8))
        assert new.cluster_id() == cluster.member.cluster_id() and not new.is_cluster_replaced
        assert [event.kind for event in old.events()].count("halted") == 0  # they end with it


def test_a_node_of_the_program_stays(cluster: Replaceable) -> None:
    with libring.sync.ProcessNode(client=True, join=cluster.address) as given:
        storage = RingStorage(node=given)
        assert not (old := storage.node).is_cluster_replaced
        cluster.replace_for(old)
        assert storage.node is old and old.is_cluster_replaced


def test_rate_limits_continue(cluster: Replaceable) -> None:
    storage = RingStorage(cluster.url)
    assert storage.incr("visitor", 600) == 1
    cluster.replace_for(storage.node)
    assert storage.incr("visitor", 600) == 1


@pytest.mark.parametrize("pool", ["prefork", "threads"])
def test_celery_continues(cluster: Replaceable, tmp_path: Path, pool: str) -> None:
    ticks = tmp_path / "ticks"
    schedule = {"tick": {"task": "note", "schedule": 0.5, "args": [str(ticks)]}}
    with open_shop(tmp_path, cluster.url, beat_schedule=schedule) as shop:
        shop.worker(f"--pool={pool}")
        shop.start("--quiet", "beat", "--scheduler=libring.celery.beat:Scheduler")
        for is_replaced in (False, True):
            if is_replaced:
                cluster.replace_for(shop.app.backend.node)
            chain = shop.call("add", 1, 2) | shop.call("add", 3)
            assert chain.delay().get(TIMEOUT) == 6
            wait_until(lambda: shop.app.control.ping(limit=1))
            ticks.unlink(missing_ok=True)
            wait_until(lambda: len(runs(ticks)) > 2)


def test_a_wait_for_a_result_continues(cluster: Replaceable) -> None:
    with Celery(backend=cluster.url, set_as_current=False) as app, ThreadPoolExecutor() as pool:

        def replace_once() -> None:
            if app.backend.node is old:
                cluster.replace_for(old)
                pool.submit(lambda: app.backend.mark_as_done("id", 7)).result()

        old = app.backend.node
        assert app.AsyncResult("id").get(timeout=60, on_interval=replace_once) == 7


@pytest.mark.parametrize("is_named", [False, True], ids=["own", "named"])
async def test_a_receive_continues(cluster: Replaceable, is_named: bool) -> None:
    layer = RingChannelLayer([cluster.url])
    channel = "mails" if is_named else await layer.new_channel()
    for number in range(3):
        receiving = asyncio.create_task(layer.receive(channel))
        await layer.group_add("other", "other")  # the receive begins meanwhile
        if number:
            await asyncio.to_thread(cluster.replace)
        await RingChannelLayer(node=cluster.member).send(channel, {"n": number})
        assert await receiving == {"n": number}


async def test_sockets_stay_in_the_groups_that_they_have_not_left(cluster: Replaceable) -> None:
    layer, other = RingChannelLayer([cluster.url]), RingChannelLayer(node=cluster.member)
    channel = await layer.new_channel()
    for group in ("kept", "left", "removed"):
        await layer.group_add(group, channel)
    await layer.group_discard("left", channel)
    await other.group_discard("removed", channel)
    await other.send(channel, {"n": 1})
    assert await layer.receive(channel) == {"n": 1}

    await asyncio.to_thread(cluster.replace)
    other, partition = (
        RingChannelLayer(node=cluster.member),
        cluster.member.partition("channels.asgi"),
    )
    await until(lambda: partition.get(f"group/kept/{channel}"))
    await other.send(channel, {"n": 2})
    assert await layer.receive(channel) == {"n": 2}  # so the process has written all memberships
    for group in ("left", "removed", "kept"):
        await other.group_send(group, {"group": group})
    assert await layer.receive(channel) == {"group": "kept"}
    assert (ttl := partition.ttl(f"group/kept/{channel}")) and ttl.left and ttl.left < 86_400
