"""Nodes: members of a cluster, and clients."""

from __future__ import annotations

import asyncio
import json
import struct
from collections.abc import Awaitable, Callable, Generator, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, Literal, TypedDict, TypeVar, Unpack, cast, overload

from libring._backups import BackupSummary, backup_job
from libring._errors import InvalidArgument, RingError, error_of
from libring._events import Broadcaster, Events
from libring._health import STOPPING, Health, Verdict, check_health
from libring._limits import VALUE_BYTES
from libring._native.backups import OnProgress, Path
from libring._native.core import CAUSES, Answer, Core, RawEvent, new_error
from libring._native.exit import opening, stop_abandoned, unwatch, watch
from libring._native.simulated import refuse_on_real_thread
from libring._native.streams import wake
from libring._native.subjects import describe
from libring._native.values import (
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
from libring._options import NodeOptions, Options
from libring._partition import Partition, list_partitions
from libring._queue.queues import Queues
from libring._request.handlers import Handler, Handlers, Pattern
from libring._request.messages import Response, to_ways
from libring._request.requests import PendingRequest, ask, new_request, start
from libring._ring import ffi, lib
from libring._semaphore.semaphores import Election, Lock, Semaphore, SemaphoreInfo, to_info
from libring._topic.procs import Link
from libring._topic.topics import Topics
from libring._transactions import Transaction, check_work, transact

H = TypeVar("H", bound=Handler)
T = TypeVar("T")
MemberState = Literal["alive", "suspect", "failed", "left"]
"""The state of a member, as the failure detector sees it."""


@dataclass(frozen=True, slots=True)
class Member:
    """A member of the cluster, or a client of it."""

    id: int
    name: str = ""
    address: str = ""
    """The address at which other nodes dial the member."""
    weight: int = 0
    """The member's relative share of keys and shards."""
    standing: str = ""
    """The member's registered status: "Active", "Leaving" or "Lost"."""
    state: MemberState | None = None
    """The failure detector's view."""
    tags: dict[str, str] = field(default_factory=dict)
    """The application's metadata about the member."""
    connected: bool = False
    """Whether this node is connected to the member."""
    client: bool = False
    """Whether this is a client of this member. Only `members(clients=True)` lists clients."""
    zone: str | None = None


class GroupStatus(TypedDict):
    """The status of one of a member's replicas. The last three fields are Raft log indexes."""

    group: int
    replica: int
    term: int
    role: Literal["Follower", "PreCandidate", "Candidate", "Leader"]
    leader: int | None
    last: int
    commit: int
    applied: int


class MemberStatus(TypedDict):
    """The status that a member reports."""

    member: int
    name: str
    boot: int
    """A counter of the member's starts."""
    uptime: int
    """Nanoseconds since the member started."""
    connected: list[int]
    """The other members that it is connected to."""
    clients: int
    """The number of clients that are connected to it."""
    log_bytes: int
    """The size of the WAL."""
    groups: list[GroupStatus]
    """The status of each of its replicas."""
    members: list[list[Any]]
    """Pairs of an id and a state: "Alive", "Suspect", "Dead" or "Left"."""
    tags: list[list[str]]
    """Pairs of a name and a value."""
    stays: str | None
    """The reason why the member's last request to leave was refused."""


class Opening:
    """A node that is being opened: `await` it, or use it in `async with`, which also closes it."""

    def __init__(self, options: Options) -> None:
        refuse_on_real_thread()
        self._options = NodeOptions(options)
        self._value_bytes = options.get("limits", {}).get("value_bytes", VALUE_BYTES)
        self._node: Node | None = None

    def __await__(self) -> Generator[Any, Any, Node]:
        return self._open().__await__()

    async def __aenter__(self) -> Node:
        self._node = await self._open()
        return self._node

    async def __aexit__(self, error: object, *_: object) -> None:
        if self._node is not None:
            # After an exception, wait only briefly for calls in flight.
            await self._node.close(timeout=None if error is None else 1)

    async def _open(self, attaches_loop: bool = True) -> Node:
        loop = asyncio.get_running_loop()
        options = self._options
        stop_abandoned()
        core = Core(loop)
        broadcaster = Broadcaster(core)
        options.open_transport(core)
        core.log = options.open_log(loop)
        opening.add(core)
        try:
            await core.start(options.c)
            if attaches_loop:
                core.attach_loop()
        except (RingError, asyncio.CancelledError):
            await core.free()
            raise
        except BaseException:  # the event loop may be gone
            core.stop()
            raise
        finally:
            opening.discard(core)
        timeout = options.c.timeout_ns / 1e9 or TIMEOUT
        return Node(core, broadcaster, options.name, timeout, self._value_bytes)


def open(**options: Unpack[Options]) -> Opening:
    """Opens a node: `async with libring.open(...) as node:` or `node = await libring.open(...)`.

    The defaults give a one-member cluster with its data in the directory "ring-data". The keywords
    are those of `libring.Options`. The node is returned once it is up. A new member waits for its
    cluster indefinitely, unless `open_timeout` is set. One that restarts on its data is up at once:
    the start of a worker or processor then waits for a majority in the same way, and
    `wait_until_ready` does so for other calls.

    A cancelled call releases the node's port and directory before it raises. A joining member in
    memory first tries for up to 10 s to leave its cluster.
    """
    return Opening(options)


class Node(Topics, Queues):
    """A member of a cluster, or a client of one. Created by `libring.open`.

    It belongs to the event loop that opened it.
    """

    def __init__(
        self, core: Core, broadcaster: Broadcaster, name: str, timeout: float, value_bytes: int
    ) -> None:
        self.name = name
        self.timeout: Final = timeout
        """The timeout in seconds of calls that do not set their own."""
        self.core = core
        self._value_bytes = value_bytes
        self._broadcaster = broadcaster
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

    # Lifecycle

    async def close(self, *, timeout: Duration | None = None) -> None:
        """Closes the node; it can be opened again later.

        A member passes new requests on to other members. Running handlers and operations in flight
        complete first, for at most `timeout` seconds; if `timeout` is not given, each of them keeps
        its own timeout. A member in memory also leaves its cluster, within the additional time of
        `leave_on_close`. Closing is idempotent.

        The node's leases end, and the runs of its workers and processors are cancelled, so await
        their `stop()` first. The call does not wait for streams that outlive their requests.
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
            with suppress(RingError):  # a halted node has no requests to pass on
                self._ask(Op(lib.RING_OP_DRAIN))
            under_way = [request.task for request in core.requests.values() if request.task]
            if under_way:
                await asyncio.wait(under_way, timeout=nanos / 1e9 if nanos > 0 else None)
            self._handlers.remove_all()
            for known in core.consumers.valuerefs():
                if (consumer := known()) is not None:
                    consumer.abandon()
            core.lose_leases()  # other nodes may acquire these leases from now on
            tag, queue, pending = core.begin()
            if lib.py_node_close(core.node, queue, tag, nanos) == 0:
                await pending
        finally:
            # This cleanup also runs if the event loop stops meanwhile, and must then be quick.
            unwatch(core)
            try:
                await core.free()
            finally:
                self._broadcaster.end()

    async def join(self, address: str) -> None:
        """Adds a seed address, which the node keeps dialing to reach the other members."""
        op = Op(lib.RING_OP_JOIN)
        op.view(op.c.value, to_text(address, "address", most=4096))
        await self._perform(op)

    async def leave(self) -> None:
        """Leaves the cluster. Returns when this member's replicas have moved to other members.

        The node can then be closed and its directory deleted. If the node cannot leave, it remains
        a member and the call raises `InvalidArgument` with the reason.
        """
        events = self._broadcaster.events_from_now()
        await self.tell_to_leave(self._id)
        async for event in events:
            if event.kind == "left":
                return
            if event.kind == "stays":
                raise InvalidArgument(event.text, code=lib.RING_INVALID)
        raise error_of(lib.RING_CLOSED, "leave: the node was closed before it had left")

    async def tell_to_leave(self, member: int, *, force: bool = False) -> dict[str, Any]:
        """Begins the leave of a member, and returns that member's status.

        A refusal appears in `stays`, possibly only in a later status.

        With `force`, the member leaves even if too many other members are down for a majority to
        remain. The members that are down are declared lost, and their shards keep fewer replicas.
        """
        op = Op(lib.RING_OP_LEAVE, lib.RING_FORCE if force else 0)
        op.c.target = to_count(member, "member", least=1)
        return to_object(await self._perform(op))

    async def replication(self, *, timeout: Duration | None = None) -> int:
        """Reads the cluster's replication factor."""
        return (await self._perform(Op(lib.RING_OP_REPLICATION, timeout=to_nanos(timeout))))[1]

    async def set_replication(self, replicas: int, *, timeout: Duration | None = None) -> None:
        """Sets the replication factor, 1 to 9. Replicas are added or removed afterwards."""
        op = Op(lib.RING_OP_SET_REPLICATION, timeout=to_nanos(timeout))
        op.c.limit = to_count(replicas, "replicas", least=1)
        await self._perform(op)

    async def finalize_upgrade(self, format: int, *, timeout: Duration | None = None) -> None:
        """Switches the cluster to a new data format, after which no member can be rolled back.

        Does nothing if the cluster has that format. The error names a member that is in the way.
        """
        op = Op(lib.RING_OP_FINALIZE_UPGRADE, timeout=to_nanos(timeout))
        op.c.limit = to_count(format, "format", least=1)
        await self._perform(op)

    async def backup(self, file: Path, *, progress: OnProgress = None) -> BackupSummary:
        """Writes an online backup of the whole cluster to a file, and returns its summary.

        The backup has every write that was acknowledged before the call, and no partial
        transaction. `libring.Progress` describes `progress` and cancellation.
        """
        return await backup_job(self.core, file).run(progress)

    # Cluster state

    def whoami(self) -> int:
        """This node's own id."""
        return self._id

    @property
    def is_host(self) -> bool:
        """Whether this process currently runs the member of a `shared` node.

        That can change at any time, so use an election for work that must run in one process.
        """
        if self.core.loop is None:
            raise self.core.misplaced()
        return lib.py_is_host(self.core.node) == 1

    @property
    def format(self) -> int:
        """The cluster's data format, as far as this node knows it, or 0 once the node is closed.

        It may be 1 for a moment after the node has opened.
        """
        if self.core.loop is None:
            raise self.core.misplaced()
        return max(lib.py_format(self.core.node), 0)

    @property
    def is_cluster_replaced(self) -> bool:
        """Whether another cluster of the same name answers in place of this node's.

        That follows a restore, or a restart without data. Calls then time out, and long waits end.
        A new client reaches the new cluster.
        """
        if self.core.loop is None:
            raise self.core.misplaced()
        return lib.py_is_cluster_replaced(self.core.node) == 1

    def cluster_id(self) -> int:
        """The cluster's id, which distinguishes clusters with the same name."""
        return self._ask(Op(lib.RING_OP_CLUSTER_ID))[0]

    def readiness(self) -> Health:
        """Checks, without blocking, that this node is connected to a majority and has caught up."""
        health = check_health(self.core, is_readiness=True)
        # `close` waits for incoming requests before it stops the node.
        return STOPPING if health and self._closing is not None else health

    async def wait_until_ready(self, *, timeout: Duration | None = None) -> None:
        """Waits until `readiness` succeeds. Without `timeout` the wait has no limit.

        A `RingTimeout` gives the reason why the node is not ready. Closing the node ends the wait.
        """
        await self._perform(Op(lib.RING_OP_WAIT_UNTIL_READY, timeout=to_nanos(timeout)))

    def liveness(self) -> Health:
        """Whether this node is open, has not halted, and makes progress. This does not block."""
        return check_health(self.core, is_readiness=False)

    async def verdict(self, *, timeout: Duration | None = None) -> Verdict:
        """Queries all members, and returns the verdict of `ring status`.

        An outage is a verdict, not an error. The call ends within `timeout`, 6 s by default and at
        most 60 s. A member that does not respond within half of it counts as unreachable.
        """
        answer = await self._perform(Op(lib.RING_OP_VERDICT, timeout=to_nanos(timeout)))
        return Verdict(**to_known(Verdict, to_object(answer)))

    def members(self, *, clients: bool = False) -> list[Member]:
        """Returns the registered members and, with `clients`, this node's connected clients."""
        data = self._ask(Op(lib.RING_OP_MEMBERS, lib.RING_WITH_CLIENTS if clients else 0))[1]
        return [Member(**to_known(Member, member)) for member in json.loads(data)]

    async def status(
        self, member: int | None = None, *, timeout: Duration | None = None
    ) -> MemberStatus:
        """Returns the status of a member, by default this one. A client must give the id."""
        op = Op(lib.RING_OP_STATUS, timeout=to_nanos(timeout))
        op.c.target = 0 if member is None else to_count(member, "member", least=1)
        return cast(MemberStatus, to_object(await self._perform(op)))

    async def metrics(self) -> str:
        """Returns this node's metrics in the Prometheus text format."""
        return (await self._perform(Op(lib.RING_OP_METRICS)))[3].decode()

    def events(self) -> Events:
        """Yields events of the node and its cluster: `async for event in node.events():`.

        The first listener also receives the events since the node began to open.
        """
        return self._broadcaster.events()

    # The ring

    def owner(self, key: Data) -> int | None:
        """Returns the member that handles requests for a key, or None if there is none."""
        return next(iter(self.owners(key, 1)), None)

    def owners(self, key: Data, count: int) -> list[int]:
        """Returns a key's owner and its successors in order, `count` members at most."""
        op = Op(lib.RING_OP_OWNERS)
        op.view(op.c.key, to_view(key, "key"))
        op.c.limit = to_count(count, "count", least=1)
        return [id for (id,) in ID.iter_unpack(self._ask(op)[1])]

    def slot_owners(self, slot: int, count: int) -> list[int]:
        """Returns a hash ring slot's owner and its successors in order, `count` members at most."""
        op = Op(lib.RING_OP_SLOT_OWNERS)
        op.c.target = to_count(slot, "slot", most=65_535)
        op.c.limit = to_count(count, "count", least=1)
        return [id for (id,) in ID.iter_unpack(self._ask(op)[1])]

    def next(self, key: Data, skip: Iterable[int] = ()) -> int | None:
        """Returns the first successor of a key's owner that is not in `skip`."""
        others = set(skip)
        for member in self.owners(key, len(others) + 2)[1:]:
            if member not in others:
                return member
        return None

    def is_mine(self, key: Data) -> bool:
        """Whether this member owns a key.

        Ownership is not a lock: two members may both claim a key while a change of the membership
        spreads.
        """
        return self.owner(key) == self._id

    def slot(self, key: Data) -> int:
        """A key's slot on the hash ring, 0 to 65,535. It is the same on every member."""
        return slot(key)

    def track(self, key: Data) -> Track:
        """Waits until a key moves to another member: `new_owner = await node.track(key)`.

        Meanwhile, `async for` yields the key's successor: the member that is next in line to own
        it. Raises `Conflict` if another member owns the key.
        """
        return Track(self.core, key)

    async def replica(self, key: Data) -> None:
        """Waits until this member owns a key. Raises `Conflict` if it already does."""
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
        """Returns a handle to a semaphore. With `permits`, its first use creates it.

        `lease` is how long a disconnected holder keeps its permit: 0.1 seconds to a day, 10 by
        default. `wait` is how long an acquire waits; by default the node's `timeout`. A name that
        begins with "{partition}" is stored in the shard of that partition.
        """
        return Semaphore(self, self.core, name, permits, lease, wait)

    def lock(
        self, name: str, *, lease: Duration | None = None, wait: Duration | None = None
    ) -> Lock:
        """Returns a handle to a lock in exclusive mode. The arguments are as for `semaphore`."""
        return Lock(self, self.core, name, lease, wait)

    def election(
        self, name: str, *, lease: Duration | None = None, wait: Duration | None = None
    ) -> Election:
        """Returns a handle to an election. Without `wait`, a candidate waits indefinitely."""
        return Election(self, self.core, name, lease, wait)

    async def contended(self) -> list[SemaphoreInfo]:
        """Lists the semaphores, locks and elections with the most waiters, in descending order."""
        found = json.loads((await self._perform(Op(lib.RING_OP_HOLDERS)))[3])
        return [to_info(one) for one in found]

    # Transactions

    def transaction(self, *, timeout: Duration | None = None) -> Transaction:
        """Begins a transaction, without retries: `async with node.transaction() as t:`.

        The transaction commits at the end of the block, unless the block raises. Without a block,
        await `t.commit()`. `timeout` applies to each read and to the commit.
        """
        return Transaction(self, self.core, timeout)

    async def transact(
        self, work: Callable[[Transaction], Awaitable[T]], *, timeout: Duration | None = None
    ) -> T:
        """Runs `work` in a transaction, commits it, and returns what `work` returned.

        If data that `work` read has changed, `work` runs again, so `work` must have no side
        effects. No attempt starts after `timeout` or after `OutcomeUnknown`. Each read and the
        commit have the whole `timeout`, so the call can last longer.

        If `work` yields, or returns unfinished work that uses the transaction, the call raises
        `TypeError` and commits nothing.
        """
        check_work(work)
        return await transact(self, self.core, work, timeout, asyncio.sleep)

    # Partitions and requests

    def partition(self, name: str, *, max_bytes: int | None = None) -> Partition:
        """Returns a handle to a partition. It performs no I/O.

        With `max_bytes`, the handle's writes with a `ttl` or `expires_at` are evictable: while the
        partition's evictable keys exceed that budget, the one written longest ago is deleted. A key
        counts with its value, and as at least 1 KiB. Nothing is evicted before format 11.
        """
        return Partition(self, self.core, name, max_bytes)

    async def partitions(
        self,
        *,
        prefix: str = "",
        after: str | None = None,
        limit: int | None = None,
        timeout: Duration | None = None,
    ) -> list[str]:
        """Lists the partitions that have keys, in a stable order that is not alphabetical.

        To list in pages of `limit` names, pass the name that ended the previous page as `after`.
        """
        return await list_partitions(self.core, prefix, after, limit, timeout)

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
        """Sends a request to the owner of a key, and returns the response.

        `body` is bytes, text, JSON, or an async iterable, which is sent as a stream. A request that
        may already have been handled is resent, to the next member on the hash ring. With `once`,
        or with a streamed body, the call raises `OutcomeUnknown` instead.

        Raises `HandlerError` if the handler fails, and `NoHandler` if the route has no handler. A
        member that has pattern handlers reports an unmatched request as a `HandlerError` instead.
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
        """Sends a request to a member, which may be this one, and returns the response."""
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
        """Sends a one-way request to the owner of a key, at most once. A loss is not reported."""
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
        """Sends a one-way request to a member, at most once."""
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
        """As `request`, but returns immediately, so that streams can be used during handling.

        `streams` maps each name to "up" (to the handler), "down" (from the handler) or "both".
        """
        op = new_request(lib.RING_STREAMS, 0, to_view(key, "key"), route, body, headers, timeout)
        return start(self.core, op, {name: to_ways(ways) for name, ways in (streams or {}).items()})

    @overload
    def handle(self, route: str | Pattern, handler: H) -> H: ...
    @overload
    def handle(self, route: str | Pattern) -> Callable[[H], H]: ...
    def handle(self, route: str | Pattern, handler: H | None = None) -> H | Callable[[H], H]:
        """Adds a handler, a function of the `Request`, for a route. Also usable as a decorator.

        `route` may also be a pattern: required values of headers or of fields in the JSON body. If
        several handlers match a request, the one added first handles it. Raises `Conflict` if the
        route already has a handler.

        A handler returns a body or a `libring.Response`, or calls `await request.respond(...)` and
        keeps running. Its task is cancelled at the request's deadline. An exception other than
        `HandlerError` is logged, and reaches the caller with code 0; a `RingError` with its `kind`.
        """
        if handler is None:
            return lambda handler: self.handle(route, handler)
        check_handler(handler)
        self._handlers.add(route, handler)
        return handler

    def handle_rest(self, handler: H) -> H:
        """Adds the fallback handler for unmatched requests. Also usable as a decorator."""
        check_handler(handler)
        self._handlers.add_rest(handler)
        return handler

    def unhandle(self, route: str | Pattern | None) -> bool:
        """Removes the handler of a route or a pattern, or with None the fallback handler.

        Returns whether it existed. Requests that it has already received still complete.
        """
        return self._handlers.remove(route)

    def serve(self) -> None:
        """Declares that all handlers are registered, which ends `hold_requests`."""
        self._ask(Op(lib.RING_OP_SERVE))

    # Internals

    def _link(self) -> Link:
        return Link(self, self.core)

    async def _perform(self, op: Op) -> Answer:
        answer = await self.core.perform(op)
        if answer[0]:
            raise error_of(answer[0], answer[3])
        return answer

    def _ask(self, op: Op) -> tuple[int, bytes]:
        """Performs a synchronous query of the node's local state."""
        core = self.core
        out, error = ffi.new("ring_event_t *"), new_error()
        status = lib.py_call(core.node, op.c, out, error)
        try:
            if status:
                text = ffi.string(lib.ring_error_message(error))
                raise error_of(status, text or f"{describe(op)}: {CAUSES.get(status)}")
            return out.a, ffi.buffer(out.data.ptr, out.data.len)[:] if out.data.len else b""
        finally:
            lib.ring_events_release(out, 1)


class Track:
    """Tracks a key until it moves to another member. Dropping the object stops the tracking."""

    def __init__(self, core: Core, key: Data) -> None:
        op = Op(lib.RING_OP_TRACK, lib.RING_NEXT)
        op.view(op.c.key, to_view(key, "key"))
        self._state = TrackState(core)
        self._id = core.listen(op, self._state.on_event)

    def __aiter__(self) -> Track:
        return self

    async def __anext__(self) -> int:
        """Returns the key's successor: first the current one, then each new one."""
        successor = await self._state.next_successor()
        if successor is None:
            raise StopAsyncIteration
        return successor

    def __await__(self) -> Generator[Any, Any, int | None]:
        return self._new_owner().__await__()

    async def _new_owner(self) -> int | None:
        return await self._state.new_owner()

    def close(self) -> None:
        """Stops tracking the key."""
        if self._state.end is None:
            lib.py_cancel(self._state.core.node, self._id)

    def __del__(self) -> None:
        if hasattr(self, "_id"):
            self.close()


class TrackState:
    """The events received for a tracked key."""

    def __init__(self, core: Core) -> None:
        self.core = core
        self.successors: list[int] = []
        self.end: RawEvent | None = None
        self.waiting: list[asyncio.Future[None]] = []

    def on_event(self, event: RawEvent) -> None:
        if event.kind == lib.RING_EV_NEXT:
            self.successors.append(event.a)
        else:
            self.end = event
        waiting, self.waiting = self.waiting, []
        for future in waiting:
            wake(future)

    async def _more(self) -> None:
        future = self.core.new_future()
        self.waiting.append(future)
        await future

    async def next_successor(self) -> int | None:
        while not self.successors:
            if self.end is not None:
                await self.new_owner()  # raises the error that ended the track, if any
                return None
            await self._more()
        return self.successors.pop(0)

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
        raise TypeError(f"handler: expected a function, not {type(handler).__name__}")


def slot(key: Data) -> int:
    """The slot of a key, 0 to 65,535, the same on every member and in every language."""
    view = ffi.from_buffer("uint8_t[]", to_view(key, "key"))
    return lib.ring_slot({"ptr": view, "len": len(view)})


ID: Final = struct.Struct("=Q")
TIMEOUT: Final = 10.0  # seconds; the library's default
