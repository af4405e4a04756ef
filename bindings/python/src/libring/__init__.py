"""libring makes a program a member of a cluster: replicated data, requests to the owner of a key.

    async with libring.open(memory=True) as node:
        users = node.partition("users")
        await users.put("ada", "countess")

`libring.sync` has the same calls for programs without an event loop.
"""

from libring._ring import ffi as _ffi
from libring._ring import lib as _lib

if _lib.ring_abi() != _lib.RING_ABI:
    raise ImportError(
        f"libring.so has ABI {_lib.ring_abi()}, and this package is made for {_lib.RING_ABI}:"
        " install them together"
    )

from libring._errors import (
    Cancelled,
    Compacted,
    Conflict,
    Fenced,
    HandlerError,
    Interrupted,
    InvalidArgument,
    LeaseLost,
    Locked,
    Misuse,
    NoHandler,
    NotFound,
    NotHeld,
    NotLeader,
    OldCluster,
    OutcomeUnknown,
    RingBusy,
    RingClosed,
    RingError,
    RingForked,
    RingHalted,
    RingPanicked,
    RingTimeout,
    StreamBroken,
    SystemRefused,
    Taken,
    Unsupported,
)
from libring._events import Event, Events
from libring._leases import Lease
from libring._messages import Request, Response
from libring._node import Member, Node, Opening, Track, open, slot
from libring._options import Options
from libring._partition import (
    Change,
    Compared,
    Info,
    Item,
    Local,
    Partition,
    Scan,
    Value,
    Watch,
)
from libring._requests import PendingRequest
from libring._semaphores import (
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
from libring._streams import Stream
from libring._transactions import Transaction
from libring._values import Body, Data

__version__: str = _ffi.string(_lib.ring_version()).decode()
"""The version of libring.so."""

__all__ = [
    "Body",
    "Cancelled",
    "Candidacy",
    "Change",
    "Compacted",
    "Compared",
    "Conflict",
    "Data",
    "Election",
    "Event",
    "Events",
    "Fenced",
    "HandlerError",
    "Holder",
    "Holding",
    "Info",
    "Interrupted",
    "InvalidArgument",
    "Item",
    "Leader",
    "Lease",
    "LeaseLost",
    "Local",
    "Lock",
    "Locked",
    "Member",
    "Misuse",
    "NoHandler",
    "Node",
    "NotFound",
    "NotHeld",
    "NotLeader",
    "Observer",
    "OldCluster",
    "Opening",
    "Options",
    "OutcomeUnknown",
    "Partition",
    "PendingRequest",
    "Request",
    "Response",
    "RingBusy",
    "RingClosed",
    "RingError",
    "RingForked",
    "RingHalted",
    "RingPanicked",
    "RingTimeout",
    "Scan",
    "Semaphore",
    "SemaphoreInfo",
    "Stream",
    "StreamBroken",
    "SystemRefused",
    "Taken",
    "Track",
    "Transaction",
    "Unsupported",
    "Value",
    "Watch",
    "open",
    "slot",
]
