"""What the adapters for frameworks share: this process's nodes, durations, and a retry loop."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from pathlib import PurePath
from typing import Any, Final

from libring import _errors as errors
from libring._clients import ClientHandle, is_outdated
from libring._errors import error_of
from libring._native.memory import private_bytes
from libring._native.simulated import randomness
from libring._native.values import YEAR_3000, Data
from libring._partition import Compared, Ttl, Value
from libring._ring import lib
from libring._transactions import PAUSE_FIRST, PAUSE_MAX
from libring._url import FORMS, parse_url
from libring.sync import Node, Partition, ProcessNode
from libring.sync._process_node import this_process


def select_node(options: Mapping[str, Any]) -> Node:
    """Returns the option `node`, or the handle for `url` and the options of `open`.

    It opens nothing, except a member with a port, once this process serves.
    """
    options = with_url(options)
    if "node" in options:
        if not isinstance(node := options["node"], Node):
            kind = f"{type(node).__module__}.{type(node).__name__}"
            raise TypeError(f"node: expected a libring.sync.Node or ProcessNode, not {kind}")
        if others := options.keys() - {"node"}:
            raise TypeError(f"{min(others)}: give either `node` or the options of `open`")
        return node
    if options.get("shared") or options.get("memory"):
        return process_node(options)
    if "data" in options or not (options.get("join") or options.get("members")):
        raise ValueError(
            "set `shared` and `data` for a member that the processes share, only `join` for a"
            f" cluster that runs elsewhere, or `node`; as a URL, these are {FORMS}"
        )
    return process_node({**options, "client": True})


def with_url(options: Mapping[str, Any]) -> Mapping[str, Any]:
    """Replaces the option `url` with the options that it sets."""
    if "url" not in options:
        return options
    parsed = parse_url(options["url"])
    if both := parsed.keys() & options.keys():
        raise ValueError(f"{min(both)}: it is set both in the URL and beside it")
    return parsed | {name: it for name, it in options.items() if name != "url"}


def process_node(options: Mapping[str, Any]) -> ProcessNode:
    """Returns one handle for equal options. Django creates its backends once for each thread."""
    key = repr(sorted((name, normalized(name, it)) for name, it in options.items()))
    kind = ClientHandle if options.get("client") and not options.get("shared") else ProcessNode
    if key not in handles:
        handles.setdefault(key, kind(**options))._open_with_server()
    return handles[key]


def normalized(name: str, value: Any) -> Any:
    """One form for the spellings of an option, in a URL or in Python."""
    if name in ("data", "keys") and isinstance(value, (str, os.PathLike)):
        return str(PurePath(value))
    if name == "join" and isinstance(value, (str, list, tuple)):
        return sorted(map(str, [value] if isinstance(value, str) else value))
    if isinstance(value, Mapping):
        return sorted((str(key), normalized("", it)) for key, it in value.items())
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if isinstance(value, float) and value.is_integer():
        return int(value)
    return value.decode(errors="surrogateescape") if isinstance(value, bytes) else value


def opened(node: Node) -> Node:
    """Opens a `ProcessNode` if necessary, but does not keep a request waiting for its peers.

    An adapter's own client gives way to a new one once its cluster is replaced, so do not keep the
    result beyond a failure.
    """
    return node._open_within_timeout() if isinstance(node, ProcessNode) else node


def if_open(node: Node) -> Node | None:
    """As `opened`, but returns None instead of waiting."""
    current = this_process().slot(node).node if isinstance(node, ProcessNode) else node
    return None if current is None or is_outdated(current) else current


def read_many(
    partition: Partition, keys: Sequence[Data], timeout: float | None = None
) -> list[Value | None]:
    """As `get_many`, in as many calls as its limits need."""
    if not keys:
        return []
    if len(keys) <= BATCH_KEYS_MAX:
        try:
            return partition.get_many(keys, timeout=timeout)
        except errors.TooLarge:
            if len(keys) == 1:
                raise
    halves = keys[: len(keys) // 2], keys[len(keys) // 2 :]
    return [found for half in halves for found in read_many(partition, half, timeout)]


def host_for_children(node: Node) -> None:
    """Opens a shared node. The children that this process then forks never host its member."""
    if isinstance(node, ProcessNode) and node._options.get("shared"):
        with suppress(errors.RingTimeout):  # it waits for its peers, and hosts meanwhile
            opened(node)
        node._hosting_pid = os.getpid()


def program_bytes() -> int:
    """The private memory of this process, without what its nodes took when they opened."""
    return private_bytes() - this_process().opening_bytes


def close_clients() -> None:
    for handle in handles.copy().values():
        handle.close()


def to_seconds(duration: float | str | bytes, name: str) -> float:
    """Accepts numeric text, as Redis does. A longer duration than any expiry allows is clamped."""
    try:
        seconds = float(duration) if isinstance(duration, (str, bytes)) else duration
    except ValueError:
        raise ValueError(f"{name}: expected a number of seconds, not {duration!r}") from None
    return float(max(min(seconds, YEAR_3000), -YEAR_3000))


def to_expiry(at: float) -> float:
    """Clamps a time for `expires_at`, since a far date is a framework's way to write "never"."""
    return min(at, NEVER)


def expiry_in(seconds: float) -> dict[str, Any]:
    """The option of a write that lasts for a positive time, whatever the clock of this process.

    Beyond the longest TTL, the error of a clock does not matter.
    """
    return {"ttl": seconds} if seconds <= TTL_MAX else date_in(seconds)


def lifetime_in(partition: Partition, seconds: float | None) -> dict[str, Any]:
    """As `expiry_in`, for any time, which also passes during a stop. None is no expiry."""
    if seconds is None:
        return {}
    if seconds <= 0:
        return {"expires_at": PAST}
    if (format := partition._node.format) < PAUSING_FORMAT:
        partition.ttl("format")  # waits until a node that has just opened knows the format
        format = partition._node.format
    return date_in(seconds) if format == PAUSING_FORMAT else expiry_in(seconds)


def date_in(seconds: float) -> dict[str, Any]:
    return {"expires_at": to_expiry(time.time() + seconds)}


def expiry_of(ttl: Ttl, now: float) -> float:
    """The time at which a key expires. The library reports no TTL beyond 584 years."""
    return NEVER if ttl.left is None else now + ttl.left


def to_amount(amount: int | str | bytes) -> int:
    """Accepts numeric text, as Redis does."""
    return int(amount) if isinstance(amount, (str, bytes)) else amount


def set_lifetime(
    partition: Partition, key: str, seconds: float | None, revision: int | None = None
) -> Compared:
    """Changes only the expiry of a key, if it exists, and has `revision` if that is given.

    Until format 12 is finalized, it rewrites the value.
    """
    if partition._node.format >= EXPIRE_FORMAT:  # a refused call would log a warning
        if seconds is None:
            return partition.persist(key, revision=revision)
        return partition.expire(key, revision=revision, **lifetime_in(partition, seconds))
    try:
        return rewrite(partition, key, None, seconds, revision)
    except errors.TooLarge:  # as in `expire`, a key above the budget does not become evictable
        return rewrite(partition._node.partition(partition.name), key, None, seconds, revision)


def rewrite(
    partition: Partition,
    key: str,
    value: bytes | None,
    seconds: float | None,
    revision: int | None = None,
) -> Compared:
    """Writes a key if it exists, and has `revision` if that is given. None keeps its value."""
    retries = attempts(partition._node, f'a write to "{partition.name}"')
    while True:
        next(retries)
        if (found := partition.get(key)) is None:
            return Compared(False, 0)
        if revision not in (None, found.revision):
            return Compared(False, found.revision)
        data, expiry = found.value if value is None else value, lifetime_in(partition, seconds)
        if written := partition.compare_and_set(key, data, revision=found.revision, **expiry):
            return written


def attempts(node: Node, call: str) -> Iterator[None]:
    """Yields for each attempt of a conditional write. Raises `Conflict` at the node's timeout."""
    deadline, longest = time.monotonic() + node._node.timeout, PAUSE_FIRST
    while True:
        yield
        pause = randomness().uniform(0, longest)
        if time.monotonic() + pause >= deadline:
            cause = "the key kept changing or expiring until the timeout; try again later"
            raise error_of(lib.RING_CONFLICT, f"{call}: {cause}")
        time.sleep(pause)
        longest = min(PAUSE_MAX, longest * 2)


BATCH_KEYS_MAX: Final = 4096
# The errors of an outage or an overload, after which a call may succeed.
TRANSIENT: Final = (
    errors.DiskFull,
    errors.Interrupted,
    errors.Locked,
    errors.OutcomeUnknown,
    errors.RingBusy,
    errors.RingTimeout,
)
NEVER: Final = YEAR_3000 - 1  # the last expiry
PAST: Final = 0  # as `expires_at`
TTL_MAX: Final = 10 * 365 * 24 * 3600  # seconds; also the longest delay
# The oldest format of a running cluster. Its TTLs stand still while their shard has no leader.
PAUSING_FORMAT: Final = 9
EXPIRE_FORMAT: Final = 12  # the first with `expire` and `persist`
handles: Final[dict[str, ProcessNode]] = {}  # by their options
