"""Jobs, their options and the encoding of their payloads."""

from __future__ import annotations

import json
import struct
import sys
from collections.abc import Callable, Iterable, Mapping
from dataclasses import KW_ONLY, dataclass, field
from datetime import UTC, datetime, timedelta
from functools import cached_property
from typing import Any, Final, Generic, Literal, NamedTuple, NoReturn, TypeAlias, TypeVar, cast

from libring._errors import error_of
from libring._native.fields import PAIR
from libring._native.values import Arg, Data, Duration, Moment, WriteOptions, to_bytes, to_count
from libring._ring import lib
from libring._topic.records import ENCODER, Headers, LogId, to_record_options
from libring._topic.reporters import reporters

T = TypeVar("T")
J = TypeVar("J", bound="Job[Any]")

JobState: TypeAlias = Literal["delayed", "waiting", "running", "retrying", "dead", "completed"]
"""A postponed job is "retrying", a cancelled job "dead", and a blocked parent "delayed"."""
ChildOutcome: TypeAlias = Literal["pending", "completed", "dead", "cancelled", "removed"]
"""How a child has ended, or "pending" if it has not."""
Parts: TypeAlias = tuple[bytes, WriteOptions, tuple[Arg, ...]]
"""A new job's payload, write options and arguments."""


class Codec(NamedTuple, Generic[T]):
    """Converts the payloads of a queue: `Codec(pickle.dumps, pickle.loads)`.

    A payload that cannot be encoded raises `InvalidArgument`. One that cannot be decoded fails its
    attempt. `Queue.get` and `Queue.jobs` still return that job, and only reading its `data` raises.
    """

    encode: Callable[[T], Data]
    decode: Callable[[bytes], T]


@dataclass(frozen=True, slots=True)
class NewJob(Generic[T]):
    """A child, or a job for `Queue.add_many`. `Queue.add` describes the options."""

    data: T
    _: KW_ONLY
    key: Data | None = None
    priority: int | None = None
    delay: Duration | None = None
    at: Moment | None = None
    headers: Mapping[str, Data] | None = None


@dataclass(slots=True)
class Job(Generic[T]):
    """One attempt of a job, as its handler receives it.

    `Job(id, data, key=...)` makes one for a unit test of a handler.
    """

    id: LogId
    data: T
    _: KW_ONLY
    key: str | None = None
    """The job's key, decoded with `surrogateescape`."""
    priority: int = 0
    attempt: int = 1
    """The number of this attempt, from 1."""
    last_error: str | None = None
    """The first KiB of the error of the last failed attempt."""
    schedule: str | None = None
    """The schedule that added the job."""
    scheduled_at: datetime | None = None
    """The occurrence of that schedule. The two together identify the job's work."""
    headers: Headers = field(default_factory=Headers)
    token: str = field(default="", repr=False)
    """The token of the job's claim, which `Transaction.ack` uses."""
    ref: str | None = None
    """The job's unique name in its queue, if it was added with one."""
    parent: LogId | None = None
    """The parent, while the queue has it."""
    children: ChildCounts | None = None
    """The outcomes of a parent's children."""
    was_delivered: bool = False
    """Whether a program may have worked on the job before: an attempt has failed or stalled, or,
    from format 12, was released or postponed."""
    _is_cancelled: bool = field(default=False, init=False, repr=False, compare=False)

    def __setstate__(self, state: tuple[None, dict[str, Any]]) -> None:
        """A stored pickle may lack `was_delivered`."""
        for name, value in {"was_delivered": state[1]["attempt"] > 1, **state[1]}.items():
            setattr(self, name, value)

    @property
    def cancelled(self) -> bool:
        """Whether the handler should return, because its result will be ignored.

        It becomes True when the job is cancelled or lost to another worker, `max_run_time` has
        passed, or the worker is aborted. An `async` handler is also cancelled then, and a process
        is killed.
        """
        return self._is_cancelled

    def set_progress(self, progress: object) -> None:
        """Sets up to 1 KiB of JSON as `JobInfo.progress`, from any thread and without blocking.

        The queue receives the first value at once, and then the latest at most once a second.
        Progress ends with the attempt. A value that is not JSON raises `InvalidArgument`, whatever
        the queue's codec.
        """
        encoded = to_report(progress, "progress", lib.RING_PROGRESS_BYTES_MAX)
        if reporter := reporters.get(id(self.token)):
            reporter.set_progress(encoded)

    def set_result(self, result: object) -> None:
        """Sets up to 64 KiB of JSON as `JobInfo.result`, from any thread and without blocking.

        It appears atomically with the job's completion by this attempt, so set it before the commit
        of a transaction that acks the job. A second, different value raises `InvalidArgument`. A
        job without a token, as in a unit test, only checks the value.
        """
        encoded = to_report(result, "result", lib.RING_RESULT_BYTES_MAX)
        if reporter := reporters.get(id(self.token)):
            reporter.set_result(encoded)
        elif self.token:
            text = "result: the attempt has ended, or this job was unpickled; set it in the handler"
            raise error_of(lib.RING_FENCED, text)


@dataclass(frozen=True)
class Encoded(Generic[T]):
    """A payload that is decoded on demand, so that a bad one does not hide its job."""

    payload: bytes = field(kw_only=True)
    _codec: Codec[T] = field(kw_only=True, repr=False, compare=False)

    @cached_property
    def data(self) -> T:
        """The decoded payload. Raises `InvalidArgument` if the codec cannot decode it."""
        return decode(self._codec, self.payload)


@dataclass(frozen=True)
class JobInfo(Encoded[T]):
    """A job as its queue has stored it. Times are `datetime`s in UTC."""

    id: LogId
    state: JobState
    attempts: int
    """The number of failed attempts."""
    last_error: str | None
    """The first KiB of the error of the last failed attempt."""
    key: str | None
    priority: int
    due_at: datetime | None
    """When a delayed or retrying job is due."""
    schedule: str | None
    """The schedule that added the job."""
    scheduled_at: datetime | None
    """The occurrence of that schedule."""
    headers: Headers
    _: KW_ONLY
    ref: str | None = None
    parent: LogId | None = None
    """The parent, while the queue has it."""
    children: ChildCounts | None = None
    """The outcomes of a parent's children."""
    cancelled: bool = False
    """Whether the job was cancelled. It is then dead, or running until its handler has ended."""
    worker: str | None = None
    """The node of the attempt that is running or has ended the job. It is known if that attempt has
    set progress or a result, has failed, or follows a stall."""
    started_at: datetime | None = None
    """When that attempt began."""
    ended_at: datetime | None = None
    """When the job completed or died."""
    failures: tuple[FailedAttempt, ...] = ()
    """The last three failed attempts, oldest first. `Queue.jobs` omits them."""
    raw_progress: bytes | None = None
    """The progress of the running attempt."""
    raw_result: bytes | None = None
    """The result of the attempt that completed the job. `Queue.jobs` omits it."""

    @cached_property
    def progress(self) -> Any:
        """The decoded progress, or None. Raises `InvalidArgument` if it is not JSON."""
        return None if self.raw_progress is None else decode(JSON, self.raw_progress, "progress")

    @cached_property
    def result(self) -> Any:
        """The decoded result, or None. Raises `InvalidArgument` if it is not JSON."""
        return None if self.raw_result is None else decode(JSON, self.raw_result, "result")


@dataclass(frozen=True, slots=True)
class FailedAttempt:
    """A failed attempt of a job. A first stall may lack `worker` and `started_at`."""

    attempt: int
    """The number of the attempt, from 1."""
    type: str | None
    """The exception's class, or "stall" if the claim timed out. A `PermanentError` or `Retry` that
    was raised `from` another exception has the class of that cause."""
    error: str
    """The first KiB of the error."""
    stack: str | None
    """The traceback, with the exception's causes. It loses its middle above 4 KiB.

    In a simulation it has no frames.
    """
    worker: str | None
    """The name of the worker's node."""
    started_at: datetime | None
    ended_at: datetime


@dataclass(frozen=True, slots=True)
class ChildCounts:
    """The number of a parent's children with each outcome."""

    pending: int = 0
    completed: int = 0
    dead: int = 0
    cancelled: int = 0
    removed: int = 0


@dataclass(frozen=True)
class Child:
    """The outcome of a child, which lasts as long as its parent."""

    id: LogId
    outcome: ChildOutcome
    raw_result: bytes | None = None

    @cached_property
    def result(self) -> Any:
        """The decoded result, or None. Raises `InvalidArgument` if it is not JSON."""
        return None if self.raw_result is None else decode(JSON, self.raw_result, "result")


class Details:
    """The fields of one job, key or schedule, in the layout of `ring.h`."""

    def __init__(self, data: bytes) -> None:
        self.headers = Headers()
        self._fields: dict[int, bytes] = {}
        at = 0
        while at < len(data):
            kind, length = PAIR.unpack_from(data, at)
            at += PAIR.size + length
            value = data[at - length : at]
            if kind == lib.RING_FIELD_HEADER:
                end = NAME_LENGTH.size + NAME_LENGTH.unpack_from(value)[0]
                self.headers[value[NAME_LENGTH.size : end].decode()] = value[end:]
            else:
                self._fields[kind] = value

    @property
    def key(self) -> str | None:
        return self._text(lib.RING_FIELD_KEY, "surrogateescape")

    @property
    def run(self) -> int:
        """The run of a taken job."""
        return int.from_bytes(self._fields[lib.RING_FIELD_RUN], sys.byteorder)

    @property
    def queue(self) -> int:
        """The index of a taken job's queue."""
        return int.from_bytes(self._fields[lib.RING_FIELD_QUEUE], sys.byteorder)

    @property
    def token(self) -> str:
        """The token of a taken job's claim."""
        return self._fields[lib.RING_FIELD_TOKEN].decode()

    def json(self) -> Any:
        return json.loads(self._fields[lib.RING_FIELD_JSON])

    def to_job(self, id: LogId, token: str, kind: type[J]) -> J:
        """Returns the job without its payload."""
        attempts, priority, _, scheduled_ms = NUMBERS.unpack_from(self._fields[lib.RING_FIELD_JOB])
        return kind(
            id,
            None,
            key=self.key,
            priority=priority,
            attempt=attempts + 1,
            last_error=self._text(lib.RING_FIELD_ERROR),
            schedule=self._text(lib.RING_FIELD_SCHEDULE),
            scheduled_at=to_datetime(scheduled_ms),
            headers=self.headers,
            token=token,
            ref=self._text(lib.RING_FIELD_REF, "surrogateescape"),
            parent=to_job_id(self._text(lib.RING_FIELD_PARENT)),
            children=self._child_counts(),
            was_delivered=lib.RING_FIELD_WAS_DELIVERED in self._fields,
        )

    def to_info(self, id: LogId, payload: bytes, codec: Codec[T]) -> JobInfo[T]:
        numbers = self._fields[lib.RING_FIELD_JOB]
        attempts, priority, due_ms, scheduled_ms = NUMBERS.unpack_from(numbers)
        history = self.json()
        return JobInfo(
            id=id,
            state=cast(JobState, self._text(lib.RING_FIELD_STATE)),
            attempts=attempts,
            last_error=self._text(lib.RING_FIELD_ERROR),
            key=self.key,
            priority=priority,
            due_at=to_datetime(due_ms),
            schedule=self._text(lib.RING_FIELD_SCHEDULE),
            scheduled_at=to_datetime(scheduled_ms),
            headers=self.headers,
            ref=self._text(lib.RING_FIELD_REF, "surrogateescape"),
            parent=to_job_id(self._text(lib.RING_FIELD_PARENT)),
            children=self._child_counts(),
            cancelled=lib.RING_FIELD_CANCELLED in self._fields,
            worker=history["worker"],
            started_at=to_datetime(history["started_at_ms"]),
            ended_at=to_datetime(history["ended_at_ms"]),
            failures=tuple(map(to_failed_attempt, history["failures"])),
            raw_progress=self._fields.get(lib.RING_FIELD_PROGRESS),
            raw_result=self._fields.get(lib.RING_FIELD_RESULT),
            payload=payload,
            _codec=codec,
        )

    def to_child(self, id: LogId) -> Child:
        outcome = cast(ChildOutcome, self._text(lib.RING_FIELD_STATE))
        return Child(id, outcome, self._fields.get(lib.RING_FIELD_RESULT))

    def _child_counts(self) -> ChildCounts | None:
        counts = self._fields.get(lib.RING_FIELD_CHILDREN)
        return None if counts is None else ChildCounts(*CHILD_COUNTS.unpack_from(counts))

    def _text(self, kind: int, errors: str = "replace") -> str | None:
        return self._fields[kind].decode(errors=errors) if kind in self._fields else None


def to_failed_attempt(found: dict[str, Any]) -> FailedAttempt:
    return FailedAttempt(
        attempt=found["attempt"],
        type=found["type"],
        error=found["error"],
        stack=found["stack"],
        worker=found["worker"],
        started_at=to_datetime(found["started_at_ms"]),
        ended_at=to_datetime(found["ended_at_ms"]) or EPOCH,
    )


def to_report(value: object, name: str, limit: int) -> bytes:
    """Encodes progress or a result. A pool's process has no node that could check the limit."""
    try:
        encoded = to_json(value).encode()
    except (TypeError, ValueError, RecursionError) as error:
        raise error_of(lib.RING_INVALID, f"{name}: {error}; give a JSON value") from error
    if len(encoded) > limit:
        text = f"{name}: {len(encoded):,} bytes exceed the limit of {limit:,}"
        raise error_of(lib.RING_INVALID, f"{text}; store large data elsewhere, and refer to it")
    return encoded


def encode(codec: Codec[T], data: T) -> bytes:
    try:
        return to_bytes(codec.encode(data), "the codec's result")
    except Exception as error:
        remedy = "; give JSON values, or give the queue a `codec`" if codec is JSON else ""
        text = f"data: the payload cannot be encoded: {error}{remedy}"
        raise error_of(lib.RING_INVALID, text) from error


def decode(codec: Codec[T], payload: bytes, name: str = "payload") -> T:
    try:
        return codec.decode(payload)
    except Exception as error:
        text = f"the {name} cannot be decoded {'as JSON' if codec is JSON else 'by the codec'}"
        raise error_of(lib.RING_INVALID, text) from error


def to_family(
    job: NewJob[T], ref: Data | None, children: Iterable[T | NewJob[T]] | None, codec: Codec[T]
) -> list[Parts]:
    """Converts a job, followed by its children."""
    payload, options, args = to_parts(job, codec)
    if ref is not None:
        args += (Arg(lib.RING_ARG_REF, to_key(ref, "ref")),)
    if children is None:
        return [(payload, options, args)]
    converted = to_batch(children, "children", codec)
    args += (Arg(lib.RING_ARG_CHILDREN, len(converted)),)
    return [(payload, options, args), *converted]


def to_batch(jobs: Iterable[T | NewJob[T]], name: str, codec: Codec[T]) -> list[Parts]:
    if isinstance(jobs, (str, bytes, bytearray, memoryview, Mapping, NewJob, int)):
        raise TypeError(f"{name}: expected a list, not {type(jobs).__name__}")
    return [to_parts(job if isinstance(job, NewJob) else NewJob(job), codec) for job in jobs]


def to_parts(job: NewJob[T], codec: Codec[T]) -> Parts:
    options = to_record_options(job.headers, job.delay, job.at)
    return encode(codec, job.data), options, to_placement(job.key, job.priority)


def to_placement(key: Data | None, priority: int | None) -> tuple[Arg, ...]:
    return (
        Arg(lib.RING_ARG_KEY, None if key is None else to_key(key)),
        Arg(lib.RING_ARG_PRIORITY, None if priority is None else to_number(priority, "priority")),
    )


def to_key(key: Data, name: str = "key") -> bytes:
    """Restores the bytes that `Details` has escaped, so that any key or ref can be passed back."""
    if not isinstance(key, str):
        return to_bytes(key, name)
    try:
        return key.encode(errors="surrogateescape")
    except UnicodeEncodeError as error:
        raise ValueError(f"{name}: this text cannot be written as UTF-8") from error


def to_number(value: int, name: str) -> int:
    """Checks that a value fits in an argument. The library checks its range."""
    return to_count(value, name, -(2**63), 2**63 - 1)


def to_job_id(text: str | None) -> LogId | None:
    return LogId(*map(int, text.split("-"))) if text else None


def to_datetime(ms: int | None) -> datetime | None:
    return EPOCH + timedelta(milliseconds=ms) if ms else None


def from_json(payload: bytes) -> Any:
    return DECODER.decode(payload.decode())


def to_json(data: object) -> str:
    return ENCODER.encode(data)


def refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


DECODER: Final = json.JSONDecoder(parse_constant=refuse_constant)
JSON: Final[Codec[Any]] = Codec(to_json, from_json)
EPOCH: Final = datetime.fromtimestamp(0, UTC)
NAME_LENGTH: Final = struct.Struct("=I")
# The content of RING_FIELD_JOB: attempts, priority, due time and occurrence.
NUMBERS: Final = struct.Struct("=IiQQ")
CHILD_COUNTS: Final = struct.Struct("=5I")
