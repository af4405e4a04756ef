"""Converts the options of a proc."""

from __future__ import annotations

import warnings
from typing import TYPE_CHECKING, Literal, NamedTuple, TypedDict

from libring._native.values import (
    FOREVER,
    Duration,
    ProcFields,
    to_count,
    to_flag,
    to_nanos,
    to_text,
)
from libring._ring import lib
from libring._topic.records import Position, to_position

if TYPE_CHECKING:
    from libring._topic.procs import ProcInfo


class Backoff(NamedTuple):
    """The delay after a failure, in seconds. It doubles with each failure, from `min` to `max`."""

    min: float
    max: float


class ProcOptions(TypedDict, total=False):
    """The options of a proc."""

    offset: Position
    """Start at the first record (">", default), the next commit ("$>"), or after a position."""
    max_reclaims: int
    """Consecutive failed claims after which `on_max_reclaims` applies. Default: 10."""
    reclaim_timeout: Duration | None
    """Seconds after which an open claim times out, at least 0.1; None: never. Default: 10."""
    on_max_reclaims: Literal["disable", "continue"] | None
    """Default: "disable"; "continue" for a subscription; a dead-letter topic for a shared proc."""
    dead_letter: str | None
    """A dead-letter topic for records that keep failing. Replaces `on_max_reclaims`."""
    shared: bool
    """Whether many workers get different records at once, in any order. Fixed at creation."""
    max_pending: int
    """The maximum number of records in the open claims of a shared proc. Default: 10,000."""
    backoff: tuple[Duration, Duration] | None
    """The initial and maximum retry delay, in seconds. Default: (1, 600) if shared, else None."""


def to_fields(topic: bytes, name: bytes, options: ProcOptions | None) -> ProcFields:
    """Converts the options for the library. If `options` is None, the proc must already exist."""
    if options is None:
        return ProcFields(topic, name, flags=lib.RING_PROC_EXISTING)
    if unknown := sorted(options.keys() - ProcOptions.__annotations__.keys()):
        raise TypeError(f"{unknown[0]}: no such option of a proc")
    then, dead_letter = options.get("on_max_reclaims"), options.get("dead_letter")
    if then not in (None, "disable", "continue"):
        raise ValueError(f'on_max_reclaims: expected "disable" or "continue", not {then!r}')
    if then and dead_letter is not None:
        raise TypeError("dead_letter: cannot be combined with `on_max_reclaims`")
    tries = to_count(options.get("max_reclaims", 10), "max_reclaims", 1, 2**32 - 1)
    timeout = to_nanos(options.get("reclaim_timeout", 10), "reclaim_timeout")
    timeout = -1 if timeout in (0, FOREVER) else timeout
    flags = {None: 0, "disable": lib.RING_PROC_DISABLE, "continue": lib.RING_PROC_CONTINUE}[then]
    if "shared" in options:
        is_shared = to_flag(options["shared"], "shared")
        flags |= lib.RING_PROC_SHARED if is_shared else lib.RING_PROC_SERIAL
    pending = to_count(options.get("max_pending", 1), "max_pending", 1, 100_000)
    return ProcFields(
        topic,
        name,
        to_position(options.get("offset"), "offset"),
        b"" if dead_letter is None else to_text(dead_letter, "dead_letter"),
        flags,
        # 0 means not given: a claim then leaves the proc's option unchanged.
        tries if "max_reclaims" in options else 0,
        timeout if "reclaim_timeout" in options else 0,
        pending if "max_pending" in options else 0,
        *(to_backoff(options["backoff"]) if "backoff" in options else (0, 0)),
    )


def to_backoff(backoff: tuple[Duration, Duration] | None) -> tuple[int, int]:
    if backoff is None:
        return -1, 0
    if not isinstance(backoff, (tuple, list)) or len(backoff) != 2 or None in backoff:
        raise TypeError(f"backoff: expected a pair (min, max) of durations, not {backoff!r}")
    first, longest = to_nanos(backoff[0], "backoff: min"), to_nanos(backoff[1], "backoff: max")
    if first > longest:
        raise ValueError(f"backoff: min {backoff[0]} is above max {backoff[1]}")
    return first, longest


def warn_of_offset(info: ProcInfo, given: ProcOptions) -> None:
    """Warns if the given offset differs from the offset that the proc was created with."""
    if (offset := given.get("offset")) and str(offset) != info.offset:
        text = (
            f'offset: "{offset}" has no effect, because proc "{info.name}" of "{info.topic}" exists'
            f' with offset "{info.offset}"; call seek() to move it'
        )
        warnings.warn(text, RuntimeWarning, stacklevel=1)
