"""Removes the order by address from sets inside the standard library."""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
from collections.abc import Callable, Collection, Iterable
from contextlib import AbstractContextManager
from typing import Any
from unittest.mock import patch

from libring.simulation._patches import replace
from libring.simulation._process import current_process


def install() -> None:
    hash_by_number(concurrent.futures.Future)
    hash_by_number(threading.Thread)


def hash_by_number(kind: type) -> None:
    """Hashes the instances that hosts create by a sequence number, for their whole lives."""

    def initialize(real: Callable[..., None], this: Any, /, *arguments: Any, **named: Any) -> None:
        if process := current_process():
            vars(this).setdefault("_simulated_hash", next(process.numbers))
        real(this, *arguments, **named)

    replace(kind, "__init__", initialize)
    replace(kind, "__hash__", lambda real, this: vars(this).get("_simulated_hash") or real(this))


def ordered_as_completed() -> AbstractContextManager[object]:
    """Makes `asyncio.as_completed` create its tasks in the order given.

    It passes its argument to `set`. Replacing that name in its module, and not the function, also
    covers a program that has already imported the function.
    """

    def unique(items: Iterable[object] = ()) -> Collection[object]:
        ordered = dict.fromkeys(items).keys()
        needs_tasks = not all(map(asyncio.isfuture, ordered))
        return ordered if needs_tasks and current_process() else set(ordered)

    return patch.object(asyncio.tasks, "set", unique, create=True)
