"""Partitions: named, ordered maps of bytes to bytes, replicated over members."""

from __future__ import annotations

import json
import struct
from asyncio import CancelledError
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import wraps
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias

from libring._backups import Merged, merge_job, partition_job
from libring._errors import Compacted, Interrupted, error_of
from libring._native.backups import OnProgress, Path
from libring._native.core import REFUSED, Answer, Calls, Feed, RawEvent
from libring._native.lookup import cached_get, cached_get_many, cached_ttl
from libring._native.subjects import describe
from libring._native.values import (
    NO_OPTIONS,
    Arg,
    Body,
    Data,
    Duration,
    Moment,
    Op,
    WriteOptions,
    to_count,
    to_expiry,
    to_known,
    to_nanos,
    to_new_expiry,
    to_range,
    to_text,
    to_view,
)
from libring._request.requests import ask
from libring._ring import lib

if TYPE_CHECKING:
    from libring._mirror import MirrorOpening
    from libring._node import Node
    from libring._request.messages import Response


class Value(NamedTuple):
    """The value of a key."""

    value: bytes
    """The stored bytes. Text was stored as UTF-8."""
    revision: int
    """The revision of the key's last change. Revisions increase with each change in the shard."""

    def text(self) -> str:
        """The value as UTF-8 text."""
        return self.value.decode()

    def json(self) -> Any:
        """The value as JSON."""
        return json.loads(self.value)


class Ttl(NamedTuple):
    """The remaining lifetime of a key."""

    left: float | None
    """Seconds until the key expires; None if it has no TTL."""
    while_up: bool
    """Whether the key is ephemeral."""

    @property
    def evictable(self) -> bool:
        """Whether the key counts towards its partition's budget, and so may be evicted early."""
        return isinstance(self, EvictableTtl)


class EvictableTtl(Ttl):
    """A class instead of a field, so that the tuple has its released length."""

    __slots__ = ()


class Local(NamedTuple):
    """The value of a key on one replica. It is true if the replica has the key."""

    value: Value | None
    """None if the replica has no such key."""
    staleness: float | None
    """The read sees every write acknowledged more than this many seconds ago. None: unknown."""

    def __bool__(self) -> bool:
        return self.value is not None


class Compared(NamedTuple):
    """The result of `compare_and_set`, `expire` or `persist`. It is true if it has swapped."""

    swapped: bool
    """Whether the key met the condition, and so was changed or deleted."""
    revision: int
    """The key's revision now; 0 when it does not exist."""

    def __bool__(self) -> bool:
        return self.swapped


class Item(NamedTuple):
    """A key that a scan found."""

    key: bytes
    value: bytes
    revision: int
    """The revision of the key's last change."""

    def text(self) -> str:
        """The value as UTF-8 text."""
        return self.value.decode()

    def json(self) -> Any:
        """The value as JSON."""
        return json.loads(self.value)


class Change(NamedTuple):
    """A change reported by a watch. `value` is None if the key was deleted."""

    key: bytes
    value: bytes | None
    revision: int
    """The revision of the change. The changes of one batch have the same revision."""

    def text(self) -> str | None:
        """The value as UTF-8 text; None if the key was deleted."""
        return None if self.value is None else self.value.decode()

    def json(self) -> Any:
        """The value as JSON; None if the key was deleted."""
        return None if self.value is None else json.loads(self.value)


@dataclass(frozen=True, slots=True)
class Budget:
    """How much of its budget a partition uses."""

    max_bytes: int
    """The budget in force, which is that of the newest evictable key."""
    bytes: int
    """The size of the evictable keys and their values. Each key counts as at least 1 KiB."""
    keys: int
    """The number of evictable keys."""
    evictions: int
    """The keys that the queried replica has evicted. The count restarts with that replica."""


class Info(NamedTuple):
    """Statistics of a partition."""

    shard: int
    """The shard that holds the partition."""
    replicas: list[int]
    """The members assigned to the shard. A new replica may still be catching up."""
    leader: int | None
    """The shard's leader, if it is known."""
    keys: int
    """The number of keys."""
    bytes: int
    """The total size of the keys and values."""
    revision: int
    """The revision of the shard's last change."""
    applied: int
    """The index of the last Raft entry that the queried replica had applied."""
    applied_term: int
    """The term of that entry."""

    @property
    def voters(self) -> list[int]:
        """The members whose replicas vote now, which differ from `replicas` during a move."""
        return getattr(self, "_voters", self.replicas)

    @property
    def budget(self) -> Budget | None:
        """The use of the budget; None if no key is evictable."""
        return getattr(self, "_budget", None)


class InfoWithVoters(Info):
    """Keeps the voters and the budget in attributes, so that the tuple has its released length."""

    _voters: list[int]
    _budget: Budget

    def __repr__(self) -> str:
        return repr(Info(*self))


Changes: TypeAlias = (
    Mapping[str, Data | None] | Mapping[bytes, Data | None] | Iterable[tuple[Data, Data | None]]
)
"""The changes of a batch: keys and their new values; None removes a key."""


class Partition:
    """A named map. It exists as soon as something is written to it.

    Keys and values are bytes; text is encoded as UTF-8. Calls see every write that completed before
    them, through any member. `timeout` is in seconds and defaults to the node's.

    A write returns once it is durable on a majority of the replicas. After `libring.OutcomeUnknown`
    it may have taken effect, or still may. With `max_bytes`, a write raises `libring.TooLarge` if
    it has a `ttl` or `expires_at`, and its key and value exceed that budget.
    """

    def __init__(self, node: Node, calls: Calls, name: str, max_bytes: int | None = None) -> None:
        self._node = node
        self._calls = calls
        self._address: int = node.core.address
        self._name = to_text(name, "partition")
        self.name = name
        if max_bytes is not None:
            to_count(max_bytes, "max_bytes", least=1, most=2**63 - 1)
        self.max_bytes: Final = max_bytes
        """The budget that this handle's writes with an expiry carry. None: they are not evicted."""

    def __repr__(self) -> str:
        return f"<libring.Partition {self.name!r}>"

    def _check_hit(self, timeout: Duration | None) -> None:
        """A wrong call fails whether or not the read cache has its result."""
        if timeout is not None:
            to_nanos(timeout)
        self._calls.check_caller()

    def _op(
        self, code: int, flags: int, key: Data, value: Data, timeout: Duration | None
    ) -> Awaitable[Answer]:
        """Begins an operation on a key."""
        if type(key) is not bytes:
            key = to_view(key, "key")
        if type(value) is not bytes:
            value = to_view(value, "value")
        nanos = to_nanos(timeout) if timeout is not None else 0
        calls, name = self._calls, self._name
        tag, queue, pending = calls.begin()
        id = lib.py_op(
            calls.node, queue, tag, code, flags, nanos,
            name, len(name), key, len(key), value, len(value),
        )  # fmt: skip
        if id >= REFUSED:
            op = self._new(code, flags, timeout)
            op.view(op.c.key, key)
            op.view(op.c.value, value)
            raise calls.refused(tag, id, op)
        return calls.end(tag, pending, id)

    def _new(self, code: int, flags: int, timeout: Duration | None) -> Op:
        op = Op(code, flags, to_nanos(timeout))
        op.view(op.c.partition, self._name)
        return op

    def _new_write(self, code: int, timeout: Duration | None) -> Op:
        op = self._new(code, 0, timeout)
        if self.max_bytes is not None:
            op.args(Arg(lib.RING_ARG_MAX_BYTES, self.max_bytes))
        return op

    async def _perform(self, op: Op) -> Answer:
        answer = await self._calls.perform(op)
        if answer[0]:
            raise error_of(answer[0], answer[3])
        return answer

    async def get(self, key: Data, *, timeout: Duration | None = None) -> Value | None:
        """The value of a key, with its revision; None if there is no such key."""
        if (found := cached_get(self._address, self._name, key, Value)) is not NotImplemented:
            self._check_hit(timeout)
            return found
        status, revision, _, value, _ = await self._op(lib_get, 0, key, b"", timeout)
        if status:
            if status == not_found:
                return None
            raise error_of(status, value)
        return Value(value, revision)

    async def get_local(self, key: Data, *, timeout: Duration | None = None) -> Local:
        """As `get`, but reads from any replica, preferably this member's own.

        It needs no majority. The result may be stale, and includes a bound on its staleness.
        """
        status, revision, age, value, _ = await self._op(lib_get, lib.RING_LOCAL, key, b"", timeout)
        if status not in (0, not_found):
            raise error_of(status, value)
        found = None if status else Value(value, revision)
        return Local(found, from_nanos(age))

    async def get_many(
        self, keys: Iterable[Data], *, timeout: Duration | None = None
    ) -> list[Value | None]:
        """Reads up to 4,096 keys from one snapshot. Returns one `get` result per key, in order."""
        if isinstance(keys, (str, bytes, bytearray, memoryview)) or not isinstance(keys, Iterable):
            raise TypeError(f"keys: expected a list, not {type(keys).__name__}")
        keys = tuple(keys)
        if (found := cached_get_many(self._address, self._name, keys, Value)) is not NotImplemented:
            self._check_hit(timeout)
            return found
        op = self._new(lib.RING_OP_GET_MANY, 0, timeout)
        op.keys(list(keys))
        data, at = (await self._perform(op))[3], 0
        values: list[Value | None] = []
        while at < len(data):
            revision, size = VALUE_HEAD.unpack_from(data, at)
            at += VALUE_HEAD.size + size
            values.append(Value(data[at - size : at], revision) if revision else None)
        return values

    async def ttl(self, key: Data, *, timeout: Duration | None = None) -> Ttl | None:
        """The remaining lifetime of a key; None if there is no such key."""
        if (hit := cached_ttl(self._address, self._name, key)) is not NotImplemented:
            self._check_hit(timeout)
            return None if hit is None else to_ttl(hit[0], False, hit[1])
        status, left, is_ephemeral, text, _ = await self._op(lib.RING_OP_TTL, 0, key, b"", timeout)
        if status not in (0, not_found):
            raise error_of(status, text)
        return None if status else to_ttl(left, is_ephemeral == 1, bool(text))

    async def put(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Duration | None = None,
        expires_at: Moment | None = None,
        while_up: bool = False,
        keep_ttl: bool = False,
        timeout: Duration | None = None,
    ) -> int:
        """Sets a key; returns the revision of the change.

        With `ttl` the key expires after that many seconds, unless it is written again. With
        `expires_at` it expires at that time, by the leader's clock. With `while_up` the key is
        ephemeral: it is deleted when this node closes, or has been dead or disconnected for ten
        seconds. With `keep_ttl` the key keeps its current expiry, and stays evictable if it is. At
        most one of these four may be given.

        A key has at most 64 KiB, and a value by default 8 MiB. After `OutcomeUnknown` the key may
        have the new value, and a retry may overwrite another caller's later write.
        """
        if ttl is None and expires_at is None and not while_up and not keep_ttl:
            answer = await self._op(lib_put, 0, key, value, timeout)
        else:
            op = self._new_write(lib_put, timeout)
            op.view(op.c.key, to_view(key, "key"))
            op.view(op.c.value, to_view(value, "value"))
            op.expiry(to_expiry("put", ttl, expires_at, while_up, keep_ttl))
            answer = await self._calls.perform(op)
        status, revision, _, text, _ = answer
        if status:
            raise error_of(status, text)
        return revision

    async def increment(
        self,
        key: Data,
        by: int = 1,
        *,
        ttl: Duration | None = None,
        expires_at: Moment | None = None,
        while_up: bool = False,
        timeout: Duration | None = None,
    ) -> int:
        """Adds to a key whose value is a decimal 64-bit integer, and returns the sum.

        An absent key counts as 0, and is created with the given expiry, as for `put`. An existing
        key keeps its expiry. Raises `NotInteger` or `Overflow`. After `OutcomeUnknown` a retry may
        add twice.
        """
        op = self._new_write(lib.RING_OP_INCREMENT, timeout)
        op.view(op.c.key, to_view(key, "key"))
        op.c.amount = to_count(by, "by", -(2**63), 2**63 - 1)
        op.expiry(to_expiry("increment", ttl, expires_at, while_up, False))
        return int((await self._perform(op))[3])

    async def delete(self, key: Data, *, timeout: Duration | None = None) -> bool:
        """Removes a key; returns whether it existed."""
        status, _, existed, text, _ = await self._op(lib.RING_OP_DELETE, 0, key, b"", timeout)
        if status:
            raise error_of(status, text)
        return existed == 1

    async def delete_range(
        self,
        *,
        prefix: Data | None = None,
        start: Data = b"",
        end: Data = b"",
        timeout: Duration | None = None,
    ) -> int:
        """Removes the keys in a range, specified as in `scan`. Returns the number removed.

        The call deletes in batches and is not atomic: keys written meanwhile may remain. `timeout`
        applies to each batch. After an error or a cancellation some keys may be gone: repeat the
        call.

        The range needs a non-empty prefix or bound. `clear` removes all keys.
        """
        op = self._range(lib.RING_OP_DELETE_RANGE, prefix, start, end, timeout)
        if not op.c.key.len and not op.c.value.len:
            raise TypeError("delete_range: give `prefix`, `start` or `end`; clear() removes all")
        return (await self._perform(op))[1]

    async def clear(self, *, timeout: Duration | None = None) -> int:
        """As `delete_range`, for all keys."""
        return (await self._perform(self._new(lib.RING_OP_DELETE_RANGE, 0, timeout)))[1]

    async def compare_and_set(
        self,
        key: Data,
        value: Data | None,
        *,
        revision: int | None = None,
        expect: Data | None = None,
        ttl: Duration | None = None,
        expires_at: Moment | None = None,
        while_up: bool = False,
        keep_ttl: bool = False,
        timeout: Duration | None = None,
    ) -> Compared:
        """Sets a key if its revision equals `revision`, or if its value equals `expect`.

        Revision 0 means that the key must not exist. A `value` of None deletes the key. The expiry
        is given as for `put`. A failed condition is not an error: the result is then false.

        After `OutcomeUnknown`, repeat the call with the same `revision`, which succeeds at most
        once. If the condition then fails, read the key to learn whether the first call wrote it.
        """
        if (revision is None) == (expect is None):
            raise TypeError("compare_and_set: give either `revision` or `expect`")
        op = self._new_write(lib.RING_OP_CAS, timeout)
        op.view(op.c.key, to_view(key, "key"))
        op.expiry(expiry := to_expiry("compare_and_set", ttl, expires_at, while_up, keep_ttl))
        if value is None:
            if expiry != NO_OPTIONS:
                raise TypeError("value: None deletes the key, which then cannot have an expiry")
            op.c.flags |= lib.RING_REMOVE
        else:
            op.view(op.c.value, to_view(value, "value"))
        if expect is not None:
            op.c.flags |= lib.RING_IF_VALUE
            op.view(op.c.compare, to_view(expect, "expect"))
        elif revision is not None:
            op.c.expect = to_count(revision, "revision")
        return await self._compare(op)

    async def expire(
        self,
        key: Data,
        *,
        ttl: Duration | None = None,
        expires_at: Moment | None = None,
        revision: int | None = None,
        timeout: Duration | None = None,
    ) -> Compared:
        """Changes only a key's expiry, to `ttl` or `expires_at`. The key gets a new revision.

        With `revision`, the key must have that one. The result is false if it has another, or if it
        does not exist or has expired. An evictable key stays evictable, and a handle with
        `max_bytes` makes the key so. Raises `OldCluster` until format 12 is finalized.
        """
        return await self._expire(key, to_new_expiry(ttl, expires_at), revision, timeout)

    async def persist(
        self, key: Data, *, revision: int | None = None, timeout: Duration | None = None
    ) -> Compared:
        """As `expire`, but removes the expiry. The key is then neither evictable nor ephemeral."""
        return await self._expire(key, NO_OPTIONS, revision, timeout)

    async def _expire(
        self, key: Data, expiry: WriteOptions, revision: int | None, timeout: Duration | None
    ) -> Compared:
        op = self._new_write(lib.RING_OP_EXPIRE, timeout)
        op.view(op.c.key, to_view(key, "key"))
        op.expiry(expiry)
        if revision is not None:  # to the library, 0 is any revision
            op.c.expect = to_count(revision, "revision", least=1)
        return await self._compare(op)

    async def _compare(self, op: Op) -> Compared:
        status, now, _, text, _ = await self._calls.perform(op)
        if status not in (0, lib.RING_CONFLICT):
            raise error_of(status, text)
        return Compared(status == 0, now)

    async def batch(
        self,
        changes: Changes,
        *,
        ttl: Duration | None = None,
        expires_at: Moment | None = None,
        while_up: bool = False,
        keep_ttl: bool = False,
        timeout: Duration | None = None,
    ) -> int:
        """Applies several changes atomically, and returns their common revision.

        A change is a key and its new value; None deletes the key. The last change of a key wins.
        The expiry is given as for `put`, and applies to each key that is set.
        """
        op = self._new_write(lib.RING_OP_BATCH, timeout)
        expiry = to_expiry("batch", ttl, expires_at, while_up, keep_ttl)
        op.changes(changes.items() if isinstance(changes, Mapping) else changes, expiry)
        return (await self._perform(op))[1]

    def scan(
        self,
        *,
        prefix: Data | None = None,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        limit: int | None = None,
        local: bool = False,
        timeout: Duration | None = None,
    ) -> Scan:
        """Reads a range of keys from one consistent state: `async for item in ...scan():`.

        The range is all keys that begin with `prefix`, or those from `start` on (inclusive) up to
        `end` (exclusive). `timeout` is for each page of about a thousand keys.

        `reverse` yields the keys in descending order, and `limit` bounds their number. A `local`
        scan reads from any replica, as `get_local` does.
        """
        op = self._range(lib.RING_OP_SCAN, prefix, start, end, timeout)
        op.c.flags |= (lib.RING_REVERSE if reverse else 0) | (lib.RING_LOCAL if local else 0)
        if limit is not None:
            op.c.limit = to_count(limit, "limit", least=1)
        return Scan(self._calls, op, self)

    def watch(
        self,
        *,
        prefix: Data | None = None,
        start: Data = b"",
        end: Data = b"",
        after: int | None = None,
        timeout: Duration | None = None,
    ) -> Watch:
        """Yields the changes in a range of keys: `async for change in ...watch():`.

        The watch starts at the current revision. To continue from a scan or another watch, pass its
        revision as `after`. `timeout` is how long the shard may be unreachable, at least 10
        seconds. By default an established watch waits through any outage.
        """
        op = self._range(lib.RING_OP_WATCH, prefix, start, end, timeout)
        if after is not None:
            op.c.flags |= lib.RING_AFTER
            op.c.expect = to_count(after, "after")
        return Watch(self._calls, op, self)

    def mirror(
        self,
        *,
        prefix: Data | None = None,
        start: Data = b"",
        end: Data = b"",
        max_bytes: int | None = None,
        max_staleness: Duration | None = None,
        timeout: Duration | None = None,
    ) -> MirrorOpening:
        """Loads a range of keys, given as in `scan`, into a `Mirror`, and keeps it current.

        The mirror ends with `MirrorTooLarge` when its keys and values, plus 128 bytes for each key,
        exceed `max_bytes`, by default 64 MiB. It serves through outages, unless its staleness
        exceeds `max_staleness`, which is at least 1 s. Set that for data that must not outlive its
        removal, such as tokens. `timeout` applies to each page of the load.

        Await the result, or use it in `async with`, which closes the mirror. In `libring.sync` the
        call blocks, and its result works in `with`.
        """
        from libring._mirror import MirrorOpening  # that module imports this one

        op = self._range(lib.RING_OP_MIRROR_OPEN, prefix, start, end, timeout)
        if max_bytes is not None:
            to_count(max_bytes, "max_bytes", most=2**63 - 1)
        op.args(
            Arg(lib.RING_ARG_MAX_BYTES, max_bytes),
            Arg(lib.RING_ARG_MAX_STALENESS, to_nanos(max_staleness, "max_staleness") or None),
        )
        return MirrorOpening(self, op)

    def _range(
        self, code: int, prefix: Data | None, start: Data, end: Data, timeout: Duration | None
    ) -> Op:
        op = self._new(code, 0, timeout)
        op.c.flags, first, last = to_range(prefix, start, end)
        op.view(op.c.key, first)
        op.view(op.c.value, last)
        return op

    async def info(self, *, timeout: Duration | None = None) -> Info:
        """Returns the partition's shard, replicas, leader, size and budget.

        It counts the keys, which takes longer than the default timeout if there are more than a few
        million.
        """
        status, _, _, data, _ = await self._op(lib.RING_OP_INFO, 0, b"", b"", timeout)
        if status:
            raise error_of(status, data)
        found = json.loads(data)
        info = InfoWithVoters(*(found[name] for name in Info._fields))
        info._voters = found["voters"]
        if budget := found.get("budget"):
            info._budget = Budget(**to_known(Budget, budget))
        return info

    async def restore(
        self,
        file: Path,
        *,
        source: str | None = None,
        replace: bool = False,
        progress: OnProgress = None,
    ) -> int:
        """Writes a backup's keys into this partition, with new revisions. Returns their number.

        `source` is the partition's name in the backup. This partition must be empty unless
        `replace` is set, which deletes the keys that are not in the backup. After `OutcomeUnknown`
        or a cancellation some keys may have changed: repeat the call with `replace`.
        `libring.Progress` describes `progress`.
        """
        return await partition_job(self._node.core, self.name, file, source, replace).run(progress)

    async def restore_merging(
        self, file: Path, *, source: str | None = None, progress: OnProgress = None
    ) -> Merged:
        """As `restore`, but writes only the keys that are absent, so newer writes are kept.

        Keys that were deleted since the backup return, unless they have expired. After
        `OutcomeUnknown` or a cancellation some keys may be written: repeat the call.
        """
        return await merge_job(self._node.core, self.name, file, source).run(progress)

    async def request(
        self,
        route: str,
        body: Body = None,
        *,
        headers: Mapping[str, Data] | None = None,
        once: bool = False,
        timeout: Duration | None = None,
    ) -> Response:
        """Sends a request to the partition's leader, which has its data locally."""
        core, to = self._node.core, self._name
        return await ask(core, core, lib.RING_TO_LEADER, 0, to, route, body, headers, once, timeout)


def hidden_from_cancellations(
    method: Callable[[Pages], Awaitable[object]],
) -> Callable[[Pages], Awaitable[object]]:
    """Keeps an iterator out of the traceback of a `CancelledError`.

    A cancelled task keeps that traceback, which would keep the operation and its page. The iterator
    cannot be closed instead, because a caller may continue it after a timeout.
    """

    @wraps(method)
    async def call(self: Pages) -> object:
        try:
            return await method(self)
        except CancelledError as error:
            del self
            error.__traceback__ = None
            raise

    return call


class Pages:
    """The base class of scans, watches and observers, whose events arrive in pages."""

    def __init__(self, calls: Calls, op: Op, owner: Partition | Node) -> None:
        self._calls = calls
        self._op = op
        self._owner = owner  # keeps the node open
        self._feed: Feed | None = None
        self._buffered: deque[RawEvent] = deque()
        self._is_over = False

    def __init_subclass__(cls) -> None:
        for name in vars(cls).keys() & {"__aenter__", "__anext__", "ready", "to_list"}:
            setattr(cls, name, hidden_from_cancellations(vars(cls)[name]))

    def _begin(self) -> Feed:
        if self._feed is None:
            self._feed = self._calls.feed(self._op)
        return self._feed

    async def _next(self) -> RawEvent | None:
        """The next event; None when the operation has ended."""
        while not self._is_over:
            if self._buffered:
                return self._buffered.popleft()
            feed = self._begin()
            self._buffered.extend(feed.drain())
            # Another thread may have closed the iterator, and discarded its last event.
            if not (self._buffered or self._is_over):
                await feed.wait()
        return None

    def _end(self) -> None:
        self._is_over = True
        self._buffered.clear()
        self._feed = None

    def close(self) -> None:
        """Ends the iteration. Dropping the object does the same."""
        self._is_over = True  # before the cancellation wakes a thread, which would report it
        if (feed := self._feed) is not None:
            feed.cancel()
        self._end()


class Scan(Pages):
    """A scan: an iterator over `Item`s, in the order of their keys.

    It starts when the first item is requested. If its snapshot is lost it raises `Interrupted`,
    which has the key at which to resume.
    """

    revision: int | None = None
    """The revision of the state that is read; known at the end."""
    staleness: float | None = None
    """For a `local` scan, the staleness bound (see `Local`). Set once an item is read."""

    def __aiter__(self) -> Scan:
        return self

    async def __anext__(self) -> Item:
        while (event := await self._next()) is not None:
            if event.kind == ITEM:
                return Item(event.head, event.data, event.b)
            if event.kind == lib.RING_EV_STALENESS:
                self.staleness = from_nanos(event.a)
                continue
            self._end()
            if event.status == lib.RING_INTERRUPTED:
                text = (
                    f"{describe(self._op)}: the snapshot is gone; scan again from `key` (the"
                    " serving replica was lost, or the scan exceeded limits.cursors on the members,"
                    " or limits.cursor_ttl on the members or this node)"
                )
                raise Interrupted(text, code=event.status, key=event.data)
            if event.status:
                raise error_of(event.status, event.data)
            self.revision = event.a
        raise StopAsyncIteration

    async def to_list(self) -> list[Item]:
        """Reads the remaining items."""
        return [item async for item in self]


class Watch(Pages):
    """A watch: an iterator over `Change`s, in the order in which they were committed.

    It never ends by itself. `Compacted` means that changes are no longer available: scan, then
    watch again. `async with` waits until the watch is established, and closes it on exit.
    """

    def __init__(self, calls: Calls, op: Op, partition: Partition) -> None:
        super().__init__(calls, op, partition)
        self._last = 0
        self._revision: int | None = None
        self._begin()

    @property
    def revision(self) -> int | None:
        """The revision up to which all changes were yielded; None until the watch is ready.

        Pass it as `after` to resume in another watch.
        """
        return self._revision

    async def ready(self) -> int:
        """Waits until the watch is established. Returns the revision that it starts after."""
        if self._revision is None:
            event = await self._next()
            if event is None or event.kind != lib.RING_EV_WATCHING:
                raise self._failed(event)
            self._last = self._revision = event.a
        return self._revision

    def _failed(self, event: RawEvent | None) -> Exception:
        self._end()
        if event is None:
            return error_of(lib.RING_CANCELLED, f"{describe(self._op)}: the watch was closed")
        if event.status == lib.RING_COMPACTED:
            return Compacted(event.data.decode(), code=event.status, first=event.b)
        return error_of(event.status, event.data)

    def __aiter__(self) -> Watch:
        return self

    async def __anext__(self) -> Change:
        if self._revision is None:
            await self.ready()
        event = await self._next()
        if event is None:
            raise StopAsyncIteration
        if event.kind not in (CHANGED, REMOVED):
            raise self._failed(event)
        # The changes of one batch share a revision, so a revision is fully delivered only when the
        # next revision begins or the queue is empty.
        if event.b != self._last:
            self._revision, self._last = self._last, event.b
        if not self._buffered and self._begin().is_drained:
            self._revision = event.b
        return Change(event.head, event.data if event.kind == CHANGED else None, event.b)

    async def __aenter__(self) -> Watch:
        await self.ready()
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


async def list_partitions(
    calls: Calls, prefix: str, after: str | None, limit: int | None, timeout: Duration | None
) -> list[str]:
    op = Op(lib.RING_OP_PARTITIONS, timeout=to_nanos(timeout))
    op.view(op.c.partition, b"" if prefix == "" else to_text(prefix, "prefix"))
    op.view(op.c.key, b"" if after is None else to_text(after, "after"))
    op.c.limit = 0 if limit is None else to_count(limit, "limit", least=1)
    status, _, _, data, _ = await calls.perform(op)
    if status:
        raise error_of(status, data)
    names: list[str] = json.loads(data)
    return names


def to_ttl(nanos: int, is_ephemeral: bool, is_evictable: bool) -> Ttl:
    return (EvictableTtl if is_evictable else Ttl)(from_nanos(nanos), is_ephemeral)


def from_nanos(nanos: int) -> float | None:
    return None if nanos == 2**64 - 1 else nanos / 1e9


# The layout of one entry in a `get_many` result, which ring_value_next() in ring.h also reads.
VALUE_HEAD: Final = struct.Struct("=QQ")
lib_get: Final = lib.RING_OP_GET
lib_put: Final = lib.RING_OP_PUT
not_found: Final = lib.RING_NOT_FOUND
ITEM: Final = lib.RING_EV_ITEM
CHANGED: Final = lib.RING_EV_CHANGED
REMOVED: Final = lib.RING_EV_REMOVED
