"""Leases on permits, locks and leaderships, each held until it is released or lost.

The library renews a lease and reports its loss by holder name. That name is therefore generated
here before the acquire is submitted. Knowing the name also lets a cancelled waiter leave the queue.
"""

from __future__ import annotations

import asyncio
import warnings
import weakref
from contextlib import suppress
from dataclasses import dataclass
from types import FrameType
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

from libring._errors import LeaseLost, RingError, error_of
from libring._native.core import IGNORED_TAG, Calls, Core
from libring._native.simulated import randomness
from libring._native.values import Op
from libring._ring import lib

if TYPE_CHECKING:
    from libring._node import Node

T = TypeVar("T")


class LeaseState:
    """The state of a lease, from the start of its acquire.

    `Core.leases` has it until it is released or lost. During that time its node cannot be
    garbage-collected, which would end the renewals.
    """

    def __init__(self, node: Node, name: bytes) -> None:
        self._node = node
        self.core: Core = node.core
        self.holder = new_holder(node.name)
        self.token = 0
        self.is_lost = False
        self.is_over = False
        """The program has ended its use of the lease."""
        self.needs_release = True
        """Whether the library may still renew the lease, or wait for it."""
        self.task: asyncio.Task[Any] | None = None
        """The task that runs under the lease. It is cancelled when the lease is lost."""
        self.ended = asyncio.Event()
        self.name = name
        self._owner: weakref.ref[Lease] | None = None

    @property
    def left(self) -> float:
        if self.is_lost:
            return 0.0
        return lib.py_lease_left(self.core.node, self.holder, len(self.holder)) / 1e9

    def track(self) -> None:
        """Call this before the acquire is submitted."""
        self.core.leases[self.holder] = self

    def warn_if_dropped(self, lease: Lease) -> None:
        """A `__del__` would also run after a release, and discard a signal handler's exception."""
        self._owner = weakref.ref(lease, self._on_dropped)

    def _on_dropped(self, _: object) -> None:
        if self.left > 0:
            text = (
                f'the lease of "{self.name.decode()}" was dropped, and stays held until its node'
                " closes: use `with`, or keep the lease in a variable and call its release()"
            )
            warnings.warn(text, RuntimeWarning, stacklevel=2)

    def lose(self) -> None:
        """Marks the lease as lost. Call it only on the loop's thread."""
        if self.is_lost:
            return
        self.is_lost = True
        self._owner = None
        self.core.leases.pop(self.holder, None)
        self.ended.set()
        if self.task is not None:
            self.task.cancel()
        if not self.token:  # the acquire is still pending
            self.release_detached()

    def forget(self) -> None:
        """Stops tracking a lease that the library does not hold."""
        self._end_use()
        self.needs_release = False

    def _end_use(self) -> None:
        self.is_over = True
        self._owner = None
        self.core.leases.pop(self.holder, None)
        if self.core.loop is not None:
            with suppress(RuntimeError):  # the loop is closed, so it has no waiters
                self.core.loop.call_soon_threadsafe(self.ended.set)

    def new_release(self) -> Op:
        """Returns the operation that releases the lease, or leaves the queue."""
        self._end_use()
        op = Op(lib.RING_OP_RELEASE)
        op.view(op.c.partition, self.name)
        op.view(op.c.key, self.holder)
        op.c.expect = self.token
        return op

    def release_detached(self) -> None:
        """Releases the lease without waiting. A call that was interrupted may be repeated."""
        if not self.needs_release:
            return
        op = self.new_release()
        op.c.tag = IGNORED_TAG
        lib.py_submit(self.core.node, self.core.queue, op.c)
        self.needs_release = False

    def abandon(self) -> None:
        """Treats the lease as lost, since a transaction may have released it. Thread-safe."""
        self.release_detached()
        if self.core.loop is not None:
            with suppress(RuntimeError):  # the loop is closed, so no task uses the lease
                self.core.loop.call_soon_threadsafe(self.lose)


class Lease:
    """A permit, a lock or a leadership that this node holds and renews.

    It lasts until it is released or lost, or its node closes. If the object is dropped earlier, the
    lease stays held, with a `RuntimeWarning`.

    `async with lease:` runs a block under it. When the lease is lost the block's task is cancelled,
    and the block ends with `LeaseLost`.
    """

    def __init__(self, calls: Calls, state: LeaseState) -> None:
        self._calls = calls
        self._state = state
        self._cancelling = 0
        state.warn_if_dropped(self)

    def __repr__(self) -> str:
        return f"<libring.Lease {self.name!r} {self.token}>"

    @property
    def name(self) -> str:
        """The name of the semaphore, lock or election."""
        return self._state.name.decode()

    @property
    def token(self) -> int:
        """The fencing token, greater than that of every earlier holder."""
        return self._state.token

    @property
    def holder(self) -> str:
        """The holder name that the package generated."""
        return self._state.holder.decode()

    @property
    def left(self) -> float:
        """Seconds for which the lease is valid without renewal; 0 if it is lost or released."""
        return self._state.left

    @property
    def is_held(self) -> bool:
        """Whether the lease is still valid."""
        return self.left > 0

    async def lost(self) -> None:
        """Waits until the lease is released or lost. An expiry is reported slightly early."""
        if self._state.core.loop is not None:  # a child of fork() holds nothing
            await self._state.ended.wait()

    async def release(self) -> bool:
        """Releases the lease and waits for confirmation. Returns False if it had already ended."""
        try:
            status, _, _, text, _ = await self._calls.perform(self._state.new_release())
            if status not in (0, lib.RING_NOT_HELD, lib.RING_FENCED):
                raise error_of(status, text)
        except BaseException:
            self._state.release_detached()  # an interruption may have cancelled the call
            raise
        self._state.needs_release = False
        return status == 0

    def begin(self) -> None:
        """Checks that the lease is held before a block runs under it."""
        if not self.is_held:
            self._state.release_detached()
            text = f'the lease of "{self.name}" was over before the block began'
            raise LeaseLost(text, code=lib.RING_NOT_HELD)

    async def end(self, error: BaseException | None) -> None:
        """Releases the lease after a block, which may have raised `error`."""
        is_lost = self._state.is_lost
        if is_lost or error is not None:
            self._state.release_detached()  # an interrupted caller must not wait
        elif not self._state.is_over:
            with suppress(RingError):  # the block succeeded; an unreleased lease just expires
                is_lost = not await self.release()
        if is_lost and error is None:
            text = f'the lease of "{self.name}" was lost before the block had ended'
            raise LeaseLost(text, code=lib.RING_NOT_HELD)

    async def __aenter__(self) -> Lease:
        task = asyncio.current_task()
        if task is None or self._state.task is not None:
            raise RuntimeError("one block at a time runs under a lease, in a task")
        self.begin()
        self._cancelling = task.cancelling()
        self._state.task = task
        return self

    async def __aexit__(self, _: object, error: BaseException | None, __: object) -> None:
        task, self._state.task = self._state.task, None
        # As in asyncio.timeout(): if other code also cancelled the task, it stays cancelled.
        if task is not None and self._state.is_lost:
            is_ours = task.uncancel() <= self._cancelling
            if is_ours and isinstance(error, asyncio.CancelledError):
                error = None
        await self.end(error)


@dataclass(eq=False)
class Block(Generic[T]):
    """An open `with` block."""

    lease: T
    frame: FrameType
    """The frame that has entered the block."""
    user: object
    """The task or thread that has entered it."""


class Entered(Generic[T]):
    """The open `with` blocks of one handle, which tasks and threads may share."""

    def __init__(self) -> None:
        self.blocks: dict[Block[T], None] = {}
        """Oldest first. Unlike a call, a change by subscript runs no signal's handler after it."""

    def ending(self, frame: FrameType, user: object) -> Block[T]:
        """As `find`, but raises if there is no such block."""
        if (block := self.find(frame, user)) is None:
            raise RuntimeError(
                "no block of this handle began in this task or thread, so nothing was released;"
                " enter the result of acquire() instead of the handle"
            )
        return block

    def find(self, frame: FrameType, user: object) -> Block[T] | None:
        """Returns the block that ends.

        The frame decides first, because a generator may leave its block out of order, or in another
        task or thread. An `ExitStack` enters and leaves in different frames.
        """
        blocks = list(self.blocks)[::-1]
        for block in blocks:
            if block.frame is frame:
                return block
        for block in blocks:
            if block.user == user:
                return block
        return blocks[0] if len(blocks) == 1 else None


def new_holder(name: str) -> bytes:
    """Generates a unique holder name, prefixed with the node's name for diagnostics."""
    shown = name.encode()[:NAME_SHOWN].decode(errors="ignore")
    return f"{shown}/{randomness().getrandbits(64):016x}".encode()


NAME_SHOWN: Final = 200
