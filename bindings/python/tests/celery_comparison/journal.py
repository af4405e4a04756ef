"""The file in which all processes of a trial record their events, one on each line."""

from __future__ import annotations

import json
import os
import time
from pathlib import Path
from typing import Any, Literal, NamedTuple, TypeAlias

Kind: TypeAlias = Literal[
    # Of a worker. `value` of "spawned" is its index in the plan, and that of "gone" its exit code.
    "spawned", "ready", "kill", "warm", "cold", "gone",
    # Of a worker, or without one of the broker. `value` is the time at which it has begun.
    "interrupted",
    # Of a publication. `value` of "sending" is its ETA, or 0.
    "sending", "sent", "revoking", "revoked",
    # Of a delivery. "passed" is to the pool. `value` of "received" is its flag `redelivered`.
    "received", "passed", "started", "ended", "discarded",
    # Of the sender. `value` of "backlog" counts the messages that the broker has.
    "began", "finished", "backlog",
]  # fmt: skip


class Event(NamedTuple):
    time: float
    kind: Kind
    worker: str = ""
    task: int = -1
    attempt: int = 0
    """The number of retries before it."""
    delivery: str = ""
    """Identifies one reception of a message by a worker."""
    value: float = 0


class Journal:
    """Each event is one `write` in append mode, so a kill loses or tears none."""

    def __init__(self, folder: Path) -> None:
        self._file = os.open(folder / "journal", os.O_RDWR | os.O_CREAT | os.O_APPEND)
        self._offset = 0

    def record(self, kind: Kind, worker: str = "", **fields: Any) -> None:
        event = Event(time.time(), kind, worker, **fields)
        os.write(self._file, f"{json.dumps(event)}\n".encode())

    def read(self) -> list[Event]:
        """Returns the events that were recorded since the last call."""
        size = os.fstat(self._file).st_size - self._offset
        lines, newline, _ = os.pread(self._file, size, self._offset).rpartition(b"\n")
        self._offset += len(lines + newline)
        return [Event(*json.loads(line)) for line in lines.splitlines()]

    def close(self) -> None:
        os.close(self._file)
