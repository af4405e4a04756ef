"""Procs and their claims."""

from __future__ import annotations

import json
import struct
import time
import traceback
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice, repeat
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple, TypeAlias, Unpack

from libring._errors import NotFound, error_of
from libring._native.core import IGNORED_TAG, Answer, Calls, RawEvent
from libring._native.fields import Fields
from libring._native.values import (
    Arg,
    Duration,
    Op,
    WriteOptions,
    to_count,
    to_nanos,
    to_nanos_or_zero,
    to_text,
)
from libring._ring import lib
from libring._topic.proc_options import Backoff, ProcOptions, to_fields, warn_of_offset
from libring._topic.records import (
    Log,
    LogId,
    NewLogs,
    Position,
    to_ids,
    to_position,
    to_records,
    to_token,
    with_headers,
)

if TYPE_CHECKING:
    from libring._node import Node

Failure: TypeAlias = str | BaseException
"""The cause of a failed claim. A dead letter stores it in the header "dead.error"."""


@dataclass(frozen=True, slots=True)
class ProcInfo:
    """The options and the progress of a proc. `libring.ProcOptions` describes the options."""

    topic: str
    name: str
    offset: str
    max_reclaims: int
    reclaim_timeout: float | None
    on_max_reclaims: Literal["disable", "continue", "dead_letter"]
    dead_letter: str | None
    disabled: bool
    next: int
    """The `seq` of the first unacked record."""
    lag: int
    """The number of unacked records."""
    claimed: int
    """The number of records in the open claim."""
    reclaims: int
    """The number of consecutive failed claims."""
    created_ms: int
    """Milliseconds since 1970."""
    claimed_ms: int | None
    """The time of the last claim, in milliseconds since 1970."""
    acked_ms: int | None
    """The time of the last ack, in milliseconds since 1970."""
    token: str | None = None
    """The token of the open claim, with which any node can ack or reclaim it."""
    shared: bool = field(default=False, compare=False)
    max_pending: int | None = field(default=None, compare=False)
    """None for a serial proc."""
    backoff: Backoff | None = field(default=None, compare=False)
    pending: int = field(default=0, compare=False)
    """The number of records in open claims."""
    retries: int = field(default=0, compare=False)
    """The number of records that wait to be delivered again."""
    oldest_age: float | None = field(default=None, compare=False)
    """The age of the oldest unfinished record in seconds; None if there is none."""
    last_error: str | None = field(default=None, compare=False)
    """Why the last claim of a serial proc failed. Only `Proc.inspect` returns it."""


class Link(NamedTuple):
    """A node, kept open by this reference, and the `Calls` that perform its operations."""

    node: Node
    calls: Calls

    async def perform(self, op: Op) -> Answer:
        answer = await self.calls.perform(op)
        if answer[0]:
            raise error_of(answer[0], answer[3])
        return answer

    async def obtain(self, op: Op) -> Answer:
        """Obtains a claim or a subscription through a dedicated completion queue.

        If the caller is cancelled, the queue is freed and the library undoes any unread result.
        """
        feed = self.calls.feed(op)
        try:
            while not (events := feed.drain()):
                await feed.wait()
        finally:
            feed.close()
        [end] = events
        return to_obtained(end)

    def submit_detached(self, op: Op) -> None:
        """Submits an operation without waiting for its completion. Thread-safe."""
        op.c.tag = IGNORED_TAG
        lib.py_submit(self.node.core.node, self.node.core.queue, op.c)

    async def commit(self, op: Op, logs: NewLogs) -> list[LogId]:
        return await self.append(op, to_records(logs))

    async def append(self, op: Op, records: list[tuple[bytes, bytes, WriteOptions]]) -> list[LogId]:
        op.logs(records)
        return ids_of(op, await self.perform(op), [options for _, _, options in records])

    async def claim(
        self, procs: list[Proc], flags: int, count: int, wait: Duration, timeout: Duration | None
    ) -> Claim | None:
        op = claim_op(procs, flags, count, wait, timeout)
        for proc in procs:
            if proc._unapplied:
                await proc._apply(timeout)
        return self.to_claim(await self.obtain(op))

    def to_claim(self, answer: Answer) -> Claim | None:
        status, details, left, data, _ = answer
        return None if status else Claim(self, details, left, data)

    def to_log(self, id: LogId, headers: bytes, body: bytes) -> Log:
        if not headers:
            return Log(id, body)
        return with_headers(id, body, Fields(self.node.core, headers, is_caller=False).headers)

    async def extend(self, token: str, period: Duration, timeout: Duration | None) -> float:
        """Extends a claim. Returns the monotonic time until which it is guaranteed to stay open."""
        op = on_claim(lib.RING_OP_EXTEND, token, timeout)
        if period is None:
            raise TypeError("time: expected a number of seconds or a timedelta, not None")
        op.c.lease_ns = to_nanos(period, "time")
        sent = time.monotonic()
        return sent + (await self.perform(op))[1] / 1e9

    async def reclaim(
        self, token: str, delay: Duration | None, error: Failure | None, timeout: Duration | None
    ) -> None:
        op = on_claim(lib.RING_OP_RECLAIM, token, timeout)
        if delay is not None:
            op.c.more_flags, op.c.wait_ns = lib.RING_DELAYED, to_nanos_or_zero(delay, "delay")
        if error is not None:
            op.view(op.c.value, to_error_text(error).encode(errors="backslashreplace"))
        await self.perform(op)


class Proc:
    """A durable, named consumer of a topic.

    A serial proc delivers records in order, to one holder at a time. A shared proc delivers
    different records to many holders at once.
    """

    def __init__(self, link: Link, topic: str, name: str, options: ProcOptions | None) -> None:
        self._link = link
        self._fields = to_fields(to_text(topic, "topic"), to_text(name, "name"), options)
        self._given = options or ProcOptions()
        self._unapplied = bool(options)
        self.topic = topic
        self.name = name

    def __repr__(self) -> str:
        return f"<libring.Proc {self.name!r} of {self.topic!r}>"

    async def create(self, *, timeout: Duration | None = None) -> None:
        """Creates the proc now. An existing proc keeps its position but takes the new options."""
        info = await self._find(timeout) if self._given.get("offset") else None
        op = new_op(lib.RING_OP_PROC_CREATE, timeout)
        op.procs([self._fields])
        await self._link.perform(op)
        if info is not None:
            warn_of_offset(info, self._given)

    async def update(
        self, *, timeout: Duration | None = None, **options: Unpack[ProcOptions]
    ) -> None:
        """Changes the given options of an existing proc, and keeps its other options.

        The keywords are those of `libring.ProcOptions`, except `offset` and `shared`.
        """
        if "offset" in options:
            raise TypeError("offset: cannot be updated; call seek() to move the proc")
        fields = to_fields(self._fields.topic, self._fields.name, options)
        policy = {"dead_letter", "on_max_reclaims"} & options.keys()
        if policy and not fields.dead_letter and not options.get("on_max_reclaims"):
            raise ValueError(f"{min(policy)}: None changes nothing; give the new policy")
        op = new_op(lib.RING_OP_PROC_UPDATE, timeout)
        op.procs([fields])
        await self._link.perform(op)
        # Later claims through this handle must not restore the handle's original options.
        replaced = {*options, *(("dead_letter", "on_max_reclaims") if policy else ())}
        if not self._fields.flags & lib.RING_PROC_EXISTING:
            kept: Any = {name: it for name, it in self._given.items() if name not in replaced}
            self._given = kept | options
            self._fields = to_fields(fields.topic, fields.name, self._given)

    async def seek(self, offset: Position, *, timeout: Duration | None = None) -> None:
        """Moves the proc to an offset. Its open claims end, and its retries are dropped."""
        op = self._new(lib.RING_OP_PROC_SEEK, timeout)
        if not (position := to_position(offset, "offset")):
            raise ValueError('offset: expected ">", "$>" or a position')
        op.view(op.c.value, position)
        await self._link.perform(op)

    async def claim(
        self, count: int = 1, *, wait: Duration = 0, timeout: Duration | None = None
    ) -> Claim | None:
        """Claims up to `count` records. Cancelling the call loses no records.

        Returns None if nothing could be claimed within `wait` seconds, because there were no
        records or a serial proc had an open claim. If the proc already exists, the first claim
        applies this handle's options to the proc and leaves the proc's other options unchanged.
        """
        return await self._link.claim([self], 0, count, wait, timeout)

    async def inspect(self, *, timeout: Duration | None = None) -> ProcInfo:
        """Returns the proc's state."""
        answer = await self._link.perform(self._new(lib.RING_OP_PROC_INSPECT, timeout))
        return to_proc_info(json.loads(answer[3]))

    async def disable(self, *, timeout: Duration | None = None) -> None:
        """Stops the delivery of records. An open claim remains valid."""
        await self._link.perform(self._new(lib.RING_OP_PROC_DISABLE, timeout))

    async def resume(self, *, timeout: Duration | None = None) -> None:
        """Resumes the delivery of records, and resets the failure count."""
        await self._link.perform(self._new(lib.RING_OP_PROC_RESUME, timeout))

    async def destroy(self, *, timeout: Duration | None = None) -> None:
        """Deletes the proc, ends its claim, and frees its name."""
        await self._link.perform(self._new(lib.RING_OP_PROC_DESTROY, timeout))

    async def _find(self, timeout: Duration | None) -> ProcInfo | None:
        with suppress(NotFound):
            return await self.inspect(timeout=timeout)
        return None

    async def _apply(self, timeout: Duration | None) -> None:
        """Creates the proc, or applies the given options and keeps its other options."""
        op = new_op(lib.RING_OP_PROC_APPLY, timeout)
        op.procs([self._fields])
        found = (await self._link.perform(op))[3]
        self._unapplied = False
        if found:
            warn_of_offset(to_proc_info(json.loads(found)), self._given)

    def _new(self, code: int, timeout: Duration | None) -> Op:
        return new_op(code, timeout, self._fields.topic, self._fields.name)


class Claim:
    """A batch of records, reserved for the caller until the claim is ended or times out.

    `topic` and `proc` name its origin.
    """

    def __init__(self, link: Link, details: int, left: int, data: bytes) -> None:
        self._link = link
        self._until = None if left == 2**64 - 1 else time.monotonic() + left / 1e9
        self.reclaims = details & 0xFFFF_FFFF
        """The number of consecutive failed claims before this one.

        For a shared proc, it is the number of failed attempts to process the claimed record.
        """
        token, records = split_records(data)
        self.token = token.decode()
        """The token with which any node can end the claim."""
        self.proc, _, self.topic = self.token.split(".", 2)[2].partition("@")
        self.records: list[Log] = [link.to_log(*record) for record in records]
        """The records, in order. Never empty."""
        self.logs = self.records
        """The same as `records`."""

    def __repr__(self) -> str:
        return f"<libring.Claim {self.token!r}>"

    @property
    def left(self) -> float | None:
        """Seconds for which the claim is guaranteed to stay open; None if it has no timeout."""
        return None if self._until is None else max(0.0, self._until - time.monotonic())

    async def ack(self, *, timeout: Duration | None = None) -> None:
        """Marks the records as processed. Safe to retry. Raises `Fenced` if the claim has ended."""
        await self.ack_commit((), timeout=timeout)

    async def ack_commit(self, logs: NewLogs, *, timeout: Duration | None = None) -> list[LogId]:
        """Acks and appends atomically. If already acked, appends nothing and returns no ids."""
        return await self._link.commit(on_claim(lib.RING_OP_ACK, self.token, timeout), logs)

    async def extend(self, time: Duration, *, timeout: Duration | None = None) -> None:
        """Keeps the claim open for at least `time` seconds from now. The minimum `time` is 0.1."""
        until = await self._link.extend(self.token, time, timeout)
        if self._until is not None:
            self._until = max(self._until, until)

    async def reclaim(
        self,
        *,
        delay: Duration | None = None,
        error: Failure | None = None,
        timeout: Duration | None = None,
    ) -> None:
        """Marks the claim as failed. Its records are delivered again.

        `delay` replaces the proc's backoff for this failure. `error` goes into the header
        "dead.error" if this was the record's last attempt.
        """
        await self._link.reclaim(self.token, delay, error, timeout)

    async def give_back(self, *, timeout: Duration | None = None) -> None:
        """Releases unprocessed records like `reclaim`, without counting a failure."""
        await self._link.perform(on_claim(lib.RING_OP_GIVE_BACK, self.token, timeout))


def split_records(data: bytes) -> tuple[bytes, list[tuple[LogId, bytes, bytes]]]:
    """Splits a claim or a page into its token or cursor, and each record's id, fields and body."""
    at = LENGTH.size + LENGTH.unpack_from(data)[0]
    head, records = data[LENGTH.size : at], []
    while at < len(data):
        ms, seq, size, fields_size = LOG_HEAD.unpack_from(data, at)
        fields = at + LOG_HEAD.size
        body = fields + fields_size
        at = body + size
        records.append((LogId(ms, seq), data[fields:body], data[body:at]))
    return head, records


def new_op(code: int, timeout: Duration | None, topic: bytes = b"", key: bytes = b"") -> Op:
    op = Op(code, timeout=to_nanos(timeout))
    op.view(op.c.partition, topic)
    op.view(op.c.key, key)
    return op


def finish_op(run: int, *outcome: Arg) -> Op:
    op = Op(lib.RING_OP_RUN_FINISH)
    op.c.target = run
    if outcome:
        op.args(*outcome)
    return op


def on_claim(code: int, token: str, timeout: Duration | None) -> Op:
    return new_op(code, timeout, key=to_token(token))


def claim_op(
    procs: list[Proc], flags: int, count: int, wait: Duration, timeout: Duration | None
) -> Op:
    op = new_op(lib.RING_OP_CLAIM, timeout)
    op.procs([proc._fields for proc in procs])
    op.c.more_flags = flags | lib.RING_WITH_HEADERS
    op.c.limit = to_count(count, "count", least=1)
    op.c.wait_ns = to_nanos_or_zero(wait, "wait")
    return op


def to_obtained(end: RawEvent) -> Answer:
    """Converts the completion event of a claim or a subscription, or raises its error."""
    if end.status not in (0, lib.RING_NOT_FOUND):
        raise error_of(end.status, end.data)
    return end.status, end.a, end.b, end.head + end.data, None


def ids_of(op: Op, answer: Answer, options: list[WriteOptions]) -> list[LogId]:
    """Parses the ids that a commit returned, given the write options of its records."""
    _, duplicate, is_scheduled, data, _ = answer
    if op.c.dedupe.len:  # the original commit may differ in its options and record count
        return to_ids(data, repeat(bool(is_scheduled)), duplicate)
    return to_ids(data, [one.is_scheduled for one in options])


def to_error_text(error: Failure) -> str:
    if isinstance(error, BaseException):
        error = ": ".join(islice(summaries(error), CAUSES_MAX))
    if not isinstance(error, str):
        raise TypeError(f"error: expected str or an exception, not {type(error).__name__}")
    return error[:ERROR_LENGTH_MAX]


def summaries(error: BaseException | None) -> Iterator[str]:
    """Yields the type and message of an exception, and of each explicit cause."""
    while error is not None:
        yield "".join(traceback.format_exception_only(error)).strip()
        error = error.__cause__


def to_proc_info(found: dict[str, Any]) -> ProcInfo:
    found["reclaim_timeout"] = to_seconds(found["reclaim_timeout_ms"])
    if backoff := found["backoff"]:
        found["backoff"] = Backoff(backoff["min_ms"] / 1000, backoff["max_ms"] / 1000)
    oldest = to_seconds(found["oldest_ms"])
    found["oldest_age"] = None if oldest is None else max(0.0, time.time() - oldest)
    found.setdefault("last_error", None)
    return ProcInfo(*(found[name] for name in ProcInfo.__slots__))


def to_seconds(ms: int | None) -> float | None:
    return None if ms is None else ms / 1000


# The layout of a claim's data, which ring_records() in ring.h also reads.
LENGTH: Final = struct.Struct("=Q")
LOG_HEAD: Final = struct.Struct("=QQQQ")
# A dead letter keeps the first 1 KiB of an error, so a longer text need not be sent.
ERROR_LENGTH_MAX: Final = 1024
CAUSES_MAX: Final = 8
# Seconds that one long poll for records waits.
LONG_WAIT: Final = 30
# Seconds for which a closing node tries to end its claims and subscriptions.
RELEASE_TIMEOUT: Final = 1
