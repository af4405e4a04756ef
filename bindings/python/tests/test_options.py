"""Options: invalid ones are named in the error, and valid ones reach the library."""

from __future__ import annotations

import asyncio
import logging
import socket
import subprocess
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from helpers import find_built, find_ports, one, until

import libring
from libring import InvalidArgument
from libring._native.log import LogReader


@pytest.mark.parametrize(
    ("options", "error", "text"),
    [
        ({"nmae": "x"}, TypeError, "no option 'nmae'"),
        ({"name": 7}, TypeError, "name: .*int"),
        ({"name": ""}, ValueError, "name: 0 bytes"),
        ({"memory": 1}, TypeError, "memory: expected bool"),
        ({"data": 7}, TypeError, "data: .*int"),
        ({"data": "x", "memory": True}, ValueError, "data: "),
        ({"members": ["a"]}, TypeError, "members: expected a dict"),
        ({"members": {"a": 1}}, TypeError, "members: .*int"),
        ({"join": [7]}, TypeError, "join: .*int"),
        ({"tags": {"a": 1}}, TypeError, "tags: .*int"),
        ({"weight": -1}, ValueError, "weight: -1"),
        ({"weight": "1"}, TypeError, "weight: expected int"),
        ({"expect": 1 << 16}, ValueError, "expect: 65536"),
        ({"timeout": "1"}, TypeError, "timeout: .*str"),
        ({"probe_interval": -1}, ValueError, "probe_interval: -1"),
        ({"election_timeout": "150ms"}, TypeError, "election_timeout: .*str"),
        ({"election_timeout": 0}, ValueError, "election_timeout: 0"),
        ({"log": 7}, TypeError, "log: .*int"),
        ({"log_level": "info"}, TypeError, "log_level: .*str"),
        ({"keys": 7}, TypeError, "keys: .*int"),
        ({"leave_on_close": True}, TypeError, "leave_on_close: .*bool"),
        ({"leave_on_close": False}, TypeError, "leave_on_close: .*bool"),
        ({"leave_on_close": -1}, ValueError, "leave_on_close: -1"),
        ({"accept_secret": 7}, TypeError, "accept_secret: .*int$"),
        ({"secret": 7}, TypeError, "secret: .*int$"),
        ({"secret": None}, TypeError, "secret: .*NoneType"),
        ({"secret": ""}, InvalidArgument, "secret: empty"),
        ({"secret": "\ud800"}, ValueError, "secret: .*UTF-8"),
    ],
)
def test_a_wrong_option_is_named(options: Any, error: type[Exception], text: str) -> None:
    with pytest.raises(error, match=text):
        libring.open(**options)


async def test_an_option_that_the_library_rejects_is_named() -> None:
    for options, text in (
        ({"listen": "nowhere"}, "listen"),
        ({"client": True}, "join"),
        ({"probe_interval": 1e-6}, "probe"),
        ({"election_timeout": 0.0625}, "election_timeout: 62.5ms; 100ms to 5s are allowed"),
        ({"election_timeout": 150}, "election_timeout: 150s; "),
    ):
        with pytest.raises(InvalidArgument, match=text):
            await one(**options)


@pytest.mark.parametrize("timeout", [0.1, timedelta(milliseconds=150)])
async def test_the_election_timeout_is_seconds_or_a_timedelta(timeout: float | timedelta) -> None:
    async with one(election_timeout=timeout) as node:
        assert [member.id for member in node.members()] == [node.whoami()]


async def test_a_member_has_its_name_and_tags(tmp_path: Path) -> None:
    options: libring.Options = {
        "name": "a",
        "cluster": "shop",
        "members": {"a": "127.0.0.1:0"},
        "tags": {"zone": "north"},
        "weight": 3,
        "zone": "east",
        "data": tmp_path / "data",
        "shards": 4,
        "timeout": 5,
        "gossip": False,
        "max_inflight": 100,
    }
    async with libring.open(**options) as node:
        await until(lambda: node.members()[0].weight == 3)  # it registers like any other member
        await until(lambda: node.members()[0].zone == "east")
        [member] = node.members()
        assert (member.name, member.tags) == ("a", {"zone": "north"})
        assert (member.id, member.state) == (node.whoami(), "alive")
        assert "ring_" in await node.metrics()
        event = await anext(node.events())
        assert event.kind and event.kind in repr(event)
    assert (tmp_path / "data").is_dir()


async def test_a_zone_and_a_metrics_address_may_be_none() -> None:
    async with libring.open(memory=True, zone=None, metrics=None) as node:
        assert node.members()[0].zone is None


async def test_a_node_logs_to_python(caplog: pytest.LogCaptureFixture) -> None:
    lines: list[tuple[int, str]] = []
    logger = logging.getLogger("shop")
    with caplog.at_level(logging.DEBUG, "shop"):
        async with one(log=logger), one(log=lambda *line: lines.append(line)):
            pass
    assert caplog.records and lines
    assert {level for level, _ in lines} <= {logging.INFO, logging.WARNING}
    assert {record.name for record in caplog.records} == {"shop"}
    lines.clear()
    async with one(log=lambda *line: lines.append(line), log_level=logging.DEBUG):
        await until(lambda: any(level == logging.DEBUG for level, _ in lines))


async def test_log_lines_are_whole_however_the_socket_cuts_them() -> None:
    frames = b"\xff\x03one\xfe" + b"\xff\x01cut sho" + b"\xff\x02tw\xc3\xb6\xfe"
    lines: list[tuple[int, str]] = []
    for cut in range(1, len(frames)):
        reader, writer = socket.socketpair()
        log = LogReader(asyncio.get_running_loop(), reader, lambda *line: lines.append(line))
        with writer:
            writer.sendall(frames)
        log.read(cut)
        log.close()
        assert lines == [(logging.INFO, "one"), (logging.WARNING, "twö")], cut
        lines.clear()


async def test_a_log_callback_that_raises_stops_nothing() -> None:
    errors: list[dict[str, Any]] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))

    def log(level: int, line: str) -> None:
        raise KeyError(line)

    async with one(log=log) as node:
        await node.partition("users").put("ada", "countess")
    assert errors


async def test_a_call_that_exceeds_the_permission_of_the_keys_is_denied(tmp_path: Path) -> None:
    names = ["--member", "a", "--client", "x", "--right", "read"]
    command = [str(find_built("ring")), "keys", "new", str(tmp_path), *names]
    await asyncio.to_thread(subprocess.check_output, command)
    address = f"127.0.0.1:{find_ports(1)}"
    client = libring.open(client=True, join=address, keys=tmp_path / "clients/x")
    async with one(name="a", listen=address, keys=tmp_path / "members/a"), client as node:
        with pytest.raises(libring.Denied, match="--right write"):
            await node.partition("p").put("k", "v")
        assert await node.partition("p").get("k") is None
