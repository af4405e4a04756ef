"""Events about a node and its cluster."""

from __future__ import annotations

import json
import struct
from asyncio import Future
from collections import deque
from dataclasses import dataclass, fields
from typing import TYPE_CHECKING, Final, Literal, get_args

from libring._native.streams import wake
from libring._ring import lib

if TYPE_CHECKING:
    from libring._native.core import Core, RawEvent

EventKind = Literal[
    "member",
    "leader",
    "move",
    "steal",
    "left",
    "state",
    "halted",
    "ready",
    "reconnecting",
    "unreachable",
    "refused",
    "refused_by",
    "fault",
    "stays",
    "gathering",
    "lost",
    "lease_lost",
    "topic_ahead",
    "proc_disabled",
    "schedule_stalled",
]
"""The kinds of `Event`. The manual's page on events describes each."""


@dataclass(frozen=True, slots=True, repr=False)
class Event:
    """A node event. Fields that do not apply to its `kind` have their defaults."""

    kind: EventKind
    member: int | None = None
    """The member that the event is about, if it is known."""
    name: str = ""
    """The name of `member`. For `lease_lost`, the name of the semaphore, lock or election. For
    `proc_disabled`, the name of the disabled proc of `topic`. For `schedule_stalled`, the name of a
    schedule of the queue `topic`.
    """
    address: str = ""
    """The member's actual or expected address."""
    change: str = ""
    """For `state`: "joined", "suspect", "recovered", "failed", "left" or "updated"."""
    is_up: bool = False
    """For `member`: whether the member is connected. For `ready`: whether a majority is."""
    shard: int | None = None
    """For `leader`: the shard whose leader has changed."""
    slots: tuple[range, ...] = ()
    """For `move` and `steal`: the hash ring slots that this member lost or gained."""
    found: tuple[str, ...] = ()
    """For `gathering`: the names of the members discovered so far."""
    expected: int = 0
    """For `gathering`: the number of members needed to bootstrap."""
    holder: str = ""
    """For `lease_lost`: the holder's name, as in `Lease.holder`."""
    token: int = 0
    """For `lease_lost`: the lease's token."""
    topic: str = ""
    """For `topic_ahead` and `proc_disabled`, the topic. For `schedule_stalled`, the queue."""
    ms: int = 0
    """For `topic_ahead`: how far the topic's record ids are ahead of the clock, in milliseconds."""
    text: str = ""
    """A human-readable description, with the remedy."""

    def __repr__(self) -> str:
        pairs = [(field.name, getattr(self, field.name)) for field in fields(self)]
        return f"Event({', '.join(f'{name}={value!r}' for name, value in pairs if value)})"


def to_event(raw: RawEvent) -> Event | None:
    """Converts an event of the library. Returns None for an unknown kind."""
    kind = KINDS.get(raw.kind)
    if kind is None:
        return None
    member = raw.a or None
    text = raw.data.decode(errors="replace")
    if raw.kind == lib.RING_EV_MEMBER:
        return Event(kind, member, address=text, is_up=raw.b == 1)
    if raw.kind == lib.RING_EV_LEADER:
        return Event(kind, raw.b or None, shard=raw.a)
    if raw.kind in (lib.RING_EV_MOVE, lib.RING_EV_STEAL):
        slots = tuple(range(start, end) for start, end in SLOTS.iter_unpack(raw.data))
        return Event(kind, member, slots=slots)
    if raw.kind == lib.RING_EV_STATE:
        return Event(kind, member, name=text, change=CHANGES.get(raw.b, ""))
    if raw.kind == lib.RING_EV_READY:
        return Event(kind, is_up=raw.b == 1)
    if raw.kind in (lib.RING_EV_RECONNECTING, lib.RING_EV_UNREACHABLE):
        return Event(kind, member, address=text)
    if raw.kind in (lib.RING_EV_REFUSED, lib.RING_EV_REFUSED_BY, lib.RING_EV_FAULT):
        address, why = raw.data[: raw.b].decode(errors="replace"), raw.data[raw.b :]
        return Event(kind, member, address=address, text=why.decode(errors="replace"))
    if raw.kind == lib.RING_EV_LEASE_LOST:
        name, holder = raw.data[: raw.b].decode(), raw.data[raw.b :]
        return Event(kind, name=name, holder=holder.decode(errors="replace"), token=raw.a)
    if raw.kind == lib.RING_EV_TOPIC_AHEAD:
        return Event(kind, topic=text, ms=raw.a)
    if raw.kind == lib.RING_EV_PROC_DISABLED:
        name, topic = raw.data[: raw.b].decode(), raw.data[raw.b :]
        return Event(kind, name=name, topic=topic.decode())
    if raw.kind == lib.RING_EV_SCHEDULE_STALLED:
        found = json.loads(text)
        return Event(kind, name=found["name"], topic=found["queue"], text=found["problem"])
    if raw.kind == lib.RING_EV_GATHERING:
        return Event(kind, found=tuple(json.loads(text)), expected=raw.b)
    return Event(kind, member, text=text)


class Inbox:
    """One listener's unread events. On overflow the oldest are dropped."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._waiting: Future[None] | None = None
        self.events: deque[Event] = deque(maxlen=UNREAD_MAX)
        self.missed = 0
        self.is_over = False

    def put(self, event: Event) -> None:
        self.missed += len(self.events) == UNREAD_MAX
        self.events.append(event)
        wake(self._waiting)

    def end(self) -> None:
        self.is_over = True
        wake(self._waiting)

    async def take(self) -> Event | None:
        """The next event; None when the node has ended."""
        while not self.events:
            if self.is_over:
                return None
            self._waiting = self._core.new_future()
            await self._waiting
        return self.events.popleft()


class Events:
    """An iterator over a node's `Event`s. It ends with the node."""

    def __init__(self, broadcaster: Broadcaster, inbox: Inbox) -> None:
        self._broadcaster = broadcaster
        self._inbox = inbox

    @property
    def missed(self) -> int:
        """The number of events dropped because they were not read in time."""
        return self._inbox.missed

    def __aiter__(self) -> Events:
        return self

    async def __anext__(self) -> Event:
        event = await self._inbox.take()
        if event is None:
            raise StopAsyncIteration
        return event

    def __del__(self) -> None:
        self._broadcaster.inboxes.pop(self._inbox, None)


class Broadcaster:
    """Distributes a node's events to all listeners."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._early: Inbox | None = Inbox(core)
        self.inboxes = {self._early: None}
        core.listeners[0] = self._on_event

    def _on_event(self, raw: RawEvent) -> None:
        if raw.kind == lib.RING_EV_LEASE_LOST:
            lease = self._core.leases.get(raw.data[raw.b :])
            if lease is not None:
                lease.lose()
        elif raw.kind == lib.RING_EV_HALTED:
            self._core.lose_leases()
        event = to_event(raw)
        if event is not None:
            for inbox in list(self.inboxes):
                inbox.put(event)

    def events(self) -> Events:
        """Adds a listener. The first listener also receives earlier events."""
        inbox, self._early = self._early or Inbox(self._core), None
        self.inboxes[inbox] = None
        return Events(self, inbox)

    def events_from_now(self) -> Events:
        inbox = Inbox(self._core)
        self.inboxes[inbox] = None
        return Events(self, inbox)

    def end(self) -> None:
        for inbox in list(self.inboxes):
            inbox.end()


UNREAD_MAX: Final = 1024  # the maximum number of unread events per listener
SLOTS: Final = struct.Struct("=II")
KINDS: Final[dict[int, EventKind]] = {
    getattr(lib, f"RING_EV_{kind.upper()}"): kind for kind in get_args(EventKind)
}
CHANGES: Final = {
    lib.RING_MEMBER_JOINED: "joined",
    lib.RING_MEMBER_SUSPECT: "suspect",
    lib.RING_MEMBER_RECOVERED: "recovered",
    lib.RING_MEMBER_FAILED: "failed",
    lib.RING_MEMBER_LEFT: "left",
    lib.RING_MEMBER_UPDATED: "updated",
}
