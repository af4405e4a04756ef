"""The processes of uWSGI, through the module that it embeds."""

from __future__ import annotations

import os
import sys
import weakref
from collections.abc import Callable


def is_running() -> bool:
    return hasattr(sys.modules.get("uwsgi"), "masterpid")


def is_master() -> bool:
    return bool(sys.modules["uwsgi"].masterpid() == os.getpid())


def is_worker() -> bool:
    return bool(sys.modules["uwsgi"].worker_id() > 0)


def has_workers() -> bool:
    return any(worker["pid"] > 0 for worker in sys.modules["uwsgi"].workers())


def on_worker_start(start: Callable[[], object]) -> None:
    """Calls `start` in each worker that this process forks, but not in a mule or a spooler."""
    uwsgi = sys.modules["uwsgi"]
    earlier = getattr(uwsgi, "post_fork_hook", None)

    def hook() -> None:
        replaced.detach()
        if is_worker():
            start()
        if earlier is not None:
            earlier()

    # There is only one hook, which the application or `uwsgidecorators` may still replace.
    replaced = weakref.finalize(hook, on_worker_start, start)
    replaced.atexit = False
    vars(uwsgi)["post_fork_hook"] = hook
