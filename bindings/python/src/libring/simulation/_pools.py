"""Gives each process its own copy of a `ThreadPoolExecutor`, which may be a global variable."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

from libring.simulation._patches import replace
from libring.simulation._process import current_process


def install() -> None:
    replace(ThreadPoolExecutor, "__init__", initialize)
    replace(ThreadPoolExecutor, "submit", call_own_copy)
    replace(ThreadPoolExecutor, "shutdown", call_own_copy)


def initialize(
    real: Callable[..., None],
    pool: ThreadPoolExecutor,
    max_workers: int | None = None,
    *arguments: Any,
    **keywords: Any,
) -> None:
    real(pool, max_workers, *arguments, **keywords)
    vars(pool)["_simulated_size"] = max_workers or DEFAULT_SIZE


def call_own_copy(
    real: Callable[..., object], pool: ThreadPoolExecutor, /, *arguments: Any, **keywords: Any
) -> object:
    process = current_process()
    if process is None or not process.simulates_threads():
        return real(pool, *arguments, **keywords)
    return real(process.own(pool, lambda: copy_of(pool)), *arguments, **keywords)


def copy_of(pool: ThreadPoolExecutor) -> ThreadPoolExecutor:
    copy = ThreadPoolExecutor(vars(pool).get("_simulated_size", pool._max_workers))
    vars(copy).update((name, value) for name, value in vars(pool).items() if name in SETTINGS)
    return copy


# The real default depends on the number of CPUs. This is its maximum.
DEFAULT_SIZE: Final = 32
# Since Python 3.14, the initializer is part of `_create_worker_context`.
SETTINGS: Final = frozenset(
    ["_thread_name_prefix", "_initializer", "_initargs", "_create_worker_context", "_shutdown"]
)
