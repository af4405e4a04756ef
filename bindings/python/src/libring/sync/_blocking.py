"""Blocking calls for threads without an event loop.

A thread waits inside the library for at most `FIRST_WAIT`, and reads its own reply there. Then it
waits on a descriptor, so signals are handled promptly and Ctrl-C interrupts every wait.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import queue
import sys
import threading
from asyncio import AbstractEventLoop
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from functools import partial, update_wrapper
from typing import TYPE_CHECKING, Any, Concatenate, Final, ParamSpec, TypeVar

from libring._errors import RingError, error_of
from libring._native.core import (
    EVENT,
    FORKED,
    REFUSED,
    Answer,
    Core,
    Events,
    Feed,
    Pending,
    call_in_thread,
    cut,
    open_queue,
    refusal,
    runs_here,
    to_exception,
)
from libring._native.forks import notice_fork, reset_after_fork
from libring._native.green import Readable, green_library, start_native_thread
from libring._native.simulated import simulated_process
from libring._native.values import Op
from libring._ring import ffi, lib
from libring.sync._green import GreenFuture, run_from_green_thread
from libring.sync._loop import BackgroundLoop

if TYPE_CHECKING:
    from libring._partition import Pages

P = ParamSpec("P")
T = TypeVar("T")
U = TypeVar("U")


class Turn:
    """A completion queue for one operation at a time."""

    queue = ffi.NULL  # `__del__` reads this even if `__init__` has failed

    def __init__(self) -> None:
        self.queue = open_queue()
        self._readable = Readable(lib.ring_cq_fd(self.queue))
        self._events = Events(1)

    def wait(self) -> Answer:
        """Waits for the operation to complete."""
        events = self._events
        if not (green_library() or simulated_process()):
            lib.ring_cq_wait(self.queue, FIRST_WAIT)
        while (count := lib.ring_cq_drain(self.queue, events.array, 1)) != 1:
            if count == lib.RING_FORKED:  # a child inherits green threads
                raise error_of(count, FORKED)
            self._readable.wait()
        _, _, _, status, a, b, at, size, _ = EVENT.unpack(events.bytes)
        data, _ = cut(at, size, 0)
        lib.ring_events_release(events.array, 1)
        return status, a, b, data, None

    def __del__(self) -> None:
        lib.ring_cq_free(self.queue)


class Blocking:
    """Operations whose coroutines never suspend: they wait on the thread that runs them."""

    def __init__(self, core: Core) -> None:
        self.node = core.node
        self._spare: list[Turn] = []
        if process := simulated_process():
            # The queues hold descriptors, and a global variable may keep the node after the run.
            process.cleanup.callback(self._spare.clear)

    def check_caller(self) -> None:
        """Any thread may call."""

    def begin(self, split: int = 0) -> tuple[int, Any, Turn]:
        try:
            turn = self._spare.pop()
        except IndexError:
            turn = Turn()
        return 0, turn.queue, turn

    async def end(self, tag: int, pending: Turn, id: int) -> Answer:
        try:
            answer = pending.wait()
        except BaseException:
            # Do not reuse the queue, or a later operation could receive this operation's event.
            lib.py_cancel(self.node, id)
            raise
        self._spare.append(pending)
        return answer

    def refused(self, tag: int, id: int, op: Op | None = None) -> RingError:
        return refusal(id, op)

    async def perform(self, op: Op) -> Answer:
        tag, queue, turn = self.begin()
        id = lib.py_submit(self.node, queue, op.c)
        if id >= REFUSED:
            raise self.refused(tag, id, op)
        return await self.end(tag, turn, id)

    def feed(self, op: Op) -> Feed:
        return Feed(self, op)


class Relayed:
    """Blocking operations whose events are received by the node's event loop.

    The loop can then also dispatch later events, such as the events of a response's streams.
    """

    def __init__(self, core: Core) -> None:
        self.node = core.node
        self._core = core

    def check_caller(self) -> None:
        """Any thread may call."""

    def begin(self, split: int = 0) -> tuple[int, Any, Pending]:
        tag = next(self._core.tags) + split
        future: Pending = GreenFuture() if green_library() else concurrent.futures.Future()
        self._core.futures[tag] = future
        return tag, self._core.queue, future

    async def end(self, tag: int, pending: Pending, id: int) -> Answer:
        try:
            return pending.result()
        except BaseException:
            self._core.futures.pop(tag, None)
            lib.py_cancel(self.node, id)
            raise

    def refused(self, tag: int, id: int, op: Op | None = None) -> RingError:
        return self._core.refused(tag, id, op)

    async def perform(self, op: Op) -> Answer:
        op.c.tag, queue, future = self.begin()
        id = lib.py_submit(self.node, queue, op.c)
        if id >= REFUSED:
            raise self.refused(op.c.tag, id, op)
        return await self.end(op.c.tag, future, id)

    def feed(self, op: Op) -> Feed:
        return Blocking(self._core).feed(op)


def now(work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that never suspends."""
    try:
        work.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise RuntimeError("a coroutine of the blocking API suspended unexpectedly")


def wrapping(
    method: Callable[Concatenate[Any, P], T], wrap: Callable[[T], U]
) -> Callable[Concatenate[Any, P], U]:
    """Delegates a method to `_inner` and wraps its result. Keeps its signature and docstring."""

    def call(self: Any, /, *arguments: P.args, **keywords: P.kwargs) -> U:
        return wrap(method(self._inner, *arguments, **keywords))

    update_wrapper(call, method)
    return call


def waiting(
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], T]:
    """Turns an asynchronous method of `_inner` into one that blocks the caller's thread."""
    return wrapping(method, now)


def step(items: Pages, work: Coroutine[Any, Any, T]) -> T:
    """Returns the next item. An interruption closes the iterator, since items may be lost."""
    try:
        return now(work)
    except StopAsyncIteration:
        raise StopIteration from None
    except Exception:
        raise
    except BaseException:
        items.close()
        raise


class Workers:
    """Daemon threads for functions that may block."""

    def __init__(self) -> None:
        self._jobs: queue.SimpleQueue[Callable[[], None]] = queue.SimpleQueue()
        self._idle = threading.Semaphore(0)
        self._count = 0

    def submit(self, work: Callable[..., T], *arguments: Any) -> concurrent.futures.Future[T]:
        """Queues a function. Not thread-safe."""
        future: concurrent.futures.Future[T] = concurrent.futures.Future()

        def job() -> None:
            if not future.set_running_or_notify_cancel():
                return
            try:
                future.set_result(work(*arguments))
            except BaseException as error:
                future.set_exception(to_exception(error))

        self._jobs.put(job)
        if not self._idle.acquire(blocking=False) and self._count < THREADS:
            self._count += 1
            threading.Thread(target=self._work, name="libring-worker", daemon=True).start()
        return future

    def _work(self) -> None:
        while True:
            self._jobs.get()()
            self._idle.release()


class Background:
    """An event loop on its own native thread, for work that continues between calls."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Forgets all threads, as after a fork(). Resets in place: modules import this object."""
        self._lock = threading.Lock()
        self._loop: AbstractEventLoop | None = None
        self._workers = Workers()

    def loop(self) -> AbstractEventLoop:
        with self._lock:
            if self._loop is None:
                loop = asyncio.new_event_loop() if simulated_process() else BackgroundLoop()
                start_native_thread(loop.run_forever, "libring-loop")
                self._loop = loop
            return self._loop

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine on the loop and waits for it. An interrupted wait cancels it."""
        if sys.is_finalizing():  # other threads no longer run
            work.close()
            raise error_of(lib.RING_CLOSED, "the interpreter is exiting; the call had no effect")
        loop = self._of_process().loop()
        if runs_here(loop):
            work.close()
            raise RuntimeError("a `log` callback must not wait for the node")
        if green_library():
            return run_from_green_thread(work, loop)
        future = asyncio.run_coroutine_threadsafe(work, loop)
        try:
            return future.result()
        except BaseException:
            future.cancel()
            raise

    def finish(self, work: Coroutine[Any, Any, object]) -> None:
        """As `run`, for cleanup work. It is skipped while the interpreter exits."""
        if sys.is_finalizing():
            work.close()
        else:
            self.run(work)

    async def call(self, work: Callable[..., T], *arguments: Any) -> T:
        """Calls a function that may block, on a worker thread."""
        if green_library():
            return await call_in_thread(partial(work, *arguments))
        return await asyncio.wrap_future(self._of_process()._workers.submit(work, *arguments))

    async def each(self, items: Iterator[T]) -> AsyncIterator[T]:
        """Adapts a blocking iterator to an asynchronous one."""
        end = object()
        while (item := await self.call(next, items, end)) is not end:
            yield item

    def _of_process(self) -> Background:
        """Each simulated process has its own loop and workers."""
        notice_fork()
        process = simulated_process()
        return self if process is None else process.own(self, Background)


background: Final = Background()
reset_after_fork(background.reset)

THREADS: Final = 64
FIRST_WAIT: Final = 10_000_000  # nanoseconds; longer than a loan of the sockets
