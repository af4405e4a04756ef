"""The stored state of `celery beat`: a partition with the last run of each entry."""

from __future__ import annotations

import json
from collections.abc import Container, Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import datetime
from typing import NamedTuple

from libring.sync import Lease, Node, Transaction


class LastRun(NamedTuple):
    """For an entry that has never run, `at` is the start of its schedule."""

    at: datetime
    total: int
    zone: str
    """The settings for the time zone under which it was written."""

    def encode(self) -> bytes:
        fields = {"at": self.at.isoformat(), "total": self.total, "zone": self.zone}
        return json.dumps(fields).encode()

    @staticmethod
    def decode(value: bytes) -> LastRun | None:
        with suppress(KeyError, TypeError, ValueError):
            fields = json.loads(value)
            at = datetime.fromisoformat(fields["at"])
            return LastRun(at, int(fields["total"]), fields["zone"])
        return None


def register(node: Node, partition_name: str, runs: Mapping[str, LastRun]) -> None:
    """Starts the schedules of the entries that have no key yet. It needs no lease."""
    partition = node.partition(partition_name)
    known = {item.key for item in partition.scan()}
    for entry, run in runs.items():
        if entry.encode() not in known:
            partition.compare_and_set(entry, run.encode(), revision=0)


class LastRuns:
    """The sender's copy of the partition. After a failed commit, read a new one.

    Each commit requires the lease, and the value that this copy has. The lease alone would not do:
    1. A commit times out, and its outcome is unknown.
    2. The sender reads the old value, and commits the occurrence again under the same lease.
    3. The first commit arrives after all.
    """

    def __init__(self, node: Node, partition_name: str, lease: Lease) -> None:
        self.node = node
        self._partition = partition_name
        self._lease = lease
        self._values = {item.key: item.value for item in node.partition(partition_name).scan()}

    def get(self, entry: str) -> LastRun | None:
        """None if the entry has no key, or an unreadable one."""
        value = self._values.get(entry.encode())
        return None if value is None else LastRun.decode(value)

    def commit(self, entry: str, run: LastRun, transaction: Transaction | None = None) -> None:
        """Stores a run, together with the other changes of `transaction`."""
        key, value = entry.encode(), run.encode()
        with self._fenced(key, transaction or self.node.transaction()) as fenced:
            fenced.put(self._partition, key, value)
        self._values[key] = value

    def retain(self, entries: Container[str]) -> None:
        """Deletes the keys of all other entries."""
        for key in list(self._values):
            if key.decode(errors="replace") not in entries:
                with self._fenced(key, self.node.transaction()) as fenced:
                    fenced.delete(self._partition, key)
                del self._values[key]

    @contextmanager
    def _fenced(self, key: bytes, transaction: Transaction) -> Iterator[Transaction]:
        with transaction:
            transaction.expect_held(self._lease)
            if key in self._values:
                transaction.expect(self._partition, key, value=self._values[key])
            else:
                transaction.expect(self._partition, key, revision=0)
            yield transaction
