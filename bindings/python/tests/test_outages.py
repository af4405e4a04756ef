"""Errors give the cause of an outage, and streams outlast it."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from helpers import find_ports, one

import libring
from libring.simulation import Sim, simulate


async def test_errors_keep_the_text_of_the_library() -> None:
    async with one() as node, node.lock("door"):
        with pytest.raises(libring.NoTopic, match='topic "missing": '):
            await node.topic("missing").info()
        with pytest.raises(libring.NoHandler, match='^request to route "greet": '):
            await node.request("k", "greet")
        with pytest.raises(libring.Taken, match='^acquire of lock "door": '):
            await node.lock("door", wait=0.05).acquire()


async def test_streams_outlast_an_outage_that_fails_calls(tmp_path: Path) -> None:
    address = f"127.0.0.1:{find_ports(1)}"
    options = libring.Options(data=tmp_path, listen=address, shards=1, timeout=60)
    member = await libring.open(**options)
    async with libring.open(client=True, join=address, timeout=2, open_timeout=60) as client:
        await member.topic("t").commit("before")
        watch, tail = client.partition("users").watch(), client.topic("t").tail()
        observer = client.election("boss").observe()
        await watch.ready()
        assert ((await anext(tail)).text(), await anext(observer)) == ("before", None)
        streams = asyncio.gather(anext(watch), anext(tail), anext(observer))

        await member.close()
        # A single fetch of a watch lasts at least 10 s, regardless of the node's timeout.
        with pytest.raises(libring.RingTimeout) as failed:
            await client.partition("users").get("ada", timeout=11)
        assert str(failed.value) == 'get in "users": no member is reachable; the call had no effect'
        assert not streams.done()

        async with libring.open(**options) as member, member.election("boss").elect("me"):
            await member.partition("users").put("ada", "countess")
            await member.topic("t").commit("after")
            change, log, leader = await streams
            assert (change.key, log.text(), leader and leader.value) == (b"ada", "after", b"me")


def test_a_subscription_outlasts_a_full_call_table_and_an_outage() -> None:
    async def scenario(sim: Sim) -> None:
        join = sim.cluster(1, shards=1)
        async with libring.open(client=True, join=join, timeout=2, limits={"calls": 16}) as node:
            subscription = await node.topic("t").subscribe()
            sim.crash("m1")
            gets = [node.partition("p").get("k") for _ in range(32)]
            burst = asyncio.gather(*gets, return_exceptions=True)
            claim = asyncio.ensure_future(anext(subscription))
            assert any(isinstance(error, libring.RingBusy) for error in await burst)
            await asyncio.sleep(35)  # longer than one long poll

            sim.restart("m1")
            await node.topic("t").commit("after", timeout=30)
            assert (await claim).logs[0].body == b"after"

            await subscription.proc.destroy()
            with pytest.raises(libring.NoProc):
                await anext(subscription)

    simulate(scenario, seeds=1)
