"""Converts the options of a queue and of its keys. The library has their defaults and ranges."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from typing import NamedTuple, TypedDict

from libring._native.values import Arg, Duration, to_nanos_or_zero
from libring._queue.jobs import to_number
from libring._ring import lib


class Rate(NamedTuple):
    """A limit on starts: any span shorter than `per` holds at most `limit + burst - 1` of them."""

    limit: int
    """The number of starts in each period, 1 to 1,000,000."""
    per: Duration
    """The period, at least 1 ms."""
    burst: int | None = None
    """The most starts at one moment. Default: 1 plus the whole starts of 100 ms."""


class KeySettings(TypedDict, total=False):
    """Changes to the limits of keys. A limit that is not given keeps its value."""

    concurrency: int
    """The most jobs of a key that run at once. With 1, the default, they also finish in order."""
    rate: Rate | None
    """The limit on starts of a key's jobs; None, the default: no limit."""


class QueueSettings(TypedDict, total=False):
    """Changes to the options of a queue. An option that is not given keeps its value."""

    attempts: int | None
    """Failed attempts after which a job is dead; None: no limit. Default: 10."""
    backoff: tuple[Duration, Duration]
    """The first and the longest delay after a failed attempt. Default: (1, 600)."""
    jitter: float
    """The largest fraction by which a backoff is shortened. Default: 0.2."""
    stall_timeout: Duration
    """The time after which the attempt of a silent worker fails. Default: 10."""
    max_running: int
    """The most jobs that run at once, over all workers. Default: 10,000."""
    rate: Rate | None
    """The limit on starts of the whole queue; None, the default: no limit."""
    per_key: KeySettings
    """The limits of each key that does not override them."""
    keep_dead: Duration
    """How long a dead job is kept. Default: 30 days."""
    keep_completed: Duration
    """How long a completed job is kept. Default: 0."""


def to_queue_args(given: QueueSettings) -> Iterator[Arg]:
    check_names(given, QueueSettings, "a queue")
    if "attempts" in given:
        most = given["attempts"]
        number = lib.RING_UNLIMITED if most is None else to_number(most, "attempts")
        yield Arg(lib.RING_ARG_ATTEMPTS, number)
    if "backoff" in given:
        if not isinstance(pair := given["backoff"], (tuple, list)) or len(pair) != 2:
            raise TypeError(f"backoff: expected a pair (min, max) of durations, not {pair!r}")
        yield Arg(lib.RING_ARG_BACKOFF_MIN, to_duration(pair[0], "backoff: min"))
        yield Arg(lib.RING_ARG_BACKOFF_MAX, to_duration(pair[1], "backoff: max"))
    if "jitter" in given:
        yield Arg(lib.RING_ARG_JITTER, to_millionths(given["jitter"], "jitter"))
    if "stall_timeout" in given:
        yield Arg(lib.RING_ARG_STALL_TIMEOUT, to_duration(given["stall_timeout"], "stall_timeout"))
    if "max_running" in given:
        yield Arg(lib.RING_ARG_MAX_RUNNING, to_number(given["max_running"], "max_running"))
    if "rate" in given:
        names = lib.RING_ARG_RATE_LIMIT, lib.RING_ARG_RATE_PER, lib.RING_ARG_RATE_BURST
        yield from map(Arg, names, to_rate(given["rate"]))
    if "per_key" in given:
        if not isinstance(limits := given["per_key"], Mapping):
            raise TypeError(f"per_key: expected a dict, not {type(limits).__name__}")
        yield from to_key_args(limits)
    if "keep_dead" in given:
        yield Arg(lib.RING_ARG_KEEP_DEAD, to_duration(given["keep_dead"], "keep_dead"))
    if "keep_completed" in given:
        time = to_duration(given["keep_completed"], "keep_completed")
        yield Arg(lib.RING_ARG_KEEP_COMPLETED, time)


def to_key_args(given: KeySettings) -> Iterator[Arg]:
    check_names(given, KeySettings, "a key")
    if "concurrency" in given:
        yield Arg(lib.RING_ARG_KEY_CONCURRENCY, to_number(given["concurrency"], "concurrency"))
    if "rate" in given:
        names = lib.RING_ARG_KEY_RATE_LIMIT, lib.RING_ARG_KEY_RATE_PER, lib.RING_ARG_KEY_RATE_BURST
        yield from map(Arg, names, to_rate(given["rate"]))


def check_names(given: Mapping[str, object], known: type, owner: str) -> None:
    for name in given:
        if name not in known.__annotations__:
            names = ", ".join(known.__annotations__)
            raise TypeError(f"{name}: no such option of {owner}; the options are {names}")


def to_rate(rate: Rate | None) -> tuple[int | None, ...]:
    if rate is None:
        return (lib.RING_UNLIMITED,)
    if not isinstance(rate, Rate):
        raise TypeError(f"rate: expected libring.Rate(limit, per) or None, not {rate!r}")
    burst = None if rate.burst is None else to_number(rate.burst, "rate: burst")
    return to_number(rate.limit, "rate: limit"), to_duration(rate.per, "rate: per"), burst


def to_duration(time: Duration, name: str) -> int:
    """Refuses None, which would become 0: `keep_dead=None` must not remove the dead jobs."""
    if time is None:
        raise TypeError(f"{name}: expected a number of seconds or a timedelta, not None")
    return to_nanos_or_zero(time, name)


def to_millionths(fraction: float, name: str) -> int:
    if isinstance(fraction, bool) or not isinstance(fraction, (int, float)):
        raise TypeError(f"{name}: expected a number, not {type(fraction).__name__}")
    if not -math.inf < (millionths := fraction * 1_000_000) < math.inf:
        raise ValueError(f"{name}: {fraction} is not a fraction")
    return to_number(round(millionths), name)
