"""Your own replicated state machine: a SQLite database, of which each process has a replica.

Commands are the records of a topic, which every replica applies in order. Snapshots are stored in a
partition, so that the topic can be trimmed. For another state machine, replace the class `State`.

Run this in three terminals, with the names a, b and c, and type one SQL statement on each line:

    python replicated_sqlite.py a

Kill any one of them, and the others continue. It catches up when you start it again.
"""

import argparse
import asyncio
import logging
import sqlite3
import sys
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, closing
from functools import partial
from typing import Any, NamedTuple, TypeVar

import libring

T = TypeVar("T")
Parameters = Sequence[str | int | float | None]
Row = tuple[Any, ...]

CHUNK_BYTES = 1 << 20  # a value is limited to 8 MiB, and a snapshot is not
OUTCOMES_KEPT = 10_000
DEDUPE_WINDOW = 3600  # seconds
RETRY_DELAY = 0.2  # seconds


class State:
    """One replica's database.

    Commands must be deterministic, or the replicas diverge. Pass the time and random numbers as
    parameters, instead of using `datetime('now')` or `random()`. Do not use the state of the
    connection, which no snapshot has: `begin`, `pragma`, `last_insert_rowid()`, temporary tables.
    """

    def __init__(self) -> None:
        self.db = sqlite3.connect(":memory:", isolation_level=None)
        # Outcomes are part of the state, because a replica may skip its own command by a snapshot.
        self.db.execute("create table _outcomes (seq integer primary key, changed, error)")

    def apply(self, seq: int, sql: str, parameters: Parameters) -> None:
        try:
            cursor = self.db.execute(sql, parameters)
            cursor.fetchall()  # a statement with `returning` ends only after its last row
            changed = max(0, cursor.rowcount)
            error = None
        except (sqlite3.Error, OverflowError, ValueError) as failure:
            # The command fails on every replica alike, and must not block those after it.
            changed = 0
            error = str(failure)
        self.db.execute("insert into _outcomes values (?, ?, ?)", (seq, changed, error))
        self.db.execute("delete from _outcomes where seq <= ?", (seq - OUTCOMES_KEPT,))

    def outcome(self, seq: int) -> int:
        """Returns the number of rows that a command has changed, or raises its error."""
        rows = self.query("select changed, error from _outcomes where seq = ?", (seq,))
        if not rows:
            raise LookupError("the command was applied, but its outcome is no longer stored")
        [(changed, error)] = rows
        if error is not None:
            raise sqlite3.DatabaseError(error)
        return int(changed)

    def query(self, sql: str, parameters: Parameters) -> list[Row]:
        self.db.execute("pragma query_only = on")  # a write would change only this replica
        try:
            return self.db.execute(sql, parameters).fetchall()
        finally:
            self.db.execute("pragma query_only = off")

    def save(self) -> bytes:
        return self.db.serialize()

    def load(self, image: bytes) -> None:
        self.db.deserialize(image)

    def close(self) -> None:
        self.db.close()


class Head(NamedTuple):
    """Identifies the newest complete snapshot."""

    seq: int  # of the last command that it contains
    chunks: int


class Replica:
    """Keeps a `State` equal to those of all other replicas of this name, on members or clients."""

    def __init__(self, node: libring.Node, name: str, *, snapshot_every: int = 1000) -> None:
        self.node = node
        self.snapshot_every = snapshot_every
        self.state = State()
        self.applied = -1  # the `seq` of the last applied command
        self.advanced = asyncio.Condition()
        self.snapshots = node.partition(name)
        # The prefix stores the topic and the lock in the shard of that partition.
        self.commands = node.topic(f"{{{name}}}commands")
        self.snapshot_lock = node.lock(f"{{{name}}}snapshot")
        # `gc` takes no position, but keeps what a proc has not acked. This proc never claims.
        self.trim_mark = self.commands.proc(f"{name}-trim-mark")

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        with closing(self.state):
            async with asyncio.TaskGroup() as tasks:
                following = tasks.create_task(self._follow())
                saving = tasks.create_task(self._save_snapshots())
                yield
                following.cancel()
                saving.cancel()

    async def execute(self, command_id: str, sql: str, parameters: Parameters = ()) -> int:
        """Runs a statement on all replicas, and returns the number of changed rows.

        After a `RingError` the command may still take effect. Repeat the call with the same id, on
        any replica: within `DEDUPE_WINDOW`, the command is applied only once.
        """
        record_id = await self.commands.commit(
            [sql, list(parameters)], dedupe=command_id, dedupe_window=DEDUPE_WINDOW
        )
        await self._wait_until_applied(record_id.seq)
        return self.state.outcome(record_id.seq)

    async def query(self, sql: str, parameters: Parameters = ()) -> list[Row]:
        """Reads this replica, once it has every command that was acknowledged before the call."""
        try:
            last = (await self.commands.info()).last.seq
        except libring.NoTopic:
            last = -1
        await self._wait_until_applied(last)
        return self.state.query(sql, parameters)

    async def _wait_until_applied(self, seq: int) -> None:
        async with self.advanced:
            await self.advanced.wait_for(lambda: self.applied >= seq)

    async def _advance(self, seq: int) -> None:
        self.applied = seq
        async with self.advanced:
            self.advanced.notify_all()

    async def _follow(self) -> None:
        while True:
            await retry(self._catch_up)

    async def _catch_up(self) -> None:
        """Applies commands for as long as the topic has the next one."""
        head = await self._read_head()
        if head is not None and head.seq > self.applied:
            await self._load_snapshot()
        offset = f":{self.applied}" if self.applied >= 0 else ">"
        async with self.commands.tail(offset) as records:
            async for record in records:
                if record.id.seq != self.applied + 1:
                    return  # the topic was trimmed, so there is a newer snapshot
                sql, parameters = record.json()
                self.state.apply(record.id.seq, sql, parameters)
                await self._advance(record.id.seq)

    async def _read_head(self) -> Head | None:
        found = await self.snapshots.get("head")
        return None if found is None else parse_head(found.value)

    async def _load_snapshot(self) -> None:
        # A scan reads one state, so a newer snapshot cannot remove chunks from under it.
        stored = {item.key.decode(): item.value async for item in self.snapshots.scan()}
        head = parse_head(stored["head"])
        chunks = [stored[chunk_key(head.seq, index)] for index in range(head.chunks)]
        self.state.load(b"".join(chunks))
        await self._advance(head.seq)

    async def _save_snapshots(self) -> None:
        while True:
            await self._wait_until_applied(self.applied + self.snapshot_every)
            await retry(self._save_snapshot)

    async def _save_snapshot(self) -> None:
        async with self.snapshot_lock as lease:
            previous = await self._read_head()
            seq = self.applied
            if previous is not None and seq < previous.seq + self.snapshot_every:
                return  # another replica has just saved one
            image = self.state.save()
            offsets = range(0, len(image), CHUNK_BYTES)
            for index, offset in enumerate(offsets):
                await self._put(lease, chunk_key(seq, index), image[offset : offset + CHUNK_BYTES])
            # The head is written last, so that a crash leaves the previous snapshot in effect.
            await self._put(lease, "head", f"{seq} {len(offsets)}".encode())
            await self.snapshots.delete_range(end=chunk_key(seq, 0))
            if previous is not None:
                await self._trim(previous.seq)

    async def _put(self, lease: libring.Lease, key: str, value: bytes) -> None:
        """Writes only under the lease. A paused process could otherwise restore an old head."""
        async with self.node.transaction() as t:
            t.expect_held(lease)
            t.put(self.snapshots.name, key, value)

    async def _trim(self, seq: int) -> None:
        """Removes the commands up to `seq`, which is that of the previous snapshot.

        The later ones spare a slow replica the load of a snapshot, and reveal the gap to a new one.
        """
        await self.trim_mark.create()  # `gc` keeps the records that a proc has not acked
        await self.trim_mark.seek(f":{seq}")
        await self.commands.gc(age=0)


def chunk_key(seq: int, index: int) -> str:
    """These keys sort by `seq`, and before "head"."""
    return f"chunk/{seq:020}/{index}"


def parse_head(value: bytes) -> Head:
    seq, chunks = value.split()
    return Head(int(seq), int(chunks))


async def retry(call: Callable[[], Awaitable[T]]) -> T:
    """Repeats a call through an outage."""
    while True:
        try:
            return await call()
        except (libring.RingClosed, libring.RingHalted, libring.InvalidArgument):
            raise
        except libring.RingError as error:
            logging.warning("retrying: %s", error)
            await asyncio.sleep(RETRY_DELAY)


async def run_statement(replica: Replica, sql: str) -> str:
    try:
        if sql.lower().startswith("select"):
            return str(await retry(partial(replica.query, sql)))
        # Each attempt has the same id, and the last one ends well within the window.
        async with asyncio.timeout(DEDUPE_WINDOW / 2):
            changed = await retry(partial(replica.execute, uuid.uuid4().hex, sql))
        return f"changed: {changed}"
    except sqlite3.Error as error:
        return f"error: {error}"


async def main() -> None:
    names = ["a", "b", "c"]
    parser = argparse.ArgumentParser(description="A shell for a replicated SQLite database.")
    parser.add_argument("name", choices=names)
    parser.add_argument("--port", type=int, default=4801, help="the first of three ports")
    parser.add_argument("--snapshot-every", type=int, default=1000, metavar="COMMANDS")
    args = parser.parse_args()

    members = {name: f"127.0.0.1:{args.port + index}" for index, name in enumerate(names)}
    opening = libring.open(name=args.name, members=members, data=f"data/{args.name}", shards=1)
    async with opening as node:
        replica = Replica(node, "sqlite", snapshot_every=args.snapshot_every)
        async with replica.running():
            print("ready; Ctrl-D exits", flush=True)
            while line := await asyncio.to_thread(sys.stdin.readline):
                print(await run_statement(replica, line.strip()), flush=True)


if __name__ == "__main__":
    asyncio.run(main())
