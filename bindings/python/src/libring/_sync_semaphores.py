"""Semaphores, locks and elections for programs without an event loop."""

from __future__ import annotations

import sys
import threading

import libring
from libring._blocking import background, now, step
from libring._leases import Entered
from libring._semaphores import Holding, Leader, NamedClaim, SemaphoreInfo
from libring._values import Data


class Lease:
    """A permit, a lock or a leadership that this node holds and renews.

    A lease that is dropped while it is held is released, with a `RuntimeWarning`.

    `with lease:` runs a block under it. A thread cannot be stopped when the lease is lost: ask
    `is_held` before what must not be done without it. The block's end is `LeaseLost` then.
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
        """A fencing token: greater than that of any holder before."""
        return self._lease.token

    @property
    def holder(self) -> str:
        """The name that the package gave to its holder."""
        return self._lease.holder

    @property
    def left(self) -> float:
        """How many seconds it may be relied on if it is not renewed. 0: it is over."""
        return self._lease.left

    @property
    def is_held(self) -> bool:
        """Whether it may still be relied on."""
        return self._lease.is_held

    def lost(self) -> None:
        """Waits until the lease is lost, a moment before others can have it; or is given back."""
        background.finish(self._lease.lost())

    def release(self) -> bool:
        """Gives it back; returns when the next holder can have it. False: it was over before."""
        return not sys.is_finalizing() and now(self._lease.release())

    def __enter__(self) -> Lease:
        self._lease.begin()
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        if not sys.is_finalizing():
            now(self._lease.end(error))


class Blocks:
    """What semaphores and locks have in common: `with` takes them, and gives them back."""

    def __init__(self, claim: NamedClaim) -> None:
        self._claim = claim
        self._entered: Entered[Lease] = Entered()
        self.name = claim.name

    def __repr__(self) -> str:
        return f"<libring.sync.{type(self).__name__} {self.name!r}>"

    def acquire(self) -> Lease:
        """Waits for its turn. `Taken`: that did not come in time."""
        return Lease(now(self._claim.acquire()))

    def try_acquire(self) -> Lease | None:
        """Takes it if it is free now; None: it is not."""
        lease = now(self._claim.try_acquire())
        return None if lease is None else Lease(lease)

    def read(self) -> SemaphoreInfo | None:
        """Who holds it, and how many wait. None: there is no such semaphore, or nobody has it."""
        return now(self._claim.read())

    def acquire_as(self, holder: Data) -> Holding:
        """Acquires for a holder that names itself, and has to `renew` its lease before it ends."""
        return now(self._claim.acquire_as(holder))

    def try_acquire_as(self, holder: Data) -> Holding | None:
        """As `acquire_as`, without waiting. None: others hold it, or wait for it."""
        return now(self._claim.try_acquire_as(holder))

    def renew(self, holder: Data, token: int) -> Holding:
        """Makes a lease last from now on; never shortens it. `NotHeld`: it is over."""
        return now(self._claim.renew(holder, token))

    def release(self, holder: Data, token: int | None = None) -> bool:
        """Releases what a holder has, without a token its current lease; false: it had nothing."""
        return now(self._claim.release(holder, token))

    def __enter__(self) -> Lease:
        lease = self.acquire().__enter__()
        self._entered.push(threading.get_ident(), lease)
        return lease

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        self._entered.pop(threading.get_ident()).__exit__(kind, error, trace)


class Semaphore(Blocks):
    """A semaphore: so many may hold it at once. See `libring.Semaphore`."""

    def __init__(self, semaphore: libring.Semaphore) -> None:
        super().__init__(semaphore)
        self._semaphore = semaphore

    def create(self) -> None:
        """Makes it, unless it exists. `Conflict`: with another number of permits."""
        now(self._semaphore.create())

    def destroy(self) -> None:
        """Removes it. Waiters get `NotFound`; permits that are out count until they end."""
        now(self._semaphore.destroy())


class Lock(Blocks):
    """A read/write lock: one holds it alone, or several share it. See `libring.Lock`."""

    def __init__(self, lock: libring.Lock) -> None:
        super().__init__(lock)
        self._lock = lock

    def shared(self) -> Lock:
        """The same lock, to be held beside others that share it."""
        return Lock(self._lock.shared())


class Election:
    """An election: at most one of those that stand leads, and everybody can see which."""

    def __init__(self, election: libring.Election) -> None:
        self._election = election
        self.name = election.name

    def __repr__(self) -> str:
        return f"<libring.sync.Election {self.name!r}>"

    def elect(self, value: Data = b"") -> Lease:
        """Waits until it leads: `with election.elect(address) as lease:`, which also resigns."""
        return Lease(now(self._election.elect(value).acquire()))

    def observe(self) -> Observer:
        """Tells who leads, now and whenever that changes: `for leader in ...observe():`."""
        return Observer(self._election.observe())

    def read(self) -> SemaphoreInfo | None:
        """Who leads, and how many stand. None: nobody does."""
        return now(self._election.read())


class Observer:
    """An iterator over `Leader`s, with None while nobody leads. See `libring.Observer`."""

    def __init__(self, observer: libring.Observer) -> None:
        self._observer = observer

    def __iter__(self) -> Observer:
        return self

    def __next__(self) -> Leader | None:
        return step(self._observer, self._observer.__anext__())

    def close(self) -> None:
        """Ends it. So does dropping it."""
        self._observer.close()
