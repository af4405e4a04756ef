"""Requests and responses."""

from __future__ import annotations

import asyncio
import json
import time
from asyncio import Future, Task
from collections.abc import AsyncIterable, AsyncIterator, Mapping
from typing import Any, Final

from libring._core import NOBODY, REFUSED, Core, refusal
from libring._errors import HandlerError
from libring._fields import Fields
from libring._ring import lib
from libring._streams import End, Stream, wake
from libring._values import Body, Data, Json, Op, to_body, to_view


class Message:
    """What a request and a response have in common."""

    __slots__ = ("body", "headers", "_ends")

    body: bytes
    """The body. It is empty when the body came as a stream: `read()` has both."""
    headers: Mapping[str, bytes]

    def __init__(self, body: bytes, headers: Mapping[str, bytes], ends: dict[str, End]) -> None:
        self.body = body
        self.headers = headers
        self._ends = ends

    @property
    def streams(self) -> list[str]:
        """The names of its streams."""
        return list(self._ends)

    def stream(self, name: str) -> Stream:
        """The end of a stream, once. Those that a handler does not take are given up."""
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
        """The whole body, also one that comes as a stream."""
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
    """An answer. A handler returns one to answer with headers."""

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
        """What came from a handler."""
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
    """What a handler is asked."""

    __slots__ = ("route", "key", "partition", "id", "attempt", "one_way", "_core", "_request",
                 "_until", "_gone", "is_cancelled", "is_answered", "task")  # fmt: skip

    def __init__(self, core: Core, id: int, attempt: int, head: bytes, body: bytes) -> None:
        fields = Fields(core, head, is_caller=False)
        super().__init__(body, fields.headers, fields.ends)
        self.route = fields.route
        self.key = fields.key
        """The key whose owner was asked."""
        self.partition = fields.partition
        """The partition whose leader was asked."""
        self.id = fields.id
        """Names the request in the whole cluster, the same in each attempt."""
        self.attempt = attempt
        """1: it was certainly not handled before."""
        self.one_way = fields.one_way
        """Nobody waits for an answer."""
        self.is_cancelled = False
        """Its caller has given up."""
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
        """The member or client that asks."""
        return self.id[0]

    @property
    def time_left(self) -> float:
        """How many seconds the caller still waits."""
        return max(0.0, self._until - time.monotonic())

    async def cancelled(self) -> None:
        """Waits until its caller gives up."""
        while not self.is_cancelled:
            if self._gone is None:
                self._gone = self._core.new_future()
            await asyncio.shield(self._gone)  # it is for all who wait

    def on_gone(self) -> None:
        self.is_cancelled = True
        wake(self._gone)

    async def respond(
        self,
        body: Body = None,
        *,
        headers: Mapping[str, Data] | None = None,
        streams: Mapping[str, str] | None = None,
    ) -> dict[str, Stream]:
        """Answers now, while the handler goes on, with its streams for example.

        A second answer is `Misuse`. `streams` opens more streams: their names, each with "up" (from
        the caller), "down" (to it) or "both".
        """
        opened = {name: to_ways(ways) for name, ways in (streams or {}).items()}
        chunks: AsyncIterable[Data] | None = None
        if isinstance(body, AsyncIterable) and self.one_way:
            async for _ in body:  # no stream would drive it, and it may be the handler itself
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
        """Answers with a body alone."""
        self._answer(0, 0, to_body(body))

    def fail(self, error: HandlerError) -> None:
        """Answers with an error."""
        self._answer(lib.RING_ERROR, error.code, error.text.encode(errors="replace"))

    def _answer(self, flags: int, code: int, view: Any) -> None:
        core = self._core
        request = self._request
        id = lib.py_respond(core.node, core.queue, NOBODY, request, flags, code, view, len(view))
        if id >= REFUSED:
            raise refusal(id, None)
        self._end()

    def _end(self) -> None:
        self.is_answered = True
        self._core.requests.pop(self._request, None)
        self.give_up()


def to_ways(ways: str) -> int:
    """The ways of a stream as C has them."""
    if ways not in WAYS:
        raise ValueError(f"streams: {ways!r} is none of 'up', 'down' and 'both'")
    return WAYS[ways]


BODY: Final = "body"  # the stream that carries a body
WAYS: Final = {"up": lib.RING_UP, "down": lib.RING_DOWN, "both": lib.RING_UP | lib.RING_DOWN}
