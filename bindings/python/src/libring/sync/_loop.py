"""The event loop of the background thread. It waits in loop.c, where a fork can pause it."""

from __future__ import annotations

import asyncio
import math
import os
import selectors
import sys
from collections.abc import Callable
from functools import partial
from typing import Any, Final, TypeVar, TypeVarTuple

from libring._native.core import call_in_thread
from libring._native.green import POLLIN, POLLNVAL, POLLOUT, green_library
from libring._ring import ffi, lib

T = TypeVar("T")
Ts = TypeVarTuple("Ts")


class BackgroundLoop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        super().__init__(Selector())

    def run_in_executor(
        self, executor: Any, func: Callable[[*Ts], T], *args: *Ts
    ) -> asyncio.Future[T]:
        """The default executor's green threads would starve on this loop's native thread."""
        if executor is None and green_library():
            return self.create_task(call_in_thread(partial(func, *args)))
        return super().run_in_executor(executor, func, *args)


class Selector(selectors.SelectSelector):
    """Uses only the registry of its base class. `modify` calls `unregister` and `register`."""

    _arrays: tuple[Any, Any] | None = None  # the arguments of `py_loop_poll`

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        self._arrays = None
        return super().register(fileobj, events, data)

    def unregister(self, fileobj: Any) -> selectors.SelectorKey:
        self._arrays = None
        return super().unregister(fileobj)

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        keys = self.get_map()
        if self._arrays is None:
            fields = [{"fd": key.fd, "events": MASKS[key.events]} for key in keys.values()]
            self._arrays = ffi.new("struct pollfd[]", fields), ffi.new("int[]", len(fields))
        polled, ready = self._arrays
        millis = -1 if timeout is None else math.ceil(timeout * 1000)
        found = []
        for at in range(lib.py_loop_poll(polled, len(polled), millis, ready)):
            entry = polled[ready[at]]
            if entry.revents & POLLNVAL:
                # uWSGI's master closes all descriptors in a reload. As epoll, stop watching them.
                entry.fd = -1
            elif key := keys.get(entry.fd):
                # An error or a hangup counts as both events.
                events = selectors.EVENT_READ if entry.revents & ~POLLOUT else 0
                events |= selectors.EVENT_WRITE if entry.revents & ~POLLIN else 0
                found.append((key, events & key.events))
        return found


def pause() -> None:
    """Pauses the loop before `os.fork`, which holds the GIL when loop.c learns of the fork."""
    lib.py_loop_pause(0 if sys.is_finalizing() else FORK_PAUSE_MAX * 1000)


MASKS: Final = {
    selectors.EVENT_READ: POLLIN,
    selectors.EVENT_WRITE: POLLOUT,
    selectors.EVENT_READ | selectors.EVENT_WRITE: POLLIN | POLLOUT,
}
# In seconds. It prevents a deadlock when the loop waits for a lock of the forking thread.
FORK_PAUSE_MAX: Final = 1
os.register_at_fork(before=pause, after_in_parent=lib.py_loop_resume)
