"""The messages that wait in this process for its own channels.

One watch copies them from the partition, on the node's event loop. A receiver takes a message on
its own loop without awaiting anything, so a cancellation loses none. A message leaves the mailbox
when it is received, or when its key expires. The key is deleted once all its channels have it.
"""

from __future__ import annotations

import asyncio
import threading
from collections import OrderedDict
from contextlib import suppress
from typing import NoReturn

import libring
import libring.sync
from libring._native.reports import logger
from libring.channels._keys import MESSAGES, departures_of, group_messages_of
from libring.channels._memberships import Memberships
from libring.channels._store import Store


class Mailbox:
    def __init__(self, process: str, store: Store) -> None:
        self.memberships = Memberships(store.name)
        self._prefix = MESSAGES + process
        self._group_prefix = group_messages_of(process).encode()
        self._departure_prefix = departures_of(process).encode()
        self._store = store
        self._node: libring.Node | None = None  # the last one that it has followed
        self._lock = threading.Lock()
        # By channel, and then by key in the order of the writes.
        self._messages: dict[str, OrderedDict[bytes, bytes]] = {}
        # The channels that have yet to receive each key. A key stays until the watch reports its
        # removal, so that a new scan does not repeat its message.
        self._pending: dict[bytes, set[str]] = {}
        self._waiters: dict[str, set[asyncio.Future[None]]] = {}
        self._woken: list[asyncio.Future[None]] = []
        self._follower: asyncio.Task[None] | None = None

    @property
    def is_following(self) -> bool:
        return self._follower is not None

    def take(self, channel: str, waiter: asyncio.Future[None]) -> bytes | None:
        """Returns a channel's first message. Otherwise `waiter` completes at the next."""
        with self._lock:
            if (messages := self._messages.get(channel)) is None:
                self._waiters.setdefault(channel, set()).add(waiter)
                return None
            key, payload = messages.popitem(last=False)
            if not messages:
                del self._messages[channel]
            (pending := self._pending[key]).remove(channel)
            if len(pending).bit_count() <= 1:  # a set does not shrink by itself
                self._pending[key] = set(pending)
        if not pending:
            self._delete(key)
        return payload

    def stop_waiting(self, channel: str, waiter: asyncio.Future[None]) -> None:
        with self._lock:
            (waiters := self._waiters.get(channel, set())).discard(waiter)
            if not waiters:
                self._waiters.pop(channel, None)

    def clear(self) -> None:
        """Call it on the node's loop."""
        self.memberships.clear()
        with self._lock:
            self._messages.clear()
            for pending in self._pending.values():
                pending.clear()

    def start(self, node: libring.sync.Node) -> None:
        """Follows the partition, unless it does already. Call it on the node's loop."""
        self._follower = self._follower or asyncio.create_task(self._follow(node))

    def _is_shared(self, key: bytes) -> bool:
        """Whether a key has a group's message."""
        return key.startswith(self._group_prefix)

    def _delete(self, key: bytes) -> None:
        if (node := self._node) is not None and (loop := node.core.loop) is not None:
            store = self._store
            delete = store.delete_in_batch if self._is_shared(key) else store.delete_later
            loop.call_soon_threadsafe(delete, node, key)

    async def _follow(self, node: libring.sync.Node) -> None:
        """Runs until the node stops, which fails the waiters."""
        try:
            await self._store.persist(node, self._copy)
        except Exception as error:
            self._follower = None
            with self._lock:
                self._woken += (it for waiters in self._waiters.values() for it in waiters)
            self._wake(error)

    async def _copy(self, node: libring.Node) -> NoReturn:
        self._node, partition = node, node.partition(self._store.name)
        while True:
            revision = await self._load(partition)
            await self.memberships.restore(node)
            await self._watch(partition, revision)

    async def _load(self, partition: libring.Partition) -> int | None:
        scan = partition.scan(prefix=self._prefix)
        gone, items = set(self._pending), []
        async for item in scan:
            if item.key in gone:
                gone.remove(item.key)
            else:
                items.append(item)
        with self._lock:
            for key in gone:
                self._remove(key)
            for item in sorted(items, key=lambda item: item.revision):
                self._add(item.key, item.value)
        self._wake()
        return scan.revision

    async def _watch(self, partition: libring.Partition, after: int | None) -> None:
        async for key, value, _ in partition.watch(prefix=self._prefix, after=after):
            with self._lock:
                if value is None:
                    self._remove(key)
                else:
                    self._add(key, value)
            self._wake()

    def _add(self, key: bytes, value: bytes) -> None:
        if key in self._pending:
            return
        channels = [key.decode(errors="replace").split("/")[1]]
        if key.startswith(self._departure_prefix):
            self.memberships.forget(value)
            channels = []
        elif self._is_shared(key):
            names, _, value = value.rpartition(b"\n")  # a name may end with a newline
            members = [channels[0] + local for local in names.decode(errors="replace").split(" ")]
            channels = [it for it in members if self._has_room(it)]
            if full := len(members) - len(channels):
                logger.info("%d of %d channels of a group are over capacity", full, len(members))
        self._pending[key] = set(channels)
        for channel in channels:
            self._messages.setdefault(channel, OrderedDict())[key] = value
            self._woken += self._waiters.pop(channel, ())

    def _has_room(self, channel: str) -> bool:
        return len(self._messages.get(channel, ())) < self._store.capacity(channel)

    def _remove(self, key: bytes) -> None:
        for channel in self._pending.pop(key, ()):
            del self._messages[channel][key]
            if not self._messages[channel]:
                del self._messages[channel]

    def _wake(self, error: Exception | None = None) -> None:
        """Wakes each event loop once, however many of its sockets have a message."""
        by_loop: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] = {}
        for waiter in self._woken:
            by_loop.setdefault(waiter.get_loop(), []).append(waiter)
        self._woken.clear()
        for loop, waiters in by_loop.items():
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(complete, waiters, error)


def complete(waiters: list[asyncio.Future[None]], error: Exception | None) -> None:
    for waiter in waiters:
        if waiter.done():
            continue
        if error is None:
            waiter.set_result(None)
        else:
            waiter.set_exception(error)
