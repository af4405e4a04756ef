"""Topics: appending (committing) records, reading them, retention, and a node's topic calls."""

from __future__ import annotations

import json
import time as clocks
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Literal, Self, TypeAlias, Unpack

from libring._errors import error_of
from libring._native.core import RawEvent
from libring._native.values import (
    Arg,
    Data,
    Duration,
    Moment,
    Op,
    ProcFields,
    to_bytes,
    to_count,
    to_flag,
    to_nanos,
    to_nanos_or_zero,
    to_text,
)
from libring._partition import Pages
from libring._ring import lib
from libring._topic.proc_options import ProcOptions, to_fields
from libring._topic.processors import Processor, to_topics
from libring._topic.procs import (
    LENGTH,
    Claim,
    Failure,
    Link,
    Proc,
    ProcInfo,
    ids_of,
    new_op,
    on_claim,
    to_proc_info,
    to_seconds,
)
from libring._topic.records import (
    Log,
    LogBody,
    LogId,
    NewLogs,
    Position,
    ScheduleId,
    to_log_body,
    to_position,
    to_record_options,
)
from libring._topic.runners import BatchHandler, new_pool
from libring._topic.subscriptions import Subscription
from libring._topic.work import CONCURRENCY_MAX, to_run_time

Exclusive: TypeAlias = bool | Literal["start", "end"]
"""True excludes the records at both bounds of a range; "start" or "end" excludes only one."""


@dataclass(frozen=True, slots=True)
class Retention:
    """A topic's retention rule. Times are in seconds."""

    age: float | None
    bytes: int | None
    count: int | None
    interval: float
    finished: bool = field(default=False, repr=False)
    """Whether the rule removes only finished records."""


@dataclass(frozen=True, slots=True)
class TopicInfo:
    """Statistics of a topic."""

    topic: str
    length: int
    """The number of stored records."""
    bytes: int
    last: LogId
    """The id of the last committed record, even if it has been removed."""
    retention: Retention | None
    """The rule that `Topic.retain` has set, if any."""
    scheduled: int | None = field(default=None, compare=False, repr=False)
    """The number of scheduled records, from `Node.topics(scheduled=True)`."""


@dataclass(frozen=True, slots=True)
class Schedule:
    """Statistics of the scheduled records of a topic. It is true if there are any."""

    records: int
    """The number of scheduled records."""
    next_due_ms: int | None
    """The earliest due time of any scheduled record, in milliseconds since 1970."""

    def __bool__(self) -> bool:
        return self.records > 0


class Scope:
    """Calls that apply to one topic or, on a node, to all topics."""

    _topic = b""

    def _link(self) -> Link:
        raise NotImplementedError

    async def procs(self, *, timeout: Duration | None = None) -> list[ProcInfo]:
        """The procs and subscriptions, ordered by topic and name."""
        return [to_proc_info(one) for one in await self._find(lib.RING_OP_PROCS, timeout)]

    async def gc(
        self,
        *,
        age: Duration | None = None,
        bytes: int | None = None,
        count: int | None = None,
        timeout: Duration | None = None,
    ) -> int:
        """Removes old records now and returns their number.

        A record is removed if it is at least `age` seconds old, or if it is outside the newest
        `bytes` bytes or the newest `count` records. Records that a proc has not acked are kept.
        """
        if age is None and bytes is None and count is None:
            raise TypeError("gc: give `age`, `bytes` or `count`; age=0 removes all acked records")
        op = limited(new_op(lib.RING_OP_GC, timeout, self._topic), age, bytes, count)
        return (await self._link().perform(op))[1]

    async def _find(self, code: int, timeout: Duration | None, key: bytes = b"") -> Any:
        return json.loads((await self._link().perform(new_op(code, timeout, self._topic, key)))[3])


class Topic(Scope):
    """An ordered, replicated sequence of records. Its first commit creates it."""

    def __init__(self, link: Link, name: str) -> None:
        self._to = link
        self._topic = to_text(name, "name")
        self.name = name

    def __repr__(self) -> str:
        return f"<libring.Topic {self.name!r}>"

    async def commit(
        self,
        body: LogBody,
        *,
        headers: Mapping[str, Data] | None = None,
        delay: Duration | None = None,
        at: Moment | None = None,
        dedupe: Data | None = None,
        dedupe_window: Duration | None = None,
        timeout: Duration | None = None,
    ) -> LogId:
        """Appends one record. One node's commits to a topic are applied in call order.

        With `delay` or `at` the record is appended when it is due, and the result is a
        `ScheduleId`. The topic remembers the `dedupe` key for `dedupe_window` seconds, 600 by
        default. During that time, another commit with the same key adds nothing and returns the
        original id, with `duplicate` set.

        After `OutcomeUnknown`, a retry may append the record twice, unless it has `dedupe`.
        """
        op = commit_op(self._topic, dedupe, dedupe_window, timeout)
        op.view(op.c.value, to_log_body(body))
        op.write_options(options := [to_record_options(headers, delay, at)])
        return ids_of(op, await self._to.perform(op), options)[0]

    async def commit_all(
        self,
        bodies: Iterable[LogBody],
        *,
        headers: Mapping[str, Data] | None = None,
        delay: Duration | None = None,
        at: Moment | None = None,
        dedupe: Data | None = None,
        dedupe_window: Duration | None = None,
        timeout: Duration | None = None,
    ) -> list[LogId]:
        """Appends records atomically and contiguously. The options of `commit` apply to all."""
        if isinstance(bodies, (str, bytes, bytearray, memoryview, Mapping)):
            raise TypeError(f"bodies: expected a list, not {type(bodies).__name__}")
        op = commit_op(b"", dedupe, dedupe_window, timeout)
        options = to_record_options(headers, delay, at)
        return await self._to.append(op, [(self._topic, to_log_body(it), options) for it in bodies])

    async def cancel(
        self, id: LogId | str, *, free_key: bool = False, timeout: Duration | None = None
    ) -> bool:
        """Removes a scheduled record, given its `ScheduleId` or the text of that id.

        Returns True if the record will never be appended, and False if it is not scheduled.
        `free_key` also frees the `dedupe` key with which the record was committed.
        """
        if not isinstance(id, (ScheduleId, str)):
            raise TypeError(f"id: expected a ScheduleId or str, not {type(id).__name__}")
        op = new_op(lib.RING_OP_UNSCHEDULE, timeout, self._topic, to_text(str(id), "id"))
        op.args(Arg(lib.RING_ARG_FREE_KEY, to_flag(free_key, "free_key")))
        return (await self._to.perform(op))[1] == 1

    async def scheduled(self, *, timeout: Duration | None = None) -> Schedule:
        """Returns the number of scheduled records, and their earliest due time."""
        op = new_op(lib.RING_OP_SCHEDULED, timeout, self._topic)
        _, records, due, _, _ = await self._to.perform(op)
        return Schedule(records, due if records else None)

    async def replay(
        self, *, to: str | None = None, proc: str | None = None, timeout: Duration | None = None
    ) -> int:
        """Moves the dead letters in this topic back to their topics, or to `to`, exactly once.

        Returns the number of records moved. Every proc of the destination topic receives them.
        `timeout` applies to each batch. After an error or a cancellation some records may have
        moved: repeat the call. `proc` selects the letters of one proc.
        """
        target = b"" if to is None else to_text(to, "to")
        op = new_op(lib.RING_OP_REPLAY, timeout, self._topic, target)
        op.args(Arg(lib.RING_ARG_PROC, None if proc is None else to_text(proc, "proc")))
        return (await self._to.perform(op))[1]

    async def delete(self, *, force: bool = False, timeout: Duration | None = None) -> None:
        """Removes the topic with its records, schedule, deduplication keys and retention rule.

        Raises `InUse` if the topic has procs or subscriptions. With `force`, those are destroyed
        first, and the call is not atomic.
        """
        op = new_op(lib.RING_OP_TOPIC_DELETE, timeout, self._topic)
        op.c.flags = lib.RING_FORCE if to_flag(force, "force") else 0
        await self._to.perform(op)

    def range(
        self,
        start: Position | None = None,
        end: Position | None = None,
        *,
        limit: int | None = None,
        exclusive: Exclusive = False,
        timeout: Duration | None = None,
    ) -> Logs:
        """Yields the records between two positions, oldest first.

        `start` is the older bound. Both bounds are inclusive, unless `exclusive` is True or names
        one. Raises `Collected` if records are removed before the iteration reaches them.
        """
        if exclusive not in SKIPS:
            raise ValueError(f'exclusive: expected True, "start" or "end", not {exclusive!r}')
        op = new_op(lib.RING_OP_RANGE, timeout, self._topic, to_position(start, "start"))
        op.view(op.c.value, to_position(end, "end"))
        op.c.more_flags = SKIPS[exclusive]
        return Logs(self._to, op, limit)

    def revrange(
        self,
        start: Position | None = None,
        end: Position | None = None,
        *,
        limit: int | None = None,
        exclusive: Exclusive = False,
        timeout: Duration | None = None,
    ) -> Logs:
        """Yields the same records as `range` with the same bounds, newest first."""
        logs = self.range(start, end, limit=limit, exclusive=exclusive, timeout=timeout)
        logs._op.c.flags = lib.RING_REVERSE
        return logs

    def tail(
        self, offset: Position = ">", *, limit: int | None = None, timeout: Duration | None = None
    ) -> Logs:
        """Yields records from an offset on, and waits for more. Does not delay retention."""
        op = new_op(lib.RING_OP_TAIL, timeout, self._topic, to_position(offset, "offset"))
        logs = Logs(self._to, op, limit)
        logs._begin()
        return logs

    async def length(self, *, timeout: Duration | None = None) -> int:
        """Returns the number of stored records."""
        return (await self.info(timeout=timeout)).length

    async def info(self, *, timeout: Duration | None = None) -> TopicInfo:
        """Returns length, size, last id and retention. Raises `NoTopic` before the first commit."""
        return to_topic_info(await self._find(lib.RING_OP_TOPICS, timeout))

    async def retain(
        self,
        *,
        age: Duration | None = None,
        bytes: int | None = None,
        count: int | None = None,
        interval: Duration = 30,
        finished: bool = False,
        timeout: Duration | None = None,
    ) -> None:
        """Makes the cluster run `gc` periodically. A call without limits clears the rule.

        With `finished`, the rule removes nothing while the topic has no proc.
        """
        op = limited(new_op(lib.RING_OP_RETAIN, timeout, self._topic), age, bytes, count)
        op.c.wait_ns = to_nanos(interval, "interval")
        op.args(Arg(lib.RING_ARG_FINISHED, to_flag(finished, "finished")))
        await self._to.perform(op)

    def proc(self, name: str, **options: Unpack[ProcOptions]) -> Proc:
        """Returns a handle to a proc of this topic. `claim` creates the proc if needed.

        The keywords are those of `libring.ProcOptions`.
        """
        return Proc(self._to, self.name, name, options)

    def existing_proc(self, name: str) -> Proc:
        """Returns a handle to an existing proc of this topic. Claims do not create it."""
        return Proc(self._to, self.name, name, None)

    def subscribe(self, *, count: int = 1, **options: Unpack[ProcOptions]) -> Subscription:
        """Yields claims: batches of up to `count` records, each of which the caller must ack.

        The other keywords are those of `libring.ProcOptions` for a serial proc.
        """
        return Subscription(self._to, self.name, count, options)

    def _link(self) -> Link:
        return self._to


class Logs(Pages):
    """A range or a tail: an iterator over `Log`s, fetched page by page.

    `async with` waits until a tail's offset is resolved to a position, and closes the iterator on
    exit. Also exported as `Records`.
    """

    def __init__(self, link: Link, op: Op, limit: int | None) -> None:
        super().__init__(link.calls, op, link.node)
        self._link = link
        op.c.more_flags |= lib.RING_WITH_HEADERS
        op.c.limit = 0 if limit is None else to_count(limit, "limit", least=1)
        self._stands = op.c.op == lib.RING_OP_RANGE

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Log:
        while (event := await self._take()) is not None:
            if (log := to_log(self._link, event)) is not None:
                return log
        raise StopAsyncIteration

    async def __aenter__(self) -> Self:
        if not self._stands:
            await self._take()
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    async def _take(self) -> RawEvent | None:
        event = await self._next()
        self._stands = True
        if event is not None and event.kind == lib.RING_EV_DONE:
            self._end()
            if event.status:
                raise error_of(event.status, event.data)
        return event


def to_log(link: Link, event: RawEvent) -> Log | None:
    """The record in an event of a range or a tail, if it has one."""
    if event.kind == lib.RING_EV_LOG:
        return Log(LogId(event.a, event.b), event.head + event.data)
    if event.kind == lib.RING_EV_RECORD:
        data = event.head + event.data
        at = LENGTH.size + LENGTH.unpack_from(data)[0]
        return link.to_log(LogId(event.a, event.b), data[LENGTH.size : at], data[at:])
    return None


class Topics(Scope):
    """The calls of a node that concern topics and procs."""

    def topic(self, name: str) -> Topic:
        """A topic. A name that begins with "{partition}" lives in the shard of that partition."""
        return Topic(self._link(), name)

    async def commit(self, logs: NewLogs, *, timeout: Duration | None = None) -> list[LogId]:
        """Appends records to any topics atomically. Each is `(topic, body)` or a `NewRecord`."""
        return await self._link().commit(new_op(lib.RING_OP_COMMIT, timeout), logs)

    async def topics(
        self, *, scheduled: bool = False, timeout: Duration | None = None
    ) -> list[TopicInfo]:
        """All topics, by name. `scheduled` adds those that have only scheduled records."""
        op = new_op(lib.RING_OP_TOPICS, timeout)
        op.args(Arg(lib.RING_ARG_SCHEDULED, to_flag(scheduled, "scheduled")))
        return [to_topic_info(one) for one in json.loads((await self._link().perform(op))[3])]

    async def find_proc(self, name: str, *, timeout: Duration | None = None) -> Proc:
        """Finds the proc with this name, in any topic. Raises `NoProc` if there is none."""
        found = await self._find(lib.RING_OP_PROC_INSPECT, timeout, to_text(name, "name"))
        return Proc(self._link(), found["topic"], name, None)

    async def available(
        self,
        procs: Iterable[Proc],
        count: int = 1,
        *,
        wait: Duration = 0,
        timeout: Duration | None = None,
    ) -> Claim | None:
        """As `Proc.claim`, from any of these procs, rotating among those that have records."""
        listed = list(procs)
        if not all(isinstance(proc, Proc) for proc in listed):
            raise TypeError("procs: expected a list of `Proc`s")
        return await self._link().claim(listed, lib.RING_SKIP_DISABLED, count, wait, timeout)

    async def ack(self, token: str, *, timeout: Duration | None = None) -> None:
        """As `Claim.ack`, by token."""
        await self.ack_commit(token, (), timeout=timeout)

    async def ack_commit(
        self, token: str, logs: NewLogs, *, timeout: Duration | None = None
    ) -> list[LogId]:
        """As `Claim.ack_commit`, by token."""
        return await self._link().commit(on_claim(lib.RING_OP_ACK, token, timeout), logs)

    async def extend(self, token: str, time: Duration, *, timeout: Duration | None = None) -> float:
        """As `Claim.extend`, by token. Returns the seconds for which the claim stays open."""
        return max(0.0, await self._link().extend(token, time, timeout) - clocks.monotonic())

    async def reclaim(
        self,
        token: str,
        *,
        delay: Duration | None = None,
        error: Failure | None = None,
        timeout: Duration | None = None,
    ) -> None:
        """As `Claim.reclaim`, by token."""
        await self._link().reclaim(token, delay, error, timeout)

    async def give_back(self, token: str, *, timeout: Duration | None = None) -> None:
        """As `Claim.give_back`, by token."""
        await self._link().perform(on_claim(lib.RING_OP_GIVE_BACK, token, timeout))

    async def wait_for_procs(
        self, names: str | Iterable[str] = (), *, timeout: Duration | None = None
    ) -> None:
        """Waits until these procs, by default all, have acked the last records of their topics.

        Raises `Disabled` if a disabled proc has unfinished records, and `NoProc` for a name of no
        proc, processor or queue. Without `timeout` the wait has no limit.
        """
        op = new_op(lib.RING_OP_WAIT_FOR_PROCS, timeout)
        listed = [names] if isinstance(names, str) else names
        op.procs([ProcFields(b"", to_text(name, "names")) for name in listed])
        await self._link().perform(op)

    def processor(
        self,
        name: str,
        handler: BatchHandler,
        *,
        source: str | Iterable[str],
        to: str | Iterable[str] = (),
        count: int = 1,
        concurrency: int | None = None,
        max_run_time: Duration | Literal["never"] | None = None,
        processes: bool = False,
        restart_after: int | None = None,
        **options: Unpack[ProcOptions],
    ) -> Processor:
        """Runs `handler` on the records of `source`, and commits its output to `to` with the ack.

        If there are several sources, each gets a proc "{name}__{topic}". A *run* is one call of the
        handler. Without `shared`, each proc has one run at a time. At most `concurrency` runs are
        active at once; with `shared` the default is 16. A run's claim is extended for up to
        `max_run_time` seconds, after which the run fails. With `shared`, `max_run_time` defaults to
        an hour. Without `shared`, claims are not extended by default.

        With `processes` the runs use a pool of processes, each replaced after `restart_after` runs.
        An existing proc takes the given options and keeps its other options. `max_run_time` may be
        `math.inf` or "never".

        The handler receives a `libring.Batch`. It returns None, a body or a `list` of bodies, or
        yields bodies. A returned generator, `map`, coroutine or future is completed before the ack,
        even inside collections. `libring.Retry` replaces the backoff. An ack that arrives after its
        claim has ended is logged as a warning.
        """
        node = self._link().node
        link = Link(node, node.core)
        sources, outputs = to_topics(source, "source"), to_topics(to, "to")
        to_text(name, "name")
        if not sources:
            raise ValueError("source: expected at least one topic")
        pool = new_pool(handler, bool(outputs), processes, restart_after)
        is_shared = to_flag(options.get("shared", False), "shared")
        if concurrency is not None:
            to_count(concurrency, "concurrency", 1, CONCURRENCY_MAX if is_shared else 2**64 - 1)
        first, *others = (topic.encode() for topic in sources)
        op = new_op(lib.RING_OP_WORK, None)
        op.procs([to_fields(first, name.encode(), options)])
        op.c.limit = to_count(count, "count", least=1)
        op.args(
            Arg(lib.RING_ARG_CONCURRENCY, concurrency and min(concurrency, 2**63 - 1)),
            Arg(lib.RING_ARG_MAX_RUN_TIME, to_run_time(max_run_time)),
            Arg(lib.RING_ARG_WAIT_FOR_CANCELLED, int(bool(processes))),
            *(Arg(lib.RING_ARG_FROM, topic) for topic in others),
            *(Arg(lib.RING_ARG_TO, topic.encode()) for topic in outputs),
        )
        return Processor(link, op, sources, options, pool)


def commit_op(
    topic: bytes, dedupe: Data | None, window: Duration | None, timeout: Duration | None
) -> Op:
    op = new_op(lib.RING_OP_COMMIT, timeout, topic)
    set_dedupe(op, dedupe, window)
    if dedupe is not None:
        op.args(Arg(lib.RING_ARG_CANCELLED, 1))
    return op


def set_dedupe(op: Op, dedupe: Data | None, window: Duration | None) -> None:
    if dedupe is not None:
        key = to_bytes(dedupe, "dedupe")
        if not 1 <= len(key) <= 255:
            raise ValueError(f"dedupe: {len(key)} bytes; 1 to 255 are allowed")
        op.view(op.c.dedupe, key)
        op.c.dedupe_window_ns = to_nanos(window, "dedupe_window")
    elif window is not None:
        raise TypeError("dedupe_window: only with `dedupe`")


def limited(op: Op, age: Duration | None, size: int | None, count: int | None) -> Op:
    """Sets the limits that select the records to remove."""
    if age is not None:
        op.c.more_flags |= lib.RING_BY_AGE
        op.c.age_ns = to_nanos_or_zero(age, "age")
    if size is not None:
        op.c.more_flags |= lib.RING_BY_BYTES
        op.c.max_bytes = to_count(size, "bytes")
    if count is not None:
        op.c.more_flags |= lib.RING_BY_COUNT
        op.c.limit = to_count(count, "count")
    return op


def to_topic_info(found: dict[str, Any]) -> TopicInfo:
    retention = None
    if rule := found["retention"]:
        age, interval = to_seconds(rule["age_ms"]), rule["interval_ms"] / 1000
        retention = Retention(age, rule["bytes"], rule["count"], interval, "finished" in rule)
    last = LogId(*map(int, found["last"].split("-")))
    sizes = found["length"], found["bytes"]
    return TopicInfo(found["topic"], *sizes, last, retention, found.get("scheduled"))


SKIPS: Final = {
    False: 0,
    "start": lib.RING_SKIP_START,
    "end": lib.RING_SKIP_END,
    True: lib.RING_SKIP_START | lib.RING_SKIP_END,
}
