"""The completion queue for a processor's claim calls, which reserve topic records."""

from __future__ import annotations

from asyncio import Future, get_running_loop
from collections.abc import Callable

from libring._native.core import REFUSED, Inbox, Told, refusal
from libring._native.values import Op
from libring._ring import lib
from libring._topic.procs import Claim, Link, to_obtained


class ClaimQueue:
    """Lets any number of claim calls share one file descriptor.

    Closing the queue loses no records. The library releases the claims that are still in the queue.
    Claims that have left the queue but not reached their callers are passed to `give_back`.
    """

    def __init__(self, link: Link, give_back: Callable[[Claim], None]) -> None:
        self._link = link
        self._give_back = give_back
        self._inbox = Inbox()
        self._calls: dict[int, Future[Told]] = {}
        self._loop = get_running_loop()
        self._loop.add_reader(self._inbox.fd, self._dispatch)

    async def claim(self, op: Op) -> Claim | None:
        """Performs a claim call. A caller that cancels it must also close the queue."""
        id = lib.py_submit(self._link.node.core.node, self._inbox.queue, op.c)
        if id >= REFUSED:
            raise refusal(id, op)
        call = self._calls[id] = self._loop.create_future()
        end = await call
        del self._calls[id]
        return self._link.to_claim(to_obtained(end))

    def close(self) -> None:
        """Ends all calls. The tasks that await them must already be cancelled."""
        self._loop.remove_reader(self._inbox.fd)
        self._inbox.close()
        for call in self._calls.values():
            if call.done() and not call.cancelled():
                self._release(call.result())
        self._calls.clear()

    def _dispatch(self) -> None:
        for end in self._inbox.drain():
            if (call := self._calls[end.id]).cancelled():
                self._release(end)
            else:
                call.set_result(end)

    def _release(self, end: Told) -> None:
        if not end.status and (claim := self._link.to_claim(to_obtained(end))):
            self._give_back(claim)
