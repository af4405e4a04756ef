"""Headers, scheduled records, deduplication, and the deletion of topics."""

from __future__ import annotations

import copy
import pickle
import time
from dataclasses import asdict
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from helpers import one

import libring
import libring.sync
from libring import Log, LogId, NewRecord, Schedule, ScheduleId


async def test_headers_reach_every_reader_and_a_record_remains_a_pair() -> None:
    headers: dict[str, libring.Data] = {"é": "ü", "raw": b"\xff", "empty": ""}
    stored = {"é": "ü".encode(), "raw": b"\xff", "empty": b""}
    async with one() as node:
        topic = node.topic("mail.eu:1")
        id = await topic.commit("a", headers=headers)
        await node.commit([(topic.name, "b"), NewRecord(topic.name, "", headers={"n": "3"})])
        claim = await topic.proc("p").claim(3)
        assert claim
        ranged = [log async for log in topic.range()]
        for logs in (claim.logs, ranged, [log async for log in topic.tail(limit=3)]):
            found = [(log.body, log.headers) for log in logs]
            assert found == [(b"a", stored), (b"b", {}), (b"", {"n": b"3"})]
        await claim.ack_commit([NewRecord("out", "c", headers={"n": "4"})])
        assert (await anext(node.topic("out").range())).headers == {"n": b"4"}
    log = ranged[0]
    assert (log.headers.text("é"), log.headers.text("other")) == ("ü", None)
    assert log == Log(id, b"a") == (id, b"a") and hash(log) == hash((id, b"a"))
    assert pickle.loads(pickle.dumps(log)).headers == copy.deepcopy(log).headers == stored


async def test_records_is_an_alias_of_logs_and_not_a_field(tmp_path: Path) -> None:
    async with one() as node:
        await node.topic("t").commit("a")
        claim = await node.topic("t").proc("p").claim()
        assert claim and claim.records is claim.logs is libring.sync.Claim(claim).records
        batch = libring.Batch(claim.logs, "t", claim.token, 0)
        assert batch.records is claim.logs and len(batch) == 4
        summary = await node.backup(tmp_path / "backup")
        assert summary.records == 1 and "records" not in asdict(summary)


@pytest.mark.parametrize("early", [3600, 0.5, datetime.fromtimestamp(1_800_000, UTC)])
async def test_a_time_before_1973_is_refused(early: float | datetime) -> None:
    async with one() as node:
        topic, queue, keys = node.topic("t"), node.queue("q"), node.partition("p")
        for call in (
            topic.commit("a", at=early),
            topic.commit_all(["a"], at=early),
            node.commit([("t", "a"), NewRecord("t", "b", at=early)]),
            queue.add("a", at=early),
            queue.add("a", children=[libring.NewJob("b", at=early)]),
            queue.add_many(["a", libring.NewJob("b", at=early)]),
        ):
            with pytest.raises(ValueError, match="^at: .*before 1973.*`delay`"):
                await call
        for write in (
            keys.put("k", "1", expires_at=early),
            keys.increment("k", expires_at=early),
            keys.compare_and_set("k", "1", revision=0, expires_at=early),
            keys.batch({"k": "1"}, expires_at=early),
        ):
            with pytest.raises(ValueError, match="^expires_at: .*before 1973.*`ttl`"):
                await write
        async with node.transaction() as t:
            with pytest.raises(ValueError, match="before 1973"):
                t.put("p", "k", "1", expires_at=early)
            with pytest.raises(ValueError, match="before 1973"):
                t.append("t", "a", at=early)
            with pytest.raises(ValueError, match="before 1973"):
                t.add(queue, "a", at=early)
        assert await node.topics(scheduled=True) == []


@pytest.mark.parametrize("zero", [0, datetime.fromtimestamp(0, UTC)])
async def test_time_0_is_in_the_past(zero: float | datetime) -> None:
    async with one() as node:
        await node.topic("t").commit("due", at=zero)
        assert (await anext(node.topic("t").tail(limit=1))).body == b"due"
        await node.partition("p").put("k", "v", expires_at=zero)
        assert await node.partition("p").get("k") is None


async def test_a_scheduled_record_appears_when_it_is_due_unless_cancelled() -> None:
    async with one() as node:
        topic, due = node.topic("t"), datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
        late = await topic.commit("late", at=due)
        [later] = await topic.commit_all(["later"], at=due.timestamp() + 1)
        assert isinstance(late, ScheduleId) and late.due_ms == due.timestamp() * 1000
        assert await topic.scheduled() == Schedule(2, late.due_ms)
        assert [await topic.cancel(id) for id in (late, late, str(later))] == [True, False, True]
        assert await topic.scheduled() == Schedule(0, None)

        soon = await topic.commit("soon", delay=0.05, headers={"h": "1"})
        record = await anext(topic.tail())
        assert (record.body, record.headers) == (b"soon", {"h": b"1"}) and record.id.ms >= soon.ms
        assert not await topic.cancel(soon)
        past = [await topic.commit("past", at=0), await topic.commit("now", delay=0)]
        assert [type(id) for id in past] == [ScheduleId] * 2
        assert len([log async for log in topic.tail(limit=3)]) == 3

        ids = await node.commit([NewRecord("a", 1, delay=60), ("b", 2)])
        transaction = node.transaction()
        transaction.append("b", 3)
        transaction.put("p", "k", "v")
        transaction.append("a", 4, delay=timedelta(minutes=1))
        ids += await transaction.commit()
        assert [type(id) for id in ids] == [ScheduleId, LogId, LogId, ScheduleId]
        assert await node.topic("a").cancel(ids[0]) and await node.topic("a").cancel(ids[3])


async def test_a_duplicate_adds_nothing_and_returns_the_first_ids() -> None:
    async with one() as node:
        topic = node.topic("t")
        first = await topic.commit_all(["a", "b"], dedupe="k", dedupe_window=60)
        again = await topic.commit_all(["c"], dedupe=b"k", delay=60)
        assert first == again and not isinstance(again[0], ScheduleId)
        assert [id.duplicate for id in first + again] == [False, False, True, True]
        scheduled = await topic.commit("d", dedupe="later", delay=60)
        repeated = await topic.commit("e", dedupe="later")
        assert (scheduled.duplicate, repeated.duplicate, scheduled) == (False, True, repeated)
        assert await topic.cancel(repeated)
        assert await topic.length() == 2


async def test_deleting_a_topic_needs_force_while_it_has_procs() -> None:
    async with one() as node:
        topic = node.topic("t")
        await topic.commit("a")
        claim = await topic.proc("p", shared=True).claim()
        await anext(tail := topic.tail())
        with pytest.raises(libring.InUse):
            await topic.delete()
        await topic.delete(force=True)
        with pytest.raises(libring.Deleted):
            await anext(tail)
        with pytest.raises(libring.NoProc):
            assert claim and await claim.ack_commit([("t", "late")])
        assert (await node.topics(), await node.procs()) == ([], [])


async def test_an_invalid_commit_adds_nothing() -> None:
    wrongs: list[tuple[dict[str, Any], type[Exception], str]] = [
        (dict(delay=1, at=1), TypeError, "delay"),
        (dict(delay=-1), ValueError, "delay"),
        (dict(delay="1s"), TypeError, "delay"),
        (dict(delay=timedelta(days=4000)), libring.InvalidArgument, "10 years"),
        (dict(at=time.time() * 1000), ValueError, "at: .* in seconds"),
        (dict(at=datetime(2030, 1, 1)), ValueError, "at: .* time zone"),
        (dict(at=float("nan")), ValueError, "at: "),
        (dict(at=True), TypeError, "at: "),
        (dict(headers=[("a", "b")]), TypeError, "headers"),
        (dict(headers={"": "b"}), ValueError, "headers"),
        (dict(headers={"a": 1}), TypeError, "headers: a"),
        (dict(headers={"a": bytes(8192)}), libring.InvalidArgument, "headers"),
        (dict(dedupe=""), ValueError, "dedupe"),
        (dict(dedupe=7), TypeError, "dedupe"),
        (dict(dedupe_window=1), TypeError, "dedupe_window"),
        (dict(dedupe="k", dedupe_window=90_000), libring.InvalidArgument, "window"),
    ]
    async with one() as node:
        topic = node.topic("t")
        for options, kind, text in wrongs:
            with pytest.raises(kind, match=text):
                await topic.commit("a", **options)
            with pytest.raises(kind, match=text):
                await topic.commit_all(["a", "b"], **options)
        assert await node.topics() == []
        with pytest.raises(TypeError, match="id: expected a ScheduleId"):
            await topic.cancel(await topic.commit("a"))
        with pytest.raises(libring.InvalidArgument):
            await topic.cancel("soon")
        with pytest.raises(TypeError, match="start: a ScheduleId"):
            topic.range(await topic.commit("a", delay=60))
