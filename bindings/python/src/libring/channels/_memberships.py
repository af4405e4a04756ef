"""The groups that a process has joined with its own channels, for a cluster that has lost them.

Its sockets outlive a replaced cluster, and would otherwise stay connected without any message.
"""

from __future__ import annotations

import asyncio
import time
from collections import OrderedDict
from itertools import islice
from typing import Final, NamedTuple

import libring


class Membership(NamedTuple):
    node: libring.Node
    """The client that has written it."""
    expiry: float
    """By the monotonic clock."""


class Memberships:
    """Only the event loop of the nodes uses it."""

    def __init__(self, partition_name: str) -> None:
        self._partition_name = partition_name
        self._by_key: OrderedDict[bytes, Membership] = OrderedDict()  # oldest first

    async def add(self, node: libring.Node, key: bytes, ttl: float) -> None:
        """Notes a membership before its write, so that no later `forget` can precede the note."""
        by_key, now = self._by_key, time.monotonic()
        self.forget(key)
        while by_key and (len(by_key) >= COUNT_MAX or next(iter(by_key.values())).expiry <= now):
            by_key.popitem(last=False)
        by_key[key] = Membership(node, now + ttl)
        await node.partition(self._partition_name).put(key, b"", ttl=ttl)

    def forget(self, key: bytes) -> None:
        self._by_key.pop(key, None)

    def clear(self) -> None:
        self._by_key.clear()

    async def restore(self, node: libring.Node) -> None:
        """Writes the memberships that an earlier client has written."""
        keys = iter([key for key, it in self._by_key.items() if it.node is not node])
        while some := list(islice(keys, WRITES_MAX)):
            await asyncio.gather(*(self._restore_one(node, key) for key in some))

    async def _restore_one(self, node: libring.Node, key: bytes) -> None:
        if (old := self._by_key.get(key)) is None or (ttl := old.expiry - time.monotonic()) <= 0:
            return
        await node.partition(self._partition_name).put(key, b"", ttl=ttl)
        if self._by_key.get(key) is old:
            self._by_key[key] = Membership(node, old.expiry)


# Consumers that end without `group_discard` leave theirs until the expiry.
COUNT_MAX: Final = 250_000
WRITES_MAX: Final = 256  # in flight
