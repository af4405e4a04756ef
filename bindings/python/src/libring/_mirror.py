"""Mirrors: copies of a key range in this process's memory."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from itertools import starmap
from typing import Any, Self

from libring._native.lookup import mirror_get
from libring._native.mirrors import Cursor, MirrorHandle, mirror_error
from libring._native.values import Data, Duration, Op, to_bytes, to_count, to_nanos, to_range
from libring._partition import Item, Partition, Value
from libring._ring import lib


class MirrorReads:
    """The calls of a mirror that never wait. Any thread may make them."""

    def __init__(self, partition: Partition, handle: MirrorHandle) -> None:
        self._partition = partition  # keeps the node open
        self._handle = handle

    def get(self, key: Data) -> Value | None:
        """The value of a key, with its revision; None if there is no such key.

        Raises `InvalidArgument` for a key outside the mirrored range.
        """
        found = mirror_get(self._handle.address, key, Value)
        if found is not NotImplemented:
            return found
        fields = self._handle.get(to_bytes(key, "key"))
        return None if fields is None else Value(*fields)

    def scan(
        self,
        *,
        prefix: Data | None = None,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        limit: int | None = None,
    ) -> MirrorScan:
        """Iterates over the mirrored keys within a range, which is given as in `Partition.scan`.

        The iteration sees the state at this call, however long it takes, and delays no change.
        Raises `InvalidArgument` for a range outside the mirrored one. `for item in mirror` scans
        all keys.
        """
        keys = to_range(prefix, start, end)
        most = 0 if limit is None else to_count(limit, "limit", least=1)
        return MirrorScan(self._handle.scan(keys, lib.RING_REVERSE if reverse else 0, most))

    def __iter__(self) -> MirrorScan:
        return self.scan()

    def __contains__(self, key: Data) -> bool:
        """Whether the key exists. Raises `InvalidArgument` outside the mirrored range."""
        return self.get(key) is not None

    def __len__(self) -> int:
        """The number of keys. An empty mirror is falsy, like a `dict`."""
        return self._handle.size()

    @property
    def revision(self) -> int:
        """The revision of the present state: that of its last change, or of its load."""
        return self._handle.revision()

    @property
    def staleness(self) -> float:
        """The mirror has every write that was acknowledged more than this many seconds ago.

        On a healthy cluster it stays below about 5 s, or a third of `max_staleness`, although
        changes arrive within a round trip. It grows during an outage.
        """
        return self._handle.staleness()

    def close(self) -> None:
        """Ends the mirror and releases its memory, as dropping it does. Open scans continue."""
        self._handle.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Mirror(MirrorReads):
    """A copy of a key range in memory, which follows the changes of its partition.

    It is always one committed state of the range: it never shows part of a batch or a transaction,
    and never returns to an earlier state. It lags behind the partition, also behind this program's
    own writes: see `refresh` and `staleness`.

    Reads are not awaited, and a `get` does not release the GIL. Any thread may read or close a
    mirror. It keeps its node from being garbage-collected.

    Beyond `max_staleness`, `get`, `in`, `len` and the start of an iteration raise `MirrorStale`.
    After `MirrorTooLarge` or a `RingClosed` the mirror has ended, and every call raises that error.
    A child of `fork()` gets `RingForked`, while the parent's mirror still works.
    """

    def __init__(self, partition: Partition, handle: MirrorHandle, revision: int) -> None:
        super().__init__(partition, handle)
        # The library's own position could also advance in a call that is being cancelled.
        self._seen = revision

    def __repr__(self) -> str:
        return f"<libring.Mirror of {self._partition.name!r}>"

    async def refresh(self, *, timeout: Duration | None = None) -> None:
        """Waits until the mirror has every write that was acknowledged before this call.

        After a `RingTimeout` the mirror still works.
        """
        await self._perform(Op(lib.RING_OP_MIRROR_REFRESH, timeout=to_nanos(timeout)))

    async def changed(self, after: int | None = None, *, timeout: Duration | None = None) -> int:
        """Waits until `revision` exceeds `after`, and returns it. By default there is no timeout.

        `after` defaults to the last result of a call without it, or at first to the revision of the
        load. A loop that reads the mirror after each call therefore misses no last change. If
        several tasks wait, each should pass its own `after`.
        """
        op = Op(lib.RING_OP_MIRROR_CHANGED, lib.RING_AFTER, to_nanos(timeout))
        op.c.expect = self._seen if after is None else to_count(after, "after")
        revision = await self._perform(op)
        if after is None:
            self._seen = max(self._seen, revision)
        return revision

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    async def _perform(self, op: Op) -> int:
        # If the mirror has ended, this raises the reason, which a refused submission would lack.
        self._handle.revision()
        return await perform(self._partition, self._handle, op)


class MirrorOpening:
    """A mirror that is not loaded yet. Await it, or use it in `async with`, which closes it."""

    def __init__(self, partition: Partition, op: Op) -> None:
        self._partition = partition
        self._op = op
        self._entered: list[Mirror] = []

    def __await__(self) -> Generator[Any, Any, Mirror]:
        return self._load().__await__()

    async def __aenter__(self) -> Mirror:
        mirror = await self._load()
        self._entered.append(mirror)
        return mirror

    async def __aexit__(self, *_: object) -> None:
        self._entered.pop().close()

    async def _load(self) -> Mirror:
        handle = MirrorHandle(self._partition._node.core)
        try:
            revision = await perform(self._partition, handle, self._op)
        except BaseException:
            handle.close()  # the traceback may keep the handle for long
            raise
        return Mirror(self._partition, handle, revision)


class MirrorScan:
    """An iterator over the `Item`s of one state of a mirror, in the order of their keys.

    That state stays in memory until the iterator ends, is closed or is dropped. It works in `with`.
    Only one thread at a time may advance it.
    """

    revision: int
    """The revision of the state that is read."""

    def __init__(self, cursor: Cursor) -> None:
        self.revision = cursor.revision
        self._items: Iterator[Item] = starmap(Item, cursor.items())

    def __iter__(self) -> MirrorScan:
        return self

    def __next__(self) -> Item:
        items = self._items  # keeps the cursor, in case another thread calls `close`
        return next(items)

    def to_list(self) -> list[Item]:
        """Reads the remaining items."""
        return list(self)

    def close(self) -> None:
        """Ends the iteration."""
        self._items = iter(())

    def __enter__(self) -> MirrorScan:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


async def perform(partition: Partition, handle: MirrorHandle, op: Op) -> int:
    """Performs an operation on a mirror, and returns the mirror's revision."""
    op.c.target = handle.id
    status, revision, cause, text, _ = await partition._calls.perform(op)
    if status:
        raise mirror_error(status, cause, text)
    return revision
