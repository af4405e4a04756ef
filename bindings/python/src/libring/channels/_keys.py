"""The keys of a layer's partition, all of which expire, and the encoding of messages.

| key | value |
|---|---|
| `group/GROUP/CHANNEL` | empty |
| `message/CHANNEL/STAMP` | a message, which its receiver deletes |
| `message/PROCESS!/group/STAMP` | the channels of one process, a newline, and a group's message |

The name of a process-specific channel is `PROCESS!LOCAL`, so one prefix covers all its messages.
"""

from __future__ import annotations

import base64
import json
import os
import time
from typing import Any, Final, TypeAlias

Message: TypeAlias = dict[str, Any]


class Stamps:
    """Unique texts that sort by time, and for one process in the order of their creation."""

    def __init__(self) -> None:
        self._last = 0

    def next(self) -> str:
        self._last = max(self._last + 1, time.time_ns())
        return f"{self._last:016x}{os.urandom(8).hex()}"


def members_of(group: str) -> str:
    return f"{GROUPS}{group}/"


def messages_of(channel: str) -> str:
    return f"{MESSAGES}{channel}/"


def group_messages_of(process: str) -> str:
    return f"{messages_of(process)}group/"


def process_of(channel: str) -> str | None:
    """The part of a process-specific name up to and including its `!`."""
    process, is_specific, _ = channel.partition("!")
    return f"{process}!" if is_specific else None


def encode(message: Message) -> bytes:
    """JSON with bytes, which unlike a pickle runs no code of a writer."""
    if not isinstance(message, dict):
        raise TypeError(f"message: expected a dict, not {type(message).__name__}")
    return ENCODER.encode(message).encode(errors="surrogatepass")


def decode(payload: bytes) -> Message:
    message: Message = DECODER.decode(payload.decode(errors="surrogatepass"))
    return message


def from_bytes(value: object) -> Message:
    if not isinstance(value, (bytes, bytearray, memoryview)):
        allowed = "text, bytes, numbers, booleans, None, lists and dicts"
        raise TypeError(f"message: it cannot hold a {type(value).__name__}, only {allowed}")
    return {BYTES: base64.b64encode(value).decode()}


def to_bytes(value: Message) -> Message | bytes:
    return base64.b64decode(value[BYTES]) if len(value) == 1 and BYTES in value else value


GROUPS: Final = "group/"
MESSAGES: Final = "message/"
BYTES: Final = "\0bytes"
ENCODER: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), default=from_bytes)
DECODER: Final = json.JSONDecoder(object_hook=to_bytes)
