"""What a node holds: permits, locks and leaderships, each until it is given back or lost.

The library renews a lease and tells when it is lost, by the name of its holder. So that name is
drawn here before anything is asked for, and whoever gives up waiting can give up its place, too.
"""

from __future__ import annotations

import asyncio
import secrets
import warnings
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

from libring._core import NOBODY, Calls, Core
from libring._errors import LeaseLost, RingError, error_of
from libring._ring import lib
from libring._values import Op

if TYPE_CHECKING:
    from libring._node import Node

T = TypeVar("T")


class LeaseState:
    """What is known of a lease, from the moment in which it is asked for."""

    def __init__(self, node: Node, name: bytes) -> None:
        self.core: Core = node.core
        self.holder = new_holder(node.name)
        self.token = 0
        self.is_lost = False
        self.is_over = False
        """It was given back."""
        self.task: asyncio.Task[Any] | None = None
        """What runs under it, and is cancelled when it is lost."""
        self.ended = asyncio.Event()
        self.name = name
        self.core.leases[self.holder] = self

    def lose(self) -> None:
        """It is lost, or the node ends. Only on the loop's thread."""
        if self.is_lost:
            return
        self.is_lost = True
        self.ended.set()
        if self.task is not None:
            self.task.cancel()
        if not self.token:  # somebody waits for it
            self.give_back()

    def forget(self) -> None:
        """Nothing more is told of it."""
        self.is_over = True
        self.core.leases.pop(self.holder, None)
        if self.core.loop is not None:
            with suppress(RuntimeError):  # the loop is closed, and nobody waits
                self.core.loop.call_soon_threadsafe(self.ended.set)

    def new_release(self) -> Op:
        """The operation that gives it back, or the place in the queue."""
        self.forget()
        op = Op(lib.RING_OP_RELEASE)
        op.view(op.c.partition, self.name)
        op.view(op.c.key, self.holder)
        op.c.expect = self.token
        return op

    def give_back(self) -> None:
        """Gives it back, and does not wait for that."""
        if not self.is_over:
            op = self.new_release()
            op.c.tag = NOBODY
            lib.py_submit(self.core.node, self.core.queue, op.c)

    def give_up(self) -> None:
        """A transaction may have given it back, so it counts as lost. From any thread."""
        self.give_back()
        if self.core.loop is not None:
            with suppress(RuntimeError):  # the loop is closed, and nothing runs under it
                self.core.loop.call_soon_threadsafe(self.lose)


class Lease:
    """A permit, a lock or a leadership that this node holds and renews.

    A lease that is dropped while it is held is released, with a `RuntimeWarning`.

    `async with lease:` runs a block under it. When the lease is lost the block's task is cancelled,
    and the block ends with `LeaseLost`.
    """

    def __init__(self, node: Node, calls: Calls, state: LeaseState) -> None:
        self._node = node  # kept open
        self._calls = calls
        self._state = state
        self._cancelling = 0

    def __repr__(self) -> str:
        return f"<libring.Lease {self.name!r} {self.token}>"

    @property
    def name(self) -> str:
        """The name of the semaphore, lock or election."""
        return self._state.name.decode()

    @property
    def token(self) -> int:
        """A fencing token: greater than that of any holder before."""
        return self._state.token

    @property
    def holder(self) -> str:
        """The name that the package gave to its holder."""
        return self._state.holder.decode()

    @property
    def left(self) -> float:
        """How many seconds it may be relied on if it is not renewed. 0: it is over."""
        state = self._state
        if state.is_lost:
            return 0.0
        nanos = lib.py_lease_left(state.core.node, state.holder, len(state.holder))
        return nanos / 1e9

    @property
    def is_held(self) -> bool:
        """Whether it may still be relied on."""
        return self.left > 0

    async def lost(self) -> None:
        """Waits until the lease is lost, a moment before others can have it; or is given back."""
        if self._state.core.loop is not None:  # a child of fork() holds nothing
            await self._state.ended.wait()

    async def release(self) -> bool:
        """Gives it back; returns when the next holder can have it. False: it was over before."""
        status, _, _, text, _ = await self._calls.perform(self._state.new_release())
        if status not in (0, lib.RING_NOT_HELD, lib.RING_FENCED):
            raise error_of(status, text)
        return status == 0

    def begin(self) -> None:
        """A block is to run under it."""
        if not self.is_held:
            self._state.give_back()
            text = f'the lease of "{self.name}" was over before the block began'
            raise LeaseLost(text, code=lib.RING_NOT_HELD)

    async def end(self, error: BaseException | None) -> None:
        """A block that ran under it has ended, perhaps with an error."""
        is_lost = self._state.is_lost
        if is_lost or error is not None:
            self._state.give_back()  # whoever is interrupted does not want to wait
        elif not self._state.is_over:
            with suppress(RingError):  # what the block did counts, and the lease ends by itself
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
        # As asyncio.timeout() does it: if somebody else cancelled the task, too, it stays so.
        if task is not None and self._state.is_lost:
            is_ours = task.uncancel() <= self._cancelling
            if is_ours and isinstance(error, asyncio.CancelledError):
                error = None
        await self.end(error)

    def __del__(self) -> None:
        was_held = not self._state.is_over and self.is_held
        self._state.give_back()
        if was_held:
            text = (
                f'the lease of "{self.name}" was dropped while it was held, and is now released:'
                " use `with`, or keep the lease in a variable and call its release()"
            )
            warnings.warn(text, RuntimeWarning, stacklevel=2)


class Entered(Generic[T]):
    """What was taken by `with`, for each task or thread: several may use one object at once."""

    def __init__(self) -> None:
        self._taken: dict[object, list[T]] = {}

    def push(self, user: object, lease: T) -> None:
        self._taken.setdefault(user, []).append(lease)

    def pop(self, user: object) -> T:
        taken = self._taken[user]
        lease = taken.pop()
        if not taken:
            del self._taken[user]
        return lease


def new_holder(name: str) -> bytes:
    """A name that no other holder has. It begins with the node's: so people see who it is."""
    shown = name.encode()[:NAME_SHOWN].decode(errors="ignore")
    return f"{shown}/{secrets.token_hex(8)}".encode()


NAME_SHOWN: Final = 200
