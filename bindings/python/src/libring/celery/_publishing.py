"""Lets a caller of `apply_async` make the publication a part of its own transaction.

The transaction is in a context variable, not in the channel: a task's class may choose another
producer, and kombu replaces the channel after an error.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from libring.sync import Node, Transaction


@contextmanager
def publishing_in(node: Node, transaction: Transaction) -> Iterator[None]:
    """What this thread publishes through `node` meanwhile is sent only if `transaction` commits."""
    token = CURRENT.set((node, transaction))
    try:
        yield
    finally:
        CURRENT.reset(token)


def current_transaction(node: Node) -> Transaction | None:
    """The transaction that must get the jobs and broadcasts of a publication through `node`."""
    current = CURRENT.get()
    return current[1] if current is not None and current[0] is node else None


CURRENT: Final[ContextVar[tuple[Node, Transaction] | None]] = ContextVar("publishing", default=None)
