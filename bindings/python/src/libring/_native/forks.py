"""Resets the package's state in a child of fork().

A program that forks from C, such as uWSGI, does not run the hooks of `os.register_at_fork`. So the
compiled module counts forks, and code calls `notice_fork` before it uses the state of a process.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from typing import Final

from libring._ring import lib


def reset_after_fork(reset: Callable[[], object]) -> None:
    """Registers a function that runs once in each child, on any thread. It must not block."""
    resets.append(reset)


def notice_fork() -> None:
    """Runs the resets, if this is a child in which they have not run."""
    global noticed
    if noticed == (count := forks[0]):
        return
    # Each generation has its own lock, since a thread of the parent may have held an earlier one.
    with locks.setdefault(count, threading.RLock()):
        if noticed != count:
            for reset in resets:
                reset()
            noticed = count


forks: Final = lib.py_forks()
"""`forks[0]` is the number of forks since the compiled module was loaded."""
noticed: int = forks[0]
resets: Final[list[Callable[[], object]]] = []
locks: Final[dict[int, threading.RLock]] = {}
os.register_at_fork(after_in_child=notice_fork)
