"""The blocking API: the same calls as `libring`, for programs without an event loop.

    with libring.sync.open(memory=True) as node:
        users = node.partition("users")
        users.put("ada", "countess")

A node may be used by several threads at once. Handlers run on threads of their own.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator, Mapping
from typing import Any, TypeAlias, TypeVar, Unpack, overload

import libring
from libring._backups import BackupSummary, backup_job
from libring._native.backups import OnProgress, Path
from libring._native.simulated import simulated_process
from libring._native.values import Data, Duration, Json, to_count, to_view
from libring._node import check_handler, slot
from libring._options import Options
from libring._partition import list_partitions
from libring._request.handlers import Pattern
from libring._request.messages import Message
from libring._request.requests import ask
from libring._ring import lib
from libring._semaphore.semaphores import SemaphoreInfo
from libring.sync._backups import check_backup, list_backup, recover, restore
from libring.sync._blocking import Blocking, Relayed, background, now
from libring.sync._partition import Mirror, Partition, Scan, Watch
from libring.sync._poller import Poller
from libring.sync._queues import Listing, Queue, QueueKey, Queues, TakenJob, Worker
from libring.sync._semaphores import Election, Lease, Lock, Observer, Semaphore
from libring.sync._topics import Claim, Logs, Proc, Processor, Subscription, Topic, Topics
from libring.sync._transactions import Transaction, transact

Body: TypeAlias = Data | Json | Iterator[Data]
"""The body of a request or a response. An iterator is sent as a stream."""

Handler: TypeAlias = "Callable[[Request], Response | Body]"
"""Handles a request. Returns a body, or a `Response` to set headers as well."""

H = TypeVar("H", bound=Handler)
T = TypeVar("T")

Records = Logs

__all__ = [
    "Body",
    "Claim",
    "Election",
    "Events",
    "Handler",
    "Lease",
    "Listing",
    "Lock",
    "Logs",
    "Mirror",
    "Node",
    "Observer",
    "Partition",
    "PendingRequest",
    "Poller",
    "Proc",
    "ProcessNode",
    "Processor",
    "Queue",
    "QueueKey",
    "Records",
    "Request",
    "Response",
    "Scan",
    "Semaphore",
    "Stream",
    "Subscription",
    "TakenJob",
    "Topic",
    "Track",
    "Transaction",
    "Watch",
    "Worker",
    "check_backup",
    "list_backup",
    "open",
    "recover",
    "restore",
    "slot",
]


def open(**options: Unpack[Options]) -> Node:
    """Opens a node, and waits until it is up. The options are those of `libring.open()`."""
    if process := simulated_process():
        process.require_thread("libring.sync needs real threads")
    # The blocking callers read their own replies, so the background loop must not.
    return Node(background.run(libring.open(**options)._open(attaches_loop=False)))


class Node(Topics, Queues):
    """A member of a cluster, or a client of one. Any thread may use it."""

    def __init__(self, node: libring.Node) -> None:
        self._node = node
        self._calls = Blocking(node.core)
        super().__init__(node, self._calls)
        self.name = node.name

    def __repr__(self) -> str:
        return f"<libring.sync.Node {self.name!r}>"

    def __enter__(self) -> Node:
        return self

    def __exit__(self, error: object, *_: object) -> None:
        self.close(timeout=None if error is None else 1)

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        """Runs work on the background loop, for calls with several events or follow-up work."""
        if self._node.core.loop is None:
            work.close()
            raise self._node.core.misplaced()
        return background.run(work)

    def close(self, *, timeout: Duration | None = None) -> None:
        """Closes the node; it can be opened again later. See `libring.Node.close`."""
        background.finish(self._node.close(timeout=timeout))

    def join(self, address: str) -> None:
        """Adds a seed address, which the node keeps dialing to reach the other members."""
        self._run(self._node.join(address))

    def leave(self) -> None:
        """Leaves the cluster. Returns when this member's replicas have moved to other members."""
        self._run(self._node.leave())

    def tell_to_leave(self, member: int, *, force: bool = False) -> dict[str, Any]:
        """Asks a member to leave. Returns the member's status once the request has arrived."""
        return self._run(self._node.tell_to_leave(member, force=force))

    def replication(self, *, timeout: Duration | None = None) -> int:
        """Reads the cluster's replication factor."""
        return self._run(self._node.replication(timeout=timeout))

    def set_replication(self, replicas: int, *, timeout: Duration | None = None) -> None:
        """Sets the replication factor, 1 to 9. Replicas are added or removed afterwards."""
        self._run(self._node.set_replication(replicas, timeout=timeout))

    def finalize_upgrade(self, format: int, *, timeout: Duration | None = None) -> None:
        """Switches the cluster to a new data format, after which no member can be rolled back."""
        self._run(self._node.finalize_upgrade(format, timeout=timeout))

    def backup(self, file: Path, *, progress: OnProgress = None) -> BackupSummary:
        """Writes an online backup of the whole cluster to a file."""
        return backup_job(self._node.core, file).wait(progress)

    def whoami(self) -> int:
        """This node's own id."""
        return self._node.whoami()

    @property
    def is_host(self) -> bool:
        """Whether this process currently runs a shared member. See `libring.Node.is_host`."""
        return self._node.is_host

    @property
    def format(self) -> int:
        """The cluster's data format. See `libring.Node.format`."""
        return self._node.format

    @property
    def is_cluster_replaced(self) -> bool:
        """Whether another cluster answers instead. See `libring.Node.is_cluster_replaced`."""
        return self._node.is_cluster_replaced

    def cluster_id(self) -> int:
        """The cluster's id, which distinguishes clusters with the same name."""
        return self._node.cluster_id()

    def readiness(self) -> libring.Health:
        """Checks, without blocking, that this node is connected to a majority and has caught up."""
        return self._node.readiness()

    def wait_until_ready(self, *, timeout: Duration | None = None) -> None:
        """Waits until `readiness` succeeds. See `libring.Node.wait_until_ready`."""
        self._run(self._node.wait_until_ready(timeout=timeout))

    def liveness(self) -> libring.Health:
        """Whether this node is open, has not halted, and makes progress. This does not block."""
        return self._node.liveness()

    def verdict(self, *, timeout: Duration | None = None) -> libring.Verdict:
        """Returns the verdict of `ring status`. See `libring.Node.verdict`."""
        return self._run(self._node.verdict(timeout=timeout))

    def members(self, *, clients: bool = False) -> list[libring.Member]:
        """Returns the registered members and, with `clients`, this node's connected clients."""
        return self._node.members(clients=clients)

    def status(
        self, member: int | None = None, *, timeout: Duration | None = None
    ) -> libring.MemberStatus:
        """Returns the status of a member, by default this one."""
        return self._run(self._node.status(member, timeout=timeout))

    def metrics(self) -> str:
        """Returns this node's metrics in the Prometheus text format."""
        return self._run(self._node.metrics())

    def events(self) -> Events:
        """Yields events of the node and its cluster: `for event in node.events():`."""
        return Events(self._run(soon(self._node.events)))

    def owner(self, key: Data) -> int | None:
        """Returns the member that handles requests for a key, or None if there is none."""
        return self._node.owner(key)

    def owners(self, key: Data, count: int) -> list[int]:
        """Returns a key's owner and its successors in order, `count` members at most."""
        return self._node.owners(key, count)

    def slot_owners(self, slot: int, count: int) -> list[int]:
        """Returns a hash ring slot's owner and its successors in order, `count` members at most."""
        return self._node.slot_owners(slot, count)

    def next(self, key: Data, skip: Iterable[int] = ()) -> int | None:
        """Returns the first successor of a key's owner that is not in `skip`."""
        return self._node.next(key, skip)

    def is_mine(self, key: Data) -> bool:
        """Whether this member owns a key."""
        return self._node.is_mine(key)

    def slot(self, key: Data) -> int:
        """A key's slot on the hash ring, 0 to 65,535. It is the same on every member."""
        return slot(key)

    def track(self, key: Data) -> Track:
        """Tracks a key until it leaves this member: `new_owner = node.track(key).wait()`."""
        return Track(self._run(soon(self._node.track, key)))

    def replica(self, key: Data) -> None:
        """Waits until this member becomes the owner of a key."""
        self._run(self._node.replica(key))

    def poller(self) -> Poller:
        """Returns a new `Poller`, for taking jobs and reading topics in another event loop."""
        return Poller(self)

    def semaphore(
        self,
        name: str,
        permits: int | None = None,
        *,
        lease: Duration | None = None,
        wait: Duration | None = None,
    ) -> Semaphore:
        """Returns a handle to a semaphore. See `libring.Node.semaphore`."""
        node, calls = self._node, self._calls
        return Semaphore(libring.Semaphore(node, calls, name, permits, lease, wait))

    def lock(
        self, name: str, *, lease: Duration | None = None, wait: Duration | None = None
    ) -> Lock:
        """Returns a handle to a read/write lock. See `libring.Node.lock`."""
        return Lock(libring.Lock(self._node, self._calls, name, lease, wait))

    def election(
        self, name: str, *, lease: Duration | None = None, wait: Duration | None = None
    ) -> Election:
        """Returns a handle to an election. See `libring.Node.election`."""
        return Election(libring.Election(self._node, self._calls, name, lease, wait))

    def contended(self) -> list[SemaphoreInfo]:
        """Lists the semaphores, locks and elections with the most waiters, in descending order."""
        return self._run(self._node.contended())

    def transaction(self, *, timeout: Duration | None = None) -> Transaction:
        """Begins a transaction, without retries: `with node.transaction() as t:`."""
        return Transaction(libring.Transaction(self._node, self._calls, timeout))

    def transact(self, work: Callable[[Transaction], T], *, timeout: Duration | None = None) -> T:
        """Runs `work` in a transaction, perhaps several times. See `libring.Node.transact`."""
        return transact(self._node, self._calls, work, timeout)

    def partition(self, name: str, *, max_bytes: int | None = None) -> Partition:
        """Returns a handle to a partition. See `libring.Node.partition`."""
        return Partition(self, name, max_bytes)

    def partitions(
        self,
        *,
        prefix: str = "",
        after: str | None = None,
        limit: int | None = None,
        timeout: Duration | None = None,
    ) -> list[str]:
        """Lists the partitions that have keys. See `libring.Node.partitions`."""
        return now(list_partitions(self._calls, prefix, after, limit, timeout))

    def request(
        self,
        key: Data,
        route: str,
        body: Body = None,
        *,
        headers: Mapping[str, Data] | None = None,
        once: bool = False,
        timeout: Duration | None = None,
    ) -> Response:
        """Sends a request to the owner of a key. See `libring.Node.request`."""
        to = to_view(key, "key")
        return self._ask(0, 0, to, route, body, headers, once, timeout)

    def request_to(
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
        return self._ask(lib.RING_TO_MEMBER, to, b"", route, body, headers, once, timeout)

    def _ask(
        self,
        flags: int,
        member: int,
        to: Any,
        route: str,
        body: Body,
        headers: Mapping[str, Data] | None,
        once: bool,
        timeout: Duration | None,
    ) -> Response:
        core, calls = self._node.core, Relayed(self._node.core)
        sent = to_async(body)
        asked = ask(core, calls, flags, member, to, route, sent, headers, once, timeout)
        return Response.of(self._run(asked) if isinstance(body, Iterator) else now(asked))

    def fire(
        self,
        key: Data,
        route: str,
        body: Data | Json = None,
        *,
        headers: Mapping[str, Data] | None = None,
    ) -> None:
        """Sends a one-way request to the owner of a key, at most once."""
        self._run(self._node.fire(key, route, body, headers=headers))

    def fire_to(
        self,
        member: int,
        route: str,
        body: Data | Json = None,
        *,
        headers: Mapping[str, Data] | None = None,
    ) -> None:
        """Sends a one-way request to a member, at most once."""
        self._run(self._node.fire_to(member, route, body, headers=headers))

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
        """As `request`, but returns immediately. See `libring.Node.start_request`."""

        def start() -> libring.PendingRequest:
            return self._node.start_request(
                key, route, body, headers=headers, streams=streams, timeout=timeout
            )

        return PendingRequest(self._run(soon(start)))

    @overload
    def handle(self, route: str | Pattern, handler: H) -> H: ...
    @overload
    def handle(self, route: str | Pattern) -> Callable[[H], H]: ...
    def handle(self, route: str | Pattern, handler: H | None = None) -> H | Callable[[H], H]:
        """Adds a handler for a route or a pattern. See `libring.Node.handle`."""
        if handler is None:
            return lambda handler: self.handle(route, handler)
        check_handler(handler)
        self._run(soon(self._node.handle, route, on_thread(handler)))
        return handler

    def handle_rest(self, handler: H) -> H:
        """Adds the fallback handler for unmatched requests. Also usable as a decorator."""
        check_handler(handler)
        self._run(soon(self._node.handle_rest, on_thread(handler)))
        return handler

    def unhandle(self, route: str | Pattern | None) -> bool:
        """Removes the handler of a route or a pattern, or with None the fallback handler."""
        return self._run(soon(self._node.unhandle, route))

    def serve(self) -> None:
        """Declares that all handlers are registered, which ends `hold_requests`."""
        self._node.serve()


class Events:
    """An iterator over a node's `Event`s. It ends with the node."""

    def __init__(self, events: libring.Events) -> None:
        self._events = events

    @property
    def missed(self) -> int:
        """The number of events dropped because they were not read in time."""
        return self._events.missed

    def __iter__(self) -> Events:
        return self

    def __next__(self) -> libring.Event:
        event = background.run(next_or_none(self._events))
        if event is None:
            raise StopIteration
        return event


class Track:
    """Tracks a key until it moves to another member, and iterates over its successors."""

    def __init__(self, track: libring.Track) -> None:
        self._track = track

    def __iter__(self) -> Track:
        return self

    def __next__(self) -> int:
        successor = background.run(next_or_none(self._track))
        if successor is None:
            raise StopIteration
        return successor

    def wait(self) -> int | None:
        """Waits until the key has moved. Returns its new owner, or None if it has none."""

        async def wait() -> int | None:
            return await self._track

        return background.run(wait())

    def close(self) -> None:
        """Stops tracking the key."""
        self._track.close()


class Stream:
    """An end of a stream. See `libring.Stream`."""

    def __init__(self, stream: libring.Stream) -> None:
        self._stream = stream

    def __iter__(self) -> Stream:
        return self

    def __next__(self) -> bytes:
        chunk = background.run(next_or_none(self._stream))
        if chunk is None:
            raise StopIteration
        return chunk

    def read(self) -> bytes:
        """Reads the stream to its end."""
        return background.run(self._stream.read())

    def write(self, data: Data) -> None:
        """Writes; waits while the other side does not read."""
        background.run(self._stream.write(data))

    def finish(self, data: Data = b"") -> None:
        """Writes the last bytes and ends the stream cleanly."""
        background.run(self._stream.finish(data))

    def write_all(self, chunks: Iterable[Data]) -> None:
        """Writes all chunks and ends the stream. If the iterable raises, the stream is reset."""
        try:
            for chunk in chunks:
                self.write(chunk)
            self.finish()
        except BaseException:
            self.reset()
            raise

    def reset(self) -> None:
        """Resets the stream. The other side sees it as broken."""
        background.finish(soon(self._stream.reset))


class Both:
    """The base class of requests and responses."""

    def __init__(self, message: Message) -> None:
        self._message = message

    @property
    def body(self) -> bytes:
        """The body, or empty if it is streamed. `read()` works in both cases."""
        return self._message.body

    @property
    def headers(self) -> Mapping[str, bytes]:
        """The headers by name, with their values as bytes."""
        return self._message.headers

    @property
    def streams(self) -> list[str]:
        """The names of this message's streams."""
        return self._message.streams

    def stream(self, name: str) -> Stream:
        """Takes a stream, at most once. Streams that a handler does not take are reset."""
        return Stream(self._message.stream(name))

    def __iter__(self) -> Iterator[bytes]:
        """Yields the chunks of the body, whether or not it is streamed."""
        parts = aiter(self._message)
        while (part := background.run(next_or_none(parts))) is not None:
            yield part

    def read(self) -> bytes:
        """Reads the whole body, whether or not it is streamed."""
        return background.run(self._message.read())

    def text(self) -> str:
        """The body as text."""
        return self._message.text()

    def json(self) -> Any:
        """The body as JSON."""
        return self._message.json()


class Response(Both):
    """A response. A handler returns one to set headers."""

    def __init__(self, body: Body = None, headers: Mapping[str, Data] | None = None) -> None:
        self.response = libring.Response(to_async(body), headers)
        super().__init__(self.response)

    @classmethod
    def of(cls, response: libring.Response) -> Response:
        """Wraps a received response."""
        own = cls.__new__(cls)
        own.response = own._message = response
        return own


class Request(Both):
    """A request as passed to its handler. See `libring.Request`."""

    def __init__(self, request: libring.Request) -> None:
        super().__init__(request)
        self._request = request
        self.route = request.route
        self.key = request.key
        self.partition = request.partition
        self.id = request.id
        self.caller = request.caller
        self.attempt = request.attempt
        self.one_way = request.one_way

    def __repr__(self) -> str:
        return f"<libring.sync.Request {self.route!r}>"

    @property
    def time_left(self) -> float:
        """Seconds until the caller times out."""
        return self._request.time_left

    @property
    def is_cancelled(self) -> bool:
        """Whether the caller has stopped waiting."""
        return self._request.is_cancelled

    def cancelled(self) -> None:
        """Waits until the caller stops waiting for the response."""
        background.run(self._request.cancelled())

    def respond(
        self,
        body: Body = None,
        *,
        headers: Mapping[str, Data] | None = None,
        streams: Mapping[str, str] | None = None,
    ) -> dict[str, Stream]:
        """Responds now, so that the handler can continue. See `libring.Request.respond`."""
        answer = self._request.respond(to_async(body), headers=headers, streams=streams)
        return {name: Stream(stream) for name, stream in background.run(answer).items()}


class PendingRequest:
    """A request in flight. Dropping it before its response arrives cancels it."""

    def __init__(self, pending: libring.PendingRequest) -> None:
        self._pending = pending

    def response(self) -> Response:
        """Waits for the response, which takes over the streams that were not yet taken."""
        return Response.of(background.run(self._pending.response()))

    def stream(self, name: str) -> Stream:
        """Takes a stream, at most once."""
        return Stream(self._pending.stream(name))

    def cancel(self) -> None:
        """Cancels the request and notifies its handler."""
        self._pending.cancel()


def to_async(body: Body) -> libring.Body:
    """Converts a body. An iterator may block, so a worker thread reads it."""
    return background.each(body) if isinstance(body, Iterator) else body


def on_thread(handler: Handler) -> Callable[[libring.Request], Coroutine[Any, Any, Any]]:
    """Wraps a blocking handler in an asynchronous one that runs it on a worker thread."""

    def answer(request: libring.Request) -> libring.Response | libring.Body:
        answer = handler(Request(request))
        return answer.response if isinstance(answer, Response) else to_async(answer)

    async def handle(request: libring.Request) -> libring.Response | libring.Body:
        return await background.call(answer, request)

    return handle


async def soon(work: Callable[..., T], *arguments: Any) -> T:
    """Calls a function on the loop's thread."""
    return work(*arguments)


async def next_or_none(items: AsyncIterator[T]) -> T | None:
    return await anext(items, None)


from libring.sync._process_node import ProcessNode  # noqa: E402  # a subclass of `Node`
