"""Requests and responses."""

from __future__ import annotations

import asyncio
import json
import time
from asyncio import Future, Task
from collections.abc import AsyncIterable, AsyncIterator, Mapping
from typing import Any, Final

from libring._errors import HandlerError
from libring._native.core import IGNORED_TAG, REFUSED, Core, refusal
from libring._native.fields import Fields
from libring._native.streams import End, Stream, wake
from libring._native.values import Body, Data, Json, Op, to_body, to_view
from libring._ring import lib


class Message:
    """The base class of requests and responses."""

    __slots__ = ("body", "headers", "_ends")

    body: bytes
    """The body, or empty if it is streamed. `read()` works in both cases."""
    headers: Mapping[str, bytes]
    """The headers by name, with their values as bytes."""

    def __init__(self, body: bytes, headers: Mapping[str, bytes], ends: dict[str, End]) -> None:
        self.body = body
        self.headers = headers
        self._ends = ends

    @property
    def streams(self) -> list[str]:
        """The names of this message's streams."""
        return list(self._ends)

    def stream(self, name: str) -> Stream:
        """Takes a stream, at most once. Streams that a handler does not take are reset."""
        end = self._ends.pop(name, None)
        if end is None:
            raise KeyError(f"there is no stream {name!r}, or it was taken before")
        end.want()
        return Stream(end)

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self._chunks()

    async def _chunks(self) -> AsyncIterator[bytes]:
        if self.body:
            yield self.body
        if BODY in self._ends:
            async for chunk in self.stream(BODY):
                yield chunk

    async def read(self) -> bytes:
        """Reads the whole body, whether or not it is streamed."""
        if BODY in self._ends:
            self.body = await self.stream(BODY).read()
        return self.body

    def text(self) -> str:
        """The body as text."""
        return self.body.decode()

    def json(self) -> Any:
        """The body as JSON."""
        return json.loads(self.body)

    def adopt(self, ends: Mapping[str, End]) -> None:
        """Takes over the streams of the request."""
        self._ends = {**ends, **self._ends}

    def give_up(self) -> None:
        for end in self._ends.values():
            end.reset()
        self._ends = {}


class Response(Message):
    """A response. A handler returns one to set headers."""

    __slots__ = ("answer",)

    def __init__(self, body: Body = None, headers: Mapping[str, Data] | None = None) -> None:
        self._ends = {}
        self.answer = body
        given = {name: bytes(to_view(value, "headers")) for name, value in (headers or {}).items()}
        super().__init__(
            b"" if isinstance(body, AsyncIterable) else bytes(to_body(body)), given, {}
        )

    @classmethod
    def of(cls, fields: Fields | None, body: bytes) -> Response:
        """Wraps a received response."""
        response = cls.__new__(cls)
        response.answer = None
        Message.__init__(response, body, {}, {})
        if fields is not None:
            response.headers, response._ends = fields.headers, fields.ends
        return response

    def __repr__(self) -> str:
        return f"<libring.Response {len(self.body)} bytes>"

    def __del__(self) -> None:
        self.give_up()


class Request(Message):
    """A request as passed to its handler."""

    __slots__ = ("route", "key", "partition", "id", "attempt", "one_way", "_core", "_request",
                 "_until", "_gone", "is_cancelled", "is_answered", "task")  # fmt: skip

    def __init__(self, core: Core, id: int, attempt: int, head: bytes, body: bytes) -> None:
        fields = Fields(core, head, is_caller=False)
        super().__init__(body, fields.headers, fields.ends)
        self.route = fields.route
        self.key = fields.key
        """The key by which the request was routed, if it was sent to a key's owner."""
        self.partition = fields.partition
        """The partition, if the request was sent to a partition's leader."""
        self.id = fields.id
        """A cluster-wide unique id, equal in all attempts of the request."""
        self.attempt = attempt
        """The attempt number. If it is above 1, the request may have been handled before."""
        self.one_way = fields.one_way
        """True if the caller expects no response."""
        self.is_cancelled = False
        """Whether the caller has stopped waiting."""
        self.is_answered = False
        self._core = core
        self._request = id
        self._until = fields.until
        self._gone: Future[None] | None = None
        self.task: Task[None] | None = None

    def __repr__(self) -> str:
        return f"<libring.Request {self.route!r}>"

    @property
    def caller(self) -> int:
        """The member or client that sent the request."""
        return self.id[0]

    @property
    def time_left(self) -> float:
        """Seconds until the caller times out."""
        return max(0.0, self._until - time.monotonic())

    async def cancelled(self) -> None:
        """Waits until the caller stops waiting for the response."""
        while not self.is_cancelled:
            if self._gone is None:
                self._gone = self._core.new_future()
            await asyncio.shield(self._gone)  # shared by all waiters

    def on_gone(self, is_over: bool) -> None:
        """Notes that the caller no longer waits. If `is_over`, no response is needed."""
        self.is_cancelled = True
        wake(self._gone)
        if is_over:
            del self._core.requests[self._request]
            self.give_up()
            if self.task is not None:
                self.task.cancel()

    async def respond(
        self,
        body: Body = None,
        *,
        headers: Mapping[str, Data] | None = None,
        streams: Mapping[str, str] | None = None,
    ) -> dict[str, Stream]:
        """Responds now, so that the handler can continue, for example to use its streams.

        A second response raises `Misuse`. `streams` opens more streams, and maps each name to "up"
        (from the caller), "down" (to the caller) or "both".
        """
        opened = {name: to_ways(ways) for name, ways in (streams or {}).items()}
        chunks: AsyncIterable[Data] | None = None
        if isinstance(body, AsyncIterable) and self.one_way:
            async for _ in body:  # run the generator, which may be the handler's own code
                pass
            body = None
        elif isinstance(body, AsyncIterable):
            chunks, body = body, None
            opened[BODY] = lib.RING_DOWN
        view = to_body(body)
        if not headers and not opened:
            self._answer(0, 0, view)
            return {}
        op = Op(lib.RING_OP_RESPOND)
        op.c.target = self._request
        op.view(op.c.value, view)
        op.headers(headers)
        op.streams(opened)
        core = self._core
        tag, queue, pending = core.begin()
        op.c.tag = tag
        id = lib.py_submit(core.node, queue, op.c)
        if id >= REFUSED:
            raise core.refused(tag, id)
        self._end()
        ends = {
            name: Stream(
                End(
                    core, id + at, reads=bool(ways & lib.RING_UP), writes=bool(ways & lib.RING_DOWN)
                )
            )
            for at, (name, ways) in enumerate(opened.items(), 1)
        }
        await core.end(tag, pending, id)
        if chunks is not None:
            core.spawn(ends.pop(BODY).write_all(chunks))
        return ends

    def answer(self, body: Data | Json) -> None:
        """Responds with only a body."""
        self._answer(0, 0, to_body(body))

    def fail(self, error: HandlerError) -> None:
        """Responds with an error."""
        self._answer(lib.RING_ERROR, error.code, error.text.encode(errors="replace"))

    def _answer(self, flags: int, code: int, view: Any) -> None:
        core = self._core
        request = self._request
        id = lib.py_respond(
            core.node, core.queue, IGNORED_TAG, request, flags, code, view, len(view)
        )
        if id >= REFUSED:
            raise refusal(id, None)
        self._end()

    def _end(self) -> None:
        self.is_answered = True
        self._core.requests.pop(self._request, None)
        self.give_up()


def to_ways(ways: str) -> int:
    """Converts a stream direction to its C flags."""
    if ways not in WAYS:
        raise ValueError(f"streams: {ways!r} is not 'up', 'down' or 'both'")
    return WAYS[ways]


BODY: Final = "body"  # the stream that carries a body
WAYS: Final = {"up": lib.RING_UP, "down": lib.RING_DOWN, "both": lib.RING_UP | lib.RING_DOWN}
