"""Binds a node of the C library to an event loop: submits operations, dispatches events.

Each node has its own completion queue, because a node event's tag does not identify the node. The
loop watches the queue's descriptor. Python code runs only on the loop's thread, never on the
library's threads.
"""

from __future__ import annotations

import asyncio
import itertools
import os
import struct
import weakref
from asyncio import AbstractEventLoop, Future, get_running_loop
from collections.abc import Callable, Coroutine
from contextlib import nullcontext, suppress
from contextvars import Context
from functools import partial
from threading import Thread
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol, TypeAlias, TypeVar

from libring._errors import RingError, RingForked, error_of
from libring._native.fields import Fields
from libring._native.forks import forks
from libring._native.green import start_native_thread, start_thread
from libring._native.reports import guarded, stops_program
from libring._native.simulated import SimulatedLoop, simulated_process
from libring._native.streams import End
from libring._native.subjects import describe
from libring._native.values import Op
from libring._ring import ffi, lib

Answer: TypeAlias = tuple[int, int, int, bytes, Fields | None]
"""A completion: the event's status, `a`, `b` and data, and the fields of a response."""

if TYPE_CHECKING:
    from libring._native.log import LogReader
    from libring._request.messages import Request
    from libring._semaphore.leases import LeaseState
    from libring._transport import Connections

T = TypeVar("T")


class RawEvent(NamedTuple):
    """An event copied out of a completion queue."""

    kind: int
    id: int
    status: int
    a: int
    b: int
    data: bytes
    head: bytes


class Events:
    """A buffer for the events of one drain."""

    def __init__(self, most: int) -> None:
        self.most = most
        self.array = ffi.new("ring_event_t[]", most)
        self.bytes = ffi.buffer(self.array)


class Calls(Protocol):
    """Performs operations, either on an event loop or on a blocked thread."""

    node: Any

    def check_caller(self) -> None: ...
    def begin(self, split: int = 0) -> tuple[int, Any, Any]: ...
    async def end(self, tag: int, pending: Any, id: int) -> Answer: ...
    def refused(self, tag: int, id: int, op: Op | None = None) -> RingError: ...
    async def perform(self, op: Op) -> Answer: ...
    def feed(self, op: Op) -> Feed: ...


class Pending(Protocol):
    """The future of an operation."""

    def done(self) -> bool: ...
    def result(self) -> Answer: ...
    def set_result(self, result: Answer, /) -> None: ...


class Consumer(Protocol):
    """A subscription. It ends when its node closes."""

    def abandon(self) -> None: ...


class Inbox:
    """A completion queue for one operation or job. Dropping it cancels the operation."""

    queue = ffi.NULL  # `__del__` reads this even if opening the queue failed

    def __init__(self, queue: Any) -> None:
        self.queue = queue
        self.is_drained = True

    def drain(self) -> list[RawEvent]:
        """Returns up to one batch of events. Sets `is_drained` if none remain."""
        return [event for _, event in self.drain_tagged()]

    def drain_tagged(self) -> list[tuple[int, RawEvent]]:
        events = Events(BATCH)  # not kept, because thousands of queues may be idle
        count = lib.ring_cq_drain(self.queue, events.array, events.most)
        if count == lib.RING_FORKED:
            raise error_of(count, FORKED)
        count = max(0, count)
        self.is_drained = count < events.most
        headers = events.bytes[: count * EVENT.size]
        try:
            return [
                (tag, RawEvent(kind, id, status, a, b, *cut(at, size, 0 if status else a)))
                for tag, id, kind, status, a, b, at, size, _ in unpack(headers)
            ]
        finally:
            lib.ring_events_release(events.array, count)

    def close(self) -> None:
        """Frees the queue, which ends the operation."""
        queue, self.queue = self.queue, ffi.NULL
        lib.ring_cq_free(queue)

    __del__ = close


class Feed(Inbox):
    """An operation with its own completion queue. Dropping it cancels the operation.

    The library fetches the next page of a scan or a watch once the previous page is drained. The
    queue is drained only as fast as its events are consumed, so memory stays bounded.

    The queue has no descriptor. A wait for its events is an ordinary operation of `calls`.
    """

    def __init__(self, calls: Calls, op: Op) -> None:
        super().__init__(open_queue(has_descriptor=False))
        self._calls = calls
        self._id = lib.py_submit(calls.node, self.queue, op.c)
        if self._id >= REFUSED:
            raise refusal(self._id, op)

    async def wait(self) -> None:
        """Waits until the queue may have events."""
        tag, queue, pending = self._calls.begin()
        if status := lib.ring_cq_notify(self.queue, queue, tag):
            raise self._calls.refused(tag, 2**64 + (status if queue else lib.RING_CLOSED))
        try:
            await self._calls.end(tag, pending, NO_ID)
        except BaseException:
            lib.ring_cq_wakeup(self.queue)  # otherwise abandoned waits would accumulate
            raise

    def cancel(self) -> None:
        """Cancels the operation. Its completion event wakes any waiter."""
        lib.py_cancel(self._calls.node, self._id)


def cut(at: int, size: int, head: int) -> tuple[bytes, bytes]:
    """Copies an event's data, split at offset `head`. Returns the second part, then the first."""
    if not size:
        return b"", b""
    view = buffer(cast(CHARS, at), size)
    return view[head:], view[:head]


def open_queue(has_descriptor: bool = True) -> Any:
    out = ffi.new("ring_cq_t **")
    error = new_error()
    open = lib.ring_cq_open if has_descriptor else lib.ring_cq_open_without_fd
    status = open(ffi.NULL, out, error)
    if status:
        raise error_of(status, ffi.string(lib.ring_error_message(error)))
    return out[0]


def new_error() -> Any:
    return ffi.new("ring_error_t *", {"size": ffi.sizeof("ring_error_t")})


class Core:
    """A node and its queue."""

    def __init__(self, loop: AbstractEventLoop) -> None:
        self._loop = loop
        self._forks: int = forks[0]
        self.node = ffi.new("py_node_t *")
        self.address = int(ffi.cast("uintptr_t", self.node))
        lib.py_node_init(self.node)
        self.queue = open_queue()
        self.fd = lib.ring_cq_fd(self.queue)
        self.futures: dict[int, Pending] = {}
        self.listeners: dict[int, Callable[[RawEvent], None]] = {}
        self.streams: dict[int, End] = {}
        self.requests: dict[int, Request] = {}
        self.leases: dict[bytes, LeaseState] = {}
        self.consumers: weakref.WeakValueDictionary[int, Consumer] = weakref.WeakValueDictionary()
        self.log: LogReader | None = None
        self.connections: Connections | None = None
        self.tasks: set[asyncio.Task[None]] = set()
        self.tags = itertools.count(FIRST_TAG, 2)
        self._events = Events(BATCH)
        self._replies = -1
        loop.add_reader(self.fd, self.drain)

    @property
    def loop(self) -> AbstractEventLoop | None:
        """None in a child of fork(), which lacks the node's threads."""
        return self._loop if self._forks == forks[0] else None

    async def start(self, options: Any) -> None:
        """Opens the node. It must be freed also if this fails."""
        tag, queue, opened = self.begin()
        error = new_error()
        process = simulated_process()
        with nullcontext() if process is None else process.starting(self):
            status = lib.py_node_start(self.node, options, queue, tag, error)
        if status:
            raise error_of(status, ffi.string(lib.ring_error_message(error)))
        try:
            status, _, _, text, _ = await asyncio.shield(opened)
        except asyncio.CancelledError as cancelled:
            status, _, _, text, _ = await self._cancel_open(opened)
            if status == lib.RING_OUTCOME_UNKNOWN:
                cancelled.add_note(text.decode())
            raise
        if status:
            raise error_of(status, text)

    def attach_loop(self) -> None:
        """Makes the event loop read the replies to its calls, if the node permits that."""
        self._replies = lib.py_attach_loop(self.node)
        if self._replies >= 0:
            with suppress(OSError):  # the node's threads then read
                self._loop.add_reader(self._replies, self._receive)

    def _receive(self) -> None:
        lib.py_receive(self.node)
        self.drain()

    async def _cancel_open(self, opened: Future[Answer]) -> Answer:
        """Cancels an open, which may have succeeded already, and waits until it is undone."""
        lib.ring_node_cancel_open(self.queue)
        answer = await opened
        if answer[0] == lib.RING_OK:
            tag, queue, withdrawn = self.begin()
            if lib.py_node_withdraw(self.node, queue, tag) == lib.RING_OK:
                answer = await withdrawn
        return answer

    def check_caller(self) -> None:
        """Raises on another event loop, as an operation does."""
        if get_running_loop() is not self._loop:
            raise self.misplaced()

    def begin(self, split: int = 0) -> tuple[int, Any, Any]:
        """Returns the tag, the queue and the future for a new operation."""
        loop = self._loop
        if self._forks != forks[0]:
            return IGNORED_TAG, self.queue, None  # submitting fails, and that error names the call
        if get_running_loop() is not loop:
            raise self.misplaced()
        tag = next(self.tags) + split
        future: Future[Answer] = loop.create_future()
        self.futures[tag] = future
        return tag, self.queue, future

    async def end(self, tag: int, future: Future[Answer], id: int) -> Answer:
        """Waits for an operation. Cancelling the wait also cancels it in the library."""
        try:
            return await future
        except asyncio.CancelledError:
            self.futures.pop(tag, None)
            lib.py_cancel(self.node, id)
            raise

    def refused(self, tag: int, id: int, op: Op | None = None) -> RingError:
        """Returns the error of a rejected submission. `id` is the submission's return value."""
        self.futures.pop(tag, None)
        self.listeners.pop(tag, None)
        return refusal(id, op)

    async def perform(self, op: Op) -> Answer:
        """Performs an operation that completes with a single event."""
        tag, queue, future = self.begin()
        op.c.tag = tag
        id = lib.py_submit(self.node, queue, op.c)
        if id >= REFUSED:
            raise self.refused(tag, id, op)
        return await self.end(tag, future, id)

    def feed(self, op: Op) -> Feed:
        """Begins a scan or a watch."""
        if self.loop is not None and get_running_loop() is not self.loop:
            raise self.misplaced()
        return Feed(self, op)

    def listen(self, op: Op, listener: Callable[[RawEvent], None]) -> int:
        """Submits an operation that emits several events, its completion last. Returns its id."""
        if self.loop is not None and get_running_loop() is not self.loop:
            raise self.misplaced()
        op.c.tag = tag = next(self.tags) + SPLIT
        self.listeners[tag] = listener
        id = lib.py_submit(self.node, self.queue, op.c)
        if id >= REFUSED:
            raise self.refused(tag, id, op)
        return id

    def drain(self) -> None:
        """Dispatches up to one batch of events. The loop calls again if more remain."""
        events = self._events
        count = lib.ring_cq_drain(self.queue, events.array, events.most)
        if count <= 0:
            return
        headers = events.bytes[: count * EVENT.size]
        futures = self.futures
        try:
            for tag, id, kind, status, a, b, at, size, _ in unpack(headers):
                data = head = b""
                if size:
                    if tag & SPLIT and not status:
                        data, head = cut(at, size, a)
                    else:
                        data = buffer(cast(CHARS, at), size)[:]
                if kind == DONE:
                    future = futures.pop(tag, None)
                    if future is not None:
                        if not future.done():
                            # Registers the response's streams before their first events.
                            fields = Fields(self, head, is_caller=True) if head else None
                            future.set_result((status, a, b, data, fields))
                        continue
                    if tag == IGNORED_TAG:
                        continue
                try:
                    self._dispatch_event(tag, RawEvent(kind, id, status, a, b, data, head))
                except BaseException as error:
                    if stops_program(error):
                        raise
                    self._report(error)
        finally:
            lib.ring_events_release(events.array, count)

    def _report(self, error: BaseException) -> None:
        """Reports a failure to dispatch one event. Later events are still dispatched."""
        if self.loop is not None:
            text = "libring: an event could not be dispatched"
            with guarded("logging"):
                self.loop.call_exception_handler({"message": text, "exception": error})

    def _dispatch_event(self, tag: int, event: RawEvent) -> None:
        if event.kind in STREAM_KINDS:
            stream = self.streams.get(event.id)
            if stream is not None:
                stream.on_event(event)
        elif event.kind == lib.RING_EV_GONE:
            # Dispatch by id: the tag is that of the handler, which may already be removed.
            request = self.requests.get(event.id)
            if request is not None:
                request.on_gone(is_over=event.a == 1)
        elif event.kind in (lib.RING_EV_OPENED, lib.RING_EV_CLOSED):
            future = self.futures.pop(tag, None)
            if future is not None and not future.done():
                future.set_result((event.status, 0, 0, event.data, None))
        else:
            listener = self.listeners.get(tag)
            if listener is not None:
                if event.kind == DONE:
                    del self.listeners[tag]
                listener(event)

    def misplaced(self) -> RingError | RuntimeError:
        if self.loop is None:
            return RingForked(FORKED, code=lib.RING_FORKED)
        process = simulated_process()
        if process and isinstance(self.loop, SimulatedLoop) and self.loop.process is not process:
            return RuntimeError(OTHER_PROCESS.format(self.loop.process.host, process.host))
        return RuntimeError(OTHER_LOOP)

    def new_future(self) -> Future[None]:
        if self.loop is None:
            raise self.misplaced()
        return self.loop.create_future()

    def spawn(
        self, work: Coroutine[Any, Any, None], context: Context | None = None
    ) -> asyncio.Task[None]:
        """Runs a coroutine as a background task."""
        if self.loop is None:
            raise self.misplaced()
        task = self.loop.create_task(work, context=context)
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)
        return task

    def lose_leases(self) -> None:
        """Marks all leases as lost, because the node is stopping."""
        for lease in list(self.leases.values()):
            lease.lose()

    def release(self) -> None:
        """Unregisters and frees the queue and the log reader, after the node has ended."""
        queue, self.queue = self.queue, ffi.NULL
        if not queue:
            return
        if self.log is not None:
            self.log.close()
        if self.connections is not None:
            self.connections.close()
        if self.loop is not None and not self.loop.is_closed():
            self.loop.remove_reader(self.fd)
            if self._replies >= 0:
                self.loop.remove_reader(self._replies)
            self.lose_leases()
        if self._replies >= 0 and self.loop is not None:
            os.close(self._replies)
        self.leases.clear()  # they refer to the node
        lib.ring_cq_free(queue)
        futures, self.futures = self.futures, {}
        for future in futures.values():
            if not future.done():
                with suppress(RuntimeError):  # a closed loop runs no callbacks
                    future.set_result((lib.RING_CLOSED, 0, 0, b"the node is closed", None))

    async def free(self) -> None:
        """Stops the node, and waits for its threads without blocking the event loop."""
        assert self.loop is not None
        try:
            with suppress(RuntimeError):  # Python 3.12 starts no thread in an exit handler
                await in_native_thread(self.loop, lambda: lib.py_node_free(self.node))
        finally:
            lib.py_node_free(self.node)
            self.release()

    def stop(self) -> None:
        """Stops the node immediately, from any thread. No acknowledged write is lost."""
        lib.py_node_free(self.node)
        loop = self.loop
        if loop is None:
            return
        if loop.is_running() and not runs_here(loop):
            loop.call_soon_threadsafe(self.release)
        else:
            self.release()


def runs_here(loop: AbstractEventLoop) -> bool:
    try:
        return get_running_loop() is loop
    except RuntimeError:
        return False


def refusal(id: int, op: Op | None) -> RingError:
    """Returns the exception for the operation that the library just rejected on this thread."""
    status, error = id - 2**64, lib.py_refusal()
    if status in (lib.RING_INVALID, lib.RING_AGAIN) and status == error.code:
        return error_of(status, ffi.string(lib.ring_error_message(error)))
    if op is None:
        return error_of(status, CAUSES.get(status, ""))
    return error_of(status, f"{describe(op)}: {CAUSES.get(status) or error_of(status)}")


async def in_thread(
    loop: AbstractEventLoop,
    work: Callable[[], T],
    undo: Callable[[T], None],
    start: Callable[[Callable[[], object]], None] = start_thread,
) -> T:
    """Runs a blocking function on a new thread, or inline in a simulation without threads.

    If the caller has stopped waiting, the result is passed to `undo`, which may run on any thread.
    """
    if isinstance(loop, SimulatedLoop) and not loop.process.simulates_threads():
        return work()
    future: Future[T] = loop.create_future()

    def settle(result: T) -> None:
        if future.cancelled():
            start(partial(undo, result))
        else:
            future.set_result(result)

    def run() -> None:
        result = work()
        try:
            loop.call_soon_threadsafe(settle, result)
        except RuntimeError:  # the loop is closed
            undo(result)

    start(run)
    return await future


async def in_native_thread(loop: AbstractEventLoop, work: Callable[[], None]) -> None:
    """As `in_thread`, for a call that blocks in the library."""
    threads: list[Thread | None] = []
    await in_thread(loop, work, lambda _: None, lambda it: threads.append(start_native_thread(it)))
    if not isinstance(loop, SimulatedLoop) and threads[0]:
        threads[0].join()  # it still needs the GIL, so a fork from C must not come first


async def call_in_thread(work: Callable[[], T]) -> T:
    """As `in_thread`, for a function that may raise."""

    def call() -> tuple[Any, BaseException | None]:
        try:
            return work(), None
        except BaseException as error:
            return None, to_exception(error)

    result: T
    result, error = await in_thread(get_running_loop(), call, lambda _: None)
    if error is not None:
        raise error
    return result


def to_exception(error: BaseException) -> Exception:
    """Replaces an exception of another thread that would stop the event loop."""
    if isinstance(error, Exception):
        return error
    return RuntimeError(f"{type(error).__name__} on a thread of libring")


BATCH: Final = 256
# Tags are even. Adding SPLIT makes `drain` split the event's data at offset `a`.
SPLIT: Final = 1
IGNORED_TAG: Final = 2  # the tag of operations whose completion is ignored
FIRST_TAG: Final = 4
NO_ID: Final = 0
# A status cast to uint64_t is at least this value, and every id is below it.
REFUSED: Final = 2**64 - 4096
DONE: Final = lib.RING_EV_DONE
STREAM_KINDS: Final = frozenset([lib.RING_EV_BODY, lib.RING_EV_WRITABLE])
FORKED: Final = "the node was opened before fork(): open another one in this process"
CAUSES: Final = {
    lib.RING_FORKED: FORKED,
    lib.RING_CLOSED: "the node is closed; the call had no effect",
    lib.RING_AGAIN: "too many calls are under way; the call had no effect: try again later",
}
OTHER_LOOP: Final = (
    "the node belongs to another event loop: open one on this loop, or use libring.sync in threads;"
    " with pytest-asyncio, give the fixture and its tests the same `loop_scope`"
)
OTHER_PROCESS: Final = (
    'the node belongs to another event loop: it was opened on host "{}", and is used by another'
    ' process on host "{}"; hosts, restarts and runs share global variables, so create the'
    " application inside the host, as with an app factory"
)
# A ring_event_t: tag, id, kind, status, a, b, data pointer, data length, owner.
EVENT: Final = struct.Struct("@QQIiQQPNP")
unpack: Final = EVENT.iter_unpack
CHARS: Final = ffi.typeof("char *")
buffer: Final = ffi.buffer
cast: Final = ffi.cast
if EVENT.size != ffi.sizeof("ring_event_t"):
    raise ImportError("libring: ring_event_t is not what this package expects")
