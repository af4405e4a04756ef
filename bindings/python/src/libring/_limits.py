"""Node limits, which are set by name. The library defines their units and ranges."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple, TypedDict

from libring._native.values import Duration, to_count, to_nanos
from libring._ring import ffi, lib


class Limits(TypedDict, total=False):
    """Limits of a node. Sizes are in bytes, times in seconds.

    The manual's page on configuration gives the ranges. `cursors` and the limits listed after it
    apply only to members.
    """

    value_bytes: int
    """Maximum size of a value or record that this node writes. Default: 8 MiB."""
    batch_ops: int
    """Maximum operations in a batch. Default: 4,096."""
    batch_bytes: int
    """Maximum bytes in a batch, a transaction or a commit of records. Default: 12 MiB."""
    calls: int
    """Maximum calls in flight, and maximum leases and claims held. Default: 65,536."""
    calls_bytes: int
    """Maximum bytes of keys and values in calls in flight. Default: 64 MiB."""
    cache_bytes: int
    """Maximum bytes in the read cache; 0 turns it off. Default: 32 MiB."""
    requests: int
    """Maximum requests awaiting a response. Default: 65,536."""
    requests_bytes: int
    """Maximum bytes in requests awaiting a response. Default: 64 MiB."""
    tracks: int
    """Maximum keys whose owner is watched with `track`. Default: 65,536."""
    body_bytes: int
    """Maximum size of a request or response body. Default: 8 MiB."""
    headers_bytes: int
    """Maximum bytes of headers in a request or a response. Default: 64 KiB."""
    streams: int
    """Maximum open stream ends. Default: 1,024."""
    cursor_ttl: Duration
    """Time after which an idle scan is interrupted. Default: 30."""
    cursors: int
    """Maximum open scans. Default: 1,024."""
    reads: int
    """Maximum pending reads, and maximum waiting watches. Default: 65,536."""
    response_bytes: int
    """Maximum bytes of responses queued on a connection. Default: 8 MiB."""
    history_bytes: int
    """Bytes of changes kept in memory for watches, for each shard. Default: 1 MiB."""
    history_time: Duration
    """How long changes are kept for watches. Default: 600."""
    watch_bytes: int
    """Bytes of changes that open watches have yet to fetch, over all shards. Default: 64 MiB."""
    handlers: int
    """Maximum requests handled at once. Default: 16,384."""
    handlers_bytes: int
    """Maximum bytes in requests being handled and in their responses. Default: 64 MiB."""
    clients: int
    """Maximum connected clients. Default: 1,024."""
    members: int
    """Maximum members of the cluster. Default: 255."""
    log_bytes: int
    """Size of the WAL at which it is compacted. Default: 256 MiB."""
    transfer_bytes: int
    """Bytes per second sent to replicas that are being moved. Default: 16 MiB."""


class Allowed(NamedTuple):
    """The allowed range of a limit, and its default. Times are in nanoseconds."""

    is_time: bool
    lowest: int
    highest: int
    default: int


def to_limits(given: Mapping[str, Any]) -> dict[str, int]:
    """Checks limits, and converts their values to the units of C."""
    if not isinstance(given, Mapping):
        raise TypeError(f"limits: expected a dict, not {type(given).__name__}")
    return {name: to_limit(name, value) for name, value in given.items()}


def to_limit(name: str, value: Any) -> int:
    if name not in TABLE:
        raise TypeError(f"limits: there is no limit {name!r}; valid names: {', '.join(TABLE)}")
    field, (is_time, lowest, highest, _) = f"limits.{name}", TABLE[name]
    if not is_time:
        return to_count(value, field, lowest, highest)
    nanos = to_nanos(value, field)
    if not lowest <= nanos <= highest:
        allowed = f"{lowest / 1e9:g} and {highest / 1e9:g} seconds"
        raise ValueError(f"{field}: {value} is not between {allowed}")
    return nanos


def read_table() -> dict[str, Allowed]:
    table: dict[str, Allowed] = {}
    info = ffi.new("ring_limit_info_t *")
    while lib.ring_limit_info(len(table), info) == lib.RING_OK:
        name = ffi.buffer(info.name.ptr, info.name.len)[:].decode()
        is_time = info.unit == lib.RING_UNIT_NS
        table[name] = Allowed(is_time, info.lowest, info.highest, info.default_value)
    return table


TABLE: Final = read_table()
VALUE_BYTES: Final = TABLE["value_bytes"].default
