"""Gives the tasks that a repeated step sends the same deduplication keys in each attempt.

The transport's own key covers only kombu's attempts at one publication. A step that calls
`apply_async` again, perhaps in another worker, makes a new one. The ids of tasks cannot serve,
because a retry reuses its task's id, and an errback gets a new one in each attempt.
"""

from __future__ import annotations

import hashlib
import itertools
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final

from celery.signals import before_task_publish

from libring.celery._messages import PUBLICATION


@contextmanager
def publishing_once(step: str) -> Iterator[None]:
    """Each block with this `step` must send the same tasks, in the same order."""
    token = NAMES.set(f"{step}/{number}" for number in itertools.count())
    try:
        yield
    finally:
        NAMES.reset(token)


def next_step() -> str | None:
    """Names the next part of the present step, if there is one."""
    return None if (names := NAMES.get()) is None else next(names)


def name_publication(sender: str, properties: dict[str, Any], **_: Any) -> None:
    if (step := next_step()) is not None:
        name = f"{step}/{sender}".encode()
        properties[PUBLICATION] = hashlib.blake2b(name, digest_size=16).hexdigest()


NAMES: Final[ContextVar[Iterator[str] | None]] = ContextVar("publications", default=None)
before_task_publish.connect(name_publication)
