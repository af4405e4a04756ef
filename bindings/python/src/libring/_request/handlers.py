"""Request handlers: by route, by a pattern of fields, and as a fallback."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterable, Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Any, Final, TypeAlias

from libring._errors import Conflict, HandlerError, RingError
from libring._native.core import Core, RawEvent
from libring._native.reports import logger, stops_program
from libring._native.values import Body, Op, to_text
from libring._request.messages import Request, Response
from libring._ring import lib

Pattern: TypeAlias = Mapping[str, Any]
"""Fields of a JSON body or headers, each with the value that it must have.

A regular expression matches strings, and a nested pattern matches an object.
"""

Handler: TypeAlias = Callable[[Request], Awaitable[Response | Body] | Response | Body]
"""Handles a request. Returns a body, or a `Response` to set headers as well."""


class Handlers:
    """A node's request handlers.

    If several handlers match a request, the one added first handles it.
    """

    def __init__(self, core: Core) -> None:
        self._core = core
        self._entries: list[tuple[str | Pattern, Handler]] = []
        self._routes: dict[str, Handler] = {}
        self._rest: Handler | None = None
        # The id of the library's handler for each route; "" stands for all other routes.
        self._ids: dict[str, int] = {}

    @property
    def has_any(self) -> bool:
        return bool(self._ids)

    def add(self, selector: str | Pattern, handler: Handler) -> None:
        if isinstance(selector, Mapping):
            for name in selector:
                if not isinstance(name, str):
                    raise TypeError(f"pattern: field names must be str, not {type(name).__name__}")
            self._listen("")
            selector = dict(selector)
        else:
            to_text(selector, "route")
            if selector in self._routes:
                raise Conflict(f"route {selector!r} already has a handler", code=lib.RING_CONFLICT)
            self._listen(selector)
            self._routes[selector] = handler
        self._entries.append((selector, handler))

    def add_rest(self, handler: Handler) -> None:
        if self._rest is not None:
            raise Conflict("a fallback handler is already registered", code=lib.RING_CONFLICT)
        self._listen("")
        self._rest = handler

    def remove(self, selector: str | Pattern | None) -> bool:
        """Removes a handler and returns whether it existed. Requests in progress still complete."""
        count = len(self._entries)
        if selector is None:
            found, self._rest = self._rest is not None, None
        else:
            self._entries = [entry for entry in self._entries if entry[0] != selector]
            found = len(self._entries) < count
        if isinstance(selector, str) and found:
            del self._routes[selector]
            self._end(selector)
        if self._rest is None and len(self._entries) == len(self._routes):
            self._end("")
        return found

    def remove_all(self) -> None:
        self._entries, self._routes, self._rest = [], {}, None
        for route in list(self._ids):
            self._end(route)

    def _listen(self, route: str) -> None:
        if route not in self._ids:
            op = Op(lib.RING_OP_HANDLE, 0 if route else lib.RING_REST)
            op.view(op.c.route, route.encode())
            self._ids[route] = self._core.listen(op, self._on_event)

    def _end(self, route: str) -> None:
        id = self._ids.pop(route, None)
        if id is not None:
            lib.py_cancel(self._core.node, id)

    def _find(self, request: Request) -> Handler:
        if len(self._entries) > len(self._routes):
            fields = to_fields(request)
            for selector, handler in self._entries:
                if selector == request.route or (
                    isinstance(selector, dict) and fits(selector, fields)
                ):
                    return handler
        return self._routes.get(request.route) or self._rest or refuse

    def _on_event(self, event: RawEvent) -> None:
        core = self._core
        if event.kind == REQUEST:
            request = Request(core, event.id, event.b, event.head, event.data)
            core.requests[event.id] = request
            self._run(self._find(request), request)

    def _run(self, handler: Handler, request: Request) -> None:
        try:
            answer = handler(request)
            if not isinstance(answer, (Awaitable, AsyncIterable, Response)):
                request.answer(answer)
                return
        except BaseException as error:
            fail(request, error)
            return
        request.task = self._core.spawn(finish(request, answer))


async def finish(request: Request, answer: Awaitable[Response | Body] | Response | Body) -> None:
    """Waits for a handler and sends its result as the response."""
    try:
        result = await answer if isinstance(answer, Awaitable) else answer
        if isinstance(result, Response):
            await request.respond(result.answer, headers=result.headers)
        elif isinstance(result, AsyncIterable):
            await request.respond(result)
        elif result is not None or not request.is_answered:
            request.answer(result)
    except asyncio.CancelledError:
        # The request timed out, or the loop is stopping. Do not leave the caller waiting.
        if not request.is_answered and not request.is_cancelled:
            request.fail(HandlerError(0, "the handler was cancelled"))
        raise
    except BaseException as error:
        fail(request, error)


def fail(request: Request, error: BaseException) -> None:
    """Sends an error response, and logs the error unless it is a `HandlerError`."""
    response = error if isinstance(error, HandlerError) else HandlerError(0, describe(error))
    with suppress(RingError):  # the caller may be gone
        if not request.is_answered:
            request.fail(response)
    if response is not error:
        logger.error("the handler of route %r failed", request.route, exc_info=error)
    if stops_program(error):
        raise error


def describe(error: BaseException) -> str:
    """The text for the caller. A status at its start becomes the caller's `kind`."""
    name = error.name if isinstance(error, RingError) and error.code < 0 else type(error).__name__
    try:
        return f"{name}: {error}"
    except Exception:  # its `__str__` has failed
        return name


def refuse(request: Request) -> Body:
    raise HandlerError(0, f"no handler fits this request for route {request.route!r}")


def to_fields(request: Request) -> dict[str, Any]:
    """Returns the fields to match against patterns: headers, overridden by JSON body fields."""
    fields: dict[str, Any] = {
        name: value.decode(errors="replace") for name, value in request.headers.items()
    }
    with suppress(ValueError):
        body = request.json()
        if isinstance(body, dict):
            fields |= body
    return fields


def fits(pattern: Any, value: Any) -> bool:
    """Whether a value matches a pattern. Extra fields are allowed."""
    if isinstance(pattern, Mapping):
        if not isinstance(value, Mapping):
            return False
        return all(name in value and fits(own, value[name]) for name, own in pattern.items())
    if isinstance(pattern, re.Pattern):
        return isinstance(value, str) and pattern.search(value) is not None
    # Python treats True as equal to 1, but JSON does not.
    return isinstance(pattern, bool) == isinstance(value, bool) and bool(pattern == value)


REQUEST: Final = lib.RING_EV_REQUEST
