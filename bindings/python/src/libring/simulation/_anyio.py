"""Adapts anyio, on which Starlette, FastAPI and httpx are built, if it is installed."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from typing import Any
from unittest.mock import patch

from libring._native.simulated import SimulatedLoop
from libring.simulation._order import hash_by_number
from libring.simulation._patches import wrap
from libring.simulation._process import current_process


@contextmanager
def adapted_anyio() -> Iterator[None]:
    with ExitStack() as stack:
        if backend := find_backend():
            scope = backend.CancelScope
            stack.enter_context(patch.object(scope, "__new__", wrap(scope.__new__, new_scope)))
            # Older versions have one pool for each loop.
            if pool := getattr(backend, "WorkerThreadPool", None):
                stack.enter_context(patch.object(pool, "submit", wrap(pool.submit, submit)))
        yield


@cache
def find_backend() -> Any:
    try:
        return importlib.import_module("anyio._backends._asyncio")
    except ImportError:
        return None


def new_scope(real: Callable[..., object], kind: type, **options: object) -> object:
    """A scope cancels its children in the order of a set."""
    return real(numbered(kind) if current_process() else kind, **options)


@cache
def numbered(kind: type) -> type:
    """A subclass has room for the number, also if the class has slots."""
    subclass = type(kind.__name__, (kind,), {})
    hash_by_number(subclass)
    return subclass


def submit(real: Callable[..., object], pool: object, *arguments: Any, **keywords: Any) -> object:
    if process := current_process():
        pool = process.own(pool, type(pool))
    return real(pool, *arguments, **keywords)


def forget_anyio_loops() -> None:
    """These tables have weak keys, but the values of unfinished tasks refer to their keys."""
    tasks = getattr(find_backend(), "_task_states", {})
    for task in list(tasks):
        if isinstance(task.get_loop(), SimulatedLoop):
            del tasks[task]
    loops = getattr(sys.modules.get("anyio.lowlevel"), "_run_vars", {})
    for loop in list(loops):
        if isinstance(loop, SimulatedLoop):
            del loops[loop]
