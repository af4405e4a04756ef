"""The keys of a layer's partition, all of which expire.

| key | value |
|---|---|
| `group/GROUP/CHANNEL` | empty |
| `message/CHANNEL/STAMP` | a message, which its receiver deletes |
| `message/PROCESS!/group/STAMP` | the channels of one process, a newline, and a group's message |
| `message/PROCESS!/left/STAMP` | the key of a membership that another process has ended |

The name of a process-specific channel is `PROCESS!LOCAL`, so one prefix covers all its messages.
"""

from __future__ import annotations

import os
import time
from typing import Final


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


def departures_of(process: str) -> str:
    return f"{messages_of(process)}left/"


def process_of(channel: str) -> str | None:
    """The part of a process-specific name up to and including its `!`."""
    process, is_specific, _ = channel.partition("!")
    return f"{process}!" if is_specific else None


GROUPS: Final = "group/"
MESSAGES: Final = "message/"
