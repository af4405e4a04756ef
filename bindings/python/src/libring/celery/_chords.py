"""The state of a chord: the results of its header's tasks, and their count.

A task that runs twice counts once. Each task that finds the count complete tries to finish the
chord, under a lock, so a redelivered task finishes it for a worker that died meanwhile.

All attempts to send the callback share the chord's `identity`, so the broker adds it once.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from libring import Conflict, OutOfBounds
from libring.sync import Lock, Node, Partition


class Chord:
    """A chord is open while its counter exists."""

    def __init__(self, node: Node, partition: Partition, prefix: bytes, lifetime: float) -> None:
        self._node = node
        self._partition = partition
        self._prefix = prefix
        self._ttl = max(lifetime, LIFETIME_MIN)
        self._counter = prefix + b"counter"
        self._size = prefix + b"size"
        self._added = prefix + b"added"
        self._header = prefix + b"header"
        self._parts = prefix + b"part/"

    def open(self, header: bytes | None) -> None:
        """`header` describes the results of a header whose shape the parts do not show."""
        if header is not None:
            self._partition.put(self._header, header, ttl=self._ttl)
        self._partition.compare_and_set(self._counter, str(EMPTY), revision=0, ttl=self._ttl)

    def set_size(self, size: int) -> None:
        if self._partition.get(self._counter):  # Celery also calls this for a nested group
            self._partition.put(self._size, str(size), ttl=self._ttl)

    def grow(self) -> None:
        self._partition.increment(self._added, ttl=self._ttl)

    def add_part(self, index: int | None, task_id: str, part: bytes) -> bool:
        """Stores a task's result. Returns whether the chord is open, and has all its parts."""
        key = self._parts + f"{'last' if index is None else f'{index:012}'}/{task_id}".encode()
        name = self._partition.name
        with suppress(Conflict, OutOfBounds), self._node.transaction() as t:
            t.expect(name, key, revision=0)
            t.put(name, key, part, ttl=self._ttl)
            t.increment(name, self._counter, min=EMPTY + 1)
        return self.is_complete()

    def is_complete(self) -> bool:
        counter, size, added = self._partition.get_many([self._counter, self._size, self._added])
        if counter is None or size is None:
            return False
        return int(counter.value) - EMPTY >= int(size.value) + int(added.value if added else 0)

    def identity(self) -> str:
        """Differs from that of an earlier chord with this id, which a frozen signature reuses."""
        size = self._partition.get(self._size)
        return f"{self._prefix.decode()}{size.revision if size else 0}"

    def lock(self) -> Lock:
        return self._node.lock(self._prefix.decode())

    def header(self) -> bytes | None:
        found = self._partition.get(self._header)
        return found.value if found else None

    def parts(self) -> list[bytes]:
        """The results in the order of the header."""
        return [item.value for item in self._partition.scan(prefix=self._parts)]

    def close(self) -> None:
        self._partition.delete(self._counter)
        self._partition.delete_range(prefix=self._prefix)


# The counter of a chord without parts. It is not 0, so that a bound refuses to create a counter.
EMPTY: Final = 1
# In seconds. A chord may run for longer than its results are kept.
LIFETIME_MIN: Final = 30 * 24 * 3600
