"""What the adapters for frameworks share: this process's nodes, durations, and a retry loop."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator, Mapping
from typing import Any, Final

from libring._errors import error_of
from libring._native.simulated import randomness
from libring._native.values import YEAR_3000
from libring._partition import Ttl
from libring._ring import lib
from libring._transactions import PAUSE_FIRST, PAUSE_MAX
from libring.sync import Node, ProcessNode


def select_node(options: Mapping[str, Any]) -> Node:
    """Returns the option `node`, or the handle for these options of `open`. It opens nothing."""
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
            " cluster that runs elsewhere, or `node`"
        )
    return process_node({**options, "client": True})


def process_node(options: Mapping[str, Any]) -> ProcessNode:
    """Returns one handle for equal options. Django creates its backends once for each thread."""
    plain = {
        name: os.fspath(it) if isinstance(it, os.PathLike) else it for name, it in options.items()
    }
    key = repr(sorted(plain.items()))
    return handles.get(key) or handles.setdefault(key, ProcessNode(**options))


def opened(node: Node) -> Node:
    """Opens a `ProcessNode` if necessary, but does not keep a request waiting for its peers."""
    return node._open_within_timeout() if isinstance(node, ProcessNode) else node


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


def expiry_of(ttl: Ttl, now: float) -> float:
    """The time at which a key expires. The library reports no TTL beyond 584 years."""
    return NEVER if ttl.left is None else now + ttl.left


def to_amount(amount: int | str | bytes) -> int:
    """Accepts numeric text, as Redis does."""
    return int(amount) if isinstance(amount, (str, bytes)) else amount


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


NEVER: Final = YEAR_3000 - 1  # the last expiry
handles: Final[dict[str, ProcessNode]] = {}  # by their options
