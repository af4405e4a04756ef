"""Transactions. Reads and changes are buffered here and submitted as one list of steps."""

from __future__ import annotations

import inspect
import json
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any, Final, TypeAlias, TypeVar

from libring._errors import Conflict, NotInteger, OutOfBounds, Overflow, RingError, error_of
from libring._native.core import Calls
from libring._native.simulated import randomness
from libring._native.values import (
    NO_OPTIONS,
    Arg,
    Data,
    Duration,
    Moment,
    Op,
    Step,
    WriteOptions,
    to_bytes,
    to_count,
    to_expiry,
    to_nanos,
    to_new_expiry,
    to_text,
)
from libring._partition import Partition, Value
from libring._queue.jobs import Job, NewJob, to_family
from libring._queue.queues import Queue
from libring._results import unfinished_users
from libring._ring import lib
from libring._semaphore.leases import Lease, LeaseState
from libring._topic.records import (
    LogBody,
    LogId,
    to_ids,
    to_log_body,
    to_record_options,
    to_token,
)
from libring._topic.reporters import PoolReporter

if TYPE_CHECKING:
    from libring._node import Node

T = TypeVar("T")
Place: TypeAlias = tuple[bytes, bytes]
"""A partition and a key."""


class Decodable(bytes):
    """A value that a transaction has read. It is pickled and copied as plain `bytes`.

    Like a `Value`, it is true even if it is empty, so a condition tests whether the key exists.
    """

    __slots__ = ()

    def __bool__(self) -> bool:
        return True

    def __reduce__(self) -> tuple[type[bytes], tuple[bytes]]:
        return bytes, (bytes(self),)

    def text(self) -> str:
        """The value as UTF-8 text."""
        return self.decode()

    def json(self) -> Any:
        """The value as JSON."""
        return json.loads(self)


class Transaction:
    """An optimistic transaction on any partitions. It commits only if its reads are unchanged.

    Its reads see its own writes. It holds no locks before the commit, and dropping it aborts it.
    `async with` commits it unless the block raises.

    Reads are awaited, and may run concurrently. Changes and conditions are buffered until the
    commit. Any call after the commit, even a failed one, raises `Misuse`.
    """

    def __init__(self, node: Node, calls: Calls, timeout: Duration | None) -> None:
        self._node = node
        self._calls = calls
        self._timeout = timeout
        self._nanos = to_nanos(timeout)
        self._reads: dict[Place, Value | None] = {}  # the first value read for each key
        self._scans: list[Step] = []
        # Conditions, appends, jobs, acks, increments, expiries, and the changes before those two.
        self._stated: list[Step] = []
        self._incremented: set[Place] = set()
        self._ids: list[LogId] = []
        self._is_scheduled: list[bool] = []  # for each id that the commit will return
        self._changes: dict[Place, bytes | None] = {}
        self._expiries: dict[Place, WriteOptions] = {}  # for each change not yet in `_stated`
        self._leases: list[Lease] = []  # kept, since dropping a held lease warns
        self._reading = 0
        self._is_over = False
        self._is_lent = False  # whether `transact` owns this transaction and commits it

    async def __aenter__(self) -> Transaction:
        self._must_be_open()
        return self

    async def __aexit__(self, _: object, error: BaseException | None, __: object) -> None:
        if error is None and not self._is_over:
            await self.commit()
        self._is_over = True

    # With `Any`, a variable whose type is inferred from this result still accepts plain bytes.
    async def get(self, partition: str, key: Data) -> Decodable | Any | None:
        """The value of a key; None if there is no such key."""
        place = self._place(partition, key)
        if place in self._changes:
            own = self._changes[place]
            return None if own is None else Decodable(own)
        self._must_be_known([place])
        if place not in self._reads:
            with self._read(partition) as stored:
                self._reads.setdefault(place, await stored.get(place[1], timeout=self._timeout))
        found = self._reads[place]
        return None if found is None else Decodable(found.value)

    async def get_many(self, partition: str, keys: Iterable[Data]) -> list[Decodable | None]:
        """As `get`, for up to 4,096 keys of a partition in one call, in the order of `keys`."""
        self._must_be_open()
        if isinstance(keys, (str, bytes, bytearray, memoryview)) or not isinstance(keys, Iterable):
            raise TypeError(f"keys: expected a list, not {type(keys).__name__}")
        name = to_text(partition, "partition")
        places = [(name, to_bytes(key, "keys: a key")) for key in keys]
        self._must_be_known(places)
        own = {place: self._changes[place] for place in places if place in self._changes}
        if unread := [place for place in places if place not in own and place not in self._reads]:
            with self._read(partition) as stored:
                values = await stored.get_many([key for _, key in unread], timeout=self._timeout)
            for place, found in zip(unread, values, strict=True):
                self._reads.setdefault(place, found)

        def known(place: Place) -> Decodable | None:
            if place in own:
                return None if (value := own[place]) is None else Decodable(value)
            return None if (found := self._reads[place]) is None else Decodable(found.value)

        return [known(place) for place in places]

    async def scan(
        self,
        partition: str,
        *,
        prefix: Data | None = None,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        limit: int | None = None,
    ) -> list[tuple[bytes, bytes]]:
        """The keys of a range with their values, 4,096 at most.

        The transaction commits only if no key in the part of the range that was read has since been
        changed, added or deleted.
        """
        first, stop = to_range(prefix, start, end)
        name, _ = self._place(partition, first)

        def is_in_range(place: Place) -> bool:
            return place[0] == name and first <= place[1] and (not stop or place[1] < stop)

        self._must_be_known(filter(is_in_range, self._incremented))
        own = {place[1]: value for place, value in self._changes.items() if is_in_range(place)}
        read_limit = RANGE_KEYS_MAX + 1
        if limit is not None:
            removed = sum(value is None for value in own.values())
            read_limit = min(read_limit, to_count(limit, "limit", least=1) + removed)
        with self._read(partition) as stored:
            scan = stored.scan(
                start=first, end=stop, reverse=reverse, limit=read_limit, timeout=self._timeout
            )
            items = [item async for item in scan]
        if len(items) > RANGE_KEYS_MAX:
            text = f'scan of "{partition}": a transaction scans at most {RANGE_KEYS_MAX} keys'
            raise error_of(lib.RING_INVALID, text)
        if len(items) == read_limit:  # the limit was hit, so the scan stopped at the last key
            first, stop = (items[-1].key, stop) if reverse else (first, items[-1].key + b"\0")
        newest = max((item.revision for item in items), default=0)
        self._scans.append(Step(lib.RING_STEP_EXPECT_RANGE, name, first, stop, newest, len(items)))

        merged = {item.key: item.value for item in items} | own
        shown = ((key, value) for key, value in merged.items() if value is not None)
        return sorted(shown, reverse=reverse)[:limit]

    def put(
        self,
        partition: str,
        key: Data,
        value: Data,
        *,
        ttl: Duration | None = None,
        expires_at: Moment | None = None,
        while_up: bool = False,
        keep_ttl: bool = False,
    ) -> None:
        """Sets a key. The last change of a key wins. A TTL counts from the commit."""
        place = self._place(partition, key)
        expiry = to_expiry("put", ttl, expires_at, while_up, keep_ttl)
        self._changes[place] = to_bytes(value, "value")
        if not keep_ttl or place not in self._expiries:  # `keep_ttl` keeps an earlier put's expiry
            self._expiries[place] = expiry

    def delete(self, partition: str, key: Data) -> None:
        """Removes a key as part of the commit, if it exists."""
        place = self._place(partition, key)
        self._changes[place], self._expiries[place] = None, NO_OPTIONS

    def increment(
        self,
        partition: str,
        key: Data,
        by: int = 1,
        *,
        min: int | None = None,
        max: int | None = None,
        ttl: Duration | None = None,
        expires_at: Moment | None = None,
        while_up: bool = False,
    ) -> None:
        """Adds to a counter. The shard computes the sum, so concurrent increments do not conflict.

        The commit raises `OutOfBounds` if the sum is below `min` or above `max`. An expiry applies
        only if the increment creates the key, and needs format 11.
        """
        place, limits = self._place(partition, key), (-(2**63), 2**63 - 1)
        expiry = to_expiry("increment", ttl, expires_at, while_up, False)
        args = (
            Arg(lib.RING_ARG_AMOUNT, to_count(by, "by", *limits)),
            Arg(lib.RING_ARG_MIN, None if min is None else to_count(min, "min", *limits)),
            Arg(lib.RING_ARG_MAX, None if max is None else to_count(max, "max", *limits)),
        )
        self._add_after_change(Step(lib.RING_STEP_INCREMENT, *place, options=expiry, args=args))
        self._changes.pop(place, None)
        self._incremented.add(place)

    def expire(
        self,
        partition: str,
        key: Data,
        *,
        ttl: Duration | None = None,
        expires_at: Moment | None = None,
    ) -> None:
        """Changes only a key's expiry, after this transaction's earlier changes of the key.

        It does nothing if the key does not exist: to require it, read it or use `expect`. It needs
        format 12.
        """
        place, expiry = self._place(partition, key), to_new_expiry(ttl, expires_at)
        self._add_after_change(Step(lib.RING_STEP_EXPIRE, *place, options=expiry))

    def persist(self, partition: str, key: Data) -> None:
        """As `expire`, but removes the expiry."""
        self._add_after_change(Step(lib.RING_STEP_EXPIRE, *self._place(partition, key)))

    def expect(
        self, partition: str, key: Data, *, revision: int | None = None, value: Data | None = None
    ) -> None:
        """Requires the key to have this `revision` or `value` before the transaction's changes.

        Revision 0 means that the key must not exist.
        """
        step = Step(lib.RING_STEP_EXPECT, *self._place(partition, key))
        if revision is not None and value is None:
            step = step._replace(expect=to_count(revision, "revision"))
        elif value is not None and revision is None:
            step = step._replace(value=to_bytes(value, "value"), flags=lib.RING_IF_VALUE)
        else:
            raise TypeError("expect: give either `revision` or `value`")
        self._stated.append(step)

    def release(self, lease: Lease) -> None:
        """Releases a lease as part of the commit, which fails if the lease has ended."""
        if not isinstance(lease, Lease):
            raise TypeError(f"lease: expected a libring.Lease, not {type(lease).__name__}")
        self.release_as(lease.name, lease.holder, lease.token)
        self._leases.append(lease)

    def release_as(self, name: str, holder: Data, token: int) -> None:
        """As `release`, for a lease that was acquired with `Semaphore.acquire_as`."""
        self._add_lease(lib.RING_STEP_RELEASE, name, holder, token)

    def expect_held(self, lease: Lease) -> None:
        """Requires that a lease is still held at the commit. The holder keeps the lease."""
        if not isinstance(lease, Lease):
            raise TypeError(f"lease: expected a libring.Lease, not {type(lease).__name__}")
        self.expect_held_as(lease.name, lease.holder, lease.token)
        self._leases.append(lease)

    def expect_held_as(self, name: str, holder: Data, token: int) -> None:
        """As `expect_held`, for a lease that was acquired with `Semaphore.acquire_as`."""
        self._add_lease(lib.RING_STEP_EXPECT_HELD, name, holder, token)

    def append(
        self,
        topic: str,
        body: LogBody,
        *,
        headers: Mapping[str, Data] | None = None,
        delay: Duration | None = None,
        at: Moment | None = None,
    ) -> None:
        """Appends or schedules a record as part of the commit, which returns the ids."""
        self._must_be_open()
        step = Step(lib.RING_STEP_APPEND, to_text(topic, "topic"), b"", to_log_body(body))
        options = to_record_options(headers, delay, at)
        self._stated.append(step._replace(options=options))
        self._is_scheduled.append(options.is_scheduled)

    def add(
        self,
        queue: Queue[T],
        data: T,
        *,
        key: Data | None = None,
        priority: int | None = None,
        delay: Duration | None = None,
        at: Moment | None = None,
        headers: Mapping[str, Data] | None = None,
        ref: Data | None = None,
        children: Iterable[T | NewJob[T]] | None = None,
    ) -> None:
        """Adds a job as part of the commit, which returns its id. See `Queue.add`.

        The commit raises `NameTaken` if `ref` is taken.
        """
        self._must_be_open()
        if not isinstance(queue, Queue):
            raise TypeError(f"queue: expected a libring.Queue, not {type(queue).__name__}")
        job = NewJob(data, key=key, priority=priority, delay=delay, at=at, headers=headers)
        self._stated += map(queue._to_step, to_family(job, ref, children, queue._codec))
        self._is_scheduled.append(False)  # a delayed job has an ordinary id

    def ack(self, token: str | Job[Any]) -> None:
        """Completes a job, or acks a claim, with the commit, which fails if the claim has ended."""
        self._must_be_open()
        token = token.token if isinstance(token, Job) else token
        self._stated.append(Step(lib.RING_STEP_ACK, b"", to_token(token)))

    async def commit(self) -> list[LogId]:
        """Applies all changes atomically. The transaction ends whether or not this succeeds.

        Raises `Conflict` if a key differs from what was read or expected, and `NotHeld` if a lease
        has ended. Raises `Misuse` during a read, and inside `transact`.

        Returns the ids of the added jobs and records. After `OutcomeUnknown`, either all changes
        took effect or none did.
        """
        if self._is_lent:
            raise error_of(lib.RING_MISUSE, "`transact` commits its transaction itself")
        if (stale := await self._commit()) is not None:
            raise stale
        return self._ids

    def _place(self, partition: str, key: Data) -> Place:
        self._must_be_open()
        return to_text(partition, "partition"), to_bytes(key, "key")

    def _add_lease(self, kind: int, name: str, holder: Data, token: int) -> None:
        self._must_be_open()
        step = Step(kind, to_text(name, "name"), to_bytes(holder, "holder"))
        self._stated.append(step._replace(expect=to_count(token, "token", least=1)))

    def _add_after_change(self, step: Step) -> None:
        """Adds a step that acts on the result of its key's buffered change."""
        if (place := (step.partition, step.key)) in self._expiries:
            self._stated.append(self._change(place))
            del self._expiries[place]
        self._stated.append(step)

    def _change(self, place: Place) -> Step:
        if (value := self._changes[place]) is None:
            return Step(lib.RING_STEP_DELETE, *place)
        return Step(lib.RING_STEP_PUT, *place, value, options=self._expiries[place])

    def _must_be_known(self, places: Iterable[Place]) -> None:
        if any(place in self._incremented and place not in self._changes for place in places):
            text = (
                "a key cannot be read after its increment: the sum is not known before the commit"
            )
            raise error_of(lib.RING_INVALID, text)

    def _must_be_open(self) -> None:
        if self._is_over:
            raise error_of(lib.RING_MISUSE, "the transaction has ended: begin another")

    @contextmanager
    def _read(self, partition: str) -> Iterator[Partition]:
        self._reading += 1
        try:
            yield Partition(self._node, self._calls, partition)
        finally:
            self._reading -= 1

    async def _commit(self) -> Conflict | None:
        self._must_be_open()
        self._is_over = True
        if self._reading:  # writes that depend on the pending read would be lost
            text = "a read was not awaited before the commit; nothing changed"
            raise error_of(lib.RING_MISUSE, text)
        if reporter := PoolReporter.current:
            acked = [step.key for step in self._stated if step.kind == lib.RING_STEP_ACK]
            await reporter.stage(self._calls, acked, self._timeout)
        return await self._send(self._stated + [self._change(place) for place in self._expiries])

    async def _check_reads(self) -> Conflict | None:
        """Aborts the transaction and validates its reads. A single read is always consistent."""
        self._is_over = True
        if len(self._reads) + len(self._scans) > 1:
            with suppress(RingError):
                return await self._send([])
        return None

    async def _send(self, further: list[Step]) -> Conflict | None:
        """Commits the reads and `further`. Returns the error if a read was stale; raises others."""
        reads = [
            Step(lib.RING_STEP_EXPECT, *place, expect=0 if found is None else found.revision)
            for place, found in self._reads.items()
        ] + self._scans
        steps, leases = reads + further, list(self._released_by(further))
        op = Op(lib.RING_OP_TRANSACT, timeout=self._nanos)
        op.steps(steps)
        try:
            status, at, _, text, _ = await self._calls.perform(op)
            if status not in (0, lib.RING_CONFLICT):
                failure = error_of(status, text)
                if isinstance(failure, (OutOfBounds, NotInteger, Overflow)):
                    failure.partition, failure.key = steps[at].partition.decode(), steps[at].key
                raise failure
        except BaseException as error:
            # A commit that was cancelled or interrupted may have happened, too.
            if not isinstance(error, RingError) or error.outcome_unknown:
                for lease in leases:
                    lease.abandon()
            raise
        if not status:
            self._ids = to_ids(text, self._is_scheduled)
            for lease in leases:
                lease.forget()
            return None
        name = steps[at].partition.decode()
        if steps[at].kind in (lib.RING_STEP_RELEASE, lib.RING_STEP_EXPECT_HELD):
            cause = f'transaction: the lease of "{name}" had ended; nothing changed'
            raise error_of(lib.RING_NOT_HELD, cause)
        conflict = Conflict(text.decode(), code=status)
        conflict.partition, conflict.key = name, steps[at].key
        if at < len(reads):
            return conflict
        raise conflict

    def _released_by(self, steps: list[Step]) -> Iterator[LeaseState]:
        for step in steps:
            lease = self._node.core.leases.get(step.key)
            if step.kind == lib.RING_STEP_RELEASE and lease and lease.token == step.expect:
                yield lease


async def transact(
    node: Node,
    calls: Calls,
    work: Callable[[Transaction], Awaitable[T]],
    timeout: Duration | None,
    sleep: Callable[[float], Awaitable[None]],
) -> T:
    """Runs a function in a transaction and commits it. Retries if a read was stale."""
    begun, longest = time.monotonic(), PAUSE_FIRST
    while True:
        transaction = Transaction(node, calls, timeout)
        transaction._is_lent = True
        try:
            result = await work(transaction)
            check_ended(result, transaction)
        except Exception:
            # The error may result from reads of an inconsistent state.
            if (stale := await transaction._check_reads()) is None:
                raise
        else:
            if (stale := await transaction._commit()) is None:
                return result
        finally:
            transaction._is_over = True
        pause = randomness().uniform(0, longest)
        if time.monotonic() + pause >= begun + (to_nanos(timeout) / 1e9 or node.timeout):
            raise stale
        await sleep(pause)
        longest = min(PAUSE_MAX, longest * 2)


def check_work(work: object) -> None:
    if not callable(work):
        raise TypeError(f"work: expected a function, not {type(work).__name__}")
    if inspect.isgeneratorfunction(work) or inspect.isasyncgenfunction(work):
        raise TypeError("work: expected a function without `yield`; nothing changed")


def check_ended(result: object, transaction: object) -> None:
    """Rejects a result whose unfinished work uses the transaction.

    Committing the transaction now would omit that work's changes.
    """
    if unfinished := unfinished_users(result, transaction):
        for work in unfinished:
            if inspect.iscoroutine(work):
                work.close()
        raise TypeError(
            f"work: it returned an unfinished {type(unfinished[0]).__name__} that uses the"
            " transaction; await or iterate that before returning; nothing changed"
        )


def to_range(prefix: Data | None, start: Data, end: Data) -> tuple[bytes, bytes]:
    """Returns the start and the end of a range. An empty end means the end of the partition."""
    first, stop = to_bytes(start, "start"), to_bytes(end, "end")
    if prefix is None:
        return first, stop
    if first or stop:
        raise TypeError("prefix: cannot be combined with `start` or `end`")
    first = to_bytes(prefix, "prefix")
    stem = first.rstrip(b"\xff")
    return first, stem and stem[:-1] + bytes([stem[-1] + 1])


RANGE_KEYS_MAX: Final = 4096
# The first and the maximum exponential backoff after a conflict, in seconds.
PAUSE_FIRST: Final = 0.002
PAUSE_MAX: Final = 0.25
