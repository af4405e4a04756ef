"""Port 0, the id of a cluster, and opens that are cancelled."""

from __future__ import annotations

import asyncio
import socket
from pathlib import Path
from typing import Any

import pytest
from helpers import find_ports, member_and_client, one, until

import libring
import libring.sync


def address_of(node: libring.Node) -> str:
    return next(member.address for member in node.members() if member.id == node.whoami())


async def test_members_at_port_0_form_one_cluster() -> None:
    async with (
        one(name="a", listen="127.0.0.1:0") as a,
        one(name="b", listen="127.0.0.1:0", join=address_of(a)) as b,
        libring.open(client=True, join=address_of(b)) as client,
        one() as other,
    ):
        assert a.cluster_id() == b.cluster_id() == client.cluster_id() != other.cluster_id()


async def test_readiness_and_liveness_give_a_reason() -> None:
    async with member_and_client() as (member, client):
        await until(lambda: member.readiness() and client.readiness())
        assert member.liveness() == libring.Health() and member.liveness().ok
        await member.close()
        assert member.readiness().reason == member.liveness().reason == "stopping"

        await until(lambda: not client.readiness())
        assert client.readiness().reason == "no_majority"
        assert "reaches 0 of 1 members" in client.readiness().message
        assert client.liveness()


def test_a_blocking_node_reports_its_health() -> None:
    with libring.sync.open(memory=True, shards=1) as node:
        while not node.readiness():
            node.status()
        assert node.liveness()
    assert node.readiness().reason == node.liveness().reason == "stopping"


def test_the_owners_of_a_slot_are_those_of_its_keys() -> None:
    with libring.sync.open(memory=True, shards=1) as node:
        assert node.slot_owners(node.slot("k"), 3) == node.owners("k", 3) == [node.whoami()]
        assert node.cluster_id() > 0
        with pytest.raises(ValueError, match="slot: 65536"):
            node.slot_owners(65_536, 1)


@pytest.mark.parametrize("pause", [0, 0.002, 0.2])
async def test_a_cancelled_open_has_freed_its_port_and_its_directory(
    tmp_path: Path, pause: float
) -> None:
    port = find_ports(1)
    address = f"127.0.0.1:{port}"
    options: dict[str, Any] = {"data": tmp_path, "shards": 1, "listen": address, "join": address}
    for _ in range(2):
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(pause):
                await libring.open(expect=2, **options)
        with socket.socket(type=socket.SOCK_DGRAM) as datagrams:
            datagrams.bind(("127.0.0.1", port))
    async with libring.open(expect=1, **options) as node:
        assert address_of(node) == address


def test_an_open_whose_event_loop_was_closed_frees_its_directory(tmp_path: Path) -> None:
    loop = asyncio.new_event_loop()
    opening = libring.open(data=tmp_path, shards=1).__await__()

    async def begin() -> None:
        next(opening)

    loop.run_until_complete(begin())
    loop.close()
    libring.sync.open(data=tmp_path).close()
