"""The Python driver for tests/conformance. It reads one call and prints one response per line.

tests/conformance/README.md lists the calls and their responses.
"""

from __future__ import annotations

import asyncio
import math
import re
import socket
import sys
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import asdict
from typing import Any, Final, TypeAlias

from conform_backups import BACKUP_CALLS, backup_call
from conform_jobs import JOB_CALLS, job, job_call, queue_of
from conform_topics import TOPIC_CALLS, topic_call

import libring
from libring import HandlerError, NotFound, NotHeld, Request, Response, RingError, Taken
from libring._ring import lib

Pairs: TypeAlias = Iterable[tuple[str, Any]]
Run: TypeAlias = Callable[["Host", "Args"], Awaitable[Pairs | None]]


def encode(value: object) -> str:
    """Encodes a value, with special bytes as %XX and commas between the parts of a tuple."""
    if isinstance(value, tuple):
        return ",".join(encode(part) for part in value)
    if isinstance(value, bool):
        return str(value).lower()
    data = value if isinstance(value, bytes) else str(value).encode()
    return re.sub(rb"[^\w.:/-]", lambda byte: b"%%%02X" % byte[0][0], data).decode()


def decode(text: str) -> bytes:
    return re.sub(rb"%([0-9A-F]{2})", lambda code: bytes.fromhex(code[1].decode()), text.encode())


class Args:
    """The `name=value` arguments of a call."""

    def __init__(self, words: list[str]) -> None:
        self._pairs = [word.split("=", 1) for word in words]

    def parts(self, name: str) -> list[list[bytes]]:
        """Returns each value of this name, split into its parts."""
        found = [value for key, value in self._pairs if key == name]
        return [[decode(part) for part in value.split(",")] for value in found]

    def all(self, name: str) -> list[str]:
        return [first.decode() for first, *_ in self.parts(name)]

    def has(self, name: str) -> bool:
        return bool(self.parts(name))

    def get(self, name: str) -> bytes | None:
        return next((first for first, *_ in self.parts(name)), None)

    def data(self, name: str) -> bytes:
        return self.get(name) or b""

    def text(self, name: str) -> str:
        return self.data(name).decode()

    def number(self, name: str) -> int | None:
        return int(self.text(name)) if self.has(name) else None

    def id(self, name: str) -> int:
        return int(self.text(name))

    def seconds(self, name: str) -> float | None:
        return self.id(name) / 1000 if self.has(name) else None

    def expiry(self) -> dict[str, Any]:
        """The options for each key that a call sets."""
        flags = {name: True for name in ("while_up", "keep_ttl") if self.has(name)}
        return {"ttl": self.seconds("ttl_ms"), "expires_at": self.seconds("at_ms"), **flags}

    def record(self) -> dict[str, Any]:
        """The options for each record that a call adds."""
        headers = {name.decode(): value for name, value in self.parts("header")}
        return {"headers": headers, "delay": self.seconds("delay_ms"), "at": self.seconds("at_ms")}


class Host:
    """A node of this driver, with the state that later calls use."""

    def __init__(self, node: libring.Node) -> None:
        self.node = node
        self.transaction = node.transaction()
        self.seen: Counter[str] = Counter()
        self.events = node.events()
        self.notes: asyncio.Queue[bytes] = asyncio.Queue()
        self.waits = asyncio.Event()
        self.tracks: dict[str, libring.Track] = {}
        self.replicas: dict[str, asyncio.Task[None]] = {}
        self.watches: dict[str, libring.Watch] = {}
        self.leases: dict[str, libring.Lease] = {}
        self.observers: dict[str, libring.Observer] = {}

    def partition(self, args: Args) -> libring.Partition:
        return self.node.partition(args.text("in"), max_bytes=args.number("max_bytes"))

    def semaphore(self, args: Args) -> libring.Semaphore:
        lease, wait = args.seconds("lease_ms"), args.seconds("wait_ms")
        return self.node.semaphore(
            args.text("name"), args.number("permits"), lease=lease, wait=wait
        )

    def keep(self, args: Args, lease: libring.Lease | None) -> Pairs:
        """Stores a lease under its name for later calls. Raises `Taken` if there is none."""
        if lease is None:
            raise Taken(code=lib.RING_TAKEN)
        self.leases[args.text("as")] = lease
        return [("token", lease.token)]

    def handler(self, does: str) -> Callable[[Request], Awaitable[Response | libring.Body]]:
        """Returns the handler with the given name."""

        async def upper(request: Request) -> Response:
            return Response(request.body.upper(), request.headers)

        async def fail(request: Request) -> None:
            raise HandlerError(7, request.text())

        async def route(request: Request) -> str:
            return request.route

        async def note(request: Request) -> None:
            self.notes.put_nowait(request.body)

        async def wait(request: Request) -> None:
            self.waits.set()
            await request.cancelled()

        async def stream(request: Request) -> None:
            text = request.stream("text")
            async for chunk in text:
                await text.write(chunk.upper())
            await text.finish()

        handlers = (upper, fail, route, note, wait, stream)
        return {handler.__name__: handler for handler in handlers}[does]


hosts: Final[dict[str, Host]] = {}


def find_port() -> int:
    """Returns a free port, because a joining member must advertise its address."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
        return port


async def open_node(args: Args) -> Pairs:
    options: libring.Options = {
        "name": args.text("name"),
        "client": args.has("client"),
        "memory": args.has("memory"),
        "join": args.all("join"),
        "hold_requests": args.has("hold"),
    }
    if args.has("data"):
        options["data"] = args.text("data")
    if not args.has("client"):
        options["listen"] = f"127.0.0.1:{find_port()}"
    node = await libring.open(**options)
    hosts[args.text("on")] = Host(node)
    return [("id", node.whoami())]


async def whoami(host: Host, args: Args) -> Pairs:
    return [("id", host.node.whoami())]


async def members(host: Host, args: Args) -> Pairs:
    found = sorted((member.name, member.state) for member in host.node.members())
    return [("member", member) for member in found]


async def status(host: Host, args: Args) -> Pairs:
    return [("id", (await host.node.status(args.id("member")))["member"])]


async def metrics(host: Host, args: Args) -> Pairs:
    found = re.search(r"^ring_\w+", await host.node.metrics(), re.MULTILINE)
    return [("metric", found and found[0])]


async def event(host: Host, args: Args) -> None:
    kind = args.text("kind")
    while not host.seen[kind]:
        host.seen[(await anext(host.events)).kind] += 1
    host.seen[kind] -= 1


async def join(host: Host, args: Args) -> None:
    await host.node.join(args.text("address"))


async def slot(host: Host, args: Args) -> Pairs:
    return [("slot", host.node.slot(args.data("key")))]


async def owner(host: Host, args: Args) -> Pairs:
    return [("id", host.node.owner(args.data("key")))]


async def owners(host: Host, args: Args) -> Pairs:
    found = host.node.owners(args.data("key"), args.number("count") or 1)
    return [("id", member) for member in found]


async def next_member(host: Host, args: Args) -> Pairs:
    return [("id", host.node.next(args.data("key"), map(int, args.all("skip"))))]


async def is_mine(host: Host, args: Args) -> Pairs:
    return [("mine", host.node.is_mine(args.data("key")))]


async def find(host: Host, args: Args) -> Pairs:
    place = args.number("place") or 0
    at = 0
    while host.node.owners(f"k{at}", place + 1)[place:] != [host.node.whoami()]:
        at += 1
    return [("key", f"k{at}")]


async def track(host: Host, args: Args) -> Pairs:
    track = host.node.track(args.data("key"))
    heir = await anext(track)
    host.tracks[args.text("key")] = track
    return [("next", heir)]


async def tracked(host: Host, args: Args) -> Pairs:
    return [("owner", await host.tracks[args.text("key")])]


async def replica(host: Host, args: Args) -> None:
    key = args.text("key")
    waits = host.replicas[key] = asyncio.create_task(host.node.replica(key))
    if host.node.is_mine(key):
        await waits  # raises for a key that this node owns


async def replicated(host: Host, args: Args) -> None:
    await host.replicas[args.text("key")]


async def handle(host: Host, args: Args) -> None:
    host.node.handle(args.text("route"), host.handler(args.text("does")))


async def handle_rest(host: Host, args: Args) -> None:
    host.node.handle_rest(host.handler(args.text("does")))


async def unhandle(host: Host, args: Args) -> None:
    host.node.unhandle(args.text("route"))


async def serve(host: Host, args: Args) -> None:
    host.node.serve()


def to_pairs(response: Response) -> Pairs:
    headers = [("header", (name, value)) for name, value in response.headers.items()]
    return [("body", response.body), *headers]


async def request(host: Host, args: Args) -> Pairs:
    headers = {name.decode(): value for name, value in args.parts("header")}
    key, route, body = args.data("key"), args.text("route"), args.data("body")
    once = args.has("once")
    return to_pairs(await host.node.request(key, route, body, headers=headers, once=once))


async def request_to(host: Host, args: Args) -> Pairs:
    member, route, body = args.id("member"), args.text("route"), args.data("body")
    return to_pairs(await host.node.request_to(member, route, body))


async def partition_request(host: Host, args: Args) -> Pairs:
    return to_pairs(await host.partition(args).request(args.text("route"), args.data("body")))


async def stream(host: Host, args: Args) -> Pairs:
    key, route = args.data("key"), args.text("route")
    pending = host.node.start_request(key, route, streams={"text": "both"})
    text = pending.stream("text")
    await text.finish(args.data("up"))
    down = await text.read()
    await pending
    return [("down", down)]


async def fire(host: Host, args: Args) -> None:
    await host.node.fire(args.data("key"), args.text("route"), args.data("body"))


async def noted(host: Host, args: Args) -> Pairs:
    return [("body", await host.notes.get())]


async def cancel(host: Host, args: Args) -> None:
    asked = asyncio.create_task(host.node.request(args.data("key"), args.text("route")))
    handled = [asyncio.create_task(other.waits.wait()) for other in hosts.values()]
    await asyncio.wait([asked, *handled], return_when=asyncio.FIRST_COMPLETED)
    for task in (asked, *handled):
        task.cancel()
    await asked


async def put(host: Host, args: Args) -> Pairs:
    key, value = args.data("key"), args.data("value")
    return [("revision", await host.partition(args).put(key, value, **args.expiry()))]


def to_found(value: libring.Value | None) -> Pairs:
    return value._asdict().items() if value is not None else []


async def get(host: Host, args: Args) -> Pairs:
    return to_found(await host.partition(args).get(args.data("key")))


async def get_local(host: Host, args: Args) -> Pairs:
    return to_found((await host.partition(args).get_local(args.data("key"))).value)


async def delete(host: Host, args: Args) -> Pairs:
    return [("existed", await host.partition(args).delete(args.data("key")))]


async def compare_and_set(host: Host, args: Args) -> Pairs:
    revision = 0 if args.has("absent") else args.number("revision")
    compared = await host.partition(args).compare_and_set(
        args.data("key"),
        args.get("value"),
        revision=revision,
        expect=args.get("expect"),
        **args.expiry(),
    )
    return compared._asdict().items()


async def batch(host: Host, args: Args) -> Pairs:
    puts: list[tuple[bytes, bytes | None]] = [(key, value) for key, value in args.parts("put")]
    deletes: list[tuple[bytes, bytes | None]] = [(key, None) for [key] in args.parts("delete")]
    return [("revision", await host.partition(args).batch(puts + deletes, **args.expiry()))]


async def scan(host: Host, args: Args) -> Pairs:
    scan = host.partition(args).scan(
        prefix=args.get("prefix"),
        start=args.data("from"),
        end=args.data("to"),
        reverse=args.has("reverse"),
        limit=args.number("limit"),
        local=args.has("local"),
    )
    items = [("item", tuple(item)) async for item in scan]
    return [*items, ("revision", scan.revision)]


async def watch(host: Host, args: Args) -> Pairs:
    watch = host.partition(args).watch(
        prefix=args.get("prefix"),
        start=args.data("from"),
        end=args.data("to"),
        after=args.number("after"),
    )
    host.watches[args.text("as")] = watch
    return [("after", await watch.ready())]


async def watched(host: Host, args: Args) -> Pairs:
    watch = host.watches[args.text("as")]
    changes = [await anext(watch) for _ in range(args.number("count") or 1)]
    return [
        ("removed", (change.key, change.revision)) if change.value is None else ("set", change)
        for change in changes
    ]


async def unwatch(host: Host, args: Args) -> None:
    host.watches[args.text("as")].close()


async def info(host: Host, args: Args) -> Pairs:
    return [("keys", (await host.partition(args).info()).keys)]


async def put_for(host: Host, args: Args) -> Pairs:
    key, value, ttl = args.data("key"), args.data("value"), args.seconds("ms")
    return [("revision", await host.partition(args).put(key, value, ttl=ttl))]


async def put_while_up(host: Host, args: Args) -> Pairs:
    key, value = args.data("key"), args.data("value")
    return [("revision", await host.partition(args).put(key, value, while_up=True))]


async def ttl(host: Host, args: Args) -> Pairs:
    found = await host.partition(args).ttl(args.data("key"))
    if found is None:
        return []
    if found.left is None:
        return [("ttl", "while_up" if found.while_up else "never")]
    return [("ttl", math.ceil(found.left / 3600))]


async def evictable(host: Host, args: Args) -> Pairs:
    found = await host.partition(args).ttl(args.data("key"))
    return [] if found is None else [("evictable", found.evictable)]


async def budget(host: Host, args: Args) -> Pairs:
    found = (await host.partition(args).info()).budget
    return [] if found is None else asdict(found).items()


async def expire(host: Host, args: Args) -> Pairs:
    key, revision = args.data("key"), args.number("revision")
    compared = await host.partition(args).expire(key, revision=revision, **args.expiry())
    return compared._asdict().items()


async def persist(host: Host, args: Args) -> Pairs:
    key, revision = args.data("key"), args.number("revision")
    return (await host.partition(args).persist(key, revision=revision))._asdict().items()


async def increment(host: Host, args: Args) -> Pairs:
    key, by = args.data("key"), args.id("by")
    return [("value", await host.partition(args).increment(key, by, **args.expiry()))]


async def get_many(host: Host, args: Args) -> Pairs:
    keys = [key for [key] in args.parts("key")]
    found = zip(keys, await host.partition(args).get_many(keys), strict=True)
    return [("item", (key, *value)) if value else ("absent", key) for key, value in found]


async def delete_range(host: Host, args: Args) -> Pairs:
    prefix, start, end = args.get("prefix"), args.data("from"), args.data("to")
    deleted = await host.partition(args).delete_range(prefix=prefix, start=start, end=end)
    return [("deleted", deleted)]


async def clear(host: Host, args: Args) -> Pairs:
    return [("deleted", await host.partition(args).clear())]


async def partitions(host: Host, args: Args) -> Pairs:
    names = await host.node.partitions(prefix=args.text("prefix"))
    return [("name", name) for name in sorted(names)]


async def create(host: Host, args: Args) -> None:
    await host.semaphore(args).create()


async def take(host: Host, args: Args, claim: libring.Semaphore | libring.Lock) -> Pairs:
    return host.keep(args, await (claim.try_acquire() if args.has("try") else claim.acquire()))


async def acquire(host: Host, args: Args) -> Pairs:
    return await take(host, args, host.semaphore(args))


async def lock(host: Host, args: Args) -> Pairs:
    lock = host.node.lock(args.text("name"))
    return await take(host, args, lock.shared() if args.has("shared") else lock)


async def elect(host: Host, args: Args) -> Pairs:
    return host.keep(args, await host.node.election(args.text("name")).elect(args.data("value")))


async def release(host: Host, args: Args) -> None:
    if not await host.leases.pop(args.text("as")).release():
        raise NotHeld(code=lib.RING_NOT_HELD)


async def holder(host: Host, args: Args) -> Pairs:
    return [("holder", host.leases[args.text("as")].holder)]


async def lost(host: Host, args: Args) -> None:
    await host.leases[args.text("as")].lost()


async def run(host: Host, args: Args) -> Pairs:
    async with host.semaphore(args):
        return [("body", "done")]


async def acquire_as(host: Host, args: Args) -> Pairs:
    return [("token", (await host.semaphore(args).acquire_as(args.data("holder"))).token)]


async def renew(host: Host, args: Args) -> Pairs:
    held = await host.semaphore(args).renew(args.data("holder"), args.id("token"))
    return [("token", held.token)]


async def release_as(host: Host, args: Args) -> Pairs:
    released = await host.semaphore(args).release(args.data("holder"), args.id("token"))
    return [("released", released)]


async def observe(host: Host, args: Args) -> Pairs:
    name = args.text("name")
    if name not in host.observers:
        host.observers[name] = host.node.election(name).observe()
    leader = await anext(host.observers[name])
    return [] if leader is None else [("leader", leader.value)]


async def holders(host: Host, args: Args) -> Pairs:
    found = await host.semaphore(args).read()
    if found is None:
        raise NotFound(code=lib.RING_NOT_FOUND)
    return [("permits", found.permits), ("active", found.active), ("waiting", found.waiting)]


async def contended(host: Host, args: Args) -> Pairs:
    return [("name", found.name) for found in await host.node.contended()]


async def resize(host: Host, args: Args) -> Pairs:
    return [("previous", await host.semaphore(args).resize(args.id("to")))]


async def destroy(host: Host, args: Args) -> None:
    await host.semaphore(args).destroy()


async def transact(host: Host, args: Args) -> Pairs:
    async def move(t: libring.Transaction) -> Pairs:
        value = await t.get(args.text("in"), args.data("key"))
        t.delete(args.text("in"), args.data("key"))
        t.put(args.text("to"), args.data("key"), value or b"")
        return [("value", value)]

    return await host.node.transact(move)


async def transaction(host: Host, args: Args) -> None:
    host.transaction = host.node.transaction()


async def txn_get(host: Host, args: Args) -> Pairs:
    value = await host.transaction.get(args.text("in"), args.data("key"))
    return [] if value is None else [("value", value)]


async def txn_scan(host: Host, args: Args) -> Pairs:
    items = await host.transaction.scan(
        args.text("in"), prefix=args.get("prefix"), start=args.data("from"), end=args.data("to")
    )
    return [("item", item) for item in items]


async def txn_put(host: Host, args: Args) -> None:
    host.transaction.put(args.text("in"), args.data("key"), args.data("value"), **args.expiry())


async def txn_delete(host: Host, args: Args) -> None:
    host.transaction.delete(args.text("in"), args.data("key"))


async def txn_expire(host: Host, args: Args) -> None:
    host.transaction.expire(args.text("in"), args.data("key"), **args.expiry())


async def txn_persist(host: Host, args: Args) -> None:
    host.transaction.persist(args.text("in"), args.data("key"))


async def txn_expect(host: Host, args: Args) -> None:
    revision, value = 0 if args.has("absent") else args.number("revision"), args.get("expect")
    host.transaction.expect(args.text("in"), args.data("key"), revision=revision, value=value)


async def txn_release(host: Host, args: Args) -> None:
    host.transaction.release(host.leases[args.text("as")])


async def txn_release_as(host: Host, args: Args) -> None:
    host.transaction.release_as(args.text("name"), args.data("holder"), args.id("token"))


async def txn_increment(host: Host, args: Args) -> None:
    low, high = args.number("min"), args.number("max")
    name, key, by = args.text("in"), args.data("key"), args.id("by")
    host.transaction.increment(name, key, by, min=low, max=high, **args.expiry())


async def txn_expect_held(host: Host, args: Args) -> None:
    host.transaction.expect_held(host.leases[args.text("as")])


async def txn_expect_held_as(host: Host, args: Args) -> None:
    host.transaction.expect_held_as(args.text("name"), args.data("holder"), args.id("token"))


async def txn_append(host: Host, args: Args) -> None:
    host.transaction.append(args.text("topic"), args.data("body"), **args.record())


async def txn_add(host: Host, args: Args) -> None:
    host.transaction.add(queue_of(host.node, args), args.data("body"), **job(args))


async def txn_ack(host: Host, args: Args) -> None:
    host.transaction.ack(args.text("token"))


async def txn_commit(host: Host, args: Args) -> None:
    await host.transaction.commit()


async def leave(host: Host, args: Args) -> None:
    await host.node.leave()


async def tell_to_leave(host: Host, args: Args) -> None:
    await host.node.tell_to_leave(args.id("member"))


async def close(host: Host, args: Args) -> None:
    await host.node.close()


# The Python name and the implementation of each call.
CALLS: Final[dict[str, tuple[str, Run]]] = {
    "whoami": ("node.whoami", whoami),
    "members": ("node.members", members),
    "status": ("node.status", status),
    "metrics": ("node.metrics", metrics),
    "event": ("node.events", event),
    "join": ("node.join", join),
    "slot": ("node.slot", slot),
    "owner": ("node.owner", owner),
    "owners": ("node.owners", owners),
    "next": ("node.next", next_member),
    "is_mine": ("node.is_mine", is_mine),
    "track": ("node.track", track),
    "replica": ("node.replica", replica),
    "handle": ("node.handle", handle),
    "handle_rest": ("node.handle_rest", handle_rest),
    "unhandle": ("node.unhandle", unhandle),
    "serve": ("node.serve", serve),
    "request": ("node.request", request),
    "request_to": ("node.request_to", request_to),
    "partition_request": ("partition.request", partition_request),
    "stream": ("node.start_request", stream),
    "fire": ("node.fire", fire),
    "cancel": ("task.cancel", cancel),
    "put": ("partition.put", put),
    "get": ("partition.get", get),
    "get_local": ("partition.get_local", get_local),
    "delete": ("partition.delete", delete),
    "compare_and_set": ("partition.compare_and_set", compare_and_set),
    "batch": ("partition.batch", batch),
    "scan": ("partition.scan", scan),
    "watch": ("partition.watch", watch),
    "info": ("partition.info", info),
    "put_for": ("partition.put(ttl=…)", put_for),
    "put_while_up": ("partition.put(while_up=True)", put_while_up),
    "ttl": ("partition.ttl", ttl),
    "evictable": ("ttl.evictable", evictable),
    "budget": ("info.budget", budget),
    "expire": ("partition.expire", expire),
    "persist": ("partition.persist", persist),
    "increment": ("partition.increment", increment),
    "get_many": ("partition.get_many", get_many),
    "delete_range": ("partition.delete_range", delete_range),
    "clear": ("partition.clear", clear),
    "partitions": ("node.partitions", partitions),
    "create": ("semaphore.create", create),
    "acquire": ("semaphore.acquire", acquire),
    "lock": ("lock.acquire", lock),
    "elect": ("election.elect", elect),
    "release": ("lease.release", release),
    "holder": ("lease.holder", holder),
    "lost": ("lease.lost", lost),
    "run": ("async with semaphore", run),
    "acquire_as": ("semaphore.acquire_as", acquire_as),
    "renew": ("semaphore.renew", renew),
    "release_as": ("semaphore.release", release_as),
    "observe": ("election.observe", observe),
    "holders": ("semaphore.read", holders),
    "contended": ("node.contended", contended),
    "resize": ("semaphore.resize", resize),
    "destroy": ("semaphore.destroy", destroy),
    "transact": ("node.transact", transact),
    "transaction": ("node.transaction", transaction),
    "txn_get": ("transaction.get", txn_get),
    "txn_scan": ("transaction.scan", txn_scan),
    "txn_put": ("transaction.put", txn_put),
    "txn_delete": ("transaction.delete", txn_delete),
    "txn_expire": ("transaction.expire", txn_expire),
    "txn_persist": ("transaction.persist", txn_persist),
    "txn_expect": ("transaction.expect", txn_expect),
    "txn_release": ("transaction.release", txn_release),
    "txn_release_as": ("transaction.release_as", txn_release_as),
    "txn_increment": ("transaction.increment", txn_increment),
    "txn_expect_held": ("transaction.expect_held", txn_expect_held),
    "txn_expect_held_as": ("transaction.expect_held_as", txn_expect_held_as),
    "txn_append": ("transaction.append", txn_append),
    "txn_add": ("transaction.add", txn_add),
    "txn_ack": ("transaction.ack", txn_ack),
    "txn_commit": ("transaction.commit", txn_commit),
    "leave": ("node.leave", leave),
    "tell_to_leave": ("node.tell_to_leave", tell_to_leave),
    "close": ("node.close", close),
}
# Test-only calls, which use the state of earlier calls.
STEPS: Final[dict[str, Run]] = {
    "find": find,
    "tracked": tracked,
    "replicated": replicated,
    "noted": noted,
    "watched": watched,
    "unwatch": unwatch,
}


async def answer(line: str) -> Pairs | None:
    call, *words = line.split(" ")
    args = Args(words)
    if call == "calls":
        spelled = [(name, spelling) for name, (spelling, _) in CALLS.items()]
        return [
            ("open", "libring.open"),
            *spelled,
            *(TOPIC_CALLS | JOB_CALLS | BACKUP_CALLS).items(),
        ]
    if call == "open":
        return await open_node(args)
    if call in TOPIC_CALLS:
        return await topic_call(call, hosts[args.text("on")].node, args)
    if call in JOB_CALLS:
        return await job_call(call, hosts[args.text("on")].node, args)
    if call in BACKUP_CALLS:
        return await backup_call(call, hosts[args.text("on")].node, args)
    run = STEPS[call] if call in STEPS else CALLS[call][1]
    return await run(hosts[args.text("on")], args)


async def answer_line(line: str) -> str:
    try:
        pairs = await answer(line) or []
    except HandlerError as error:
        return f"failed handler_error code={error.code} text={encode(error.text)}"
    except RingError as error:
        if isinstance(error, libring.Conflict) and error.key is not None:
            return f"failed conflict in={encode(error.partition)} key={encode(error.key)}"
        return f"failed {error.name.removeprefix('RING_').lower()}"
    except asyncio.CancelledError:
        return "failed cancelled"
    except (TypeError, ValueError):
        return "failed invalid"
    return " ".join(["ok", *(f"{name}={encode(value)}" for name, value in pairs)])


async def main() -> None:
    while line := await asyncio.to_thread(sys.stdin.readline):
        print(await answer_line(line.rstrip("\n")), flush=True)
    for host in hosts.values():
        await host.node.close()


if __name__ == "__main__":
    asyncio.run(main())
