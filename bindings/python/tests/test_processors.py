"""Processors: in tasks, on threads and in processes."""

from __future__ import annotations

import asyncio
import multiprocessing
import re
import sys
import threading
from typing import Any

import pytest
from batches import troubled
from helpers import member_and_client, one

import libring
from libring import Batch, Claim, Node


async def texts(node: Node, topic: str) -> list[str]:
    return [log.text() async for log in node.topic(topic).range()]


async def hangs_once(batch: Batch) -> object:
    return batch.reclaims or await asyncio.Event().wait()


async def test_several_sources_take_turns_and_each_output_gets_all_results() -> None:
    async def label(batch: Batch) -> object:
        return [batch.topic, *batch.logs]

    async with one() as node:
        await node.commit((topic, number) for topic in "ab" for number in (1, 2, 3))
        processor = await node.processor(
            "p", label, source=["a", "b"], to=["x", "y"], count=2, concurrency=1
        )
        await node.wait_for_procs(["p__a", "p__b"])
        for topic in "xy":
            assert re.fullmatch("([ab]12|[ab]3){4}", "".join(await texts(node, topic)))
        await processor.procs[0].destroy()
        assert isinstance(await processor.ended(), libring.NoProc)
        assert (await node.processor("p", label, source="b")).procs[0].name == "p__b"


async def test_a_failing_record_is_dead_lettered_while_another_processor_hangs() -> None:
    def parse(batch: Batch) -> object:
        return [log.json() or sys.exit() for log in batch.logs]

    async with one() as node:
        await node.topic("in").commit_all(["1", "bad", "0", "3"])
        await node.processor("stuck", hangs_once, source="in", reclaim_timeout=None)
        await node.processor(
            "p", parse, source="in", to="out", count=4, max_reclaims=1, dead_letter="dead"
        )
        await node.wait_for_procs("p")
        assert (await texts(node, "out"), await texts(node, "dead")) == (["1", "3"], ["bad", "0"])


async def test_a_run_that_hangs_loses_its_records_wherever_it_runs() -> None:
    over = threading.Event()
    options: dict[str, Any] = dict(source="in", to="out", reclaim_timeout=0.2, max_reclaims=1000)
    async with one() as node:
        await node.topic("in").commit("hang")
        await node.processor("task", hangs_once, **options)
        await node.processor("thread", lambda batch: batch.reclaims or over.wait(), **options)
        await node.processor("process", troubled, processes=True, **options)
        await node.wait_for_procs()
        over.set()
        assert await node.topic("out").length() == 3
    for child in multiprocessing.active_children():
        child.join(60)
        assert not child.is_alive()


async def test_a_process_is_replaced_when_it_has_died_and_after_its_runs(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with one() as node:
        await node.topic("in").commit_all(["die", "raise", "x" * 2**21])
        async with node.processor(
            "p", troubled, source="in", to="out", processes=True, restart_after=3
        ):
            await node.wait_for_procs()
        first, second, third = await texts(node, "out")
    assert first == second != third
    assert "process has ended" in caplog.text and "ValueError: as asked" in caplog.text


async def test_an_ack_with_an_unknown_outcome_is_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    async def lost(*_: object) -> None:
        monkeypatch.undo()
        raise libring.OutcomeUnknown

    monkeypatch.setattr(Claim, "ack_commit", lost)
    async with one() as node, node.processor("p", lambda b: b.reclaims, source="in", to="out"):
        await node.topic("in").commit("a")
        await node.wait_for_procs()
        assert await texts(node, "out") == ["0"]


async def test_records_whose_ack_takes_too_long_are_released(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    given = asyncio.Event()
    monkeypatch.setattr(Claim, "ack_commit", lambda *_: given.wait())
    monkeypatch.setattr(libring.Processor, "_give_back", lambda *_: given.set())
    async with one() as node, node.processor("p", repr, source="in", reclaim_timeout=0.2):
        await node.topic("in").commit("a")
        await given.wait()


async def test_stopping_waits_for_a_run_and_closing_releases_its_records() -> None:
    runs: asyncio.Queue[asyncio.Event] = asyncio.Queue()

    async def handler(_: Batch) -> None:
        runs.put_nowait(finish := asyncio.Event())
        await finish.wait()

    async with member_and_client() as (member, client):
        await member.topic("in").commit_all(["a", "b"])
        async with client.processor("p", handler, source="in"):
            (await runs.get()).set()
        await client.processor("p", handler, source="in", reclaim_timeout=None)
        await runs.get()
        await client.close()
        claim = await member.topic("in").existing_proc("p").claim(wait=60)
        assert claim and (claim.logs[0].text(), claim.reclaims) == ("b", 0)


async def test_an_invalid_processor_creates_no_proc() -> None:
    wrongs = dict(source=[], to="a b", count=0, restart_after=1, processes=True, offset="?", cout=1)
    async with one() as node:
        for name, wrong in wrongs.items():
            options: dict[str, Any] = {"source": "in", name: wrong}
            with pytest.raises((TypeError, ValueError), match=name):
                await node.processor("p", lambda _: None, **options)
        assert await node.procs() == []
