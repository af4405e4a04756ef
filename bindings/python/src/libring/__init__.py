"""An embeddable cluster: replicated key-value data, locks, topics, jobs and requests routed by key.

    async with libring.open(memory=True) as node:
        users = node.partition("users")
        await users.put("ada", "countess")

`libring.sync` has the same calls for programs without an event loop.
"""

import warnings as _warnings

from libring._native.lookup import IS_SUBINTERPRETER as _IS_SUBINTERPRETER
from libring._ring import ffi as _ffi
from libring._ring import lib as _lib

if _lib.ring_abi() != _lib.RING_ABI:
    raise ImportError(
        f"libring.so has ABI {_lib.ring_abi()}, and this package is made for {_lib.RING_ABI}:"
        " install them together"
    )
if _IS_SUBINTERPRETER:
    _warnings.warn(
        "libring does not support subinterpreters, and may abort the process when this one ends:"
        " use the main interpreter; with mod_wsgi, set `WSGIApplicationGroup %{GLOBAL}`",
        RuntimeWarning,
        stacklevel=2,
    )

from libring._backups import (
    BackupListing,
    BackupSummary,
    Merged,
    NewMember,
    Recovered,
    RecoveredShard,
    RecoveryLoss,
    Size,
    check_backup,
    list_backup,
    recover,
    restore,
)
from libring._errors import (
    Acked,
    BadBackup,
    Cancelled,
    Collected,
    Compacted,
    Conflict,
    Deleted,
    Denied,
    DirectoryLost,
    Disabled,
    DiskFull,
    Exists,
    Fenced,
    HandlerError,
    HasWorkers,
    Interrupted,
    InUse,
    InvalidArgument,
    LeaseLost,
    Locked,
    MirrorReplaced,
    MirrorStale,
    MirrorTooLarge,
    Misuse,
    NameTaken,
    NoClaim,
    NoHandler,
    NoProc,
    NotFound,
    NotHeld,
    NotInteger,
    NotLeader,
    NoTopic,
    OldCluster,
    OutcomeUnknown,
    OutOfBounds,
    Overflow,
    RingBusy,
    RingClosed,
    RingError,
    RingForked,
    RingHalted,
    RingPanicked,
    RingTimeout,
    Running,
    StreamBroken,
    SystemRefused,
    Taken,
    TooLarge,
    Unsupported,
    WrongKind,
)
from libring._events import Event, EventKind, Events
from libring._health import Health, Verdict
from libring._limits import Limits
from libring._mirror import Mirror, MirrorOpening, MirrorScan
from libring._native.backups import Progress
from libring._native.streams import Stream
from libring._native.values import Body, Data
from libring._node import (
    GroupStatus,
    Member,
    MemberState,
    MemberStatus,
    Node,
    Opening,
    Track,
    open,
    slot,
)
from libring._options import Options
from libring._partition import (
    Budget,
    Change,
    Compared,
    Info,
    Item,
    Local,
    Partition,
    Scan,
    Ttl,
    Value,
    Watch,
)
from libring._queue.jobs import (
    Child,
    ChildCounts,
    ChildOutcome,
    Codec,
    FailedAttempt,
    Job,
    JobInfo,
    JobState,
    NewJob,
)
from libring._queue.queues import Listing, Queue, QueueKey
from libring._queue.settings import KeySettings, QueueSettings, Rate
from libring._queue.status import (
    JobCounts,
    JobTotals,
    KeyStatus,
    QueueOptions,
    QueueStatus,
    ScheduleStatus,
)
from libring._queue.taken import TakenJob
from libring._queue.workers import Worker
from libring._request.messages import Request, Response
from libring._request.requests import PendingRequest
from libring._semaphore.leases import Lease
from libring._semaphore.semaphores import (
    Candidacy,
    Election,
    Holder,
    Holding,
    Leader,
    Lock,
    Observer,
    Semaphore,
    SemaphoreInfo,
)
from libring._topic.failures import PermanentError, Postpone, Retry
from libring._topic.proc_options import Backoff, ProcOptions
from libring._topic.processors import Processor
from libring._topic.procs import Claim, Proc, ProcInfo
from libring._topic.records import Batch, Headers, Log, LogBody, LogId, NewRecord, ScheduleId
from libring._topic.subscriptions import Subscription
from libring._topic.topics import Logs, Retention, Schedule, Topic, TopicInfo
from libring._transactions import Decodable, Transaction
from libring._transport import Transport

__version__: str = _ffi.string(_lib.ring_version()).decode()
"""The version of libring.so."""

# Aliases with the standard term for the entries of a topic.
Record = Log
RecordId = LogId
Records = Logs

__all__ = [
    "Acked",
    "Backoff",
    "BackupListing",
    "BackupSummary",
    "BadBackup",
    "Batch",
    "Body",
    "Budget",
    "Cancelled",
    "Candidacy",
    "Change",
    "Child",
    "ChildCounts",
    "ChildOutcome",
    "Claim",
    "Codec",
    "Collected",
    "Compacted",
    "Compared",
    "Conflict",
    "Data",
    "Decodable",
    "Deleted",
    "Denied",
    "DiskFull",
    "DirectoryLost",
    "Disabled",
    "Election",
    "Event",
    "EventKind",
    "Events",
    "Exists",
    "FailedAttempt",
    "Fenced",
    "GroupStatus",
    "HandlerError",
    "HasWorkers",
    "Headers",
    "Health",
    "Holder",
    "Holding",
    "InUse",
    "Info",
    "Interrupted",
    "InvalidArgument",
    "Item",
    "Job",
    "JobCounts",
    "JobInfo",
    "JobState",
    "JobTotals",
    "KeySettings",
    "KeyStatus",
    "Leader",
    "Lease",
    "LeaseLost",
    "Limits",
    "Listing",
    "Local",
    "Lock",
    "Locked",
    "Log",
    "LogBody",
    "LogId",
    "Logs",
    "Member",
    "MemberState",
    "MemberStatus",
    "Merged",
    "Mirror",
    "MirrorOpening",
    "MirrorReplaced",
    "MirrorScan",
    "MirrorStale",
    "MirrorTooLarge",
    "Misuse",
    "NameTaken",
    "NewJob",
    "NewMember",
    "NewRecord",
    "NoClaim",
    "NoHandler",
    "NoProc",
    "NoTopic",
    "Node",
    "NotFound",
    "NotHeld",
    "NotInteger",
    "NotLeader",
    "Observer",
    "OldCluster",
    "Opening",
    "Options",
    "OutcomeUnknown",
    "OutOfBounds",
    "Overflow",
    "Partition",
    "PendingRequest",
    "PermanentError",
    "Postpone",
    "Proc",
    "ProcInfo",
    "ProcOptions",
    "Processor",
    "Progress",
    "Queue",
    "QueueKey",
    "QueueOptions",
    "QueueSettings",
    "QueueStatus",
    "Rate",
    "Record",
    "RecordId",
    "Records",
    "Recovered",
    "RecoveredShard",
    "RecoveryLoss",
    "Request",
    "Response",
    "Retention",
    "Retry",
    "RingBusy",
    "RingClosed",
    "RingError",
    "RingForked",
    "RingHalted",
    "RingPanicked",
    "RingTimeout",
    "Running",
    "Scan",
    "Schedule",
    "ScheduleId",
    "ScheduleStatus",
    "Semaphore",
    "SemaphoreInfo",
    "Size",
    "Stream",
    "StreamBroken",
    "Subscription",
    "SystemRefused",
    "Taken",
    "TakenJob",
    "TooLarge",
    "Topic",
    "TopicInfo",
    "Track",
    "Transaction",
    "Transport",
    "Ttl",
    "Unsupported",
    "Value",
    "Verdict",
    "Watch",
    "Worker",
    "WrongKind",
    "check_backup",
    "list_backup",
    "open",
    "recover",
    "restore",
    "slot",
]
