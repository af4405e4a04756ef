"""Members in memory that close, with and without `leave_on_close`."""

from __future__ import annotations

from helpers import find_ports, one, run_python

EXITS = """
import os
from libring import sync

first = sync.open(memory=True, shards=4, replication=1, listen={0!r})
second = sync.open(memory=True, name="second", listen={1!r}, join={0!r})
second.partition("p").put("k", "v")
first.close()
os._exit(0)
"""


def two_addresses() -> tuple[str, str]:
    port = find_ports(2)
    return f"127.0.0.1:{port}", f"127.0.0.1:{port + 1}"


async def test_the_data_moves_however_short_the_timeout_of_close_is() -> None:
    seed, other = two_addresses()
    async with (
        one(listen=seed, leave_on_close=60) as first,
        one(name="second", listen=other, join=seed) as second,
    ):
        await second.partition("p").put("k", "v")
        await first.close(timeout=0.001)
        assert await second.partition("p").get("k") is not None


def test_a_member_that_does_not_leave_warns_even_if_the_process_exits() -> None:
    ended = run_python(EXITS.format(*two_addresses()))
    assert ended.returncode == 0, ended.stderr
    assert "closing without leaving" in ended.stderr
