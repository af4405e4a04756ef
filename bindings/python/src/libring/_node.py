"""Nodes: members of a cluster, and clients."""

from __future__ import annotations

import asyncio
import json
import struct
from collections.abc import Awaitable, Callable, Generator, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar, Unpack, overload

from libring._backups import BackupSummary, backup_job
from libring._core import CAUSES, Answer, Core, Told, in_thread, new_error
from libring._errors import InvalidArgument, error_of
from libring._events import Events, News
from libring._exit import unwatch, watch
from libring._handlers import Handler, Handlers, Pattern
from libring._jobs import OnProgress, Path
from libring._messages import Response, to_ways
from libring._options import NodeOptions, Options
from libring._partition import Partition
from libring._procs import Link
from libring._requests import PendingRequest, ask, new_request, start
from libring._ring import ffi, lib
from libring._semaphores import Election, Lock, Semaphore, SemaphoreInfo, to_info
from libring._streams import wake
from libring._subjects import describe
from libring._topics import Topics
from libring._transactions import Transaction, check_work, transact
from libring._values import (
    Body,
    Data,
    Duration,
    Json,
    Op,
    to_count,
    to_known,
    to_nanos,
    to_text,
    to_view,
)

H = TypeVar("H", bound=Handler)
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Member:
    """A member of the cluster, or a client of it."""

    id: int
    name: str = ""
    address: str = ""
    weight: int = 0
    standing: str = ""
    """In the list of members: "Active", "Leaving" or "Lost"."""
    state: str | None = None
    """What is thought of it: "alive", "suspect", "failed" or "left"."""
    tags: dict[str, str] = field(default_factory=dict)
    connected: bool = False
    client: bool = False


class Opening:
    """A node that is being opened: `await` it, or use it in `async with`, which also closes it."""

    def __init__(self, options: Options) -> None:
        self._options = NodeOptions(options)
        self._node: Node | None = None

    def __await__(self) -> Generator[Any, Any, Node]:
        return self._open().__await__()

    async def __aenter__(self) -> Node:
        self._node = await self._open()
        return self._node

    async def __aexit__(self, error: object, *_: object) -> None:
        if self._node is not None:
            # Whoever is interrupted does not want to wait for long.
            await self._node.close(timeout=None if error is None else 1)

    async def _open(self) -> Node:
        loop = asyncio.get_running_loop()
        options, failure = self._options, new_error()
        core = Core(loop)
        news = News(core)
        options.open_transport(core)
        core.log = options.open_log(loop)

        def work() -> int:
            return lib.py_node_open(core.node, options.c, core.queue, failure)

        def undo(_: int) -> None:
            core.stop()

        status = await in_thread(loop, work, undo, lambda: lib.ring_node_cancel_open(core.queue))
        if status:
            core.release()
            raise error_of(status, ffi.string(failure.text))
        return Node(core, news, options.name, options.c.timeout_ns / 1e9 or TIMEOUT)


def open(**options: Unpack[Options]) -> Opening:
    """Opens a node: `async with libring.open(...) as node:` or `node = await libring.open(...)`.

    By default it is a cluster of one, with its data in the directory "ring-data". The options are
    those of `Options`. A cancelled open ends when its port and its directory are free.
    """
    return Opening(options)


class Node(Topics):
    """A member of a cluster, or a client of one. It belongs to one event loop."""

    def __init__(self, core: Core, news: News, name: str, timeout: float) -> None:
        self.name = name
        self.timeout: Final = timeout
        self.core = core
        self._news = news
        self._handlers = Handlers(core)
        self._closing: asyncio.Task[None] | None = None
        self._id = self._ask(Op(lib.RING_OP_MEMBERS))[0]
        watch(self, core, name)

    def __repr__(self) -> str:
        return f"<libring.Node {self.name!r}>"

    async def __aenter__(self) -> Node:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    # Its life

    async def close(self, *, timeout: Duration | None = None) -> None:
        """Closes the node; it can be opened again later.

        Requests that came here are answered first, and operations under way end, for `timeout`
        seconds at most; without one each has its own. To close it twice does no harm.
        """
        core = self.core
        if core.loop is None:
            raise core.misplaced()
        nanos = to_nanos(timeout) or -1
        if self._closing is None:
            if asyncio.get_running_loop() is not core.loop:
                raise core.misplaced()
            self._closing = core.loop.create_task(self._close(nanos))
        await asyncio.shield(self._closing)

    async def _close(self, nanos: int) -> None:
        core = self.core
        try:
            self._handlers.remove_all()
            under_way = [request.task for request in core.requests.values() if request.task]
            if under_way:
                await asyncio.wait(under_way, timeout=nanos / 1e9 if nanos > 0 else None)
            for known in core.consumers.valuerefs():
                if (consumer := known()) is not None:
                    consumer.abandon()
            core.lose_leases()  # others may have them from now on
            tag, queue, pending = core.begin()
            if lib.py_node_close(core.node, queue, tag, nanos) == 0:
                await pending
        finally:
            # Also when the loop ends meanwhile: then it has to be quick.
            await self._free()

    async def _free(self) -> None:
        core = self.core
        unwatch(core)
        assert core.loop is not None
        try:
            with suppress(RuntimeError):  # Python 3.12 starts no thread in an exit handler
                await in_thread(core.loop, lambda: lib.py_node_free(core.node), lambda _: None)
        finally:
            lib.py_node_free(core.node)
            core.release()
            self._news.end()

    async def join(self, address: str) -> None:
        """Dials one more address, again and again: one more way to the other members."""
        op = Op(lib.RING_OP_JOIN)
        op.view(op.c.value, to_text(address, "address", most=4096))
        await self._perform(op)

    async def leave(self) -> None:
        """Leaves the cluster; returns when what this member held is elsewhere.

        The node can be closed then, and its directory deleted. `InvalidArgument` says why it must
        stay, and it goes on as before.
        """
        events = self._news.events_from_now()
        await self.tell_to_leave(self._id)
        async for event in events:
            if event.kind == "left":
                return
            if event.kind == "stays":
                raise InvalidArgument(event.text, code=lib.RING_INVALID)
        raise error_of(lib.RING_CLOSED, "leave: the node was closed before it had left")

    async def tell_to_leave(self, member: int, *, force: bool = False) -> dict[str, Any]:
        """Tells a member to leave; returns its status, as soon as it knows.

        With `force` it goes even if so many others are away that no majority is left. Those are
        given up, and fewer replicas remain of what they held.
        """
        op = Op(lib.RING_OP_LEAVE, lib.RING_FORCE if force else 0)
        op.c.target = to_count(member, "member", least=1)
        return to_object(await self._perform(op))

    async def replication(self, *, timeout: Duration | None = None) -> int:
        """Asks the cluster how many replicas each shard is to have."""
        return (await self._perform(Op(lib.RING_OP_REPLICATION, timeout=to_nanos(timeout))))[1]

    async def set_replication(self, replicas: int, *, timeout: Duration | None = None) -> None:
        """Sets how many replicas each shard is to have, 1 to 9. They move afterwards."""
        op = Op(lib.RING_OP_SET_REPLICATION, timeout=to_nanos(timeout))
        op.c.limit = to_count(replicas, "replicas", least=1)
        await self._perform(op)

    async def backup(self, file: Path, *, progress: OnProgress = None) -> BackupSummary:
        """Copies the whole cluster to a file while calls go on."""
        return await backup_job(self.core, file).run(progress)

    # What it knows

    def whoami(self) -> int:
        """This node's own id."""
        return self._id

    def cluster_id(self) -> int:
        """The id of the cluster, which tells two clusters of one name apart."""
        return self._ask(Op(lib.RING_OP_CLUSTER_ID))[0]

    def members(self, *, clients: bool = False) -> list[Member]:
        """The registered members; with `clients` also the clients that are connected here."""
        data = self._ask(Op(lib.RING_OP_MEMBERS, lib.RING_WITH_CLIENTS if clients else 0))[1]
        return [Member(**to_known(Member, member)) for member in json.loads(data)]

    async def status(
        self, member: int | None = None, *, timeout: Duration | None = None
    ) -> dict[str, Any]:
        """What a member says of itself; by default this one."""
        op = Op(lib.RING_OP_STATUS, timeout=to_nanos(timeout))
        op.c.target = 0 if member is None else to_count(member, "member", least=1)
        return to_object(await self._perform(op))

    async def metrics(self) -> str:
        """Numbers about this node, as Prometheus reads them."""
        return (await self._perform(Op(lib.RING_OP_METRICS)))[3].decode()

    def events(self) -> Events:
        """What happens to the node and its cluster: `async for event in node.events():`.

        The first listener also gets what happened since the node began to open.
        """
        return self._news.events()

    # The ring

    def owner(self, key: Data) -> int | None:
        """The member that answers requests for a key; None: there is none."""
        return next(iter(self.owners(key, 1)), None)

    def owners(self, key: Data, count: int) -> list[int]:
        """The first members in line for a key, its owner first."""
        op = Op(lib.RING_OP_OWNERS)
        op.view(op.c.key, to_view(key, "key"))
        op.c.limit = to_count(count, "count", least=1)
        return [id for (id,) in ID.iter_unpack(self._ask(op)[1])]

    def slot_owners(self, slot: int, count: int) -> list[int]:
        """The first members in line for the keys of a slot, its owner first."""
        op = Op(lib.RING_OP_SLOT_OWNERS)
        op.c.target = to_count(slot, "slot", most=65_535)
        op.c.limit = to_count(count, "count", least=1)
        return [id for (id,) in ID.iter_unpack(self._ask(op)[1])]

    def next(self, key: Data, skip: Iterable[int] = ()) -> int | None:
        """The first member in line for a key that is neither its owner nor one of `skip`."""
        others = set(skip)
        for member in self.owners(key, len(others) + 2)[1:]:
            if member not in others:
                return member
        return None

    def is_mine(self, key: Data) -> bool:
        """Whether this member owns a key."""
        return self.owner(key) == self._id

    def slot(self, key: Data) -> int:
        """The slot of a key, 0 to 65,535, the same on every member."""
        return slot(key)

    def track(self, key: Data) -> Track:
        """Waits until a key leaves this member: `new_owner = await node.track(key)`.

        `async for` tells meanwhile who is the next in line. `Conflict`: another member owns it.
        """
        return Track(self.core, key)

    async def replica(self, key: Data) -> None:
        """Waits until this member becomes the owner of a key. `Conflict`: it owns it already."""
        op = Op(lib.RING_OP_REPLICA)
        op.view(op.c.key, to_view(key, "key"))
        await self._perform(op)

    # Semaphores, locks and elections

    def semaphore(
        self,
        name: str,
        permits: int | None = None,
        *,
        lease: Duration | None = None,
        wait: Duration | None = None,
    ) -> Semaphore:
        """A semaphore by its name. With `permits` it is made at its first use.

        `lease` says how long a holder that was cut off keeps what it has: 0.1 seconds to a day, 10
        by default. `wait` says how long callers wait for their turn; by default the node's
        `timeout`. A name that begins with "{partition}" lives in the shard of that partition.
        """
        return Semaphore(self, self.core, name, permits, lease, wait)

    def lock(
        self, name: str, *, lease: Duration | None = None, wait: Duration | None = None
    ) -> Lock:
        """A read/write lock by its name. Name and times are as with `semaphore`."""
        return Lock(self, self.core, name, lease, wait)

    def election(
        self, name: str, *, lease: Duration | None = None, wait: Duration | None = None
    ) -> Election:
        """An election by its name. It waits until it leads, unless `wait` is given."""
        return Election(self, self.core, name, lease, wait)

    async def contended(self) -> list[SemaphoreInfo]:
        """The semaphores, locks and elections for which most wait, the first ones first."""
        found = json.loads((await self._perform(Op(lib.RING_OP_HOLDERS)))[3])
        return [to_info(one) for one in found]

    # Transactions

    def transaction(self, *, timeout: Duration | None = None) -> Transaction:
        """Begins a transaction: `async with node.transaction() as t:`. It is tried once.

        `timeout` is for each read and for the commit.
        """
        return Transaction(self, self.core, timeout)

    async def transact(
        self, work: Callable[[Transaction], Awaitable[T]], *, timeout: Duration | None = None
    ) -> T:
        """Runs `work` in a transaction, commits it, and returns what `work` returned.

        If something that it read has changed, `work` runs again, so it must have no other effects.
        No try begins after `timeout`, and none after `OutcomeUnknown`.
        """
        check_work(work)
        return await transact(self, self.core, work, timeout, asyncio.sleep)

    # Partitions and requests

    def partition(self, name: str) -> Partition:
        """A partition by its name."""
        return Partition(self, self.core, name)

    async def request(
        self,
        key: Data,
        route: str,
        body: Body = None,
        *,
        headers: Mapping[str, Data] | None = None,
        once: bool = False,
        timeout: Duration | None = None,
    ) -> Response:
        """Has a request handled by the owner of a key.

        `body` is bytes, text, JSON, or an async iterable, which is sent as a stream. A request
        that may have been handled is sent again, to the next in line. With `once`, and when the
        body is a stream, it ends with `OutcomeUnknown` instead.
        """
        return await ask(
            self.core, self.core, 0, 0, to_view(key, "key"), route, body, headers, once, timeout
        )

    async def request_to(
        self,
        member: int,
        route: str,
        body: Body = None,
        *,
        headers: Mapping[str, Data] | None = None,
        once: bool = False,
        timeout: Duration | None = None,
    ) -> Response:
        """Has a request handled by a member, which may be this one."""
        to = to_count(member, "member", least=1)
        return await ask(
            self.core, self.core, lib.RING_TO_MEMBER, to, b"", route, body, headers, once, timeout
        )

    async def fire(
        self,
        key: Data,
        route: str,
        body: Data | Json = None,
        *,
        headers: Mapping[str, Data] | None = None,
    ) -> None:
        """Sends a request to the owner of a key, once, and does not wait for an answer."""
        op = new_request(lib.RING_ONE_WAY, 0, to_view(key, "key"), route, body, headers, None)
        await self._perform(op)

    async def fire_to(
        self,
        member: int,
        route: str,
        body: Data | Json = None,
        *,
        headers: Mapping[str, Data] | None = None,
    ) -> None:
        """Sends a request to a member, once, and does not wait for an answer."""
        to = to_count(member, "member", least=1)
        flags = lib.RING_ONE_WAY | lib.RING_TO_MEMBER
        await self._perform(new_request(flags, to, b"", route, body, headers, None))

    def start_request(
        self,
        key: Data,
        route: str,
        body: Data | Json = None,
        *,
        headers: Mapping[str, Data] | None = None,
        streams: Mapping[str, str] | None = None,
        timeout: Duration | None = None,
    ) -> PendingRequest:
        """As `request`, and returns at once: to use its streams while it is handled.

        `streams` names them, each with "up" (to the handler), "down" (from it) or "both".
        """
        op = new_request(lib.RING_STREAMS, 0, to_view(key, "key"), route, body, headers, timeout)
        return start(self.core, op, {name: to_ways(ways) for name, ways in (streams or {}).items()})

    @overload
    def handle(self, route: str | Pattern, handler: H) -> H: ...
    @overload
    def handle(self, route: str | Pattern) -> Callable[[H], H]: ...
    def handle(self, route: str | Pattern, handler: H | None = None) -> H | Callable[[H], H]:
        """Adds a handler for a route: a function of the `Request`, or a decorator for one.

        In place of the route a pattern may stand: fields of the JSON body, or headers, with the
        values that they must have. Of several that fit a request the one added first answers it.
        """
        if handler is None:
            return lambda handler: self.handle(route, handler)
        check_handler(handler)
        self._handlers.add(route, handler)
        return handler

    def handle_rest(self, handler: H) -> H:
        """Adds the handler for all requests that no other handler takes. Also a decorator."""
        check_handler(handler)
        self._handlers.add_rest(handler)
        return handler

    def unhandle(self, route: str | Pattern | None) -> bool:
        """Removes the handler of a route or a pattern; None: that for the rest."""
        return self._handlers.remove(route)

    def serve(self) -> None:
        """All handlers are there: ends what `hold_requests` began."""
        self._ask(Op(lib.RING_OP_SERVE))

    # How it is done

    def _link(self) -> Link:
        return Link(self, self.core)

    async def _perform(self, op: Op) -> Answer:
        answer = await self.core.perform(op)
        if answer[0]:
            raise error_of(answer[0], answer[3])
        return answer

    def _ask(self, op: Op) -> tuple[int, bytes]:
        """What the node knows by itself: nobody waits."""
        core = self.core
        out, error = ffi.new("ring_event_t *"), new_error()
        status = lib.py_call(core.node, op.c, out, error)
        try:
            if status:
                text = ffi.string(error.text)
                raise error_of(status, text or f"{describe(op)}: {CAUSES.get(status)}")
            return out.a, ffi.buffer(out.data.ptr, out.data.len)[:] if out.data.len else b""
        finally:
            lib.ring_events_release(out, 1)


class Track:
    """A key that this member owns, until it leaves. Dropped, it is tracked no more."""

    def __init__(self, core: Core, key: Data) -> None:
        op = Op(lib.RING_OP_TRACK, lib.RING_NEXT)
        op.view(op.c.key, to_view(key, "key"))
        self._state = TrackState(core)
        self._id = core.listen(op, self._state.on_event)

    def __aiter__(self) -> Track:
        return self

    async def __anext__(self) -> int:
        """The next in line: the present one, then each other that becomes it."""
        heir = await self._state.next_heir()
        if heir is None:
            raise StopAsyncIteration
        return heir

    def __await__(self) -> Generator[Any, Any, int | None]:
        return self._new_owner().__await__()

    async def _new_owner(self) -> int | None:
        return await self._state.new_owner()

    def close(self) -> None:
        """Tracks the key no more."""
        if self._state.end is None:
            lib.py_cancel(self._state.core.node, self._id)

    def __del__(self) -> None:
        if hasattr(self, "_id"):
            self.close()


class TrackState:
    """What was told of a tracked key."""

    def __init__(self, core: Core) -> None:
        self.core = core
        self.heirs: list[int] = []
        self.end: Told | None = None
        self.waiting: list[asyncio.Future[None]] = []

    def on_event(self, told: Told) -> None:
        if told.kind == lib.RING_EV_NEXT:
            self.heirs.append(told.a)
        else:
            self.end = told
        waiting, self.waiting = self.waiting, []
        for future in waiting:
            wake(future)

    async def _more(self) -> None:
        future = self.core.new_future()
        self.waiting.append(future)
        await future

    async def next_heir(self) -> int | None:
        while not self.heirs:
            if self.end is not None:
                await self.new_owner()  # raises what went wrong
                return None
            await self._more()
        return self.heirs.pop(0)

    async def new_owner(self) -> int | None:
        while self.end is None:
            await self._more()
        if self.end.status:
            raise error_of(self.end.status, self.end.data)
        return self.end.a or None


def to_object(answer: Answer) -> dict[str, Any]:
    found: dict[str, Any] = json.loads(answer[3])
    return found


def check_handler(handler: object) -> None:
    if not callable(handler):
        raise TypeError(f"handler: a function is wanted, not {type(handler).__name__}")


def slot(key: Data) -> int:
    """The slot of a key, 0 to 65,535, the same on every member and in every language."""
    view = ffi.from_buffer("uint8_t[]", to_view(key, "key"))
    return lib.ring_slot({"ptr": view, "len": len(view)})


ID: Final = struct.Struct("=Q")
TIMEOUT: Final = 10.0  # seconds; the library's default
