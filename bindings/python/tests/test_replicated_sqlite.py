"""The example `replicated_sqlite.py` on simulated hosts. RING_SEEDS sets the number of seeds."""

from __future__ import annotations

import asyncio
import runpy
import sqlite3
from collections import Counter
from functools import partial
from typing import Any

import pytest
from helpers import CHECKOUT, one, persist

import libring
from libring.simulation import Sim, SimulationError, simulate

EXAMPLE = runpy.run_path(str(CHECKOUT / "bindings/python/examples/replicated_sqlite.py"))
Replica = EXAMPLE["Replica"]
retry = EXAMPLE["retry"]

HOSTS = ["a", "b", "c"]
SNAPSHOT_EVERY = 8
CREATE = "create table if not exists entries (command, padding)"
INSERT = "insert into entries values (?, zeroblob(200))"
SELECT = "select command from entries order by rowid"


class History:
    """What the hosts have seen. It outlives their crashes."""

    def __init__(self) -> None:
        self.is_ending = False
        self.begun: list[str] = []
        self.acknowledged: list[str] = []
        self.reads: list[list[str]] = []
        self.final: dict[str, list[str]] = {}
        self.loads: Counter[str] = Counter()  # of snapshots, by host

    async def write(self, replica: Any) -> None:
        command = f"command-{len(self.begun)}"
        self.begun.append(command)
        assert await retry(partial(replica.execute, command, INSERT, [command])) == 1
        self.acknowledged.append(command)

    async def read(self, replica: Any) -> list[str]:
        expected = set(self.acknowledged)
        found = [command for (command,) in await retry(partial(replica.query, SELECT))]
        assert len(found) == len(set(found)), "a command was applied twice"
        assert expected <= set(found), "a read misses an acknowledged command"
        self.reads.append(found)
        return found

    def check(self) -> None:
        final = self.final[HOSTS[0]]
        assert all(found == final for found in self.final.values()), "the replicas differ"
        assert all(found == final[: len(found)] for found in self.reads), "the order has changed"
        assert set(self.acknowledged) <= set(final) <= set(self.begun)


async def serve(sim: Sim, history: History, join: list[str], host: str, kind: Any) -> None:
    async with await persist(lambda: libring.open(client=True, join=join)) as node:
        replica = kind(node, "db", snapshot_every=SNAPSHOT_EVERY)
        load = replica.state.load

        def count_load(image: bytes) -> None:
            history.loads[host] += 1
            load(image)

        replica.state.load = count_load
        async with replica.running():
            await retry(partial(replica.execute, "create", CREATE))
            while not history.is_ending:
                await history.write(replica)
                await asyncio.sleep(sim.random())
                await history.read(replica)
            while True:
                history.final[host] = await history.read(replica)
                await asyncio.sleep(1)


async def scenario(sim: Sim, kind: Any = Replica, chaos: float = 60) -> None:
    join = sim.cluster(3, shards=1)
    history = History()
    for host in HOSTS:
        sim.host(host, partial(serve, sim, history, join, host, kind))
        sim.lose_responses(host, 0.1)
    await sim.chaos(chaos)
    # Chaos may have allowed few commands. These suffice for several snapshots.
    enough = len(history.acknowledged) + 8 * SNAPSHOT_EVERY
    while len(history.acknowledged) < enough:
        await asyncio.sleep(1)

    history.is_ending = True
    while len(history.final) < len(HOSTS):
        await asyncio.sleep(1)
    history.final.clear()
    history.loads.clear()
    sim.restart("a")
    while len(history.final) < len(HOSTS):
        await asyncio.sleep(1)
    history.check()
    assert history.loads["a"] > 0, "the restart has used no snapshot"

    async with libring.open(client=True, join=join) as node:
        info = await persist(node.topic("{db}commands").info)
        assert info.length <= info.last.seq - SNAPSHOT_EVERY, "the topic was not trimmed"


@pytest.fixture(autouse=True)
def small_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Gives each snapshot several chunks, between which its writer may crash."""
    monkeypatch.setitem(Replica.__init__.__globals__, "CHUNK_BYTES", 8192)


def test_each_command_is_applied_once_on_every_replica_under_chaos() -> None:
    simulate(scenario, limit=900)


class WithoutDeduplication(Replica):  # type: ignore[misc, valid-type]
    async def execute(self, command_id: str, *statement: object) -> Any:
        return await super().execute(f"{command_id}-{self.applied}", *statement)


class WithoutWaitingReads(Replica):  # type: ignore[misc, valid-type]
    async def query(self, sql: str) -> Any:
        return self.state.query(sql, ())


class WithoutTrimming(Replica):  # type: ignore[misc, valid-type]
    async def _trim(self, seq: int) -> None:
        pass


@pytest.mark.parametrize(
    ("kind", "report"),
    [
        (WithoutDeduplication, "a command was applied twice"),
        (WithoutWaitingReads, "a read misses an acknowledged command"),
        (WithoutTrimming, "the topic was not trimmed"),
    ],
)
def test_the_checker_detects_a_planted_bug(kind: Any, report: str) -> None:
    with pytest.raises(SimulationError, match=f"AssertionError: {report}"):
        simulate(partial(scenario, kind=kind, chaos=20), limit=900)


async def test_a_failed_command_blocks_no_other_and_a_query_cannot_write() -> None:
    async with one() as node:
        replica = Replica(node, "db")
        async with replica.running():
            assert await replica.query("select 1") == [(1,)]
            with pytest.raises(sqlite3.Error, match="no such table"):
                await replica.execute("early", INSERT, ["early"])
            await replica.execute("create", CREATE)
            with pytest.raises(sqlite3.Error, match="too large"):
                await replica.execute("large", INSERT, [2**70])
            with pytest.raises(sqlite3.Error, match="readonly"):
                await replica.query(INSERT, ["local"])
            for _ in range(2):
                assert await replica.execute("good", INSERT + " returning 1", ["good"]) == 1
            assert await replica.query(SELECT) == [("good",)]
