"""A cluster that is secured by a shared secret."""

from __future__ import annotations

import subprocess
import sys

import pytest
from helpers import find_ports, one

import libring

SECRET = "correct horse ✓"
NEXT = b"another horse battery"

FORKS = """
import faulthandler, os, threading
from libring import sync

def open_with(secret):
    sync.open(memory=True, shards=1, secret=secret).close()

def derive():
    for number in range(3):
        open_with(f"the parent, in round {number}")

thread = threading.Thread(target=derive)
thread.start()
children = []
while thread.is_alive() and len(children) < 3:
    thread.join(0.07)
    children.append(os.fork())
    if children[-1] == 0:
        faulthandler.dump_traceback_later(90, exit=True)
        open_with("the child of a fork")
        os._exit(0)
thread.join()
assert children and not any(os.waitpid(child, 0)[1] for child in children)
"""


async def test_a_secret_is_a_string_or_its_bytes() -> None:
    address = f"127.0.0.1:{find_ports(1)}"
    secret = bytearray(f"{SECRET}\n".encode())
    client = libring.open(client=True, join=address, secret=secret)
    secret.clear()
    async with one(listen=address, secret=SECRET) as member, client as node:
        await node.partition("p").put("k", "v")
        assert "horse" not in repr([member, node, client])
        with pytest.raises(libring.RingError, match="it has another secret"):
            await libring.open(client=True, join=address, secret="wrong", timeout=3600)


def test_a_child_that_is_forked_during_a_derivation_derives_its_own() -> None:
    command = [sys.executable, "-c", FORKS]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert ended.returncode == 0, ended.stderr


async def test_nodes_at_adjacent_steps_of_a_rotation_connect() -> None:
    address = f"127.0.0.1:{find_ports(1)}"
    client = libring.open(client=True, join=address, secret=NEXT, accept_secret=SECRET)
    async with one(listen=address, secret=SECRET, accept_secret=NEXT), client as node:
        await node.partition("p").put("k", "v")
        assert "horse" not in repr([node, client])


async def test_an_accepted_secret_needs_a_main_secret() -> None:
    with pytest.raises(libring.InvalidArgument, match="accept_secret: also set `secret`") as raised:
        await one(accept_secret=SECRET)
    assert "horse" not in repr(raised.value)
    await (await one(accept_secret=None)).close()


@pytest.mark.parametrize("empty", ["", b""])
async def test_an_empty_accepted_secret_is_none(
    empty: str | bytes, caplog: pytest.LogCaptureFixture
) -> None:
    await (await one(accept_secret=empty)).close()
    await (await one(secret=SECRET, accept_secret=empty)).close()
    assert "second secret" not in caplog.text


async def test_a_placeholder_is_refused_unless_the_node_is_insecure() -> None:
    with pytest.raises(libring.InvalidArgument, match=r"secret: looks like the path.*`insecure`"):
        await one(secret="/run/secrets/ring")
    with pytest.raises(libring.InvalidArgument, match="accept_secret: shorter than 16 bytes"):
        await one(secret=SECRET, accept_secret=str(None))
    await (await one(secret="/run/secrets/ring", insecure=True)).close()
