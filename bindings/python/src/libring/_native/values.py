"""Validates user arguments and converts them for the library. Each error names the argument."""

from __future__ import annotations

import json
import math
from collections.abc import AsyncIterable, Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, Final, NamedTuple, TypeAlias

from libring._ring import ffi, lib

Data: TypeAlias = str | bytes | bytearray | memoryview
"""Bytes, or text that is encoded as UTF-8."""

Json: TypeAlias = Mapping[str, Any] | list[Any] | tuple[Any, ...] | int | float | None
"""A value that is encoded as JSON. None is an empty body."""

Body: TypeAlias = Data | Json | AsyncIterable[Data]
"""The body of a request or a response. An iterable is sent as a stream."""

Duration: TypeAlias = float | timedelta
"""A duration. A plain number means seconds."""

Moment: TypeAlias = datetime | float
"""A point in time: a `datetime` with a time zone, or seconds since 1970."""

# The upper limit for points in time, in seconds since 1970. It catches a timestamp that was given
# in milliseconds by mistake.
YEAR_3000: Final = 32_503_680_000
# An earlier time is probably a duration, or a reading of the monotonic clock.
YEAR_1973: Final = 94_694_400

# The longest duration that the library accepts, in nanoseconds and in seconds: 292 years.
FOREVER: Final = 2**63 - 1
SECONDS_MAX: Final = FOREVER / 1e9

_BYTES: Final = ffi.typeof("uint8_t[]")


def to_view(value: Data, name: str) -> Any:
    """Converts a value to `bytes`, which cffi passes to C. A `bytes` object is not copied."""
    if type(value) is bytes:
        return value
    if isinstance(value, str):
        try:
            return value.encode()
        except UnicodeEncodeError as error:
            raise ValueError(f"{name}: this text cannot be written as UTF-8") from error
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    raise TypeError(f"{name}: expected bytes or str, not {type(value).__name__}")


def to_bytes(value: Data, name: str) -> bytes:
    """Returns an immutable copy, which the caller cannot change later."""
    return bytes(to_view(value, name))


def to_text(value: str, name: str, most: int = 255) -> bytes:
    """Encodes a non-empty name as UTF-8."""
    if not isinstance(value, str):
        raise TypeError(f"{name}: expected str, not {type(value).__name__}")
    text: bytes = to_view(value, name)
    if not 1 <= len(text) <= most:
        raise ValueError(f"{name}: {len(text)} bytes; 1 to {most} are allowed")
    return text


def to_nanos(seconds: Duration | None, name: str = "timeout") -> int:
    """Converts a duration to nanoseconds. None becomes 0, which selects the node's default.

    Infinity becomes `FOREVER`.
    """
    if seconds is None:
        return 0
    if isinstance(seconds, timedelta):
        seconds = seconds.total_seconds()
    if isinstance(seconds, bool) or not isinstance(seconds, (int, float)):
        problem = "expected a number of seconds or a timedelta"
        raise TypeError(f"{name}: {problem}, not {type(seconds).__name__}")
    if 0 < seconds < SECONDS_MAX:
        return max(1, int(seconds * 1e9))
    if seconds in (SECONDS_MAX, math.inf):
        return FOREVER
    if seconds > SECONDS_MAX:
        raise ValueError(
            f"{name}: {seconds} seconds is too large; give at most 292 years, or math.inf for no"
            " limit"
        )
    raise ValueError(f"{name}: {seconds} is not a positive number of seconds")


def to_nanos_or_zero(seconds: Duration, name: str) -> int:
    """Converts a duration that may be zero to nanoseconds."""
    is_zero = seconds in (0, timedelta(0)) and seconds is not False
    return 0 if is_zero else to_nanos(seconds, name)


def to_count(value: int, name: str, least: int = 0, most: int = 2**64 - 1) -> int:
    """Checks that a value is an integer from `least` to `most`."""
    if isinstance(value, bool) or not isinstance(value, int):
        raise TypeError(f"{name}: expected int, not {type(value).__name__}")
    if not least <= value <= most:
        raise ValueError(f"{name}: {value} is not between {least:,} and {most:,}")
    return value


class KeyRange(NamedTuple):
    """A range of keys, as the `flags`, `key` and `value` of an operation."""

    flags: int
    first: Any
    last: Any


def to_range(prefix: Data | None, start: Data, end: Data) -> KeyRange:
    first, last = to_view(start, "start"), to_view(end, "end")
    if prefix is None:
        return KeyRange(0, first, last)
    if len(first) or len(last):
        raise TypeError("prefix: cannot be combined with `start` or `end`")
    return KeyRange(lib.RING_PREFIX, to_view(prefix, "prefix"), last)


def to_flag(value: bool, name: str) -> bool:
    if not isinstance(value, bool):
        raise TypeError(f"{name}: expected True or False, not {type(value).__name__}")
    return value


def to_body(value: Data | Json, name: str = "body") -> Any:
    """Converts a body that is not a stream."""
    if value is None:
        return b""
    if isinstance(value, (str, bytes, bytearray, memoryview)):
        return to_view(value, name)
    if not isinstance(value, (Mapping, list, tuple, int, float)):
        problem = "expected bytes, str, JSON or an async iterable"
        raise TypeError(f"{name}: {problem}, not {type(value).__name__}")
    try:
        return json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode()
    except (TypeError, ValueError) as error:
        raise type(error)(f"{name}: {error}") from error


def to_known(kind: type[Any], found: Mapping[str, Any]) -> dict[str, Any]:
    """Keeps only the fields that a class has. A newer library may report more."""
    return {name: value for name, value in found.items() if name in kind.__slots__}


class WriteOptions(NamedTuple):
    """The options of a put or a record, with the fields of `ring_write_options_t`."""

    flags: int = 0
    ttl_ns: int = 0
    delay_ns: int = 0
    at_ms: int = 0
    headers: tuple[tuple[bytes, bytes], ...] = ()

    @property
    def is_scheduled(self) -> bool:
        return bool(self.flags & lib.RING_DELAYED or self.at_ms)


NO_OPTIONS: Final = WriteOptions()


def to_expiry(
    call: str, ttl: Duration | None, expires_at: Moment | None, while_up: bool, keep_ttl: bool
) -> WriteOptions:
    """Converts the options that say when a written key expires."""
    given = {
        "ttl": ttl is not None,
        "expires_at": expires_at is not None,
        "while_up": while_up,
        "keep_ttl": keep_ttl,
    }
    names = [name for name, is_given in given.items() if is_given]
    if len(names) > 1:
        raise TypeError(f"{call}: give either `{names[0]}` or `{names[1]}`")
    if expires_at is not None:
        return WriteOptions(at_ms=to_ms(expires_at, "expires_at", "ttl"))
    flags = lib.RING_WHILE_UP if while_up else lib.RING_KEEP_TTL if keep_ttl else 0
    return WriteOptions(flags, to_nanos(ttl, "ttl"))


def to_new_expiry(ttl: Duration | None, expires_at: Moment | None) -> WriteOptions:
    """The options of `expire`. A forgotten one must not make a key last for ever."""
    if ttl is None and expires_at is None:
        raise TypeError("expire: give `ttl` or `expires_at`; persist() removes an expiry")
    return to_expiry("expire", ttl, expires_at, False, False)


def to_ms(at: Moment, name: str, relative: str) -> int:
    """Converts a point in time to milliseconds, rounding up so that nothing happens early.

    `relative` is the option that takes a duration instead. The result is at least 1, because the
    library treats 0 as "none".
    """
    if isinstance(at, datetime):
        if at.utcoffset() is None:
            raise ValueError(f"{name}: this datetime has no time zone; add one with astimezone()")
        at = at.timestamp()
    if isinstance(at, bool) or not isinstance(at, (int, float)):
        problem = "expected a datetime or seconds since 1970"
        raise TypeError(f"{name}: {problem}, not {type(at).__name__}")
    if not 0 <= at < YEAR_3000:
        raise ValueError(f"{name}: {at} is not a time from 1970 to 2999, in seconds since 1970")
    if 0 < at < YEAR_1973:
        remedy = f"give a later time, as from time.time(), or 0 for the past, or use `{relative}`"
        raise ValueError(f"{name}: {at} may be a duration, as it is a time before 1973; {remedy}")
    return max(1, math.ceil(round(at * 1000, 3)))


class Arg(NamedTuple):
    """A tagged argument, with the fields of `ring_arg_t`. A value of None omits the argument."""

    name: int
    value: int | bytes | None
    step: int = 0


class Step(NamedTuple):
    """A condition or a change of a transaction, with the fields of `ring_step_t`."""

    kind: int
    partition: bytes
    key: bytes
    value: bytes = b""
    expect: int = 0
    keys: int = 0
    flags: int = 0
    options: WriteOptions = NO_OPTIONS
    args: tuple[Arg, ...] = ()


class ProcFields(NamedTuple):
    """A proc, with the fields of `ring_proc_t` and `ring_proc_options_t`."""

    topic: bytes
    name: bytes
    offset: bytes = b""
    dead_letter: bytes = b""
    flags: int = 0
    max_reclaims: int = 0
    reclaim_timeout_ns: int = 0
    max_pending: int = 0
    backoff_min_ns: int = 0
    backoff_max_ns: int = 0


class Op:
    """A `ring_op_t` and the memory that it points to."""

    __slots__ = ("c", "_kept")

    def __init__(self, code: int, flags: int = 0, timeout: int = 0) -> None:
        self.c = ffi.new("ring_op_t *")
        self.c.size = ffi.sizeof("ring_op_t")
        self.c.op = code
        self.c.flags = flags
        self.c.timeout_ns = timeout
        self._kept: list[Any] = []

    def view(self, field: Any, data: Any) -> None:
        """Points a field to bytes."""
        view = ffi.from_buffer(_BYTES, data)
        self._kept.append(view)
        field.ptr = view
        field.len = len(view)

    def args(self, *args: Arg) -> None:
        given = [arg for arg in args if arg.value is not None]
        array = ffi.new("ring_arg_t[]", len(given))
        for to, (name, value, step) in zip(array, given, strict=True):
            to.name, to.index = name, step
            if isinstance(value, bytes):
                self.view(to.bytes, value)
            else:
                to.number = value
        self._kept.append(array)
        self.c.args, self.c.n_args = array, len(given)

    def headers(self, headers: Mapping[str, Data] | None) -> None:
        if not headers:
            return
        pairs = [
            (to_text(name, "headers: a name"), to_view(value, f"headers: {name}"))
            for name, value in headers.items()
        ]
        self.c.headers, self.c.n_headers = self._pairs(pairs), len(pairs)

    def streams(self, streams: Mapping[str, int]) -> None:
        if not streams:
            return
        opened = ffi.new("ring_stream_t[]", len(streams))
        for stream, (name, ways) in zip(opened, streams.items(), strict=True):
            self.view(stream.name, to_text(name, "streams: a name"))
            stream.ways = ways
        self._kept.append(opened)
        self.c.streams, self.c.n_streams = opened, len(streams)

    def expiry(self, expiry: WriteOptions) -> None:
        """Sets the expiry of an operation's only key."""
        self.c.more_flags, self.c.lease_ns = expiry.flags, expiry.ttl_ns
        if expiry.at_ms:
            self.write_options([expiry])

    def keys(self, keys: list[Data]) -> None:
        array = ffi.new("ring_bytes_t[]", len(keys))
        for to, key in zip(array, keys, strict=True):
            self.view(to, to_view(key, "keys: a key"))
        self._kept.append(array)
        self.c.keys, self.c.n_keys = array, len(keys)

    def changes(self, changes: Iterable[tuple[Data, Data | None]], expiry: WriteOptions) -> None:
        """The changes of a batch: keys with their values; None removes a key."""
        listed: list[Any] = list(changes)
        if any(type(change) in (str, dict) for change in listed):  # these could pass for pairs
            raise TypeError("changes: expected a dict, or pairs of a key and a value")
        array = ffi.new("ring_change_t[]", len(listed))
        for change, (key, value) in zip(array, listed, strict=True):
            change.op = lib.RING_OP_DELETE if value is None else lib.RING_OP_PUT
            self.view(change.key, to_view(key, "changes: a key"))
            if value is not None:
                self.view(change.value, to_view(value, "changes: a value"))
        self._kept.append(array)
        self.c.changes, self.c.n_changes = array, len(listed)
        self.write_options([NO_OPTIONS if value is None else expiry for _, value in listed])

    def steps(self, steps: list[Step]) -> None:
        array = ffi.new("ring_step_t[]", len(steps))
        for to, step in zip(array, steps, strict=True):
            to.kind, to.flags, to.keys, to.expect = step.kind, step.flags, step.keys, step.expect
            self.view(to.partition, step.partition)
            self.view(to.key, step.key)
            self.view(to.value, step.value)
        self._kept.append(array)
        self.c.steps, self.c.n_steps = array, len(steps)
        self.write_options([step.options for step in steps])
        if args := [arg._replace(step=at) for at, step in enumerate(steps) for arg in step.args]:
            self.args(*args)

    def logs(self, logs: list[tuple[bytes, bytes, WriteOptions]]) -> None:
        """The records of a commit: topics, bodies and options."""
        if logs:
            self.c.logs, self.c.n_logs = self._pairs([log[:2] for log in logs]), len(logs)
            self.write_options([options for _, _, options in logs])

    def write_options(self, options: list[WriteOptions]) -> None:
        """Sets the write options for each change, step or record of the operation."""
        if options.count(NO_OPTIONS) == len(options):
            return
        if options.count(options[0]) == len(options):
            options = options[:1]  # the library applies a single element to every item
        array = ffi.new("ring_write_options_t[]", len(options))
        for to, one in zip(array, options, strict=True):
            to.flags, to.ttl_ns, to.delay_ns, to.at_ms, headers = one
            if headers:
                to.headers, to.n_headers = self._pairs(headers), len(headers)
        self._kept.append(array)
        self.c.write_options, self.c.n_write_options = array, len(options)

    def procs(self, procs: list[ProcFields]) -> None:
        array = ffi.new("ring_proc_t[]", len(procs))
        for to, proc in zip(array, procs, strict=True):
            to.flags, to.max_reclaims = proc.flags, proc.max_reclaims
            to.reclaim_timeout_ns = proc.reclaim_timeout_ns
            self.view(to.topic, proc.topic)
            self.view(to.name, proc.name)
            self.view(to.offset, proc.offset)
            self.view(to.dead_letter, proc.dead_letter)
        self._kept.append(array)
        self.c.procs, self.c.n_procs = array, len(procs)
        further = [(one.max_pending, 0, one.backoff_min_ns, one.backoff_max_ns) for one in procs]
        if any(map(any, further)):
            self._kept.append(ffi.new("ring_proc_options_t[]", further))
            self.c.proc_options, self.c.n_proc_options = self._kept[-1], len(procs)

    def _pairs(self, pairs: Sequence[tuple[bytes, Any]]) -> Any:
        array = ffi.new("ring_pair_t[]", len(pairs))
        for to, (name, value) in zip(array, pairs, strict=True):
            self.view(to.name, name)
            self.view(to.value, value)
        self._kept.append(array)
        return array
