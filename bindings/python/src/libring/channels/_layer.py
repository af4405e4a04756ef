"""The layer's API. It passes each call from the caller's event loop to that of the node."""

from __future__ import annotations

import asyncio
import inspect
import uuid
from collections import deque
from collections.abc import Coroutine, Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import Any, Final, TypeAlias, TypeVar

from channels.exceptions import ChannelFull, InvalidChannelLayerError
from channels.layers import BaseChannelLayer
from django.views.decorators.debug import sensitive_variables

import libring
import libring.sync
from libring._adapters import if_open, opened, select_node
from libring._aliases import aliases_of, pairs_on_one_cluster
from libring._clients import Client
from libring._native.forks import forks
from libring._native.values import to_count, to_nanos, to_text
from libring.channels._keys import members_of, process_of
from libring.channels._mailbox import Mailbox
from libring.channels._messages import Message, decode, encode
from libring.channels._store import Store

PREFIX: Final = "asgi"  # the default
T = TypeVar("T")
Taken: TypeAlias = tuple[Future[bool], bytes]
"""The deletion of a message, and the message."""


class RingChannelLayer(BaseChannelLayer):
    """Stores messages and groups in the partition "channels.PREFIX".

    `hosts` is a list with the URL of one node. Instead, `options` may hold `node`, or the options
    of `libring.open`. The other arguments are those of channels_redis, and `capacity` applies to
    each channel. Any event loop may use the layer. A message is delivered at most once.

    Two aliases in `CHANNEL_LAYERS` may share a prefix only if both name it.
    """

    extensions = ["groups", "flush"]

    @sensitive_variables()  # keeps the secret out of Django's error reports
    def __init__(
        self,
        hosts: Sequence[str] | None = None,
        prefix: str = PREFIX,
        expiry: float = 60,
        group_expiry: float = 86_400,
        capacity: int = 100,
        channel_capacity: Mapping[Any, int] | None = None,
        **options: Any,
    ) -> None:
        super().__init__(expiry=expiry, capacity=capacity)
        self.channel_capacity = self.compile_capacities(channel_capacity or {})
        self.group_expiry = group_expiry
        self.prefix = prefix
        try:
            options = with_hosts(options, hosts)
            to_text(f"channels.{prefix}", "prefix")
            to_count(capacity, "capacity")
            for name, seconds in (("expiry", expiry), ("group_expiry", group_expiry)):
                if not to_nanos(seconds, name):
                    raise ValueError(f"{name}: expected a number of seconds")
            self._handle = select_node(options)
            if prefix == PREFIX:
                check_aliases()
        except (TypeError, ValueError) as error:
            raise InvalidChannelLayerError(f"RingChannelLayer: {error}") from None
        self._processes: dict[int, Process] = {}

    @property
    @sensitive_variables()
    def node(self) -> libring.sync.Node:
        """This process's node, which it opens if necessary. It blocks. Do not close it."""
        return opened(self._handle)

    async def new_channel(self, prefix: str = "specific") -> str:
        """Returns a new channel, from which only this process can receive."""
        return f"{prefix}.{self._process.token}!{uuid.uuid4().hex}"

    async def send(self, channel: str, message: Message) -> None:
        """Returns once the message is stored. Raises `ChannelFull` at the channel's capacity."""
        self.require_valid_channel_name(channel)
        payload, node = encode(message), await self._node()
        if not await run(node, self._process.store.send(node, channel, payload)):
            raise ChannelFull(channel)

    async def receive(self, channel: str) -> Message:
        """Waits for a channel's next message, also through an outage."""
        self.require_valid_channel_name(channel)
        if (process := process_of(channel)) is None:
            receive = self._receive_named
        elif mailbox := self._process.mailbox_of(process):
            receive = partial(self._receive_own, mailbox)
        else:
            raise ValueError(f"channel: {channel!r} belongs to another process or layer")
        while True:
            if (message := decode(await receive(channel))) is not None:
                return message

    async def group_add(self, group: str, channel: str) -> None:
        """Adds a channel to a group, for `group_expiry` seconds."""
        key, client = self._member(group, channel), await self._connect()
        node, process = client._node, self._process
        if isinstance(client, Client) and (mailbox := process.mailbox_of(process_of(channel))):
            ttl = to_nanos(self.group_expiry) / 1e9
            await run(node, mailbox.memberships.add(node, key, ttl))
        else:
            await run(node, node.partition(process.store.name).put(key, b"", ttl=self.group_expiry))

    async def group_discard(self, group: str, channel: str) -> None:
        """Removes a channel from a group, if it is a member."""
        key, node = self._member(group, channel), await self._node()
        await run(node, self._process.discard(node, process_of(channel), key))

    async def group_send(self, group: str, message: Message) -> None:
        """Sends a message to each member of a group that is not full."""
        self.require_valid_group_name(group)
        payload, node = encode(message), await self._node()
        await run(node, self._process.store.group_send(node, group, payload))

    async def flush(self) -> None:
        """Removes all messages and groups."""
        node = await self._node()
        await run(node, self._process.flush(node))

    async def close(self) -> None:
        """Does nothing, because the node belongs to the process."""

    @property
    def _process(self) -> Process:
        """A server may create the layer before it forks its workers."""
        if (process := self._processes.get(forks[0])) is None:
            store = Store(f"channels.{self.prefix}", self.expiry, self.get_capacity, self._connect)
            process = self._processes.setdefault(forks[0], Process(store))
        return process

    async def _connect(self) -> libring.sync.Node:
        return if_open(self._handle) or await asyncio.to_thread(lambda: self.node)

    async def _node(self) -> libring.Node:
        return (await self._connect())._node

    def _member(self, group: str, channel: str) -> bytes:
        self.require_valid_group_name(group)
        self.require_valid_channel_name(channel)
        return (members_of(group) + channel).encode()

    async def _receive_own(self, mailbox: Mailbox, channel: str) -> bytes:
        while True:
            waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            if (payload := mailbox.take(channel, waiter)) is not None:
                return payload
            try:
                if not mailbox.is_following:
                    client = await self._connect()
                    loop_of(client._node).call_soon_threadsafe(mailbox.start, client)
                await waiter
            finally:
                mailbox.stop_waiting(channel, waiter)

    async def _receive_named(self, channel: str) -> bytes:
        process = self._process
        while True:
            # A receiver that is cancelled during the deletion leaves the message to the next one.
            if (taken := process.pop_taken(channel)) is None:
                client = await self._connect()
                first = process.store.persist(client, partial(process.store.first, channel))
                node, (key, payload, _) = await run(client._node, first)
                deletion = asyncio.run_coroutine_threadsafe(
                    process.store.take(node, key), loop_of(node)
                )
                taken = deletion, payload
            try:
                if await asyncio.shield(asyncio.wrap_future(taken[0])):
                    return taken[1]
            except asyncio.CancelledError:
                process.taken.setdefault(channel, deque()).appendleft(taken)
                raise


class Process:
    """The state of a layer in one process."""

    def __init__(self, store: Store) -> None:
        self.store: Final = store
        self.token: Final = uuid.uuid4().hex
        self._mailboxes: dict[str, Mailbox] = {}
        self.taken: Final[dict[str, deque[Taken]]] = {}
        """By channel, the messages whose receivers were cancelled."""

    def mailbox_of(self, process: str | None) -> Mailbox | None:
        """Returns None unless that part of a channel's name is one of this process."""
        if process is None or not process.endswith(f".{self.token}!"):
            return None
        known = self._mailboxes
        return known.get(process) or known.setdefault(process, Mailbox(process, self.store))

    async def discard(self, node: libring.Node, process: str | None, key: bytes) -> None:
        if mailbox := self.mailbox_of(process):
            mailbox.memberships.forget(key)
        if process is None or mailbox:
            await node.partition(self.store.name).delete(key)
        else:
            await self.store.discard_foreign(node, process, key)

    async def flush(self, node: libring.Node) -> None:
        await node.partition(self.store.name).clear()
        self.taken.clear()
        for mailbox in list(self._mailboxes.values()):
            mailbox.clear()

    def pop_taken(self, channel: str) -> Taken | None:
        if (waiting := self.taken.pop(channel, None)) is None:
            return None
        first = waiting.popleft()
        if waiting:
            self.taken.setdefault(channel, deque()).extendleft(reversed(waiting))
        return first


def with_hosts(options: Mapping[str, Any], hosts: object) -> dict[str, Any]:
    if hosts is None:
        return dict(options)
    if not isinstance(hosts, (list, tuple)) or len(hosts) != 1 or "url" in options:
        raise ValueError("hosts: expected a list of one URL, which names all members")
    return {**options, "url": hosts[0]}


def node_of(config: Mapping[str, Any]) -> dict[str, Any]:
    """The argument of `select_node` for an alias's `CONFIG`."""
    own = inspect.signature(RingChannelLayer).parameters.keys()
    options = {name: it for name, it in config.items() if name not in own}
    return with_hosts(options, config.get("hosts"))


def check_aliases() -> None:
    """Raises `ValueError` if two aliases share the default prefix by accident."""
    nodes, named = {}, set()
    for alias, entry in aliases_of("CHANNEL_LAYERS", RingChannelLayer).items():
        config = entry.get("CONFIG", {})
        if "prefix" in config:
            named.add(alias)
        if config.get("prefix", PREFIX) == PREFIX:
            with suppress(ValueError):  # that layer reports it
                nodes[alias] = node_of(config)
    for first, second in pairs_on_one_cluster(nodes):
        if not {first, second} <= named:
            raise ValueError(
                f"the aliases {first!r} and {second!r} share the prefix {PREFIX!r}, so their groups"
                " and channels collide and flush() empties both; give each its own 'prefix' in"
                f" CONFIG, or name {PREFIX!r} in both to share it"
            )


async def run(node: libring.Node, work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine on the node's loop. It uses no lock, which gevent would have patched."""
    home, here = loop_of(node), asyncio.get_running_loop()
    ended: asyncio.Future[asyncio.Task[T]] = here.create_future()
    tasks: list[asyncio.Task[T]] = []

    def start() -> None:
        tasks.append(home.create_task(work))
        tasks[0].add_done_callback(partial(notify, here, ended))

    home.call_soon_threadsafe(start)
    try:
        return (await ended).result()
    except asyncio.CancelledError:
        home.call_soon_threadsafe(lambda: tasks[0].cancel())
        raise


def notify(loop: asyncio.AbstractEventLoop, ended: asyncio.Future[T], task: Any) -> None:
    def complete() -> None:
        if not ended.done():
            ended.set_result(task)

    if not task.cancelled():
        task.exception()  # a cancelled caller does not retrieve it
    with suppress(RuntimeError):  # the caller's loop is closed
        loop.call_soon_threadsafe(complete)


def loop_of(node: libring.Node) -> asyncio.AbstractEventLoop:
    if (loop := node.core.loop) is None:
        raise node.core.misplaced()
    return loop
