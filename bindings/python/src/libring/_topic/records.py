"""Topic records, their ids, headers and bodies."""

from __future__ import annotations

import json
import struct
from collections.abc import Iterable, Mapping
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final, NamedTuple, TypeAlias

from libring._native.values import (
    NO_OPTIONS,
    Data,
    Duration,
    Json,
    Moment,
    WriteOptions,
    to_bytes,
    to_ms,
    to_nanos_or_zero,
    to_text,
)
from libring._ring import lib


class LogId(NamedTuple):
    """The id of a record or a job, written "{ms}-{seq}". Also exported as `RecordId`."""

    ms: int
    """Milliseconds since 1970. Never decreases within a topic."""
    seq: int
    """The record's sequence number in the topic, from 0 and without gaps."""

    def __str__(self) -> str:
        return f"{self.ms}-{self.seq}"

    @property
    def duplicate(self) -> bool:
        """True if the call that returned this id added nothing, as `dedupe` or `ref` matched."""
        return isinstance(self, (Duplicate, ScheduledDuplicate))

    @property
    def cancelled(self) -> bool:
        """True if the commit was a duplicate, and a record of the original commit was cancelled."""
        return isinstance(self, CancelledDuplicate)


class ScheduleId(LogId):
    """The id of a scheduled record, for `Topic.cancel`, written "{due_ms}-{number}".

    It is not a position in the topic: the record gets its own id when it is due.
    """

    __slots__ = ()

    def __repr__(self) -> str:
        return f"ScheduleId({self.due_ms}, {self.number})"

    @property
    def due_ms(self) -> int:
        """The due time, in milliseconds since 1970."""
        return self.ms

    @property
    def number(self) -> int:
        """Distinguishes the records that have the same due time."""
        return self.seq


class Duplicate(LogId):
    """The id of a record of the original commit, as returned by a duplicate commit."""

    __slots__ = ()


class ScheduledDuplicate(ScheduleId):
    """The schedule id of a record of the original commit, as returned by a duplicate commit."""

    __slots__ = ()


class CancelledDuplicate(ScheduledDuplicate):
    """Like `ScheduledDuplicate`, if a record of the original commit was cancelled."""

    __slots__ = ()


class Headers(dict[str, bytes]):
    """The headers of a record, in the order in which they were given."""

    def text(self, name: str) -> str | None:
        """The value of a header as UTF-8 text; None if there is no such header."""
        return self[name].decode() if name in self else None


class Log(NamedTuple):
    """One record of a topic: the tuple `(id, body)`. Also exported as `Record`.

    Committing it as a body does not copy its headers.
    """

    id: LogId
    body: bytes

    @property
    def headers(self) -> Headers:
        """The record's headers. They are not a field of the tuple, and `==` ignores them."""
        return Headers(getattr(self, "_headers", ()))

    def text(self) -> str:
        """The body as UTF-8 text."""
        return self.body.decode()

    def json(self) -> Any:
        """The body, parsed as JSON."""
        return json.loads(self.body)


class LogWithHeaders(Log):
    """A record with headers. They are an attribute, so that pickles and copies keep them."""

    _headers: Mapping[str, bytes]


class Batch(NamedTuple):
    """The input of one call of a processor's handler: the records and details of one claim."""

    logs: list[Log]
    """The records, in order. `records` is the same list."""
    topic: str
    token: str
    """The token of the claim, which `Transaction.ack` takes."""
    reclaims: int
    """The number of consecutive failed claims before this one."""

    @property
    def records(self) -> list[Log]:
        """The same as `logs`."""
        return self.logs

    @property
    def cancelled(self) -> bool:
        """Whether the handler should return, because its result will be ignored.

        It becomes True when the claim is lost, `max_run_time` has passed, or the processor is
        aborted. An `async` handler is also cancelled then, and a process is killed.
        """
        return getattr(self, "_is_cancelled", False)


class RunningBatch(Batch):
    """A batch whose run can be cancelled."""

    _is_cancelled = False

    def __repr__(self) -> str:
        return repr(Batch(*self))

    def __reduce__(self) -> tuple[type[Batch], tuple[Any, ...]]:
        return Batch, tuple(self)


LogBody: TypeAlias = Data | Json | Log
"""A record's body. Bytes and text are stored as is, a `Log` as its body, other values as JSON."""


@dataclass(frozen=True, slots=True)
class NewRecord:
    """A record to append, with the options of `Topic.commit`."""

    topic: str
    body: LogBody
    _: KW_ONLY
    headers: Mapping[str, Data] | None = None
    delay: Duration | None = None
    at: Moment | None = None


NewLogs: TypeAlias = Iterable[tuple[str, LogBody] | NewRecord]
"""Records to append. Each is a pair of a topic and a body, or a `NewRecord`."""

Position: TypeAlias = str | LogId
"""A position in a topic: an id, "{ms}" or ":{seq}". An offset may also be ">" or "$>"."""


def to_log_body(body: object) -> bytes:
    if isinstance(body, (str, bytes, bytearray, memoryview)):
        return to_bytes(body, "body")
    if isinstance(body, Log):
        return body.body
    try:
        text = ENCODER.encode(body)
    except (TypeError, ValueError) as error:
        raise type(error)(f"body: {error}") from error
    return to_bytes(text, "body")


def to_bodies(output: object) -> list[bytes]:
    """Converts a processor handler's result: None, one body, or a list of bodies."""
    if isinstance(output, list):
        return [to_log_body(body) for body in output]
    return [] if output is None else [to_log_body(output)]


def to_records(logs: NewLogs) -> list[tuple[bytes, bytes, WriteOptions]]:
    records = []
    for log in logs:
        if isinstance(log, NewRecord):
            topic, body = log.topic, log.body
            options = to_record_options(log.headers, log.delay, log.at)
        elif isinstance(log, (tuple, list)) and len(log) == 2:
            (topic, body), options = log, NO_OPTIONS
        else:
            raise TypeError("logs: expected pairs of a topic and a body, or `NewRecord`s")
        records.append((to_text(topic, "topic"), to_log_body(body), options))
    return records


def to_record_options(
    headers: Mapping[str, Data] | None, delay: Duration | None, at: Moment | None
) -> WriteOptions:
    if headers is None and delay is None and at is None:
        return NO_OPTIONS
    if headers is not None and not isinstance(headers, Mapping):
        raise TypeError(f"headers: expected a dict, not {type(headers).__name__}")
    pairs = tuple(
        (to_text(name, "headers: a name", HEADERS_BYTES_MAX), to_bytes(value, f"headers: {name}"))
        for name, value in (headers or {}).items()
    )
    if delay is None:
        return WriteOptions(at_ms=0 if at is None else to_ms(at, "at", "delay"), headers=pairs)
    if at is not None:
        raise TypeError("delay: cannot be combined with `at`")
    return WriteOptions(lib.RING_DELAYED, delay_ns=to_nanos_or_zero(delay, "delay"), headers=pairs)


def with_headers(id: LogId, body: bytes, headers: Mapping[str, bytes]) -> Log:
    log = LogWithHeaders(id, body)
    log._headers = headers
    return log


def to_position(place: Position | None, name: str) -> bytes:
    if isinstance(place, ScheduleId):
        raise TypeError(f"{name}: a ScheduleId is not a position in the topic")
    if place is not None and not isinstance(place, (str, LogId)):
        raise TypeError(f"{name}: expected str or LogId, not {type(place).__name__}")
    return to_bytes(str(place or ""), name)


def to_token(token: str) -> bytes:
    return to_text(token, "token", most=1024)


def to_ids(data: bytes, scheduled: Iterable[bool], duplicate: int = 0) -> list[LogId]:
    """Parses the ids in a commit's completion event. `scheduled` has one flag per id.

    `duplicate` is the field `a` of that event, for a commit with a deduplication key.
    """
    kinds = ID_KINDS[duplicate]
    ids = zip(ID.iter_unpack(data), scheduled, strict=False)  # a repeated ack returns no ids
    return [kinds[is_scheduled](*id) for id, is_scheduled in ids]


ID_KINDS: Final = (
    (LogId, ScheduleId),
    (Duplicate, ScheduledDuplicate),
    (Duplicate, CancelledDuplicate),
)
ID: Final = struct.Struct("=QQ")
HEADERS_BYTES_MAX: Final = 8 << 10
# NaN is refused, because it is not valid JSON and other languages could not read it.
ENCODER: Final = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, allow_nan=False)
