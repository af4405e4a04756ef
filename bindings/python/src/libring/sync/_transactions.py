"""Transactions for programs without an event loop."""

from __future__ import annotations

import inspect
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any, TypeVar

import libring
from libring import _transactions
from libring._native.values import Data, Duration, Moment
from libring._topic.records import LogId
from libring.sync._blocking import Blocking, now, wrapping
from libring.sync._queues import Queue
from libring.sync._semaphores import Lease

T = TypeVar("T")


class Transaction:
    """An optimistic transaction, for one thread at a time. See `libring.Transaction`."""

    def __init__(self, transaction: libring.Transaction) -> None:
        self._inner = transaction

    def __enter__(self) -> Transaction:
        now(self._inner.__aenter__())
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        now(self._inner.__aexit__(kind, error, trace))

    def get(self, partition: str, key: Data) -> libring.Decodable | Any | None:
        """The value of a key; None if there is no such key."""
        return now(self._inner.get(partition, key))

    def get_many(self, partition: str, keys: Iterable[Data]) -> list[libring.Decodable | None]:
        """As `get`, for up to 4,096 keys of a partition in one call, in the order of `keys`."""
        return now(self._inner.get_many(partition, keys))

    def scan(
        self,
        partition: str,
        *,
        prefix: Data | None = None,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        limit: int | None = None,
    ) -> list[tuple[bytes, bytes]]:
        """The keys of a range with their values, 4,096 at most."""
        scan = self._inner.scan(
            partition, prefix=prefix, start=start, end=end, reverse=reverse, limit=limit
        )
        return now(scan)

    put = wrapping(libring.Transaction.put, lambda _: None)
    increment = wrapping(libring.Transaction.increment, lambda _: None)
    expire = wrapping(libring.Transaction.expire, lambda _: None)
    persist = wrapping(libring.Transaction.persist, lambda _: None)
    expect_held_as = wrapping(libring.Transaction.expect_held_as, lambda _: None)
    append = wrapping(libring.Transaction.append, lambda _: None)

    def delete(self, partition: str, key: Data) -> None:
        """Removes a key."""
        self._inner.delete(partition, key)

    def expect(
        self, partition: str, key: Data, *, revision: int | None = None, value: Data | None = None
    ) -> None:
        """Requires the key to have this `revision` (0: it must not exist) or this `value`."""
        self._inner.expect(partition, key, revision=revision, value=value)

    def release(self, lease: Lease) -> None:
        """Releases a lease as part of the commit, which fails if the lease has ended."""
        if not isinstance(lease, Lease):
            raise TypeError(f"lease: expected a libring.sync.Lease, not {type(lease).__name__}")
        self._inner.release(lease._lease)

    def release_as(self, name: str, holder: Data, token: int) -> None:
        """As `release`, for a lease that was acquired with `Semaphore.acquire_as`."""
        self._inner.release_as(name, holder, token)

    def expect_held(self, lease: Lease) -> None:
        """Requires that a lease is still held at the commit. The holder keeps the lease."""
        if not isinstance(lease, Lease):
            raise TypeError(f"lease: expected a libring.sync.Lease, not {type(lease).__name__}")
        self._inner.expect_held(lease._lease)

    def add(
        self,
        queue: Queue[T],
        data: T,
        *,
        key: Data | None = None,
        priority: int | None = None,
        delay: Duration | None = None,
        at: Moment | None = None,
        headers: Mapping[str, Data] | None = None,
        ref: Data | None = None,
        children: Iterable[T | libring.NewJob[T]] | None = None,
    ) -> None:
        """Adds a job as part of the commit, which returns its id. See `libring.Queue.add`."""
        if not isinstance(queue, Queue):
            raise TypeError(f"queue: expected a libring.sync.Queue, not {type(queue).__name__}")
        self._inner.add(
            queue._inner,
            data,
            key=key,
            priority=priority,
            delay=delay,
            at=at,
            headers=headers,
            ref=ref,
            children=children,
        )

    def ack(self, token: str | libring.Job[Any]) -> None:
        """Completes a job, or acks a claim, with the commit, which fails if the claim has ended."""
        self._inner.ack(token)

    def commit(self) -> list[LogId]:
        """Applies all changes atomically. The transaction ends whether or not this succeeds."""
        return now(self._inner.commit())


def transact(
    node: libring.Node, calls: Blocking, work: Callable[[Transaction], T], timeout: Duration | None
) -> T:
    """Runs a function in a transaction and commits it, all on the caller's thread."""
    _transactions.check_work(work)

    async def run(transaction: libring.Transaction) -> T:
        result = work(lent := Transaction(transaction))
        if inspect.iscoroutine(result):  # never awaited, so an empty transaction would commit
            result.close()
            raise TypeError("work: expected a plain function, not an `async def`")
        _transactions.check_ended(result, lent)
        return result

    async def sleep(seconds: float) -> None:
        time.sleep(seconds)

    return now(_transactions.transact(node, calls, run, timeout, sleep))
