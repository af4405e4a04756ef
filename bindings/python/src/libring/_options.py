"""Node options and log output."""

from __future__ import annotations

import logging
import os
import socket
from asyncio import AbstractEventLoop
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, TypeAlias, TypedDict

from libring._errors import InvalidArgument
from libring._limits import Limits, to_limits
from libring._native.core import Core
from libring._native.log import LogReader, open_log
from libring._native.simulated import simulated_process
from libring._native.values import (
    Data,
    Duration,
    to_bytes,
    to_count,
    to_nanos,
    to_nanos_or_zero,
    to_text,
    to_view,
)
from libring._ring import ffi, lib
from libring._transport import Connections, Transport

Log: TypeAlias = logging.Logger | Callable[[int, str], object]
"""A logger, or a function of the level (as `logging` numbers it) and the line."""


class Options(TypedDict, total=False):
    """The keywords of `open()`. Times are in seconds."""

    name: str
    """This member's name: unique in its cluster, and one of `members` if that is given.

    Default: "one". A client may have any name, by default its host name and process id.
    """
    cluster: str
    """The cluster's name. Nodes with different cluster names never connect. Default: "ring"."""
    client: bool
    """Opens a client, which makes calls but stores no data and owns no keys."""
    shared: bool
    """Shares one member among all processes that open `data`. Each of them gets a client, and one
    at a time, the host, also runs the member. With `client`, the process never hosts, and opening
    fails if no other one does. A shared node has no request handlers."""
    replace_if_damaged: bool
    """Lets a member that cannot start on its damaged files replace itself, at most once a day, if
    every shard commits without it. Default: the value of `shared`."""
    members: Mapping[str, str]
    """Each initial member's name and address ("host:port" or "unix:/path"). Same on all members."""
    join: str | Iterable[str]
    """Seed addresses, for a client or for a member that joins a cluster."""
    expect: int
    """Bootstraps the cluster once this number of members have found each other through `join`."""
    advertise: str
    """The address at which others reach this member. Default: from `members`, or `listen`."""
    weight: int
    """This member's relative share of the keys. Default: 1."""
    zone: str | None
    """A name for the members that may fail together. Replicas are spread over the zones."""
    tags: Mapping[str, str]
    """Application metadata about this member, visible to others: at most 32 names and values."""
    gossip: bool
    """Enables failure detection by gossip (SWIM over UDP); equal on all members. Default: True."""
    listen: str
    """The listen address. Default: this member's address in `members`."""
    transport: Transport
    """Replaces the node's sockets for all connections. Addresses can then be any strings."""
    metrics: str | None
    """The address of the unencrypted Prometheus metrics endpoint, "host:port". Default: none."""
    data: str | os.PathLike[str]
    """The data directory, created if it is missing. Default: "ring-data"."""
    memory: bool
    """Keeps the data in memory only. It is lost when the node closes."""
    leave_on_close: Duration | None
    """`close()` first tries for this long to leave the cluster, in addition to its own `timeout`.
    With 0 the member does not leave. Default: 8 for a member in memory, which cannot return, and
    otherwise 0."""
    keys: str | os.PathLike[str]
    """The directory with this node's TLS keys, created by `ring keys`. Encrypts all traffic."""
    secret: Data
    """A secret that all members and clients share, in place of `keys`: 16 to 4,096 bytes."""
    accept_secret: Data | None
    """A second secret that peers may use while the secret is rotated, or empty. Needs `secret`."""
    insecure: bool
    """Admits other machines and users without keys or a secret, and allows a weak secret."""
    hold_requests: bool
    """Until `serve()`, rejects requests that have no handler, so callers try the next member."""
    single_connection: bool
    """With `client`: connects to only one member, which forwards messages to the other members."""
    shards: int
    """Number of shards. Default: 0, which means the cluster's number, or 16 for a new cluster."""
    replication: int
    """Replicas of each shard of a new cluster. Default: 3."""
    max_inflight: int
    """Maximum operations in flight. Further ones raise `RingBusy`. Default: 65,536."""
    limits: Limits
    """Limits by name, such as `{"history_bytes": 16 << 20}`. They override `max_inflight`."""
    timeout: Duration
    """The timeout of calls that do not set their own. Default: 10."""
    open_timeout: Duration
    """The timeout of opening. Default: none for a member, `timeout` for a client."""
    replace_after: Duration
    """Downtime after which a member's replicas move to other members. Default: 300."""
    election_timeout: Duration
    """A follower starts an election after one to two times this long without a message from its
    leader: 0.1 to 5. Members may differ by a factor of at most 2. Default: 0.5."""
    probe_interval: Duration
    """Gossip: interval between probes. Each probe targets one member. Default: 1."""
    probe_timeout: Duration
    """Gossip: time until an unanswered probe causes suspicion. Default: 3/4 `probe_interval`."""
    sync_interval: Duration
    """Gossip: time between two full state exchanges. Default: 30."""
    suspicion_min: int
    """Gossip: the suspicion timeout, in probe intervals. Default: 5."""
    suspicion_max: int
    """Gossip: multiplies the suspicion timeout while a suspicion is unconfirmed. Default: 6."""
    log: Log
    """The destination of log output. Default: `logging.getLogger("libring")`."""
    log_level: int
    """The lowest `logging` level that is logged. Default: the logger's level, or INFO."""


class NodeOptions:
    """A `ring_options_t`, the memory that it points to, and the destination of log output."""

    def __init__(self, given: Options) -> None:
        unknown = set(given) - set(Options.__annotations__)
        if unknown:
            raise TypeError(f"open: there is no option {min(unknown)!r}")
        self.c = ffi.new("ring_options_t *")
        lib.ring_options_init(self.c, ffi.sizeof("ring_options_t"))
        self._given = given
        self._kept: list[Any] = []
        if given.get("client") and not given.get("shared") and "name" not in given:
            given = self._given = {**given, "name": process_name()}
        # With `shared`, the option names the member, and this node is its client.
        self.name = process_name() if given.get("shared") else given.get("name", "one")
        options: Mapping[str, Any] = given
        for name in ("name", "cluster", "listen", "advertise", "metrics", "zone"):
            if options.get(name) is not None or name not in ("metrics", "zone"):
                self._text(name, getattr(self.c, name))
        self._set_flags()
        self._set_data()
        if "secret" in given:
            if not (secret := to_secret(given["secret"], "secret")):
                text = "secret: empty; generate one with `openssl rand -hex 32`"
                raise InvalidArgument(text, code=lib.RING_INVALID)
            self._view(self.c.secret, secret)
        if options.get("accept_secret") is not None:
            self._view(self.c.accept_secret, to_secret(options["accept_secret"], "accept_secret"))
        for name, most in COUNTS.items():
            if name in given:
                least = 0 if name in ("shards", "weight") else 1
                value = to_count(options[name], name, least=least, most=most)
                setattr(self.c, name, value)
        for name in TIMES:
            if name in given:
                nanos = to_nanos(options[name], name)
                setattr(self.c, f"{name}_ns", nanos)
        if (limit := given.get("leave_on_close")) is not None:
            # In C, 0 selects the default, and a negative limit turns leaving off.
            self.c.leave_on_close_ns = to_nanos_or_zero(limit, "leave_on_close") or -1
        members = self._pairs("members")
        self.c.members = self._views([f"{name}={address}" for name, address in members], "members")
        self.c.n_members = len(members)
        join = given.get("join", [])
        addresses = [join] if isinstance(join, str) else list(join)
        self.c.join, self.c.n_join = self._views(addresses, "join"), len(addresses)
        self._set_tags()
        self._set_limits()
        self._log = self._check_log()
        if "transport" in given and not isinstance(options["transport"], Transport):
            kind = type(options["transport"]).__name__
            raise TypeError(f"transport: expected a Transport, not {kind}")

    def _set_flags(self) -> None:
        flags = 0
        for name, flag in FLAGS.items():
            value = self._given.get(name, name == "gossip")
            if not isinstance(value, bool):
                raise TypeError(f"{name}: expected bool, not {type(value).__name__}")
            if value != (name == "gossip"):
                flags |= flag
        if self._given.get("replace_if_damaged") is False:
            flags |= lib.RING_NO_REPLACE_IF_DAMAGED
        self.c.flags = flags | (lib.RING_ZERO_WEIGHT if "weight" in self._given else 0)

    def _set_data(self) -> None:
        if self._given.get("memory") and "data" in self._given:
            raise InvalidArgument(
                "data: a member in memory has no directory", code=lib.RING_INVALID
            )
        is_plain_client = self._given.get("client") and not self._given.get("shared")
        if is_plain_client and "data" in self._given:
            text = "data: a client stores nothing; to use the member of a directory, set `shared`"
            raise InvalidArgument(text, code=lib.RING_INVALID)
        if not self._given.get("memory") and not is_plain_client:
            self._path("data", self.c.data_dir, "ring-data")
        if "keys" in self._given:
            self._path("keys", self.c.keys_dir, "")

    def _path(self, name: str, field: Any, default: str) -> None:
        path = self._given.get(name, default)
        if not isinstance(path, (str, os.PathLike)):
            raise TypeError(f"{name}: expected str or a path, not {type(path).__name__}")
        self._view(field, to_text(os.fspath(path), name, most=4096))

    def _text(self, name: str, field: Any) -> None:
        if name in self._given:
            options: Mapping[str, Any] = self._given
            self._view(field, to_text(options[name], name))

    def _view(self, field: Any, data: Data) -> None:
        view = ffi.from_buffer("uint8_t[]", data)
        self._kept.append(view)
        field.ptr, field.len = view, len(view)

    def _views(self, texts: list[str], name: str) -> Any:
        array = ffi.new("ring_bytes_t[]", len(texts))
        for field, text in zip(array, texts, strict=True):
            self._view(field, to_text(text, name, most=4096))
        self._kept.append(array)
        return array

    def _pairs(self, name: str) -> list[tuple[str, str]]:
        pairs = self._given.get(name, {})
        if not isinstance(pairs, Mapping):
            raise TypeError(f"{name}: expected a dict, not {type(pairs).__name__}")
        for pair in pairs.items():
            for text in pair:
                if not isinstance(text, str):
                    raise TypeError(f"{name}: expected str, not {type(text).__name__}")
        return list(pairs.items())

    def _set_tags(self) -> None:
        tags = self._pairs("tags")
        array = ffi.new("ring_pair_t[]", len(tags))
        for pair, (name, value) in zip(array, tags, strict=True):
            self._view(pair.name, to_view(name, "tags"))
            self._view(pair.value, to_view(value, "tags"))
        self._kept.append(array)
        self.c.tags, self.c.n_tags = array, len(tags)

    def _set_limits(self) -> None:
        limits = to_limits(self._given.get("limits", {}))
        array = ffi.new("ring_limit_t[]", len(limits))
        for limit, (name, value) in zip(array, limits.items(), strict=True):
            self._view(limit.name, name.encode())
            limit.value = value
        self._kept.append(array)
        self.c.limits, self.c.n_limits = array, len(limits)

    def _check_log(self) -> tuple[int, Callable[[int, str], object]]:
        log = self._given.get("log", logging.getLogger("libring"))
        if not callable(log) and not isinstance(log, logging.Logger):
            raise TypeError(f"log: expected a logger or a function, not {type(log).__name__}")
        level = log.getEffectiveLevel() if isinstance(log, logging.Logger) else logging.INFO
        write = log.log if isinstance(log, logging.Logger) else log
        return to_count(self._given.get("log_level", level), "log_level"), write

    def open_transport(self, core: Core) -> None:
        """Connects the node's transport, if it has one. Releases `core` on an error."""
        if "transport" not in self._given:
            return
        core.connections = Connections(self._given["transport"], core)
        try:
            core.connections.open()
        except BaseException:
            core.release()
            raise
        self.c.transport = core.connections.handle

    def open_log(self, loop: AbstractEventLoop) -> LogReader | None:
        """Connects the node's log output. Called just before the node opens."""
        return open_log(loop, self.c, *self._log)


def process_name() -> str:
    process = simulated_process()
    return f"{socket.gethostname()}:{os.getpid()}" if process is None else process.name()


def to_secret(value: Data, name: str) -> bytes:
    """Returns a secret's bytes. The value never appears in an exception or its cause."""
    try:
        return to_bytes(value, name)
    except ValueError:
        raise ValueError(f"{name}: this text cannot be written as UTF-8") from None


FLAGS: Final = {
    "client": lib.RING_CLIENT,
    "shared": lib.RING_SHARED_MEMBER,
    "replace_if_damaged": lib.RING_REPLACE_IF_DAMAGED,
    "memory": lib.RING_MEMORY,
    "insecure": lib.RING_INSECURE,
    "gossip": lib.RING_NO_GOSSIP,
    "hold_requests": lib.RING_HOLD,
    "single_connection": lib.RING_SINGLE_CONNECTION,
}
COUNTS: Final = {
    "expect": 2**16 - 1,
    "weight": 2**16 - 1,
    "shards": 2**32 - 1,
    "replication": 2**32 - 1,
    "max_inflight": 2**32 - 1,
    "suspicion_min": 100,
    "suspicion_max": 100,
}
TIMES: Final = (
    "timeout",
    "open_timeout",
    "replace_after",
    "election_timeout",
    "probe_interval",
    "probe_timeout",
    "sync_interval",
)
