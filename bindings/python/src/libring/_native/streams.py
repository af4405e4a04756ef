"""Byte streams attached to a request, with backpressure in both directions.

A reader grants the other side a window of bytes, and more credit as it consumes them. A writer
waits when the library accepts no more. Neither side buffers more than one window.
"""

from __future__ import annotations

from asyncio import Future
from collections import deque
from collections.abc import AsyncIterable
from typing import TYPE_CHECKING, Any, Final

from libring._errors import StreamBroken, error_of
from libring._native.values import Data, to_view
from libring._ring import ffi, lib

if TYPE_CHECKING:
    from libring._native.core import Core, RawEvent


class End:
    """The state of this node's end of a stream."""

    def __init__(self, core: Core, id: int, reads: bool, writes: bool) -> None:
        self.core = core
        self.id = id
        self.reads = reads
        self.writes = writes
        self.has_granted = False
        self.chunks: deque[bytes] = deque()
        self.used = 0
        self.broken = ""
        self.reader: Future[None] | None = None
        self.writer: Future[None] | None = None
        core.streams[id] = self

    def want(self) -> None:
        """Grants the first window of credit."""
        if self.reads and not self.has_granted:
            self.has_granted = True
            lib.py_stream_credit(self.core.node, self.id, WINDOW)

    def on_event(self, event: RawEvent) -> None:
        if event.status:
            self.broken = event.data.decode(errors="replace") or "the stream is broken"
        if event.kind == lib.RING_EV_BODY:
            if event.data and not event.status:
                self.chunks.append(event.data)
            if event.b:
                self.reads = False
            wake(self.reader)
        else:
            if event.status:
                self.writes = False
            wake(self.writer)
        self.forget()

    def forget(self) -> None:
        """Unregisters the stream once both directions have ended."""
        if not self.reads and not self.writes:
            self.core.streams.pop(self.id, None)

    async def read(self) -> bytes:
        """Returns the next chunk, or empty bytes at the end."""
        if self.reader is not None:
            raise RuntimeError("another task reads this stream")
        self.want()
        while not self.chunks:
            if not self.reads:
                if self.broken:
                    raise self.error()
                return b""
            self.reader = self.core.new_future()
            try:
                await self.reader
            finally:
                self.reader = None
        chunk = self.chunks.popleft()
        self.used += len(chunk)
        if self.used >= WINDOW // 2 and self.reads:
            lib.py_stream_credit(self.core.node, self.id, self.used)
            self.used = 0
        return chunk

    async def write(self, data: Any, fin: int) -> None:
        if self.writer is not None:
            raise RuntimeError("another task writes to this stream")
        size = len(data)
        rest = ffi.from_buffer(data)
        taken = ffi.new("size_t *")
        at = 0
        while True:
            status = lib.py_stream_write(self.core.node, self.id, rest + at, size - at, fin, taken)
            at += taken[0]
            if status != lib.RING_AGAIN:
                break
            self.writer = self.core.new_future()
            try:
                await self.writer
            finally:
                self.writer = None
        if status or fin:
            self.writes = False
            self.forget()
        if status:
            raise self.error() if self.broken else error_of(status, "the stream has ended")

    def error(self) -> StreamBroken:
        return StreamBroken(self.broken, code=lib.RING_RESET)

    def reset(self) -> None:
        """Resets the directions that have not ended."""
        if self.reads or self.writes:
            self.reads = self.writes = False
            self.core.streams.pop(self.id, None)
            for ways in (lib.RING_UP, lib.RING_DOWN):  # one by one: the stream may be one-way
                lib.py_stream_reset(self.core.node, self.id, ways)
            self.broken = self.broken or "this end cancelled the stream"
            wake(self.reader)
            wake(self.writer)


class Stream:
    """An end of a stream: read it with `async for`, write to it, or both.

    Only one read and one write may be in progress. Each side buffers at most 256 KiB of unread
    data. Dropping an unfinished stream resets it, which raises `StreamBroken` at its other end.
    """

    def __init__(self, end: End) -> None:
        self._end = end

    def __aiter__(self) -> Stream:
        return self

    async def __anext__(self) -> bytes:
        chunk = await self._end.read()
        if not chunk:
            raise StopAsyncIteration
        return chunk

    async def read(self) -> bytes:
        """Reads the stream to its end."""
        return b"".join([chunk async for chunk in self])

    async def write(self, data: Data) -> None:
        """Writes; waits while the other side does not read."""
        view = to_view(data, "data")
        if len(view):
            await self._end.write(view, 0)

    async def finish(self, data: Data = b"") -> None:
        """Writes the last bytes and ends the stream cleanly."""
        await self._end.write(to_view(data, "data"), 1)

    async def write_all(self, chunks: AsyncIterable[Data]) -> None:
        """Writes all chunks and ends the stream. If the iterable raises, the stream is reset."""
        try:
            async for chunk in chunks:
                await self.write(chunk)
            await self.finish()
        except BaseException:
            self.reset()
            raise

    def reset(self) -> None:
        """Resets the stream. The other side sees it as broken."""
        self._end.reset()

    def __del__(self) -> None:
        self._end.reset()


def wake(future: Future[None] | None) -> None:
    if future is not None and not future.done():
        future.set_result(None)


WINDOW: Final = 256 << 10
