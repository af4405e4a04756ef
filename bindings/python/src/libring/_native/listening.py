"""A completion queue that its owner drains, for programs whose event loop is not asyncio's."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from typing import Final, TypeAlias

from libring._native.core import DONE, REFUSED, Core, Inbox, RawEvent, open_queue, refusal
from libring._native.green import Readable
from libring._native.values import Op
from libring._ring import lib

Listener: TypeAlias = Callable[[RawEvent], None]


class Listening(Inbox):
    """Passes the events of many operations to their listeners. One thread at a time may use it."""

    def __init__(self, core: Core) -> None:
        super().__init__(open_queue())
        self.core: Final = core
        self.fd: Final[int] = lib.ring_cq_fd(self.queue)
        """Readable while events are queued, and after `wake`."""
        self._readable = Readable(self.fd)
        self._tags = itertools.count(1)
        self._listeners: dict[int, tuple[int, Listener]] = {}  # by tag, with the operation's id

    def __len__(self) -> int:
        """The number of operations in flight that have a listener."""
        return len(self._listeners)

    def submit(self, op: Op, listener: Listener | None = None) -> int:
        """Begins an operation, and returns its id. Its completion is the listener's last event."""
        op.c.tag = tag = next(self._tags)
        id: int = lib.py_submit(self.core.node, self.queue, op.c)
        if id >= REFUSED:
            raise refusal(id, op)
        if listener is not None:
            self._listeners[tag] = id, listener
        return id

    def cancel(self, id: int) -> None:
        lib.py_cancel(self.core.node, id)

    def wait(self, timeout: float | None) -> None:
        """Waits until `fd` is readable, or for `timeout` seconds."""
        self._readable.wait(timeout)

    def wake(self) -> None:
        """Makes `fd` readable until the next `dispatch`. Any thread may call it."""
        lib.ring_cq_wakeup(self.queue)

    def dispatch(self) -> None:
        """Dispatches up to one batch of events. A listener must not raise."""
        for tag, event in self.drain_tagged():
            if tag in self._listeners:
                _, listener = self._listeners[tag]
                if event.kind == DONE:
                    del self._listeners[tag]
                listener(event)

    def close(self) -> None:
        """Cancels the operations that have a listener, and frees the queue."""
        for id, _ in self._listeners.values():
            self.cancel(id)
        self._listeners.clear()
        super().close()
