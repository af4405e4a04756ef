"""Python's additions to topics and their consumers. tests/conformance covers the shared calls."""

from __future__ import annotations

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from helpers import member_and_client, one

import libring
from libring import Retention, TopicInfo, sync


async def test_a_body_is_bytes_text_or_json() -> None:
    async with one() as node:
        topic = node.topic("t")
        values: list[libring.LogBody] = [{"é": [1]}, [1, 2], 0, False, None]
        await topic.commit_all(["é", b"\0\xff", *values])
        text, raw, *rest = [log async for log in topic.range()]
        assert (text.text(), raw.body, [log.json() for log in rest]) == ("é", b"\0\xff", values)
        for body in (float("nan"), bytes(8 * 2**20 + 1)):
            with pytest.raises(ValueError, match="body"):
                await topic.commit(body)
        with pytest.raises(TypeError, match="bodies"):
            await topic.commit_all("ab")
        with pytest.raises(TypeError, match="logs"):
            await node.commit(("to", "me"))  # type: ignore[arg-type]


async def test_commits_keep_their_order_and_a_range_has_many_pages() -> None:
    async with one() as node:
        topic = node.topic("t")
        ids = await asyncio.gather(*(topic.commit(bytes(100_000)) for _ in range(30)))
        assert [log.id async for log in topic.range()] == ids
        logs = topic.revrange(ids[1], ":29", exclusive="end")
        assert [log.id async for log in logs] == ids[-2:0:-1]
        with pytest.raises(libring.InvalidArgument, match="MS-SEQ"):
            await anext(topic.range("soon"))
        await topic.retain(age=60)
        rule = Retention(60, None, None, 30)
        assert await topic.info() == TopicInfo("t", 30, 3_000_000, ids[-1], rule)

        await anext(logs := topic.range())
        await topic.gc(count=0)
        with pytest.raises(libring.Collected):
            async for _ in logs:
                pass


async def test_a_commit_wakes_all_readers_and_closing_ends_them() -> None:
    async with member_and_client() as (member, client):
        topic = client.topic("t")
        proc = topic.proc("p", offset=await topic.commit("old"), reclaim_timeout=None)
        async with topic.tail("$>") as tail, topic.subscribe(offset="$>") as subscription:
            waits = asyncio.gather(anext(tail), anext(subscription), proc.claim(wait=60))
            id = await member.topic("t").commit("new")
            log, first, claim = await waits
            assert claim and [log] == first.logs == claim.logs == [(id, b"new")]
            assert (claim.topic, claim.proc, claim.left) == ("t", "p", None)

            ends = asyncio.gather(
                anext(subscription, 0), proc.claim(wait=60), return_exceptions=True
            )
            await client.close()
            assert [type(end) for end in await ends] == [int, libring.Cancelled]
        assert [info.name for info in await member.procs()] == ["p"]


async def test_a_claim_is_released_if_its_caller_has_cancelled() -> None:
    async with one() as node:
        await node.topic("t").commit("a")
        proc = node.topic("t").proc("p", reclaim_timeout=None)
        for pause in (0, 0.001, 0.03):
            claiming = asyncio.create_task(proc.claim())
            await asyncio.sleep(0)
            time.sleep(pause)  # while the loop is blocked, the claim's result reaches the queue
            if not claiming.cancel() and (early := claiming.result()):
                await early.give_back()
            claim = await proc.claim(wait=60)
            assert claim and claim.reclaims == 0
            await claim.give_back()


async def test_leaving_its_loop_cancels_a_subscription() -> None:
    async with one() as node:
        await node.topic("t").commit("a")
        async for _ in node.topic("t").subscribe():
            break
        await node.wait_for_procs(timeout=30)
        assert await node.procs() == []


def test_topics_work_without_an_event_loop() -> None:
    with ThreadPoolExecutor() as pool, sync.open(memory=True, shards=4) as node:
        words, out = node.topic("words"), node.topic("out")
        with out.tail("$>") as tail, out.subscribe() as subscription:
            with node.processor("p", lambda batch: batch.logs, source="words", to="out") as copy:
                words.commit("a")
                node.wait_for_procs("p")
                assert copy.procs[0].inspect().next == 1
            assert next(subscription).logs == [next(tail)]
            rest = pool.submit(list, subscription)
        assert rest.result() == []

        node.commit([("words", "b")])
        claim = node.available([node.find_proc("p")], wait=60)
        assert claim is not None
        with pytest.raises(libring.NoClaim):
            node.ack(claim.token.replace(".p@", "9.p@"))
        transaction = node.transaction()
        transaction.ack(claim.token)
        transaction.append("out", claim.logs[0])
        [id] = transaction.commit()
        assert list(out.revrange(limit=1)) == [(id, b"b")]
        assert claim.ack_commit([("out", "again")]) == []


async def test_inspect_gives_the_token_of_the_open_claim() -> None:
    async with one() as node:
        await node.topic("t").commit("a")
        proc = node.topic("t").proc("p")
        claim = await proc.claim()
        token = (await proc.inspect()).token
        assert claim is not None
        assert token == claim.token
        await node.ack(token)
        info = await proc.inspect()
        assert (info.token, info.lag) == (None, 0)
