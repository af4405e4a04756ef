"""Where the results of tasks are kept.

Each result is written to one partition. Waits watch only that one, and 0.8.0 knows no other. Its
clients may run at any format, so no finalization can move the results away.

A shard holds a limited number of keys with a TTL, though. Once the results take half of them, the
*archive* begins: a result stays in that partition only for `RECENT`, which serves the waits, and
for its full time in one of many others. The archive needs format 12, which rules out a rollback.

Counting the results would take too long, so a sample of them leaves a key in a partition of its
own, and that is counted.

Limits: the archive never ends, and 0.8.0 does not read it.
"""

from __future__ import annotations

import time
import weakref
import zlib
from collections.abc import Callable, Sequence
from typing import Final

from libring._adapters import read_many
from libring.sync import Node, Partition


class Store:
    def __init__(self, node: Node) -> None:
        self.node: Final = node
        self.partition: Final = node.partition(PARTITION)
        """It receives every write, and its value of a key precedes that of the archive."""

    def read(self, keys: Sequence[bytes], timeout: float | None = None) -> list[bytes | None]:
        if not keys:
            return []
        *found, has_archive = read_many(self.partition, [*keys, HAS_ARCHIVE], timeout)
        values = {key: it.value for key, it in zip(keys, found, strict=True) if it is not None}
        if has_archive is not None:
            values |= self._read_archive([key for key in keys if key not in values], timeout)
        return [values.get(key) for key in keys]

    def write(
        self, key: bytes, value: bytes, ttl: float | None, is_final: Callable[[bytes], bool]
    ) -> None:
        """Sets a key, unless its present value is final. It may be repeated after any error."""
        if ttl is not None:
            if self._has_archive():  # even for a brief value, which an older one must not outlast
                value = replace(self.node.partition(archive_of(key)), key, value, ttl, is_final)
                ttl = min(ttl, RECENT)
            elif ttl > RECENT and zlib.crc32(key) % SAMPLE_STEP == 0:
                self._count(key, ttl)
        replace(self.partition, key, value, ttl, is_final)

    def delete(self, key: bytes) -> None:
        if self.partition.get(HAS_ARCHIVE) is not None:
            self.node.partition(archive_of(key)).delete(key)
        elif zlib.crc32(key) % SAMPLE_STEP == 0:
            self.node.partition(SAMPLE).delete(key)
        self.partition.delete(key)

    def _read_archive(self, keys: list[bytes], timeout: float | None) -> dict[bytes, bytes]:
        by_partition: dict[str, list[bytes]] = {}
        for key in keys:
            by_partition.setdefault(archive_of(key), []).append(key)
        values: dict[bytes, bytes] = {}
        for name, some in by_partition.items():
            found = read_many(self.node.partition(name), some, timeout)
            values |= {key: it.value for key, it in zip(some, found, strict=True) if it is not None}
        return values

    def _has_archive(self) -> bool:
        """For writes, which may learn of it late: reads find a result in either place."""
        has_archive, expiry = known.get(self.node, (False, 0.0))
        if (now := time.monotonic()) >= expiry:
            has_archive = self.partition.get(HAS_ARCHIVE) is not None
            known[self.node] = has_archive, now + KNOWN_TIME
        return has_archive

    def _count(self, key: bytes, ttl: float) -> None:
        sample = self.node.partition(SAMPLE)
        sample.put(key, b"", ttl=ttl)
        if sample.info().keys * SAMPLE_STEP >= RESULTS_MAX and self.node.format >= ARCHIVE_FORMAT:
            self.partition.put(HAS_ARCHIVE, b"")
            known.pop(self.node, None)


def replace(
    partition: Partition,
    key: bytes,
    value: bytes,
    ttl: float | None,
    is_final: Callable[[bytes], bool],
) -> bytes:
    """Returns the value that the key then has."""
    revision = 0
    while not partition.compare_and_set(key, value, revision=revision, ttl=ttl):
        found = partition.get(key)
        if found and is_final(found.value):
            return found.value
        revision = found.revision if found else 0
    return value


def archive_of(key: bytes) -> str:
    return f"{PARTITION}.{zlib.crc32(key) % ARCHIVE_PARTITIONS}"


PARTITION: Final = "celery-results"
SAMPLE: Final = f"{PARTITION}.sample"
HAS_ARCHIVE: Final = b"has-archive"  # a key of `PARTITION`
ARCHIVE_FORMAT: Final = 12
ARCHIVE_PARTITIONS: Final = 64
RESULTS_MAX: Final = 1 << 23
SAMPLE_STEP: Final = 4096  # the sample has one of this many results
# In seconds.
RECENT: Final = 600
KNOWN_TIME: Final = 60
# Whether a node's cluster has the archive, and when to read that again.
known: Final[weakref.WeakKeyDictionary[Node, tuple[bool, float]]] = weakref.WeakKeyDictionary()
