"""Passes results and work from the background loop's native thread to green threads.

A green lock cannot be shared safely between native threads, so each wakeup uses a descriptor.
"""

from __future__ import annotations

import _thread
import asyncio
import concurrent.futures
import threading
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Generic, TypeVar

from libring._errors import RingForked
from libring._native.core import Inbox, open_queue
from libring._native.green import Readable, Spawner, has_green_threads, is_application_thread
from libring._ring import lib

T = TypeVar("T")


class Wakeup:
    """Ends the current or the next `wait`, from any thread."""

    def __init__(self) -> None:
        self._inbox = Inbox(open_queue())
        self._readable = Readable(lib.ring_cq_fd(self._inbox.queue))

    def send(self) -> None:
        lib.ring_cq_wakeup(self._inbox.queue)

    def wait(self) -> None:
        """Raises `RingForked` in a child of fork(), which inherits green threads."""
        self._readable.wait()
        self._inbox.drain()


class GreenFuture(Generic[T]):
    """A result that any thread sets, and one green thread waits for."""

    def __init__(self) -> None:
        self._wakeup = Wakeup()
        self._results: list[T] = []

    def done(self) -> bool:
        return bool(self._results)

    def set_result(self, result: T) -> None:
        self._results.append(result)
        self._wakeup.send()

    def result(self) -> T:
        while not self._results:
            self._wakeup.wait()
        return self._results[0]


class GreenSpawner(Spawner):
    """A green thread that starts others. Only the application's native thread may create it."""

    def __init__(self) -> None:
        self._wakeup = Wakeup()
        self._work: deque[Callable[[], object]] = deque()

    def spawn(self, work: Callable[[], object]) -> None:
        self._work.append(work)
        self._wakeup.send()

    def backlog(self) -> int:
        return len(self._work)

    def serve(self) -> None:
        with suppress(RingForked):
            while True:
                self._wakeup.wait()
                while self._work and Spawner.current is self:
                    work = self._work.popleft()
                    threading.Thread(target=work, name="libring", daemon=True).start()


def run_from_green_thread(work: Coroutine[Any, Any, T], loop: asyncio.AbstractEventLoop) -> T:
    """Runs a coroutine on the loop and waits for it. An interrupted wait cancels it."""
    if Spawner.current is None and has_green_threads() and is_application_thread():
        Spawner.current = spawner = GreenSpawner()
        _thread.start_new_thread(spawner.serve, ())  # `Thread.start` waits, which a hub cannot
    ended: GreenFuture[asyncio.Task[T]] = GreenFuture()
    tasks: list[asyncio.Task[T]] = []

    def start() -> None:
        tasks.append(loop.create_task(work))
        tasks[0].add_done_callback(ended.set_result)

    loop.call_soon_threadsafe(start)
    try:
        task = ended.result()
    except BaseException:
        loop.call_soon_threadsafe(lambda: tasks[0].cancel())
        raise
    if task.cancelled():
        raise concurrent.futures.CancelledError
    return task.result()
