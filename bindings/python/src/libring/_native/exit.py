"""Stops each unclosed node when it is garbage-collected, or when the program exits."""

from __future__ import annotations

import atexit
import multiprocessing.util  # noqa: F401  # so that its exit hook runs after this module's
import warnings
import weakref
from collections.abc import Callable
from os import getpid  # the real one, which a simulation does not replace
from typing import Final

from libring._native.core import Core
from libring._native.reports import guarded


def watch(node: object, core: Core, name: str) -> None:
    """Stops `core` when `node` is collected or the process exits, unless `unwatch` comes first."""
    finalizer = weakref.finalize(node, stop, core)
    unclosed[core] = name, getpid(), finalizer.detach
    # Do not finalize at exit: the exit hook of `weakref` is registered at its first use, so it
    # could stop the node before the program's own exit hooks have run.
    finalizer.atexit = False


def unwatch(core: Core) -> None:
    # The finalizer holds `core`, whose event loop may hold the node and so keep both alive.
    if core in unclosed:
        *_, detach = unclosed.pop(core)
        detach()


def stop_abandoned(is_exiting: bool = False) -> None:
    """Stops the nodes that were opening when their event loops were closed."""
    for core in list(opening):
        if is_exiting or core.loop is None or core.loop.is_closed():
            opening.discard(core)
            core.stop()


def stop(core: Core) -> None:
    name, pid, _ = unclosed.pop(core, ("", 0, None))
    # Compare process ids, because a child of fork() garbage-collects the objects of its parent's
    # threads before any fork hook has run.
    if pid == getpid():
        core.stop()
        warnings.warn(f"the node {name!r} was not closed", ResourceWarning, stacklevel=3)


@atexit.register
def stop_all() -> None:
    """Runs after every exit handler that was registered after the import of this package."""
    for core in list(unclosed):
        with guarded("stopping a node"):  # its warning may raise
            stop(core)
    stop_abandoned(is_exiting=True)


opening: Final[set[Core]] = set()
unclosed: Final[dict[Core, tuple[str, int, Callable[[], object]]]] = {}
