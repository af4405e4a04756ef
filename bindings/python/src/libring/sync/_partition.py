"""Partitions for programs without an event loop."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

import libring
from libring._backups import Merged, merge_job, partition_job
from libring._mirror import MirrorReads
from libring._native.backups import OnProgress, Path
from libring._native.lookup import cached_get
from libring._native.values import Data, Duration
from libring._partition import Change, Item, Value
from libring._ring import lib
from libring.sync._blocking import now, step, waiting, wrapping

if TYPE_CHECKING:
    from libring.sync import Body, Node, Response


class Scan:
    """An iterator over `Item`s. See `libring.Scan`."""

    def __init__(self, scan: libring.Scan) -> None:
        self._scan = scan

    @property
    def revision(self) -> int | None:
        """The revision of the state that is read; known at the end."""
        return self._scan.revision

    @property
    def staleness(self) -> float | None:
        """For a `local` scan, the staleness bound (see `Local`). Set once an item is read."""
        return self._scan.staleness

    def __iter__(self) -> Scan:
        return self

    def __next__(self) -> Item:
        return step(self._scan, self._scan.__anext__())

    def to_list(self) -> list[Item]:
        """Reads the remaining items."""
        return list(self)

    def close(self) -> None:
        """Ends the scan. Dropping it does the same."""
        self._scan.close()


class Watch:
    """An iterator over `Change`s. See `libring.Watch`."""

    def __init__(self, watch: libring.Watch) -> None:
        self._watch = watch

    @property
    def revision(self) -> int | None:
        """The revision up to which all changes were yielded."""
        return self._watch.revision

    def ready(self) -> int:
        """Waits until the watch is established. Returns the revision that it starts after."""
        return now(self._watch.ready())

    def __iter__(self) -> Watch:
        return self

    def __next__(self) -> Change:
        return step(self._watch, self._watch.__anext__())

    def __enter__(self) -> Watch:
        self.ready()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the watch. Dropping it does the same."""
        self._watch.close()


class Mirror(MirrorReads):
    """A copy of a key range in memory, which any thread may use. See `libring.Mirror`."""

    def __init__(self, mirror: libring.Mirror) -> None:
        super().__init__(mirror._partition, mirror._handle)
        self._inner = mirror

    def __repr__(self) -> str:
        return f"<libring.sync.Mirror of {self._partition.name!r}>"

    refresh = waiting(libring.Mirror.refresh)
    changed = waiting(libring.Mirror.changed)


def load(opening: libring.MirrorOpening) -> Mirror:
    return Mirror(now(opening._load()))


class Partition:
    """A named, replicated map. See `libring.Partition`."""

    def __init__(self, node: Node, name: str, max_bytes: int | None = None) -> None:
        self._node = node
        self._inner = libring.Partition(node._node, node._calls, name, max_bytes)
        self.name = name
        self.max_bytes: Final = max_bytes

    def __repr__(self) -> str:
        return f"<libring.sync.Partition {self.name!r}>"

    def get(self, key: Data, *, timeout: Duration | None = None) -> Value | None:
        """The value of a key, with its revision; None if there is no such key."""
        inner = self._inner
        if timeout is None:  # a coroutine would take longer than a hit in the read cache
            found = cached_get(inner._address, inner._name, key, Value)
            if found is not NotImplemented:
                return found
        return now(inner.get(key, timeout=timeout))

    get_local = waiting(libring.Partition.get_local)
    get_many = waiting(libring.Partition.get_many)
    ttl = waiting(libring.Partition.ttl)
    put = waiting(libring.Partition.put)
    increment = waiting(libring.Partition.increment)
    delete = waiting(libring.Partition.delete)
    delete_range = waiting(libring.Partition.delete_range)
    clear = waiting(libring.Partition.clear)
    compare_and_set = waiting(libring.Partition.compare_and_set)
    expire = waiting(libring.Partition.expire)
    persist = waiting(libring.Partition.persist)
    batch = waiting(libring.Partition.batch)
    info = waiting(libring.Partition.info)
    scan = wrapping(libring.Partition.scan, Scan)
    watch = wrapping(libring.Partition.watch, Watch)
    mirror = wrapping(libring.Partition.mirror, load)

    def restore(
        self,
        file: Path,
        *,
        source: str | None = None,
        replace: bool = False,
        progress: OnProgress = None,
    ) -> int:
        """Writes a backup's keys into this partition, with new revisions. Returns their number."""
        return partition_job(self._node._node.core, self.name, file, source, replace).wait(progress)

    def restore_merging(
        self, file: Path, *, source: str | None = None, progress: OnProgress = None
    ) -> Merged:
        """As `restore`, but writes only absent keys. Those deleted since the backup return."""
        return merge_job(self._node._node.core, self.name, file, source).wait(progress)

    def request(
        self,
        route: str,
        body: Body = None,
        *,
        headers: Mapping[str, Data] | None = None,
        once: bool = False,
        timeout: Duration | None = None,
    ) -> Response:
        """Sends a request to the partition's leader, which has its data locally."""
        to = self.name.encode()
        return self._node._ask(lib.RING_TO_LEADER, 0, to, route, body, headers, once, timeout)
