"""Jobs, their options and the encoding of their payloads."""

from __future__ import annotations

import json
import struct
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass, field
from datetime import UTC, datetime, timedelta
from functools import cached_property
from typing import Any, Final, Generic, Literal, NamedTuple, NoReturn, TypeAlias, TypeVar, cast

from libring._errors import error_of
from libring._native.fields import PAIR
from libring._native.values import Arg, Data, Duration, Moment, WriteOptions, to_bytes, to_count
from libring._ring import lib
from libring._topic.records import ENCODER, Headers, LogId, to_record_options

T = TypeVar("T")

JobState: TypeAlias = Literal["delayed", "waiting", "running", "retrying", "dead", "completed"]


class Codec(NamedTuple, Generic[T]):
    """Converts the payloads of a queue: `Codec(pickle.dumps, pickle.loads)`."""

    encode: Callable[[T], Data]
    decode: Callable[[bytes], T]


@dataclass(frozen=True, slots=True)
class NewJob(Generic[T]):
    """A job for `Queue.add_many`, with the options of `Queue.add`."""

    data: T
    _: KW_ONLY
    key: Data | None = None
    priority: int | None = None
    delay: Duration | None = None
    at: Moment | None = None
    headers: Mapping[str, Data] | None = None


@dataclass(slots=True)
class Job(Generic[T]):
    """One attempt of a job, as its handler receives it."""

    id: LogId
    data: T
    _: KW_ONLY
    key: str | None = None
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
    _is_cancelled: bool = field(default=False, init=False, repr=False, compare=False)

    @property
    def cancelled(self) -> bool:
        """Whether the handler should return, because its result will be ignored.

        It becomes True when the job is lost to another worker, `max_run_time` has passed, or the
        worker is aborted. An `async` handler is also cancelled then, and a process is killed.
        """
        return self._is_cancelled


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
    """A job as its queue has stored it."""

    id: LogId
    state: JobState
    attempts: int
    """The number of failed attempts."""
    last_error: str | None
    key: str | None
    priority: int
    due_at: datetime | None
    """When a delayed or retrying job is due."""
    schedule: str | None
    scheduled_at: datetime | None
    headers: Headers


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
        key = self._fields.get(lib.RING_FIELD_KEY)
        return None if key is None else key.decode(errors="surrogateescape")

    def json(self) -> Any:
        return json.loads(self._fields[lib.RING_FIELD_JSON])

    def to_job(self, id: LogId, token: str) -> Job[Any]:
        """Returns the job without its payload."""
        attempts, priority, _, scheduled_ms = NUMBERS.unpack_from(self._fields[lib.RING_FIELD_JOB])
        return Job(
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
        )

    def to_info(self, id: LogId, payload: bytes, codec: Codec[T]) -> JobInfo[T]:
        numbers = self._fields[lib.RING_FIELD_JOB]
        attempts, priority, due_ms, scheduled_ms = NUMBERS.unpack_from(numbers)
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
            payload=payload,
            _codec=codec,
        )

    def _text(self, kind: int) -> str | None:
        return self._fields[kind].decode(errors="replace") if kind in self._fields else None


def encode(codec: Codec[T], data: T) -> bytes:
    try:
        return to_bytes(codec.encode(data), "the codec's result")
    except Exception as error:
        remedy = "; give JSON values, or give the queue a `codec`" if codec is JSON else ""
        text = f"data: the payload cannot be encoded: {error}{remedy}"
        raise error_of(lib.RING_INVALID, text) from error


def decode(codec: Codec[T], payload: bytes) -> T:
    try:
        return codec.decode(payload)
    except Exception as error:
        text = f"the payload cannot be decoded {'as JSON' if codec is JSON else 'by the codec'}"
        raise error_of(lib.RING_INVALID, text) from error


def to_parts(job: NewJob[T], codec: Codec[T]) -> tuple[bytes, WriteOptions, tuple[Arg, ...]]:
    """Converts a job to its payload, its write options and its arguments."""
    options = to_record_options(job.headers, job.delay, job.at)
    return encode(codec, job.data), options, to_placement(job.key, job.priority)


def to_placement(key: Data | None, priority: int | None) -> tuple[Arg, ...]:
    return (
        Arg(lib.RING_ARG_KEY, None if key is None else to_key(key)),
        Arg(lib.RING_ARG_PRIORITY, None if priority is None else to_number(priority, "priority")),
    )


def to_key(key: Data) -> bytes:
    """Restores the bytes that `Details.key` has escaped, so that every key can be passed back."""
    if not isinstance(key, str):
        return to_bytes(key, "key")
    try:
        return key.encode(errors="surrogateescape")
    except UnicodeEncodeError as error:
        raise ValueError("key: this text cannot be written as UTF-8") from error


def to_number(value: int, name: str) -> int:
    """Checks that a value fits in an argument. The library checks its range."""
    return to_count(value, name, -(2**63), 2**63 - 1)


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
