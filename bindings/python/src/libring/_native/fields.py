"""Parses the fields of a request or a response, in the layout of `ring.h`."""

from __future__ import annotations

import struct
import sys
import time
from typing import TYPE_CHECKING, Final

from libring._native.streams import End
from libring._ring import lib

if TYPE_CHECKING:
    from libring._native.core import Core


class Fields:
    """Headers, streams and routing fields. Parsing registers the streams for events."""

    __slots__ = ("route", "key", "partition", "headers", "ends", "id", "until", "one_way")

    def __init__(self, core: Core, head: bytes, is_caller: bool) -> None:
        self.route = ""
        self.key: bytes | None = None
        self.partition: str | None = None
        self.headers: dict[str, bytes] = {}
        self.ends: dict[str, End] = {}
        self.id = (0, 0, 0)
        self.until = 0.0
        self.one_way = False
        at, size = 0, len(head)
        while at < size:
            kind, length = PAIR.unpack_from(head, at)
            at += 8
            value = head[at : at + length]
            at += length
            if kind == ROUTE:
                self.route = value.decode()
            elif kind == KEY:
                self.key = value
            elif kind == REQUEST:
                self.id = REQUEST_ID.unpack(value)
            elif kind == TIME_LEFT:
                self.until = time.monotonic() + int.from_bytes(value, sys.byteorder) / 1e9
            elif kind == lib.RING_FIELD_PARTITION:
                self.partition = value.decode()
            elif kind == lib.RING_FIELD_HEADER:
                end = 4 + int.from_bytes(value[:4], sys.byteorder)
                self.headers[value[4:end].decode()] = value[end:]
            elif kind == lib.RING_FIELD_STREAM:
                id, ways = STREAM.unpack_from(value)
                reads, writes = ways & lib.RING_UP, ways & lib.RING_DOWN
                if is_caller:
                    reads, writes = writes, reads
                self.ends[value[12:].decode()] = End(core, id, bool(reads), bool(writes))
            elif kind == lib.RING_FIELD_ONE_WAY:
                self.one_way = True


PAIR: Final = struct.Struct("=II")
STREAM: Final = struct.Struct("=QI")
REQUEST_ID: Final = struct.Struct("=QQQ")
ROUTE: Final = lib.RING_FIELD_ROUTE
KEY: Final = lib.RING_FIELD_KEY
REQUEST: Final = lib.RING_FIELD_REQUEST
TIME_LEFT: Final = lib.RING_FIELD_TIME_LEFT
