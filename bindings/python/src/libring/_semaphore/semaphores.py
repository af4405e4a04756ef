"""Distributed semaphores, locks and leader elections."""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Generator
from copy import copy
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from libring._errors import NotFound, Taken, error_of
from libring._native.core import Answer, Calls
from libring._native.values import Arg, Data, Duration, Op, to_count, to_nanos, to_text, to_view
from libring._partition import Pages
from libring._ring import lib
from libring._semaphore.leases import Block, Entered, Lease, LeaseState

if TYPE_CHECKING:
    from libring._node import Node


class Holding(NamedTuple):
    """The lease of a named holder, which must renew it explicitly."""

    token: int
    """The fencing token, greater than that of every earlier holder."""
    left: float
    """Seconds for which the lease is valid, counted from the response."""


class Holder(NamedTuple):
    """One holder of a semaphore, a lock or a leadership."""

    name: str
    token: int
    left: float
    """Seconds until its lease expires unless it is renewed."""
    value: str
    """The value that a leader published, as text."""

    @property
    def name_bytes(self) -> bytes:
        """The exact name. If it is not UTF-8, `name` has replacement characters."""
        return getattr(self, "_name", None) or self.name.encode()

    @property
    def value_bytes(self) -> bytes:
        """The exact value. If it is not UTF-8, `value` has replacement characters."""
        return getattr(self, "_value", None) or self.value.encode()


class BinaryHolder(Holder):
    """Keeps bytes that are not UTF-8 in attributes, so that the tuple has its released length."""

    _name: bytes
    _value: bytes

    def __repr__(self) -> str:
        return repr(Holder(*self))


class SemaphoreInfo(NamedTuple):
    """The holders and the number of waiters of a semaphore, a lock or an election."""

    name: str
    kind: str
    """"semaphore", "lock" or "election"."""
    permits: int
    """The maximum number of holders. 0 if the semaphore was destroyed but is still held."""
    active: int
    """The number of holders, which may exceed `permits` after a resize."""
    waiting: int
    """The number of waiters."""
    holders: list[Holder]
    """The first 256 holders; empty in the results of `Node.contended`."""


class Leader(NamedTuple):
    """The leader of an election."""

    value: bytes
    """The value that the leader published, such as its address."""
    token: int
    """The fencing token, greater than that of every earlier leader."""


class Place:
    """The base class of semaphores, locks and elections: a name, a lease duration and a wait."""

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
        """Returns the holders and the number of waiters.

        An election's holder is its leader. The result is None for a semaphore that does not exist,
        and for a lock or an election with neither.
        """
        try:
            answer = await self._perform(self._new(lib.RING_OP_HOLDERS))
        except NotFound:
            return None
        return to_info(json.loads(answer[3]))


class Claim(Place):
    """An acquirable resource. `async with` acquires it for a block and then releases it."""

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

    def _new_state(self) -> LeaseState:
        return LeaseState(self._node, self._name)

    async def _acquire(self, state: LeaseState, flags: int = 0) -> Lease:
        try:
            state.track()
            answer = await self._calls.perform(self._new_acquire(state.holder, flags))
        except BaseException:
            state.release_detached()  # leave the queue, so that later waiters are not blocked
            raise
        status, token, _, text, _ = answer
        if status:
            state.forget()
            if state.is_lost:
                raise error_of(lib.RING_CLOSED, f'acquire of "{self.name}": the node is closed')
            raise error_of(status, text)
        state.token = token
        return Lease(self._calls, state)

    async def acquire(self) -> Lease:
        """Waits in the queue and acquires. Raises `Taken` if the wait times out.

        The lease lasts until it is released or lost, or its node closes. A call that fails or is
        cancelled acquires nothing.
        """
        return await self._acquire(self._new_state())

    async def try_acquire(self) -> Lease | None:
        """Acquires without waiting. Returns None if no permit is free or there are waiters."""
        try:
            return await self._acquire(self._new_state(), lib.RING_TRY)
        except Taken:
            return None

    async def __aenter__(self) -> Lease:
        caller = sys._getframe(1)
        lease = await (await self.acquire()).__aenter__()
        self._entered.blocks[Block(lease, caller, asyncio.current_task())] = None
        return lease

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        block = self._entered.ending(sys._getframe(1), asyncio.current_task())
        del self._entered.blocks[block]
        await block.lease.__aexit__(kind, error, trace)


class NamedClaim(Claim):
    """A semaphore or a lock, which also supports named holders."""

    async def acquire_as(self, holder: Data) -> Holding:
        """Acquires for a named holder, which must `renew` its lease before it expires.

        The call is idempotent: repeating it, from any process, returns the holder's current lease.
        Two tasks must therefore not share a name.
        """
        return await self._acquire_as(holder, 0)

    async def try_acquire_as(self, holder: Data) -> Holding | None:
        """As `acquire_as`, but returns None instead of waiting for other holders or waiters."""
        try:
            return await self._acquire_as(holder, lib.RING_TRY)
        except Taken:
            return None

    async def renew(self, holder: Data, token: int) -> Holding:
        """Extends a lease from now; never shortens it. Raises `NotHeld` if it has ended."""
        op = self._of_holder(lib.RING_OP_RENEW, holder)
        op.c.expect = to_count(token, "token", least=1)
        op.c.lease_ns = self._lease
        return await self._hold(op)

    async def release(self, holder: Data, token: int | None = None) -> bool:
        """Releases a named holder's lease. Returns False if the holder had no lease.

        Without a token it releases the holder's current lease. Raises `Fenced` if the lease expired
        and another holder has acquired it since.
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
    """A distributed counting semaphore. Waiters are served in FIFO order.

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
        """Creates the semaphore if needed. Raises `Conflict` if it never had this number."""
        if not self._permits:
            raise TypeError("create: this handle has no `permits`; pass it to `semaphore()`")
        op = self._new(lib.RING_OP_CREATE)
        op.c.limit = self._permits
        await self._perform(op)

    async def resize(self, permits: int) -> int:
        """Changes the number of permits, and returns the previous number.

        Shrinking takes no permit away, and admits no waiter until there is room. A handle with an
        earlier number keeps working, under the new one. Raises `NotFound` if the semaphore does not
        exist and this handle has no `permits`, and `OldCluster` until format 12 is finalized.
        """
        op = self._new(lib.RING_OP_RESIZE)
        op.c.limit = to_count(permits, "permits", least=1, most=2**32 - 1)
        op.args(Arg(lib.RING_ARG_CREATE, self._permits or None))
        return (await self._perform(op))[1]

    async def destroy(self) -> None:
        """Deletes the semaphore.

        Waiters get `NotFound`; held permits count until their leases end.
        """
        await self._perform(self._new(lib.RING_OP_DESTROY))


class Lock(NamedClaim):
    """A distributed read/write lock, exclusive or shared. Waiters are served in FIFO order.

    `async with lock as lease:` runs a block while it holds the lock; see `Lease`. Several tasks may
    use one object.
    """

    _flags = lib.RING_EXCLUSIVE

    def shared(self) -> Lock:
        """Returns the same lock in shared mode."""
        lock = copy(self)
        lock._flags = lib.RING_SHARED
        return lock


class Candidacy(Claim):
    """A candidacy in an election. `await` it, or use `async with`, which also resigns."""

    _flags = lib.RING_LEAD

    def __await__(self) -> Generator[Any, Any, Lease]:
        return self.acquire().__await__()


class Election(Place):
    """A leader election: at most one candidate leads, and any node can observe the leader."""

    def __init__(
        self, node: Node, calls: Calls, name: str, lease: Duration | None, wait: Duration | None
    ) -> None:
        super().__init__(node, calls, name, lease, wait)
        self._candidacy = Candidacy(node, calls, name, lease, wait)

    def elect(self, value: Data = b"") -> Candidacy:
        """Stands for election: `async with election.elect(address) as lease:` runs as the leader.

        Any node can read `value`. `lease = await election.elect(address)` leads until the lease is
        released.
        """
        candidacy = copy(self._candidacy)
        candidacy._value = to_view(value, "value")
        return candidacy

    def observe(self) -> Observer:
        """Yields the current leader and each new one: `async for leader in ...observe():`."""
        return Observer(self._calls, self._new(lib.RING_OP_OBSERVE), self._node)


class Observer(Pages):
    """An iterator over an election's `Leader`s, which yields None while there is no leader.

    It never ends by itself. A slow reader may skip leaders, but never the latest.
    """

    def __aiter__(self) -> Observer:
        return self

    async def __anext__(self) -> Leader | None:
        event = await self._next()
        if event is None:
            raise StopAsyncIteration
        if event.kind != ELECTED:
            self._end()
            raise error_of(event.status, event.data)
        # `drain` splits the data at offset `a`, which is usually the length of a key. Here `a` is
        # the fencing token, so join the two parts again.
        return Leader(event.head + event.data, event.a) if event.a else None


def to_info(found: dict[str, Any]) -> SemaphoreInfo:
    holders = [to_holder(holder) for holder in found["holders"]]
    return SemaphoreInfo._make([*(found[name] for name in SemaphoreInfo._fields[:-1]), holders])


def to_holder(found: dict[str, Any]) -> Holder:
    fields = found["holder"], found["token"], found["left_ms"] / 1e3, found["value"]
    if "holder_hex" not in found and "value_hex" not in found:
        return Holder(*fields)
    holder = BinaryHolder(*fields)
    holder._name = bytes.fromhex(found.get("holder_hex", ""))
    holder._value = bytes.fromhex(found.get("value_hex", ""))
    return holder


ELECTED: Final = lib.RING_EV_ELECTED
