"""Job queues, and a node's calls that concern them."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from datetime import UTC, tzinfo
from itertools import repeat
from typing import Any, Generic, Literal, Self, TypeVar, Unpack, overload

from libring._native.values import (
    Arg,
    Data,
    Duration,
    Moment,
    Op,
    Step,
    to_flag,
    to_text,
)
from libring._queue.jobs import (
    JSON,
    Child,
    Codec,
    Details,
    Job,
    JobInfo,
    JobState,
    NewJob,
    Parts,
    encode,
    to_batch,
    to_family,
    to_key,
    to_number,
    to_placement,
)
from libring._queue.settings import (
    KeySettings,
    QueueSettings,
    to_duration,
    to_key_args,
    to_queue_args,
)
from libring._queue.status import (
    KeyStatus,
    QueueStatus,
    ScheduleStatus,
    to_key_status,
    to_queue_status,
    to_schedule_status,
)
from libring._queue.taken import TakenJob
from libring._queue.takes import QueueList, check_list, take
from libring._queue.workers import OnError, Worker
from libring._ring import lib
from libring._topic.procs import Link, new_op, split_records
from libring._topic.records import LogId, to_ids
from libring._topic.runners import new_pool
from libring._topic.topics import set_dedupe
from libring._topic.work import to_run_time

T = TypeVar("T")


class Queue(Generic[T]):
    """A queue of jobs with payloads of type `T`.

    The first call that adds a job, sets an option or starts a worker creates the queue. A read of a
    missing queue is empty. A call on one job takes either its id or its `ref`. An id is a
    `RecordId` or its text.
    """

    def __init__(self, link: Link, name: str, proc: str | None, codec: Codec[T]) -> None:
        if not all(callable(getattr(codec, method, None)) for method in Codec._fields):
            raise TypeError(f"codec: expected libring.Codec(encode, decode), not {codec!r}")
        self._link = link
        self._name = to_text(name, "name")
        self._proc_name = b"" if proc is None else to_text(proc, "proc")
        self._proc = Arg(lib.RING_ARG_PROC, self._proc_name or None)
        self._codec = codec
        self.name = name

    def __repr__(self) -> str:
        return f"<libring.Queue {self.name!r}>"

    # Jobs

    async def add(
        self,
        data: T,
        *,
        key: Data | None = None,
        priority: int | None = None,
        delay: Duration | None = None,
        at: Moment | None = None,
        headers: Mapping[str, Data] | None = None,
        ref: Data | None = None,
        children: Iterable[T | NewJob[T]] | None = None,
        dedupe: Data | None = None,
        dedupe_window: Duration | None = None,
        timeout: Duration | None = None,
    ) -> LogId:
        """Adds a job, and returns its id. One node's additions apply in call order.

        By default the jobs of one `key` run one at a time, in order. `priority` is from -5 to 5,
        and higher runs first. `dedupe` and `dedupe_window` work as in `Topic.commit`.

        `ref` is a name of 1 to 255 bytes, unique among the queue's unfinished and kept jobs. If it
        is taken, the call returns the earlier job's id as a duplicate. It needs `keep_completed`.

        Up to 999 `children`, each a payload or a `NewJob`, are added with the job. It stays delayed
        until all of them have ended, in any way.

        `delay` or `at` sets when the job is due. The id has the attribute `duplicate`. After
        `OutcomeUnknown`, a retry may add the job twice, unless it has `dedupe` or `ref`.
        """
        job = NewJob(data, key=key, priority=priority, delay=delay, at=at, headers=headers)
        family = to_family(job, ref, children, self._codec)
        return (await self._add(family, dedupe, dedupe_window, timeout))[0]

    async def add_many(
        self,
        jobs: Iterable[T | NewJob[T]],
        *,
        dedupe: Data | None = None,
        dedupe_window: Duration | None = None,
        timeout: Duration | None = None,
    ) -> list[LogId]:
        """Adds up to 1,000 jobs atomically. Each is a payload, or a `NewJob` with options.

        Returns their ids in order. `dedupe` applies to the whole call.
        """
        return await self._add(to_batch(jobs, "jobs", self._codec), dedupe, dedupe_window, timeout)

    def work(
        self,
        handler: Callable[[Job[T]], object],
        *,
        concurrency: int | None = None,
        max_run_time: Duration | Literal["never"] | None = None,
        on_error: OnError | None = None,
        processes: bool = False,
        restart_after: int | None = None,
        bridge: bool = False,
    ) -> Worker:
        """Runs `handler` on the queue's jobs, 16 at once by default.

        A job is completed when its handler returns. An exception is a failed attempt, and so is a
        handler that outlasts `max_run_time`, an hour by default. `libring.Retry`,
        `libring.Postpone` and `libring.PermanentError` choose what follows. A job runs at least
        once, so make the handler idempotent.

        An `async def` runs in a task, and a plain function on a thread. With `processes` both run
        in a pool of processes, each replaced after `restart_after` jobs.

        `on_error(error, job)` replaces the log output for failed attempts. It may be an
        `async def`. It runs on the event loop, so it must not block.

        `bridge` is for a handler that passes its job on to another scheduler, and waits for it. No
        job then runs alone, and an outage cancels no handler.
        """
        if on_error is not None and not callable(on_error):
            raise TypeError(f"on_error: expected a function, not {type(on_error).__name__}")
        most = None if concurrency is None else to_number(concurrency, "concurrency")
        args = (
            Arg(lib.RING_ARG_CONCURRENCY, most),
            Arg(lib.RING_ARG_MAX_RUN_TIME, to_run_time(max_run_time)),
            Arg(lib.RING_ARG_WAIT_FOR_CANCELLED, to_flag(processes, "processes")),
            Arg(lib.RING_ARG_BRIDGE, to_flag(bridge, "bridge")),
        )
        op, node = self._new(lib.RING_OP_QUEUE_WORK, None, b"", *args), self._link.node
        pool = new_pool(handler, False, processes, restart_after)
        return Worker(Link(node, node.core), op, pool, self.name, self._codec, on_error)

    async def get(
        self,
        id: LogId | str | None = None,
        *,
        ref: Data | None = None,
        timeout: Duration | None = None,
    ) -> JobInfo[T] | None:
        """Returns a job, or None if it is unknown, removed or no longer kept."""
        op = self._new(lib.RING_OP_JOB_GET, timeout, *to_target(id, ref))
        return await anext(Listing(self._link, op, self._to_job), None)

    async def wait(
        self,
        id: LogId | str | None = None,
        *,
        ref: Data | None = None,
        timeout: Duration | None = None,
    ) -> JobInfo[T] | None:
        """Returns a job once it is completed or dead, or None once it is unknown or removed.

        The queue needs `keep_completed`. Without `timeout` the wait has no limit.
        """
        op = self._new(lib.RING_OP_JOB_WAIT, timeout, *to_target(id, ref))
        return await anext(Listing(self._link, op, self._to_job), None)

    def children(
        self,
        id: LogId | str | None = None,
        *,
        ref: Data | None = None,
        timeout: Duration | None = None,
    ) -> Listing[Child]:
        """Yields a job's children in order. Raises `Interrupted` if it is removed meanwhile."""
        op = self._new(lib.RING_OP_JOB_CHILDREN, timeout, *to_target(id, ref))
        return Listing(self._link, op, lambda id, details, _: details.to_child(id), op.c.value)

    def jobs(
        self,
        *,
        state: JobState | None = None,
        key: Data | None = None,
        timeout: Duration | None = None,
    ) -> Listing[JobInfo[T]]:
        """Yields the jobs, or those in one state or with one key."""
        args = (
            Arg(lib.RING_ARG_STATE, None if state is None else to_text(state, "state")),
            Arg(lib.RING_ARG_KEY, None if key is None else to_key(key)),
        )
        op = self._new(lib.RING_OP_JOB_LIST, timeout, b"", *args)
        return Listing(self._link, op, self._to_job)

    async def retry(
        self,
        id: LogId | str | None = None,
        *,
        ref: Data | None = None,
        timeout: Duration | None = None,
    ) -> bool:
        """Makes a delayed or retrying job due now, or restarts a dead one with no attempts.

        Returns False for any other job, for a cancelled job, for a blocked parent,
        and for a child whose parent is waiting, running, retrying or cancelled.
        """
        return await self._perform(lib.RING_OP_JOB_RETRY, timeout, *to_target(id, ref)) == 1

    async def retry_dead(self, *, timeout: Duration | None = None) -> int:
        """Retries the jobs that are dead when the call begins, and returns their number."""
        return await self._perform(lib.RING_OP_JOB_RETRY_DEAD, timeout)

    async def remove(
        self,
        id: LogId | str | None = None,
        *,
        ref: Data | None = None,
        timeout: Duration | None = None,
    ) -> bool:
        """Removes a job. After True it never starts again. Raises `Running` for a running job."""
        return await self._perform(lib.RING_OP_JOB_REMOVE, timeout, *to_target(id, ref)) == 1

    async def cancel(
        self,
        id: LogId | str | None = None,
        *,
        ref: Data | None = None,
        timeout: Duration | None = None,
    ) -> bool:
        """Cancels a job and its unfinished children. Returns False if it has ended otherwise.

        After True no worker claims the job again, it never completes, and no transaction that acks
        it commits. It becomes dead; a running handler is first cancelled, within 5 s.
        """
        return await self._perform(lib.RING_OP_JOB_CANCEL, timeout, *to_target(id, ref)) == 1

    # The queue

    async def configure(
        self, *, timeout: Duration | None = None, **settings: Unpack[QueueSettings]
    ) -> None:
        """Changes the given options for all workers, and keeps the other options.

        The keywords are those of `libring.QueueSettings`.
        """
        await self._perform(lib.RING_OP_QUEUE_CONFIGURE, timeout, b"", *to_queue_args(settings))

    async def status(self, *, timeout: Duration | None = None) -> QueueStatus | None:
        """Returns the queue's options and counts, or None if it does not exist."""
        answer = await self._link.perform(self._new(lib.RING_OP_QUEUE_STATUS, timeout))
        return to_queue_status(found) if (found := json.loads(answer[3])) else None

    async def pause(self, *, timeout: Duration | None = None) -> None:
        """Stops new starts. Running jobs finish, and jobs can still be added."""
        await self._perform(lib.RING_OP_QUEUE_PAUSE, timeout)

    async def resume(self, *, timeout: Duration | None = None) -> None:
        """Ends a pause."""
        await self._perform(lib.RING_OP_QUEUE_RESUME, timeout)

    async def clear(self, *, timeout: Duration | None = None) -> None:
        """Removes all jobs, and cancels those that are running. Options and schedules stay."""
        await self._perform(lib.RING_OP_QUEUE_CLEAR, timeout)

    async def wait_until_done(self, *, timeout: Duration | None = None) -> None:
        """Waits until no job is due, waiting, running or retrying.

        A queue to which nothing has been added is done. Without `timeout` the wait has no limit.
        """
        await self._perform(lib.RING_OP_QUEUE_WAIT, timeout)

    async def destroy(self, *, timeout: Duration | None = None) -> bool:
        """Removes the queue with its jobs, options and schedules. Returns whether it existed.

        Its workers end with `NoProc`. Its topic is removed too, unless that has another proc.
        """
        return await self._perform(lib.RING_OP_QUEUE_DESTROY, timeout) == 1

    # Keys

    def key(self, key: Data) -> QueueKey:
        """Returns a handle to one key."""
        return QueueKey(self, key)

    def keys(self, *, timeout: Duration | None = None) -> Listing[KeyStatus]:
        """Yields the keys that have waiting, running or retrying jobs, overrides, or a pause."""
        op = self._new(lib.RING_OP_QUEUE_KEYS, timeout)
        return Listing(self._link, op, lambda _, details, __: to_key_status(details))

    # Schedules

    async def schedule(
        self,
        name: str,
        data: T,
        *,
        cron: str | None = None,
        time_zone: str | tzinfo | None = None,
        every: Duration | None = None,
        key: Data | None = None,
        priority: int | None = None,
        overlap: bool = False,
        timeout: Duration | None = None,
    ) -> None:
        """Creates or replaces a schedule, which adds a job with `data` at each occurrence.

        Give either `cron`, which is in UTC without a `time_zone`, or `every`. An unchanged rule
        keeps its next occurrence, so every process may make this call when it starts. Without
        `overlap`, an occurrence adds nothing while the schedule's last job is unfinished.

        `time_zone` is a name or a `ZoneInfo`. `every` is at least 1 s.
        """
        zone = None if time_zone is None else to_text(_zone_name(time_zone), "time_zone")
        args = (
            Arg(lib.RING_ARG_CRON, None if cron is None else to_text(cron, "cron", most=4096)),
            Arg(lib.RING_ARG_TIME_ZONE, zone),
            Arg(lib.RING_ARG_EVERY, None if every is None else to_duration(every, "every")),
            Arg(lib.RING_ARG_OVERLAP, to_flag(overlap, "overlap")),
            *to_placement(key, priority),
        )
        op = self._new(lib.RING_OP_SCHEDULE_SET, timeout, to_text(name, "name"), *args)
        op.view(op.c.value, encode(self._codec, data))
        await self._link.perform(op)

    async def unschedule(self, name: str, *, timeout: Duration | None = None) -> bool:
        """Removes a schedule, but not the jobs that it has added. Returns whether it existed."""
        return await self._perform(lib.RING_OP_SCHEDULE_REMOVE, timeout, to_text(name, "name")) == 1

    async def schedules(self, *, timeout: Duration | None = None) -> list[ScheduleStatus[T]]:
        """The queue's schedules, by name."""
        answer = await self._link.perform(self._new(lib.RING_OP_SCHEDULE_LIST, timeout))
        _, records = split_records(answer[3])
        return [to_schedule_status(Details(it), payload, self._codec) for _, it, payload in records]

    # Internals

    async def _add(
        self,
        jobs: list[Parts],
        dedupe: Data | None,
        window: Duration | None,
        timeout: Duration | None,
    ) -> list[LogId]:
        records, args = [], []
        for at, (payload, options, own_args) in enumerate(jobs):
            records.append((b"", payload, options))
            args += [arg._replace(step=at) for arg in own_args if arg.value is not None]
        op = self._new(lib.RING_OP_JOB_ADD, timeout, b"", *args)
        set_dedupe(op, dedupe, window)
        if not records:
            return []
        op.logs(records)
        _, duplicate, _, ids, _ = await self._link.perform(op)
        return to_ids(ids, repeat(False), duplicate)

    def _to_step(self, job: Parts) -> Step:
        payload, options, args = job
        step = Step(lib.RING_STEP_ADD, self._name, b"", payload)
        return step._replace(options=options, args=(self._proc, *args))

    def _to_job(self, id: LogId, details: Details, payload: bytes) -> JobInfo[T]:
        return details.to_info(id, payload, self._codec)

    def _new(self, code: int, timeout: Duration | None, key: bytes = b"", *args: Arg) -> Op:
        op = new_op(code, timeout, self._name, key)
        op.args(self._proc, *args)
        return op

    async def _perform(
        self, code: int, timeout: Duration | None, key: bytes = b"", *args: Arg
    ) -> int:
        return (await self._link.perform(self._new(code, timeout, key, *args)))[1]


class QueueKey:
    """One key of a queue. Its settings stay until `reset`."""

    def __init__(self, queue: Queue[Any], key: Data) -> None:
        self._queue = queue
        self._key = to_key(key)

    def __repr__(self) -> str:
        return f"<libring.QueueKey {self._key!r} of {self._queue.name!r}>"

    async def configure(
        self, *, timeout: Duration | None = None, **settings: Unpack[KeySettings]
    ) -> None:
        """Overrides the given limits of the queue's `per_key`.

        The keywords are those of `libring.KeySettings`.
        """
        args = to_key_args(settings)
        await self._queue._perform(lib.RING_OP_QUEUE_KEY_CONFIGURE, timeout, self._key, *args)

    async def pause(self, *, timeout: Duration | None = None) -> None:
        """Stops new starts of the key's jobs."""
        await self._queue._perform(lib.RING_OP_QUEUE_KEY_PAUSE, timeout, self._key)

    async def resume(self, *, timeout: Duration | None = None) -> None:
        """Ends the key's pause."""
        await self._queue._perform(lib.RING_OP_QUEUE_KEY_RESUME, timeout, self._key)

    async def reset(self, *, timeout: Duration | None = None) -> None:
        """Removes the key's overrides and its pause."""
        await self._queue._perform(lib.RING_OP_QUEUE_KEY_RESET, timeout, self._key)


class Listing(Generic[T]):
    """An iterator over jobs, children or keys. It reads pages, and is not a consistent snapshot.

    After an error, the iteration can continue.
    """

    def __init__(
        self, link: Link, op: Op, convert: Callable[[LogId, Details, bytes], T], cursor: Any = None
    ) -> None:
        """`cursor` is the field of `op` that selects a page, by default its key."""
        self._link = link
        self._op = op
        self._convert = convert
        self._cursor = op.c.key if cursor is None else cursor
        self._page: deque[T] = deque()
        self._has_more = True

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        while not self._page:
            if not self._has_more:
                raise StopAsyncIteration
            cursor, records = split_records((await self._link.perform(self._op))[3])
            self._page += (self._convert(id, Details(it), body) for id, it, body in records)
            self._op.view(self._cursor, cursor)
            self._has_more = bool(cursor)
        return self._page.popleft()

    async def to_list(self) -> list[T]:
        """Reads all remaining items."""
        return [item async for item in self]


class Queues:
    """The calls of a node that concern job queues."""

    def _link(self) -> Link:
        raise NotImplementedError

    @overload
    def queue(self, name: str, *, proc: str | None = None, codec: None = None) -> Queue[Any]: ...
    @overload
    def queue(self, name: str, *, proc: str | None = None, codec: Codec[T]) -> Queue[T]: ...
    def queue(
        self, name: str, *, proc: str | None = None, codec: Codec[Any] | None = None
    ) -> Queue[Any]:
        """Returns a handle to a queue. Its payloads are JSON unless a `codec` is given.

        `proc` names the queue's proc, instead of "queue:NAME". An existing shared proc is adopted.

        Bytes need a `libring.Codec`. A payload that JSON cannot hold, such as NaN, raises
        `InvalidArgument`.
        """
        return Queue(self._link(), name, proc, JSON if codec is None else codec)

    async def queues(self, *, timeout: Duration | None = None) -> list[QueueStatus]:
        """All queues, by name."""
        answer = await self._link().perform(new_op(lib.RING_OP_QUEUE_LIST, timeout))
        return [to_queue_status(one) for one in json.loads(answer[3])]

    async def take(
        self, queues: Iterable[str | Queue[Any]], count: int = 1, *, wait: Duration | None = None
    ) -> list[TakenJob[Any]]:
        """Takes the most urgent jobs of 1 to 1,024 queues: at most `count`, which is up to 4,096.

        Equal priorities take turns, and each queue keeps its order. Repeat the same list, because
        the node remembers the turns of a list. A name stands for a queue with JSON payloads.

        It waits for the first job, also through outages, and returns an empty list after `wait`.
        A cancellation loses no job. After a queue was destroyed, one call raises `NoProc`.
        """
        return await take(self._link(), self._to_list(queues), count, wait, TakenJob)

    def _to_list(self, queues: Iterable[str | Queue[Any]]) -> QueueList:
        check_list(queues)
        return QueueList(it if isinstance(it, Queue) else self.queue(it) for it in queues)


def to_target(id: LogId | str | None, ref: Data | None) -> tuple[bytes, Arg]:
    """The key and the argument with which an operation names a job."""
    if (id is None) == (ref is None):
        raise TypeError("id: expected either a job's id or `ref`")
    if ref is not None:
        return b"", Arg(lib.RING_ARG_REF, to_key(ref, "ref"))
    if not isinstance(id, (LogId, str)):
        raise TypeError(f"id: expected a job's id or its text, not {type(id).__name__}")
    return to_text(str(id), "id"), Arg(lib.RING_ARG_REF, None)


def _zone_name(zone: str | tzinfo) -> str:
    if not isinstance(zone, tzinfo):
        return zone
    # `ZoneInfo` has its name in `key`, and pytz in `zone`.
    name = "UTC" if zone == UTC else getattr(zone, "key", getattr(zone, "zone", None))
    if not isinstance(name, str):
        raise TypeError(f'time_zone: {zone!r} has no IANA name; use one such as "Europe/Paris"')
    return name
