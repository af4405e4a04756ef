"""Semaphores, locks and elections for programs without an event loop.

A signal's handler may raise at the start of any function, and after any call of one in C. Wherever
that happens in an acquire, a release or a `with`, the lease is released.
"""

from __future__ import annotations

import sys
import threading

import libring
from libring._errors import Taken
from libring._native.undo import on_exception
from libring._native.values import Data
from libring._ring import lib
from libring._semaphore.leases import Block, Entered
from libring._semaphore.semaphores import Claim, Holding, Leader, NamedClaim, SemaphoreInfo
from libring.sync._blocking import background, now, step


class Lease:
    """A permit, a lock or a leadership that this node holds and renews.

    It lasts until it is released or lost, or its node closes. If the object is dropped earlier, the
    lease stays held, with a `RuntimeWarning`.

    `with lease:` runs a block under it. A thread cannot be interrupted when the lease is lost, so
    check `is_held` before each step that needs the lease. If it was lost, leaving the block raises
    `LeaseLost`.
    """

    def __init__(self, lease: libring.Lease) -> None:
        self._lease = lease

    def __repr__(self) -> str:
        return f"<libring.sync.Lease {self.name!r} {self.token}>"

    @property
    def name(self) -> str:
        """The name of the semaphore, lock or election."""
        return self._lease.name

    @property
    def token(self) -> int:
        """The fencing token, greater than that of every earlier holder."""
        return self._lease.token

    @property
    def holder(self) -> str:
        """The holder name that the package generated."""
        return self._lease.holder

    @property
    def left(self) -> float:
        """Seconds for which the lease is valid without renewal; 0 if it is lost or released."""
        return self._lease.left

    @property
    def is_held(self) -> bool:
        """Whether the lease is still valid."""
        return self._lease.is_held

    def lost(self) -> None:
        """Waits until the lease is released or lost. An expiry is reported slightly early."""
        background.finish(self._lease.lost())

    def _release_detached(self, *_: object) -> None:
        if not sys.is_finalizing():
            self._lease._state.release_detached()

    @on_exception(_release_detached)
    def release(self) -> bool:
        """Releases the lease and waits for confirmation. Returns False if it had already ended."""
        return not sys.is_finalizing() and now(self._lease.release())

    @on_exception(_release_detached)
    def __enter__(self) -> Lease:
        self._lease.begin()
        return self

    @on_exception(_release_detached)
    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        if not sys.is_finalizing():
            now(self._lease.end(error))


def acquire(claim: Claim, flags: int = 0) -> Lease:
    state = claim._new_state()
    try:
        return Lease(now(claim._acquire(state, flags)))
    except BaseException:
        state.release_detached()
        raise


class Blocks:
    """The base class of semaphores and locks. `with` acquires and then releases."""

    def __init__(self, claim: NamedClaim) -> None:
        self._claim = claim
        self._entered: Entered[Lease] = Entered()
        self.name = claim.name

    def __repr__(self) -> str:
        return f"<libring.sync.{type(self).__name__} {self.name!r}>"

    def acquire(self) -> Lease:
        """Waits in the queue and acquires. Raises `Taken` if the wait times out."""
        return acquire(self._claim)

    def try_acquire(self) -> Lease | None:
        """Acquires without waiting. Returns None if that is not possible."""
        try:
            return acquire(self._claim, lib.RING_TRY)
        except Taken:
            return None

    def read(self) -> SemaphoreInfo | None:
        """Returns the holders and the number of waiters.

        An election's holder is its leader. The result is None for a semaphore that does not exist,
        and for a lock or an election with neither.
        """
        return now(self._claim.read())

    def acquire_as(self, holder: Data) -> Holding:
        """Acquires for a named holder, which must `renew` its lease before it expires."""
        return now(self._claim.acquire_as(holder))

    def try_acquire_as(self, holder: Data) -> Holding | None:
        """As `acquire_as`, but returns None instead of waiting for other holders or waiters."""
        return now(self._claim.try_acquire_as(holder))

    def renew(self, holder: Data, token: int) -> Holding:
        """Extends a lease from now; never shortens it. Raises `NotHeld` if it has ended."""
        return now(self._claim.renew(holder, token))

    def release(self, holder: Data, token: int | None = None) -> bool:
        """Releases a holder's lease, by default the current one. Returns False if there is none."""
        return now(self._claim.release(holder, token))

    def __enter__(self) -> Lease:
        lease = block = None
        try:
            lease = self.acquire()
            block = Block(lease.__enter__(), sys._getframe(1), threading.get_ident())
            self._entered.blocks[block] = None
            return lease
        except BaseException:
            if lease is not None:
                lease._release_detached()
            if block is not None:
                self._entered.blocks.pop(block, None)
            raise

    def _exit_detached(self, *_: object) -> None:
        if (block := self._entered.find(sys._getframe(1), threading.get_ident())) is not None:
            block.lease._release_detached()
            del self._entered.blocks[block]

    @on_exception(_exit_detached)
    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        block = self._entered.ending(sys._getframe(1), threading.get_ident())
        block.lease.__exit__(kind, error, trace)
        # This comes last, or `_exit_detached` could find an outer block.
        del self._entered.blocks[block]


class Semaphore(Blocks):
    """A distributed counting semaphore. See `libring.Semaphore`."""

    def __init__(self, semaphore: libring.Semaphore) -> None:
        super().__init__(semaphore)
        self._semaphore = semaphore

    def create(self) -> None:
        """Creates the semaphore if needed. Raises `Conflict` if it never had this number."""
        now(self._semaphore.create())

    def resize(self, permits: int) -> int:
        """Changes the number of permits, and returns the previous number. No holder loses one."""
        return now(self._semaphore.resize(permits))

    def destroy(self) -> None:
        """Deletes the semaphore.

        Waiters get `NotFound`; held permits count until their leases end.
        """
        now(self._semaphore.destroy())


class Lock(Blocks):
    """A distributed read/write lock, exclusive or shared. See `libring.Lock`."""

    def __init__(self, lock: libring.Lock) -> None:
        super().__init__(lock)
        self._lock = lock

    def shared(self) -> Lock:
        """Returns the same lock in shared mode."""
        return Lock(self._lock.shared())


class Election:
    """A leader election: at most one candidate leads, and any node can observe the leader."""

    def __init__(self, election: libring.Election) -> None:
        self._election = election
        self.name = election.name

    def __repr__(self) -> str:
        return f"<libring.sync.Election {self.name!r}>"

    def elect(self, value: Data = b"") -> Lease:
        """Waits until elected. `with election.elect(address) as lease:` also resigns on exit."""
        return acquire(self._election.elect(value))

    def observe(self) -> Observer:
        """Yields the current leader and each new one: `for leader in ...observe():`."""
        return Observer(self._election.observe())

    def read(self) -> SemaphoreInfo | None:
        """Returns the leader and the number of candidates, or None if there are none."""
        return now(self._election.read())


class Observer:
    """An iterator over `Leader`s, with None while there is no leader. See `libring.Observer`."""

    def __init__(self, observer: libring.Observer) -> None:
        self._observer = observer

    def __iter__(self) -> Observer:
        return self

    def __next__(self) -> Leader | None:
        return step(self._observer, self._observer.__anext__())

    def close(self) -> None:
        """Ends the iteration. Dropping the object does the same."""
        self._observer.close()
