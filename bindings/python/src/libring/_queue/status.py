"""The state of a queue, of its keys and of its schedules."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import Any, TypeVar

from libring._native.values import to_known
from libring._queue.jobs import Codec, Details, Encoded, to_datetime, to_job_id
from libring._queue.settings import KeySettings, Rate
from libring._topic.proc_options import Backoff
from libring._topic.procs import to_seconds
from libring._topic.records import LogId

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class QueueStatus:
    """The state of a queue."""

    name: str
    proc: str
    """The name of the queue's proc."""
    paused: bool
    options: QueueOptions
    counts: JobCounts
    totals: JobTotals
    waiting_since: datetime | None
    """When the longest wait for a worker began. It ignores jobs that wait for their key."""
    schedules: int
    """The number of schedules."""
    next_occurrence: datetime | None
    """The earliest occurrence that a schedule has not handled."""
    bytes: int | None = None
    """The size of the kept payloads and headers, without results."""
    oldest_job: LogId | None = None
    """The id of the oldest job that is waiting, running or retrying."""
    workers: int | None = None
    """The number of workers; `None` while it is unknown, as for 15 s after an election."""
    cancelled: int = 0
    """The number of cancelled jobs, which `counts.dead` includes."""


@dataclass(frozen=True, slots=True)
class QueueOptions:
    """The options of a queue, which `QueueSettings` describes. Times are in seconds."""

    attempts: int | None
    backoff: Backoff
    jitter: float
    stall_timeout: float
    max_running: int
    rate: Rate | None
    per_key: KeySettings
    keep_dead: float
    keep_completed: float
    dead_letter: str | None
    """The topic to which dead jobs move, if the queue has adopted a proc that has one."""


@dataclass(frozen=True, slots=True)
class JobCounts:
    """The number of jobs in each state."""

    delayed: int = 0
    waiting: int = 0
    running: int = 0
    retrying: int = 0
    dead: int = 0
    completed: int = 0


@dataclass(frozen=True, slots=True)
class JobTotals:
    """Counters since the queue was created."""

    completed: int = 0
    failed: int = 0
    """The attempts that have failed or timed out."""
    dead: int = 0
    skipped: int = 0
    """The occurrences that added no job: they were missed, or the last job was unfinished."""


@dataclass(frozen=True, slots=True)
class KeyStatus:
    """The state of a key, with the numbers of its jobs."""

    key: str
    waiting: int
    running: int
    retrying: int
    paused: bool
    limits: KeySettings
    """The limits in force."""
    overrides: KeySettings
    """The limits that are set for this key, in place of those of `per_key`."""


@dataclass(frozen=True)
class ScheduleStatus(Encoded[T]):
    """The state of a schedule, with the arguments of `Queue.schedule`."""

    name: str
    cron: str | None
    time_zone: str | None
    every: float | None
    key: str | None
    priority: int
    overlap: bool
    next_at: datetime | None
    """The next occurrence; None until the shard's leader has computed it."""
    last_job: LogId | None
    """The id of the last job that the schedule has added."""
    added: int
    """The number of jobs that the schedule has added."""
    skipped: int
    """The occurrences that added no job: they were missed, or the last job was unfinished."""


def to_queue_status(found: dict[str, Any]) -> QueueStatus:
    given = found["options"]
    options = QueueOptions(
        attempts=given["attempts"],
        backoff=Backoff(given["backoff"]["min_ms"] / 1000, given["backoff"]["max_ms"] / 1000),
        jitter=given["jitter"],
        stall_timeout=given["stall_timeout_ms"] / 1000,
        max_running=given["max_running"],
        rate=to_rate(given["rate"]),
        per_key=to_limits(given["per_key"]),
        keep_dead=given["keep_dead_ms"] / 1000,
        keep_completed=given["keep_completed_ms"] / 1000,
        dead_letter=given["dead_letter"],
    )
    return QueueStatus(
        name=found["name"],
        proc=found["proc"],
        paused=found["paused"],
        options=options,
        counts=JobCounts(**to_known(JobCounts, found["counts"])),
        totals=JobTotals(**to_known(JobTotals, found["totals"])),
        waiting_since=to_datetime(found["waiting_since_ms"]),
        schedules=found["schedules"],
        next_occurrence=to_datetime(found["next_occurrence_ms"]),
        bytes=found["bytes"],
        oldest_job=to_job_id(found["oldest_job"]),
        workers=found["workers"],
        cancelled=found["cancelled"],
    )


def to_key_status(details: Details) -> KeyStatus:
    found = details.json()
    found |= {name: to_limits(found[name]) for name in ("limits", "overrides")}
    return KeyStatus(**to_known(KeyStatus, found | {"key": details.key}))


def to_schedule_status(details: Details, payload: bytes, codec: Codec[T]) -> ScheduleStatus[T]:
    found = details.json()
    return ScheduleStatus(
        name=found["name"],
        cron=found["cron"],
        time_zone=found["time_zone"],
        every=to_seconds(found["every_ms"]),
        key=details.key,
        priority=found["priority"],
        overlap=found["overlap"],
        next_at=to_datetime(found["next_ms"]),
        last_job=to_job_id(found["last_job"]),
        added=found["added"],
        skipped=found["skipped"],
        payload=payload,
        _codec=codec,
    )


def to_limits(found: dict[str, Any]) -> KeySettings:
    limits = KeySettings()
    if "concurrency" in found:
        limits["concurrency"] = found["concurrency"]
    if "rate" in found:
        limits["rate"] = to_rate(found["rate"])
    return limits


def to_rate(found: dict[str, int] | None) -> Rate | None:
    return None if found is None else Rate(found["limit"], found["per_ms"] / 1000, found["burst"])
