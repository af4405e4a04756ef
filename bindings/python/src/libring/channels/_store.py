"""The calls of a layer on its partition. They run on the event loop of the node."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from typing import Any, Final, TypeVar

import libring
import libring.sync
from libring._adapters import BATCH_KEYS_MAX, TRANSIENT
from libring._clients import Client, is_outdated
from libring._native.reports import logger
from libring.channels._keys import (
    Stamps,
    departures_of,
    group_messages_of,
    members_of,
    messages_of,
    process_of,
)

T = TypeVar("T")


class Store:
    def __init__(
        self,
        name: str,
        expiry: float,
        capacity: Callable[[str], int],
        connect: Callable[[], Awaitable[libring.sync.Node]],
    ) -> None:
        self.name: Final = name
        self.capacity: Final = capacity
        self._expiry = expiry
        self._connect = connect
        self._stamps = Stamps()
        self._deletions: set[asyncio.Task[None]] = set()
        self._batch: list[bytes] = []  # the keys of the next deletion

    async def persist(
        self, node: libring.sync.Node, wait: Callable[[libring.Node], Coroutine[Any, Any, T]]
    ) -> T:
        """Repeats a long wait through outages, and on a new client if the cluster is replaced."""
        while True:
            try:
                if is_outdated(node):
                    node = await self._connect()
                if (result := await unless_outdated(node, wait(node._node))) is not None:
                    return result
            except libring.Compacted:
                pass
            except TRANSIENT:
                await asyncio.sleep(RETRY_PAUSE)

    async def send(self, node: libring.Node, channel: str, payload: bytes) -> bool:
        """Returns False if the channel is full. Concurrent senders may exceed its capacity."""
        partition = node.partition(self.name)
        key = messages_of(channel) + self._stamps.next()
        if await self._is_full(partition, channel):
            if self._deletions:  # they may be of this channel's received messages
                await asyncio.wait(self._deletions)
            if await self._is_full(partition, channel):
                return False
        await partition.put(key, payload, ttl=self._expiry)
        return True

    async def group_send(self, node: libring.Node, group: str, payload: bytes) -> None:
        """Writes one key for each process that has members, which applies their capacities."""
        prefix, stamp = members_of(group), self._stamps.next()
        by_process: dict[str, list[str]] = {}
        named = []
        for key in await self._keys(node.partition(self.name), prefix, None):
            channel = key[len(prefix) :].decode()
            if process := process_of(channel):
                by_process.setdefault(process, []).append(channel[len(process) :])
            else:
                named.append(channel)
        evictable = node.partition(self.name, max_bytes=GROUP_BYTES_MAX)
        puts = [
            evictable.put(
                group_messages_of(process) + stamp,
                f"{' '.join(names)}\n".encode() + payload,
                ttl=self._expiry,
            )
            for process, names in by_process.items()
        ]
        sent = await asyncio.gather(*(self.send(node, it, payload) for it in named), *puts)
        if full := sent[: len(named)].count(False):
            logger.info("%d of %d channels of a group are over capacity", full, len(named))

    async def discard_foreign(self, node: libring.Node, process: str, key: bytes) -> None:
        """Ends a membership, and notifies its process, which must no longer restore it."""
        partition = node.partition(self.name)
        if await partition.delete(key):
            with suppress(libring.DiskFull):
                notice = departures_of(process) + self._stamps.next()
                await partition.put(notice, key, ttl=self._expiry)

    async def first(self, channel: str, node: libring.Node) -> tuple[libring.Node, libring.Item]:
        """Waits for a message of a channel that any process may receive from."""
        partition, prefix = node.partition(self.name), messages_of(channel)
        while True:
            scan = partition.scan(prefix=prefix, limit=1)
            if items := await scan.to_list():
                return node, items[0]
            async with partition.watch(prefix=prefix, after=scan.revision) as watch:
                await anext(watch)

    async def take(self, node: libring.Node, key: bytes) -> bool:
        """Returns whether this call has deleted a message, which no other receiver then gets."""
        try:
            return await node.partition(self.name).delete(key)
        except TRANSIENT as error:
            logger.warning("the channel layer may have lost a message: %s", error)
            await asyncio.sleep(RETRY_PAUSE)
            return False

    def delete_later(self, node: libring.Node, *keys: bytes) -> None:
        async def delete() -> None:
            with suppress(libring.RingError):  # the keys then expire
                await node.partition(self.name).batch(dict.fromkeys(keys))

        self._deletions.add(task := asyncio.create_task(delete()))
        task.add_done_callback(self._deletions.discard)

    def delete_in_batch(self, node: libring.Node, key: bytes) -> None:
        """For a group's message, which counts against no capacity."""
        if not self._batch:
            asyncio.get_running_loop().call_later(BATCH_DELAY, self._delete_batch, node)
        self._batch.append(key)

    def _delete_batch(self, node: libring.Node) -> None:
        keys, self._batch = self._batch, []
        for start in range(0, len(keys), BATCH_KEYS_MAX):
            self.delete_later(node, *keys[start : start + BATCH_KEYS_MAX])

    async def _is_full(self, partition: libring.Partition, channel: str) -> bool:
        if (capacity := self.capacity(channel)) < 1:
            return True
        return len(await self._keys(partition, messages_of(channel), capacity)) == capacity

    async def _keys(
        self, partition: libring.Partition, prefix: str, limit: int | None
    ) -> list[bytes]:
        while True:
            with suppress(libring.Interrupted):  # by a takeover
                return [item.key async for item in partition.scan(prefix=prefix, limit=limit)]


async def unless_outdated(node: libring.sync.Node, work: Coroutine[Any, Any, T]) -> T | None:
    """Returns None once the cluster is replaced, which a watch itself may notice 20 s later."""
    if not isinstance(node, Client):
        return await work
    task = asyncio.create_task(work)
    try:
        while not (task.done() or node.is_outdated):
            await asyncio.wait([task], timeout=CHECK_INTERVAL)
        is_complete = task.done() and task.exception() is None
        return None if node.is_outdated and not is_complete else task.result()
    finally:
        task.cancel()


# Beyond this budget, the oldest messages of groups are evicted.
GROUP_BYTES_MAX: Final = 256 << 20
BATCH_DELAY: Final = 1  # seconds
CHECK_INTERVAL: Final = 1  # seconds
RETRY_PAUSE: Final = 0.1  # seconds
