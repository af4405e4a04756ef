"""Clusters that run over a transport provided by the application."""

from __future__ import annotations

import asyncio
import logging
import os
import socket
import ssl
import subprocess
import threading
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from typing import Any

import pytest
from helpers import find_built, one, run_python, until

import libring
import libring.sync
from libring import Transport

# Without a transport, these addresses could not be bound or resolved.
ADDRESSES = ["localhost:3000", "0.0.0.0:0", "the third one"]


class Wires:
    """Transports that reach each other through socket pairs."""

    def __init__(self, *, can_cut: bool = False) -> None:
        self._transports: dict[str, Transport] = {}
        self._copies: list[socket.socket] | None = [] if can_cut else None
        self.is_cut = False

    def at(self, address: str) -> Transport:
        return self._transports.setdefault(address, Transport(self._connect))

    async def _connect(self, address: str) -> socket.socket:
        if self.is_cut:
            raise ConnectionError("cut")
        near, far = socket.socketpair()
        if self._copies is not None:
            self._copies.append(far.dup())
        self.at(address).accept(far)
        return near

    def cut(self) -> None:
        self.is_cut = True
        while self._copies:
            with self._copies.pop() as copy, suppress(OSError):
                copy.shutdown(socket.SHUT_RDWR)

    def member(self, address: str, **options: Any) -> libring.Opening:
        return one(name=address, listen=address, transport=self.at(address), shards=1, **options)

    def client(self, address: str, **options: Any) -> libring.Opening:
        return libring.open(client=True, join=address, transport=self.at("client"), **options)


async def replicates(writer: libring.Node, *readers: libring.Node, size: int = 16) -> None:
    value = os.urandom(size)
    await writer.partition("p").put("k", value, timeout=60)
    for reader in readers:
        found = await reader.partition("p").get("k", timeout=60)
        assert found is not None and found.value == value


async def wait_for(opening: libring.Opening) -> libring.Node:
    return await opening


async def cancel(task: asyncio.Task[Any]) -> None:
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


def dial(connect: Any, **options: Any) -> asyncio.Task[libring.Node]:
    """Begins to open a client that never connects."""
    transport = Transport(connect)
    opening = libring.open(client=True, join="a", transport=transport, timeout=100, **options)
    return asyncio.create_task(wait_for(opening))


async def test_three_members_bootstrap_serve_a_client_and_reconnect() -> None:
    wires = Wires(can_cut=True)
    async with AsyncExitStack() as stack:
        stack.callback(wires.cut)
        openings = [wires.member(at, expect=3, join=ADDRESSES) for at in ADDRESSES]
        members = await asyncio.gather(*map(stack.enter_async_context, openings))
        client = await stack.enter_async_context(wires.client(ADDRESSES[2]))
        assert {member.address for member in members[0].members()} == set(ADDRESSES)
        await replicates(client, *members, size=3 << 20)

        wires.cut()
        with pytest.raises(libring.RingTimeout):
            await members[0].partition("p").get("k", timeout=0.3)
        wires.is_cut = False
        await replicates(client, *members)


async def test_a_node_without_keys_is_rejected(tmp_path: Path) -> None:
    keys, names = tmp_path / "keys", ["--cluster", "ring", "--member", "a", "--client", "app"]
    subprocess.run([find_built("ring"), "keys", "new", keys, *names], check=True)
    wires = Wires()
    async with wires.member("a", keys=keys / "members/a") as member:
        async with wires.client("a", keys=keys / "clients/app") as client:
            await replicates(client, member)
        with pytest.raises(libring.RingTimeout):
            await wires.client("a", timeout=0.5)


def test_threads_connect_and_accept_over_tcp() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        listener = Transport(lambda _: pytest.fail("a cluster of one does not dial"))
        dialler = Transport(lambda _: socket.create_connection(server.getsockname()))

        def serve() -> None:
            with suppress(OSError):
                while True:
                    listener.accept(server.accept()[0])

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        with (
            libring.sync.open(memory=True, shards=1, listen="a", transport=listener) as member,
            libring.sync.open(client=True, join="a", transport=dialler) as client,
        ):
            client.partition("p").put("k", "v")
            assert member.partition("p").get("k") is not None
        server.shutdown(socket.SHUT_RDWR)
        thread.join()


async def test_a_transport_is_reused_and_leaves_no_descriptor_behind() -> None:
    wires = Wires()
    transport = wires.at("a")

    async def one_round() -> int:
        opening = asyncio.create_task(wait_for(wires.member("a", expect=2, join="b")))
        await asyncio.sleep(0)  # the task runs up to its first wait
        near, far = socket.socketpair()
        with near:
            assert transport.accept(far)
            await cancel(opening)
            assert near.recv(1) == b""
        with pytest.raises(libring.InvalidArgument):
            await wires.member("a", replication=100)
        async with wires.member("a") as member, wires.client("a") as client:
            with pytest.raises(libring.InvalidArgument, match="another node uses it"):
                await wires.member("a")
            await replicates(client, member)
        return len(os.listdir("/dev/fd"))

    assert await one_round() >= await one_round()


async def test_a_connection_that_no_node_can_take_is_closed() -> None:
    wires = Wires()
    async with wires.member("a"), wires.client("a"):
        for address in ["no node", "client"]:
            near, far = socket.socketpair()
            with near:
                assert not wires.at(address).accept(far)
                assert near.recv(1) == b""
        unconnected = socket.socket()
        assert not wires.at("a").accept(unconnected)
        assert unconnected.fileno() == -1


def refuse(_: str) -> socket.socket:
    raise ConnectionRefusedError("not today")


@pytest.mark.parametrize(
    ("connect", "reason"),
    [
        (refuse, "ConnectionRefusedError: not today"),
        (lambda address: asyncio.to_thread(refuse, address), "not today"),
        (lambda _: 7, "expected a socket, not int"),
        (lambda _: socket.socket(), "a connected stream socket is needed"),
    ],
)
async def test_a_failed_attempt_is_logged_and_repeated(
    connect: Callable[[str], object], reason: str
) -> None:
    lines: list[str] = []
    opening = dial(connect, log=lambda _, line: lines.append(line), log_level=logging.DEBUG)
    await until(lambda: sum(reason in line for line in lines) >= 2)
    await cancel(opening)


async def test_an_abandoned_attempt_is_cancelled_or_its_socket_closed() -> None:
    loop = asyncio.get_running_loop()
    cancelled, may_return = asyncio.Event(), threading.Event()
    near, far = socket.socketpair()
    unused = [far]

    async def waits(_: str) -> None:
        try:
            await loop.create_future()
        finally:
            cancelled.set()

    def blocks(_: str) -> socket.socket:
        late = unused.pop()
        may_return.wait()
        return late

    openings = [dial(waits), dial(blocks)]
    await cancelled.wait()  # at the attempt's timeout
    for opening in openings:
        await cancel(opening)
    may_return.set()
    with near:
        near.setblocking(False)
        assert await loop.sock_recv(near, 1) == b""


def test_wrong_arguments_are_refused() -> None:
    wrong: Any = 7
    with pytest.raises(TypeError, match="connect"):
        Transport(wrong)
    with pytest.raises(TypeError, match="transport"):
        libring.open(transport=wrong)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    secured = context.wrap_socket(socket.socket(), server_hostname="a")
    for sock in [wrong, secured, socket.socket(type=socket.SOCK_DGRAM)]:
        with pytest.raises(TypeError, match="sock"):
            Transport(refuse).accept(sock)


def test_a_child_of_fork_does_not_reach_the_node_of_its_parent() -> None:
    ended = run_python(FORK, warnings="ignore")
    assert (ended.stdout, ended.stderr) == ("child: False\nparent: True\n", "")


FORK = """
import os, socket, libring, libring.sync
transport = libring.Transport(socket.create_connection)
with libring.sync.open(memory=True, shards=1, listen="a", transport=transport):
    near, far = socket.socketpair()
    if os.fork() == 0:
        print("child:", transport.accept(far), flush=True)
        os._exit(0)
    os.wait()
    print("parent:", transport.accept(far))
"""
