"""Semaphores, locks and elections: who may do something now, in the whole cluster."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Generator
from copy import copy
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from libring._core import Answer, Calls
from libring._errors import NotFound, Taken, error_of
from libring._leases import Entered, Lease, LeaseState
from libring._partition import Pages
from libring._ring import lib
from libring._values import Data, Duration, Op, to_count, to_nanos, to_text, to_view

if TYPE_CHECKING:
    from libring._node import Node


class Holding(NamedTuple):
    """What a holder has that names itself, and renews by itself."""

    token: int
    """A fencing token: greater than that of any holder before."""
    left: float
    """How many seconds it may be relied on, from the moment of the answer."""


class Holder(NamedTuple):
    """Who holds something."""

    name: str
    token: int
    left: float
    """How many seconds its lease lasts if it is not renewed."""
    value: str
    """What a leader lets others read, as text."""


class SemaphoreInfo(NamedTuple):
    """Who holds a semaphore, a lock or an election, and how many wait."""

    name: str
    kind: str
    """"semaphore", "lock" or "election"."""
    permits: int
    active: int
    waiting: int
    holders: list[Holder]


class Leader(NamedTuple):
    """Who leads."""

    value: bytes
    """What it lets others read: an address, say."""
    token: int
    """Greater than that of any leader before."""


class Place:
    """What semaphores, locks and elections have in common: a name, and times."""

    def __init__(
        self, node: Node, calls: Calls, name: str, lease: Duration | None, wait: Duration | None
    ) -> None:
        self._node = node
        self._calls = calls
        self._name = to_text(name, "name")
        self._lease = to_nanos(lease, "lease")
        self._wait = to_nanos(wait, "wait")
        self.name = name

    def __repr__(self) -> str:
        return f"<libring.{type(self).__name__} {self.name!r}>"

    def _new(self, code: int) -> Op:
        op = Op(code)
        op.view(op.c.partition, self._name)
        return op

    async def _perform(self, op: Op) -> Answer:
        answer = await self._calls.perform(op)
        if answer[0]:
            raise error_of(answer[0], answer[3])
        return answer

    async def read(self) -> SemaphoreInfo | None:
        """Who holds it, and how many wait. None: there is no such semaphore, or nobody has it."""
        try:
            answer = await self._perform(self._new(lib.RING_OP_HOLDERS))
        except NotFound:
            return None
        return to_info(json.loads(answer[3]))


class Claim(Place):
    """Something to hold: `async with` takes it for a block, and gives it back."""

    _flags = 0
    _permits = 0
    _value: Data = b""

    def __init__(
        self, node: Node, calls: Calls, name: str, lease: Duration | None, wait: Duration | None
    ) -> None:
        super().__init__(node, calls, name, lease, wait)
        self._entered: Entered[Lease] = Entered()

    def _new_acquire(self, holder: Any, flags: int) -> Op:
        op = self._new(lib.RING_OP_ACQUIRE)
        op.view(op.c.key, holder)
        op.view(op.c.value, self._value)
        op.c.limit = self._permits
        op.c.more_flags = self._flags | flags
        op.c.lease_ns = self._lease
        op.c.timeout_ns = self._wait
        return op

    async def _acquire(self, flags: int) -> Lease:
        state = LeaseState(self._node, self._name)
        try:
            answer = await self._calls.perform(self._new_acquire(state.holder, flags))
        except BaseException:
            state.give_back()  # so that nobody behind it waits in vain
            raise
        status, token, _, text, _ = answer
        if status:
            state.forget()
            if state.is_lost:
                raise error_of(lib.RING_CLOSED, f'acquire of "{self.name}": the node is closed')
            raise error_of(status, text)
        state.token = token
        return Lease(self._node, self._calls, state)

    async def acquire(self) -> Lease:
        """Waits for its turn. `Taken`: that did not come in time."""
        return await self._acquire(0)

    async def try_acquire(self) -> Lease | None:
        """Takes it if it is free now; None: it is not."""
        try:
            return await self._acquire(lib.RING_TRY)
        except Taken:
            return None

    async def __aenter__(self) -> Lease:
        lease = await (await self.acquire()).__aenter__()
        self._entered.push(asyncio.current_task(), lease)
        return lease

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        await self._entered.pop(asyncio.current_task()).__aexit__(kind, error, trace)


class NamedClaim(Claim):
    """A semaphore or a lock, whose holders may also name themselves."""

    async def acquire_as(self, holder: Data) -> Holding:
        """Acquires for a holder that names itself, and has to `renew` its lease before it ends.

        A holder that asks again gets what it has, also from another process. So two tasks must not
        share a name.
        """
        return await self._acquire_as(holder, 0)

    async def try_acquire_as(self, holder: Data) -> Holding | None:
        """As `acquire_as`, without waiting. None: others hold it, or wait for it."""
        try:
            return await self._acquire_as(holder, lib.RING_TRY)
        except Taken:
            return None

    async def renew(self, holder: Data, token: int) -> Holding:
        """Makes a lease last from now on; never shortens it. `NotHeld`: it is over."""
        op = self._of_holder(lib.RING_OP_RENEW, holder)
        op.c.expect = to_count(token, "token", least=1)
        op.c.lease_ns = self._lease
        return await self._hold(op)

    async def release(self, holder: Data, token: int | None = None) -> bool:
        """Releases what a holder has; false: it had nothing.

        Without a token it releases the holder's current lease, whichever that is.
        `Fenced`: its lease had ended, and another holder has had its turn since.
        """
        op = self._of_holder(lib.RING_OP_RELEASE, holder)
        if token is not None:
            op.c.expect = to_count(token, "token", least=1)
        answer = await self._calls.perform(op)
        if answer[0] not in (0, lib.RING_NOT_HELD):
            raise error_of(answer[0], answer[3])
        return answer[0] == 0

    async def _acquire_as(self, holder: Data, flags: int) -> Holding:
        name = to_view(holder, "holder")
        if not len(name):  # the library would generate another name for each call
            raise ValueError("holder: the name is empty; use acquire() for a holder without a name")
        return await self._hold(self._new_acquire(name, lib.RING_BY_HAND | flags))

    def _of_holder(self, code: int, holder: Data) -> Op:
        op = self._new(code)
        op.view(op.c.key, to_view(holder, "holder"))
        return op

    async def _hold(self, op: Op) -> Holding:
        _, token, left, _, _ = await self._perform(op)
        return Holding(token, left / 1e9)


class Semaphore(NamedClaim):
    """A semaphore: so many may hold it at once, and others wait, first come, first served.

    `async with semaphore as lease:` runs a block while it holds a permit; see `Lease`. Several
    tasks may use one object.
    """

    def __init__(
        self,
        node: Node,
        calls: Calls,
        name: str,
        permits: int | None,
        lease: Duration | None,
        wait: Duration | None,
    ) -> None:
        super().__init__(node, calls, name, lease, wait)
        if permits is not None:
            self._permits = to_count(permits, "permits", least=1, most=2**32 - 1)

    async def create(self) -> None:
        """Makes it, unless it exists. `Conflict`: with another number of permits."""
        if not self._permits:
            raise TypeError("create: the semaphore was named without a number of permits")
        op = self._new(lib.RING_OP_CREATE)
        op.c.limit = self._permits
        await self._perform(op)

    async def destroy(self) -> None:
        """Removes it. Waiters get `NotFound`; permits that are out count until they end."""
        await self._perform(self._new(lib.RING_OP_DESTROY))


class Lock(NamedClaim):
    """A read/write lock: one holds it alone, or several share it. First come, first served.

    `async with lock as lease:` runs a block while it holds the lock; see `Lease`. Several tasks may
    use one object.
    """

    _flags = lib.RING_EXCLUSIVE

    def shared(self) -> Lock:
        """The same lock, to be held beside others that share it."""
        lock = copy(self)
        lock._flags = lib.RING_SHARED
        return lock


class Candidacy(Claim):
    """Stands for election: `await` it, or use it in `async with`, which also resigns."""

    _flags = lib.RING_LEAD

    def __await__(self) -> Generator[Any, Any, Lease]:
        return self.acquire().__await__()


class Election(Place):
    """An election: at most one of those that stand leads, and everybody can see which."""

    def __init__(
        self, node: Node, calls: Calls, name: str, lease: Duration | None, wait: Duration | None
    ) -> None:
        super().__init__(node, calls, name, lease, wait)
        self._candidacy = Candidacy(node, calls, name, lease, wait)

    def elect(self, value: Data = b"") -> Candidacy:
        """Stands for election: `async with election.elect(address) as lease:` runs as the leader.

        Everybody can read the `value`. `lease = await election.elect(address)` leads until the
        lease is released.
        """
        candidacy = copy(self._candidacy)
        candidacy._value = to_view(value, "value")
        return candidacy

    def observe(self) -> Observer:
        """Tells who leads, now and whenever that changes: `async for leader in ...observe():`."""
        return Observer(self._calls, self._new(lib.RING_OP_OBSERVE), self._node)


class Observer(Pages):
    """Who leads an election: an iterator over `Leader`s, with None while nobody leads.

    It never ends by itself. A slow one misses leaders in between, never the last.
    """

    def __aiter__(self) -> Observer:
        return self

    async def __anext__(self) -> Leader | None:
        told = await self._next()
        if told is None:
            raise StopAsyncIteration
        if told.kind != ELECTED:
            self._end()
            raise error_of(told.status, told.data)
        # The data was cut at the token, as if that were the length of a key.
        return Leader(told.head + told.data, told.a) if told.a else None


def to_info(found: dict[str, Any]) -> SemaphoreInfo:
    holders = [
        Holder(holder["holder"], holder["token"], holder["left_ms"] / 1e3, holder["value"])
        for holder in found["holders"]
    ]
    return SemaphoreInfo._make([*(found[name] for name in SemaphoreInfo._fields[:-1]), holders])


ELECTED: Final = lib.RING_EV_ELECTED
