"""Requests, their handlers and their streams."""

from __future__ import annotations

import asyncio
import copy
import gc
import re
from collections.abc import AsyncIterator
from contextlib import suppress
from functools import partial
from typing import Any

import pytest
from helpers import count_objects, member_and_client, one, until

import libring
from libring import HandlerError, Misuse, NoHandler, Request, Response, RingTimeout, StreamBroken
from libring._native.streams import WINDOW


async def test_a_request_gets_a_response() -> None:
    async with one() as node:

        @node.handle("upper")
        async def upper(request: Request) -> Response:
            assert (request.key, request.route, request.attempt) == (b"ada", "upper", 1)
            assert request.caller == node.whoami() and 0 < request.time_left <= 10
            return Response(request.text().upper(), request.headers)

        response = await node.request("ada", "upper", "hello", headers={"h": b"v"})
        assert (response.text(), response.headers) == ("HELLO", {"h": b"v"})


async def test_bodies_are_bytes_text_or_json() -> None:
    async with one() as node:
        node.handle("echo", lambda request: request.body)
        node.handle("json", lambda request: {"got": request.json()})
        node.handle("nothing", lambda request: None)
        for body in (b"\0\xff", bytearray(b"array"), memoryview(b"view")):
            assert (await node.request("k", "echo", body)).body == bytes(body)
        assert (await node.request("k", "echo", "é")).text() == "é"
        assert (await node.request("k", "json", {"a": [1, None]})).json() == {
            "got": {"a": [1, None]}
        }
        assert (await node.request("k", "json", 7)).json() == {"got": 7}
        assert (await node.request("k", "nothing")).body == b""
        with pytest.raises(TypeError, match="body: .*object"):
            await node.request("k", "echo", object())  # type: ignore[arg-type]
        with pytest.raises(TypeError, match="body: .*set"):
            await node.request("k", "echo", {"a": {1}})
        with pytest.raises(TypeError, match="headers"):
            await node.request("k", "echo", b"", headers={"a": 1})  # type: ignore[dict-item]
        with pytest.raises(TypeError, match="handler: .*int"):
            node.handle("route", 7)  # type: ignore[call-overload]


async def test_errors_of_a_handler_reach_the_caller(caplog: pytest.LogCaptureFixture) -> None:
    async with one() as node:

        @node.handle("refuses")
        async def refuses(request: Request) -> None:
            raise HandlerError(7, request.text())

        @node.handle("breaks")
        def breaks(request: Request) -> None:
            raise KeyError("gone")

        with pytest.raises(HandlerError) as refused:
            await node.request("k", "refuses", "no such thing")
        assert (refused.value.code, refused.value.text) == (7, "no such thing")
        assert not caplog.records
        with pytest.raises(HandlerError) as broke:
            await node.request("k", "breaks")
        assert (broke.value.code, broke.value.text) == (0, "KeyError: 'gone'")
        assert "the handler of route 'breaks' failed" in caplog.text
        with pytest.raises(NoHandler):
            await node.request("k", "unknown")


async def test_the_kind_of_a_handlers_failed_call_reaches_the_caller() -> None:
    async with one() as node, node.lock("turn"):

        @node.handle("waits")
        async def waits(request: Request) -> None:
            await node.lock("turn", wait=0.01).acquire()

        @node.handle("refuses")
        def refuses(request: Request) -> None:
            raise HandlerError(7, "RING_TAKEN: by the application")

        with pytest.raises(HandlerError) as failed:
            await node.request("k", "waits")
        assert not isinstance(failed.value, RingTimeout)
        for error in (failed.value, copy.copy(failed.value)):
            assert (error.code, error.name, error.kind) == (0, "RING_HANDLER_ERROR", "RING_TAKEN")
        with pytest.raises(HandlerError) as refused:
            await node.request("k", "refuses")
        assert refused.value.kind is None


async def test_a_handler_that_never_responds_ends_with_its_request() -> None:
    async with one() as node:
        ended = asyncio.Event()

        @node.handle("never")
        async def never(request: Request) -> None:
            try:
                await asyncio.Event().wait()
            finally:
                ended.set()

        with pytest.raises((RingTimeout, libring.OutcomeUnknown)):
            await node.request("k", "never", timeout=0.2)
        await ended.wait()
        await node.close()


async def test_a_request_times_out_after_its_handler_was_removed() -> None:
    async with one() as node:
        came: asyncio.Queue[Request] = asyncio.Queue()

        @node.handle("never")
        async def never(request: Request) -> None:
            came.put_nowait(request)
            node.unhandle("never")
            await asyncio.Event().wait()

        while came.empty():  # a busy node may drop the request before it is delivered
            with pytest.raises((RingTimeout, libring.OutcomeUnknown)):
                await node.request("k", "never", timeout=0.2)
        request = came.get_nowait()
        await node.close()
        assert request.is_cancelled and request.task and request.task.cancelled()


async def test_a_handler_is_notified_of_a_cancellation_while_its_node_closes() -> None:
    async with member_and_client() as (member, client):
        began = asyncio.Event()

        @member.handle("wait")
        async def wait(request: Request) -> None:
            began.set()
            await request.cancelled()

        pending = client.start_request("k", "wait", timeout=3600)
        await began.wait()
        closing = asyncio.create_task(member.close())
        await until(lambda: not member.readiness())
        pending.cancel()
        await closing


async def test_a_second_response_is_rejected() -> None:
    async with one() as node:
        refused: asyncio.Future[Exception] = asyncio.get_running_loop().create_future()

        @node.handle("twice")
        async def twice(request: Request) -> None:
            await request.respond("first")
            try:
                await request.respond("second")
            except Misuse as error:
                refused.set_result(error)

        assert (await node.request("k", "twice")).text() == "first"
        assert isinstance(await refused, Misuse)


def answer(name: str, request: Request) -> str:
    return name


async def test_the_first_matching_handler_responds() -> None:
    async with one() as node:
        patterns: dict[str, dict[str, Any]] = {
            "deep": {"user": {"name": re.compile("^a")}},
            "one": {"n": 1},
            "true": {"n": True},
            "late": {"n": 1, "more": 2},
        }
        for name, pattern in patterns.items():
            node.handle(pattern, partial(answer, name))
        node.handle("route", lambda request: "route")
        node.handle({"header": "h"}, lambda request: "header")

        async def handler_of(route: str, body: libring.Body, **headers: str) -> str:
            return (await node.request("k", route, body, headers=headers)).text()

        assert await handler_of("any", {"n": 1, "more": 2}) == "one"
        assert await handler_of("any", {"n": True}) == "true"
        assert await handler_of("any", {"user": {"name": "ada", "id": 7}, "n": 1}) == "deep"
        assert await handler_of("route", {"n": 1}) == "one"
        assert await handler_of("route", {"n": 2}, header="h") == "route"
        assert await handler_of("any", "no JSON", header="h") == "header"
        with pytest.raises(HandlerError, match="no handler fits"):
            await handler_of("any", {"n": 3})
        node.handle_rest(lambda request: "rest")
        assert await handler_of("any", {"n": 3}) == "rest"
        with pytest.raises(libring.Conflict):
            node.handle("route", lambda request: None)
        with pytest.raises(libring.Conflict):
            node.handle_rest(lambda request: None)
        assert node.unhandle({"n": 1}) and not node.unhandle({"n": 1})
        assert await handler_of("any", {"n": 1, "more": 2}) == "late"
        assert node.unhandle("route") and not node.unhandle("route")
        assert await handler_of("route", {"n": 3}) == "rest"
        assert node.unhandle(None) and not node.unhandle(None)


async def test_a_handler_is_notified_when_its_caller_cancels() -> None:
    async with one() as node:
        began, gone = asyncio.Event(), asyncio.Event()

        @node.handle("wait")
        async def wait(request: Request) -> None:
            with suppress(TimeoutError):
                async with asyncio.timeout(0):
                    await request.cancelled()
            began.set()
            await request.cancelled()  # cancelling the first wait does not end this one
            gone.set()

        asked = asyncio.create_task(node.request("k", "wait"))
        await began.wait()
        asked.cancel()
        with pytest.raises(asyncio.CancelledError):
            await asked
        await gone.wait()


async def test_a_one_way_request() -> None:
    async with one() as node:
        came: asyncio.Future[Request] = asyncio.get_running_loop().create_future()
        node.handle("note", lambda request: came.set_result(request))
        await node.fire("k", "note", "hello")
        request = await came
        assert (request.text(), request.one_way) == ("hello", True)


async def test_a_one_way_request_to_a_member() -> None:
    async with member_and_client() as (member, client):
        came: asyncio.Future[Request] = asyncio.get_running_loop().create_future()
        member.handle("note", lambda request: came.set_result(request))
        await client.fire_to(member.whoami(), "note", "hello")
        request = await came
        assert (request.text(), request.one_way, request.key) == ("hello", True, None)
        with pytest.raises(ValueError, match="member: 0"):
            await client.fire_to(0, "note")


async def test_requests_are_held_until_all_handlers_are_registered() -> None:
    async with one(hold_requests=True) as node:
        asked = asyncio.create_task(node.request("k", "late"))
        node.handle("late", lambda request: "there")
        node.serve()
        assert (await asked).text() == "there"


async def test_a_partition_request_reaches_the_leader() -> None:
    async with one() as node:
        node.handle("where", lambda request: request.partition)
        assert (await node.partition("users").request("where")).text() == "users"
        assert (await node.request_to(node.whoami(), "where")).text() == ""


async def test_streams_go_both_ways() -> None:
    async with one() as node:

        @node.handle("upper")
        async def upper(request: Request) -> None:
            text = request.stream("text")
            async for chunk in text:
                await text.write(chunk.upper())
            await text.finish()

        pending = node.start_request("k", "upper", streams={"text": "both"})
        text = pending.stream("text")
        for word in ("one ", "two "):
            await text.write(word)
        await text.finish("three")
        assert await text.read() == b"ONE TWO THREE"
        assert (await pending).body == b""
        with pytest.raises(KeyError, match="text"):
            pending.stream("text")
        with pytest.raises(ValueError, match="streams: 'sideways'"):
            node.start_request("k", "upper", streams={"text": "sideways"})


async def chunks(count: int, size: int = 64 << 10) -> AsyncIterator[bytes]:
    for at in range(count):
        yield bytes([at % 256]) * size


async def test_a_body_may_be_a_stream() -> None:
    async with one() as node:

        @node.handle("size")
        async def size(request: Request) -> int:
            assert request.body == b""
            return sum([len(chunk) async for chunk in request])

        @node.handle("send")
        async def send(request: Request) -> AsyncIterator[bytes]:
            return chunks(request.json())

        assert (await node.request("k", "size", chunks(50))).json() == 50 * (64 << 10)
        response = await node.request("k", "send", 50)
        assert await response.read() == b"".join([chunk async for chunk in chunks(50)])
        assert await (await node.request("k", "send", 0)).read() == b""


async def test_a_reader_that_does_not_read_stops_the_writer() -> None:
    async with one() as node:
        go = asyncio.Event()

        @node.handle("slow")
        async def slow(request: Request) -> int:
            text = request.stream("text")
            await go.wait()
            return len(await text.read())

        pending = node.start_request("k", "slow", streams={"text": "up"})
        end = pending._ends["text"]
        text = pending.stream("text")
        written = 0

        async def write() -> None:
            nonlocal written
            async for chunk in chunks(256):
                await text.write(chunk)
                written += len(chunk)
            await text.finish()

        writing = asyncio.create_task(write())
        await until(lambda: written >= WINDOW and end.writer is not None)
        assert written < 16 * WINDOW < 256 * (64 << 10)
        go.set()
        await writing
        assert (await pending).json() == 256 * (64 << 10)


async def test_an_abandoned_stream_fails_at_the_other_end() -> None:
    async with one() as node:

        @node.handle("ignores")
        async def ignores(request: Request) -> str:
            return "not read"

        @node.handle("breaks")
        async def breaks(request: Request) -> None:
            text = request.stream("text")
            await request.respond("soon")
            await text.write("half")
            text.reset()

        async def fail() -> AsyncIterator[bytes]:
            yield b"half"
            raise KeyError("the source is gone")

        assert (await node.request("k", "ignores", chunks(1000))).text() == "not read"
        with pytest.raises(KeyError, match="the source"):
            await node.request("k", "ignores", fail())
        response = await node.start_request("k", "breaks", streams={"text": "down"})
        with pytest.raises(StreamBroken):
            await response.stream("text").read()
        unread = await node.start_request("k", "breaks", streams={"text": "down"})
        del unread  # abandons its stream


async def test_requests_reach_their_handlers_in_order() -> None:
    seen: list[int] = []

    async def note(request: libring.Request) -> str:
        seen.append(int(request.body))
        return ""

    async with member_and_client() as (member, client):
        member.handle("even", note)
        member.handle("odd", note)
        routes = ["even", "odd"] * 1500
        await asyncio.gather(
            *(client.request("k", route, str(at), timeout=60) for at, route in enumerate(routes))
        )
    assert seen == list(range(len(routes)))


async def test_a_closing_member_finishes_its_handlers_and_begins_no_others() -> None:
    async with member_and_client() as (member, client):
        began, may_end = asyncio.Event(), asyncio.Event()

        @member.handle("slow")
        async def slow(request: Request) -> str:
            began.set()
            await may_end.wait()
            return "done"

        running = asyncio.create_task(client.request("k", "slow", once=True))
        await began.wait()
        closing = asyncio.create_task(member.close())
        await until(lambda: member.readiness().reason == "stopping")
        began.clear()
        with pytest.raises((RingTimeout, libring.OutcomeUnknown)):  # there is no other member
            await client.request("k", "slow", timeout=1)
        assert not began.is_set()
        may_end.set()
        assert (await running).text() == "done"
        await closing


async def test_a_request_with_an_invalid_argument_leaves_no_future_behind() -> None:
    async with one() as node:
        before = count_objects(asyncio.Future)
        wrong: Any = 7
        for _ in range(100):
            with pytest.raises(TypeError, match="route"):
                await node.request("k", wrong)
        gc.collect()
        assert count_objects(asyncio.Future) < before + 50
