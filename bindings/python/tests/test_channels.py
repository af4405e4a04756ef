"""The layer for Django Channels."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import tracemalloc
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from asgiref.sync import async_to_sync
from channels.exceptions import ChannelFull, InvalidChannelLayerError
from helpers import run_python, until

import libring.sync
from libring.channels import RingChannelLayer

KINDS = pytest.mark.parametrize("is_named", [False, True], ids=["own", "named"])


@pytest.fixture
def node() -> Iterator[libring.sync.Node]:
    with libring.sync.open(memory=True, shards=1) as opened:
        yield opened


async def channel_of(layer: RingChannelLayer, is_named: bool) -> str:
    return "mails" if is_named else await layer.new_channel()


async def rest_of(layer: RingChannelLayer, channel: str, sender: Any = None) -> list[Any]:
    """Receives all that was sent to a channel. A marker shows its end."""
    await (sender or RingChannelLayer(node=layer.node, capacity=1000)).send(channel, {"n": None})
    numbers = []
    while (number := (await layer.receive(channel))["n"]) is not None:
        numbers.append(number)
    return numbers


def keys(node: libring.sync.Node) -> list[bytes]:
    return [item.key for item in node.partition("channels.asgi").scan()]


@KINDS
async def test_messages_arrive_in_order(node: libring.sync.Node, is_named: bool) -> None:
    layer = RingChannelLayer(node=node)
    channel = await channel_of(layer, is_named)
    await layer.group_add("room", channel)
    waiting = asyncio.create_task(layer.receive(channel))
    for number in range(10):
        await (
            layer.send(channel, {"n": number})
            if number % 2
            else layer.group_send("room", {"n": number})
        )
    assert [(await waiting)["n"], *await rest_of(layer, channel)] == list(range(10))


async def test_a_message_keeps_its_types(node: libring.sync.Node) -> None:
    layer = RingChannelLayer(node=node)
    message = {"a": [b"\xff\n", "\ud800é\n", 2**70, 0.5, True, None], "b": {"c": b""}}
    await layer.send("mails", message)
    assert await layer.receive("mails") == message
    with pytest.raises(TypeError, match="it cannot hold a set"):
        await layer.send("mails", {"a": {1}})
    with pytest.raises(TypeError, match="Channel name must be"):
        await layer.send("a/b", {})


@KINDS
async def test_no_data_is_taken_for_a_marker(node: libring.sync.Node, is_named: bool) -> None:
    layer = RingChannelLayer(node=node)
    await layer.group_add("room", channel := await channel_of(layer, is_named))
    marker = "\0bytes"
    messages: list[dict[str, Any]] = [
        *({marker: value} for value in (1, "YQ==", "", "?", None, b"a", {marker: b"a"})),
        {"a": [{marker: "YQ=="}, b"a", {"\0" + marker: "YQ=="}]},
        {marker: 1, "\0" + marker: 2, "\0\0" + marker: b"3", "bytes": 4, marker + "s": 5},
        {"a": [marker, '{"\\u0000bytes":"YQ=="}', f',"{marker}":'], f'",{{"{marker}': b""},
    ]
    for message in messages:
        await layer.send(channel, message)
        await layer.group_send("room", message)
        assert [repr(await layer.receive(channel)) for _ in range(2)] == [repr(message)] * 2


async def test_the_encoding_of_the_previous_release_is_kept(node: libring.sync.Node) -> None:
    layer, partition = RingChannelLayer(node=node), node.partition("channels.asgi")
    await layer.send("mails", {"type": "é\0", "a": [b"\xff", {"bytes": 1}]})
    [stored] = partition.scan()
    assert stored.value.decode() == r'{"type":"é\u0000","a":[{"\u0000bytes":"/w=="},{"bytes":1}]}'

    partition.put(stored.key, r'{"a":{"\u0000bytes":1},"b":{"\u0000bytes":"?"}}')  # not escaped
    assert await layer.receive("mails") == {"a": {"\0bytes": 1}, "b": {"\0bytes": "?"}}


@pytest.mark.parametrize("path", ["named", "own", "group"])
async def test_a_message_that_cannot_be_decoded_is_skipped(
    node: libring.sync.Node, path: str, caplog: pytest.LogCaptureFixture
) -> None:
    layer = RingChannelLayer(node=node)
    channel = await channel_of(layer, path == "named")
    process, _, local = channel.partition("!")
    key, head = f"message/{channel}/", b""
    if path == "group":
        key, head = f"message/{process}!/group/", local.encode() + b" \xff\n"
    payloads = [b"", b"\xff", b"[]", b'{"a":' + b"[" * 500_000 + b"]" * 500_000 + b"}"]
    for number, payload in enumerate(payloads):
        node.partition("channels.asgi").put(f"{key}0{number}", head + payload)
    assert await rest_of(layer, channel) == []
    assert caplog.text.count("has skipped a message") == len(payloads)


async def test_the_name_of_a_member_cannot_damage_a_message(node: libring.sync.Node) -> None:
    layer = RingChannelLayer(node=node)
    channel = await layer.new_channel()
    for member in (channel, channel.split("!")[0] + "!0\n"):
        await layer.group_add("room", member)
    await layer.group_send("room", {"n": 1})
    assert await rest_of(layer, channel) == [1]


@KINDS
async def test_a_full_channel_refuses_a_send(node: libring.sync.Node, is_named: bool) -> None:
    layer = RingChannelLayer(node=node, capacity=1, channel_capacity={"[ms]*": 2})
    channel = await channel_of(layer, is_named)
    for number in (1, 2):
        await layer.send(channel, {"n": number})
    with pytest.raises(ChannelFull):
        await layer.send(channel, {"n": 3})
    assert await layer.receive(channel) == {"n": 1}
    await layer.send(channel, {"n": 4})
    assert await rest_of(layer, channel) == [2, 4]


@KINDS
async def test_a_group_skips_a_full_channel(node: libring.sync.Node, is_named: bool) -> None:
    layer = RingChannelLayer(node=node, capacity=2)
    full, late = await channel_of(layer, is_named), await layer.new_channel()
    await layer.group_add("room", full)
    for number in range(4):
        if number == 2:
            await layer.group_add("room", late)
        await layer.group_send("room", {"n": number})
    await layer.group_discard("room", late)
    await layer.group_send("room", {"n": 4})
    assert (await rest_of(layer, full), await rest_of(layer, late)) == ([0, 1], [2, 3])


async def test_messages_and_members_expire(node: libring.sync.Node) -> None:
    layer = RingChannelLayer(node=node, expiry=0.1, group_expiry=1)
    own = await layer.new_channel()
    assert await rest_of(layer, own) == []  # the mailbox follows the partition from now on
    for channel in (own, "mails"):
        await layer.group_add("room", channel)
        await layer.send(channel, {"n": 1})
    await layer.group_send("room", {"n": 2})
    with node.partition("channels.asgi").watch() as changes:
        while keys(node):
            next(changes)

    other = await layer.new_channel()
    assert await rest_of(layer, other) == []  # the mailbox has seen the expiries
    assert (await rest_of(layer, own), await rest_of(layer, "mails")) == ([], [])


@KINDS
async def test_a_cancelled_receive_loses_nothing(node: libring.sync.Node, is_named: bool) -> None:
    layer = RingChannelLayer(node=node)
    channel, numbers = await channel_of(layer, is_named), []
    for number in range(50):
        await layer.send(channel, {"n": number})
        receiving = asyncio.create_task(layer.receive(channel))
        await asyncio.wait([receiving], timeout=number / 25_000)
        receiving.cancel()
        await asyncio.wait([receiving])
        if not receiving.cancelled():
            numbers.append(receiving.result()["n"])
    assert numbers + await rest_of(layer, channel) == list(range(50))


async def test_receivers_of_a_named_channel_share_its_messages(node: libring.sync.Node) -> None:
    layers = [RingChannelLayer(node=node) for _ in range(3)]

    async def receive(layer: RingChannelLayer) -> list[int]:
        return [(await layer.receive("mails"))["n"] for _ in range(10)]

    received = asyncio.gather(*map(receive, layers))
    for number in range(30):
        await layers[0].send("mails", {"n": number})
    assert sorted(sum(await received, [])) == list(range(30))


async def test_many_sockets_take_no_descriptors_and_one_key(node: libring.sync.Node) -> None:
    layer = RingChannelLayer(node=node)
    channels = [await layer.new_channel() for _ in range(2000)]
    before = len(os.listdir("/proc/self/fd"))
    receiving = asyncio.gather(*map(layer.receive, channels))
    await asyncio.gather(*(layer.group_add("room", channel) for channel in channels))
    assert len(os.listdir("/proc/self/fd")) <= before + 2

    await layer.group_add("room", await layer.new_channel())  # it keeps the message stored
    await layer.group_send("room", {"list": []})
    assert len(keys(node)) == 2002
    messages = await receiving
    assert messages == [{"list": []}] * 2000 and messages[0]["list"] is not messages[1]["list"]
    await layer.flush()
    assert keys(node) == []


@pytest.mark.parametrize("idle", [0, 1], ids=["all receive", "one is idle"])
async def test_memory_follows_the_unreceived_messages(node: libring.sync.Node, idle: int) -> None:
    asyncio.get_running_loop().set_debug(False)  # it records a stack for each future
    layer = RingChannelLayer(node=node, expiry=600)
    channels = [await layer.new_channel() for _ in range(300)]
    await asyncio.gather(*(layer.group_add("room", channel) for channel in channels))
    assert await rest_of(layer, channels[0]) == []

    tracemalloc.start()
    try:
        for number in range(20):
            await layer.group_send("room", {"n": number})
        for channel in channels[idle:]:
            assert [(await layer.receive(channel))["n"] for _ in range(20)] == list(range(20))
        in_layer = tracemalloc.Filter(True, "*/libring/channels/*")
        kept = tracemalloc.take_snapshot().filter_traces([in_layer])
    finally:
        tracemalloc.stop()
    assert sum(trace.size for trace in kept.traces) < 20 * 2000  # below 7 bytes for each socket

    if idle:
        assert await rest_of(layer, channels[0]) == list(range(20))
    await until(lambda: len(keys(node)) == len(channels))


def test_each_call_may_have_its_own_event_loop(node: libring.sync.Node) -> None:
    layer = RingChannelLayer(node=node)
    channel = async_to_sync(layer.new_channel)()
    async_to_sync(layer.group_add)("room", channel)
    for number in range(3):
        async_to_sync(layer.group_send)("room", {"n": number})
        assert async_to_sync(layer.receive)(channel) == {"n": number}


async def test_only_its_creator_receives_from_a_channel(node: libring.sync.Node) -> None:
    channel = await RingChannelLayer(node=node).new_channel()
    with pytest.raises(ValueError, match="belongs to another process"):
        await RingChannelLayer(node=node).receive(channel)


@KINDS
async def test_a_receive_ends_with_its_node(node: libring.sync.Node, is_named: bool) -> None:
    layer = RingChannelLayer(node=node)
    channel = await channel_of(layer, is_named)
    assert await rest_of(layer, channel) == []
    receiving = asyncio.create_task(layer.receive(channel))
    await asyncio.to_thread(node.close)
    with pytest.raises(libring.RingError):
        await receiving


async def test_a_takeover_loses_and_repeats_nothing(tmp_path: Path) -> None:
    program = "import sys, libring.sync\n"
    program += "with libring.sync.open(data=sys.argv[1], shared=True, shards=1): print(); input()"
    command = [sys.executable, "-uc", program, str(tmp_path)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as host:
        assert host.stdout and host.stdout.readline()
        with libring.sync.open(data=tmp_path, shared=True, timeout=60) as node:
            layer = RingChannelLayer(node=node)
            await layer.group_add("room", channel := await layer.new_channel())
            for number in range(20):
                if number == 10:
                    host.kill()
                await layer.group_send("room", {"n": number})
                if number % 2:
                    assert await layer.receive(channel) == {"n": number // 2}
            assert await rest_of(layer, channel) == list(range(10, 20))


def test_a_child_of_a_fork_has_channels_of_its_own(tmp_path: Path) -> None:
    ended = run_python(
        f"""
import asyncio, os
from libring.channels import RingChannelLayer
layer = RingChannelLayer(["libring://{tmp_path}?shards=1"])
parent = asyncio.run(layer.new_channel())
asyncio.run(layer.group_add("room", parent))
if os.fork() == 0:
    asyncio.run(layer.group_send("room", {{"from": asyncio.run(layer.new_channel())}}))
    os._exit(0)
child = asyncio.run(layer.receive(parent))["from"]
print(child.split("!")[0] != parent.split("!")[0], os.wait()[1])
""",
        warnings="ignore",
    )
    assert (ended.stdout, ended.stderr) == ("True 0\n", "")


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ({"hosts": [("localhost", 6379)]}, "URL: expected libring://"),
        ({"hosts": ["libring://a:1", "libring://b:1"]}, "hosts: expected a list of one URL"),
        ({"memory": True, "symmetric_encryption_keys": ["k"]}, "no option 'symmetric_"),
        ({"memory": True, "expiry": 0}, "expiry: "),
        ({}, "set `shared` and `data`"),
    ],
)
def test_a_wrong_setting_is_named(config: dict[str, Any], message: str) -> None:
    with pytest.raises(InvalidChannelLayerError, match=message):
        RingChannelLayer(**config)


@pytest.mark.parametrize(
    ("one", "other", "is_refused"),
    [
        ({}, {}, True),
        ({}, {"hosts": ["libring://b:1,a:1?timeout=2"], "capacity": 5}, True),
        ({"prefix": "asgi"}, {}, True),
        ({"prefix": "asgi"}, {"prefix": "asgi"}, False),
        ({}, {"prefix": "other"}, False),
        ({}, {"hosts": ["libring://b:1"]}, False),
        ({}, {"hosts": []}, False),
    ],
)
def test_aliases_do_not_share_a_prefix_by_accident(
    monkeypatch: pytest.MonkeyPatch, one: dict[str, Any], other: dict[str, Any], is_refused: bool
) -> None:
    configs = {"default": {"hosts": ["libring://a:1"], **one}}
    configs["other"] = {"hosts": ["libring://a:1"], **other}
    backend = "libring.channels.RingChannelLayer"
    layers = {alias: {"BACKEND": backend, "CONFIG": it} for alias, it in configs.items()}
    # Django's settings can be configured only once in a process.
    settings = SimpleNamespace(configured=True, CHANNEL_LAYERS=layers)
    monkeypatch.setattr("libring._aliases.settings", settings)
    if is_refused:
        with pytest.raises(InvalidChannelLayerError, match="'default' and 'other'.*own 'prefix'"):
            RingChannelLayer(**configs["default"])
    else:
        assert RingChannelLayer(**configs["default"]).prefix == "asgi"
