"""Requests that this node makes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterable, Generator, Mapping
from contextlib import suppress
from typing import Any

from libring._errors import HandlerError, RingError, error_of, status_name
from libring._native.core import REFUSED, SPLIT, Answer, Calls, Core
from libring._native.streams import End, Stream
from libring._native.values import Body, Data, Duration, Json, Op, to_body, to_nanos, to_text
from libring._request.messages import BODY, Response
from libring._ring import lib


def new_request(
    flags: int,
    member: int,
    to: Any,
    route: str,
    body: Data | Json,
    headers: Mapping[str, Data] | None,
    timeout: Duration | None,
) -> Op:
    """A request to `member`, to the leader of partition `to`, or to the owner of key `to`."""
    op = Op(lib.RING_OP_REQUEST, flags, to_nanos(timeout))
    op.c.target = member
    op.view(op.c.partition if flags & lib.RING_TO_LEADER else op.c.key, to)
    op.view(op.c.route, to_text(route, "route"))
    op.view(op.c.value, to_body(body))
    op.headers(headers)
    return op


async def ask(
    core: Core,
    calls: Calls,
    flags: int,
    member: int,
    to: Any,
    route: str,
    body: Body,
    headers: Mapping[str, Data] | None,
    once: bool,
    timeout: Duration | None,
) -> Response:
    """Sends a request and waits for the response. A streamed body requires the event loop."""
    flags |= lib.RING_STREAMS | (lib.RING_ONCE if once else 0)
    if isinstance(body, AsyncIterable):
        op = new_request(flags, member, to, route, None, headers, timeout)
        return await send(core, start(core, op, {BODY: lib.RING_UP}), body)
    # Convert the arguments first: once the call has begun, an exception would leak its future.
    if headers:
        op = new_request(flags, member, to, route, body, headers, timeout)
        tag, queue, pending = calls.begin(SPLIT)
        op.c.tag = tag
        id = lib.py_submit(core.node, queue, op.c)
    else:
        name, view, nanos = to_text(route, "route"), to_body(body), to_nanos(timeout)
        tag, queue, pending = calls.begin(SPLIT)
        id = lib.py_request(
            core.node, queue, tag, flags, nanos, member,
            to, len(to), name, len(name), view, len(view),
        )  # fmt: skip
    if id >= REFUSED:
        op = new_request(flags & ~lib.RING_STREAMS, member, to, route, body, headers, timeout)
        raise calls.refused(tag, id, op)
    return to_response(await calls.end(tag, pending, id))


def start(core: Core, op: Op, streams: Mapping[str, int]) -> PendingRequest:
    """Begins a request with streams."""
    op.streams(streams)
    tag, queue, future = core.begin(SPLIT)
    op.c.tag = tag
    id = lib.py_submit(core.node, queue, op.c)
    if id >= REFUSED:
        raise core.refused(tag, id, op)
    ends = {
        name: End(core, id + at, bool(ways & lib.RING_DOWN), bool(ways & lib.RING_UP))
        for at, (name, ways) in enumerate(streams.items(), 1)
    }
    return PendingRequest(core, tag, future, id, ends)


class PendingRequest:
    """A request in flight. `await` returns the response. Dropping the object cancels it."""

    def __init__(
        self, core: Core, tag: int, future: asyncio.Future[Answer], id: int, ends: dict[str, End]
    ) -> None:
        self._core = core
        self._tag = tag
        self._future = future
        self._id = id
        self._ends = ends

    def __await__(self) -> Generator[Any, Any, Response]:
        return self.response().__await__()

    async def response(self) -> Response:
        """Waits for the response, which takes over the streams that were not yet taken."""
        if self._core.loop is None:
            raise self._core.misplaced()
        answer = await self._core.end(self._tag, self._future, self._id)
        response = to_response(answer)
        response.adopt(self._ends)
        self._ends = {}
        return response

    def stream(self, name: str) -> Stream:
        """Takes a stream, at most once."""
        if name not in self._ends:
            raise KeyError(f"there is no stream {name!r}, or it was taken before")
        end = self._ends.pop(name)
        end.want()
        return Stream(end)

    def cancel(self) -> None:
        """Cancels the request and notifies its handler."""
        if not self._future.done():
            lib.py_cancel(self._core.node, self._id)

    def __del__(self) -> None:
        self.cancel()
        for end in self._ends.values():
            end.reset()


async def send(core: Core, pending: PendingRequest, chunks: AsyncIterable[Data]) -> Response:
    """Sends a body as a stream while its request is handled."""
    sending = core.spawn(send_all(pending.stream(BODY), chunks))
    answer = asyncio.ensure_future(pending.response())
    try:
        await asyncio.wait({sending, answer}, return_when=asyncio.FIRST_COMPLETED)
        if sending.done():
            sending.result()
        return await answer
    except BaseException:
        answer.cancel()
        sending.cancel()
        raise


async def send_all(stream: Stream, chunks: AsyncIterable[Data]) -> None:
    # A handler that rejects the body reports that in its response.
    with suppress(RingError):
        await stream.write_all(chunks)


def to_response(answer: Answer) -> Response:
    status, code, cause, data, fields = answer
    if status == lib.RING_HANDLER_ERROR:
        error = HandlerError(code, data.decode(errors="replace"))
        error.kind = status_name(-cause) if cause else None
        raise error
    if status:
        raise error_of(status, data)
    return Response.of(fields, data)
