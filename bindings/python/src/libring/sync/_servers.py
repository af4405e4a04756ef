"""Detects that this process serves an application, and which process of a server it is.

A member with a port must run before the first request, but not in a script, a management command,
a test or a master that only forks. No standard hook marks a server's start, so each has a rule:

| server | its start in this process |
|---|---|
| gunicorn | the worker's `run`, which follows the change of user, gevent's patches and the import |
| uWSGI | its hook after the fork |
| uWSGI with `--lazy-apps`, mod_wsgi | the import of the application has returned to the server |
| Celery | the signal `worker_ready` or `beat_init` |
| the others in `LOOPS` | the main thread has entered the server's loop, and has the application |

Limits: under any other server, a member starts at the first call.
"""

from __future__ import annotations

import _thread
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from importlib import import_module
from types import FrameType
from typing import Any, Final

from libring._native.green import has_green_threads, native_thread_id, start_native_thread
from libring._native.reports import guarded
from libring._native.simulated import simulated_process
from libring.sync import _uwsgi


class Server:
    """Runs callbacks once this process serves. A child that a worker forks does not serve."""

    def __init__(self) -> None:
        self._callbacks: list[Callable[[], object]] = []
        self._is_attached = False
        self._serving_pid: int | None = None

    @property
    def is_serving(self) -> bool:
        return self._serving_pid == os.getpid() and not simulated_process()

    def on_start(self, callback: Callable[[], object], *, has_member: bool = False) -> None:
        """The callback must not block, and may run more than once.

        `has_member` means that it is known to start a member. That is worth a thread that waits for
        a server which the program has yet to import.
        """
        if simulated_process():
            return
        if callback not in self._callbacks:
            self._callbacks.append(callback)
        if self.is_serving:
            self._run(callback)
        elif not self._is_attached:
            self._is_attached = self._attach(has_member)

    def start(self, **_: Any) -> None:
        """Marks this process as a server."""
        if self.is_serving or simulated_process():
            return
        self._serving_pid = os.getpid()
        for callback in self._callbacks.copy():
            self._run(callback)

    def attach_to_celery(self) -> None:
        """Only a worker and the scheduler emit these signals."""
        signals = import_module("celery.signals")
        signals.worker_ready.connect(self.start, weak=False)
        signals.beat_init.connect(self.start, weak=False)

    def _run(self, callback: Callable[[], object]) -> None:
        with guarded("starting a member with its server"):
            callback()

    def _attach(self, has_member: bool) -> bool:
        """Returns whether this process may become a server."""
        callers = set(map(module_of, stack_of(sys._getframe())))
        if _uwsgi.is_running() and not _uwsgi.is_worker():
            _uwsgi.on_worker_start(self.start)
        elif _uwsgi.is_running() or hasattr(sys.modules.get("mod_wsgi"), "process_group"):
            *_, outermost = stack_of(sys._getframe())
            thread = native_thread_id()
            self._start_when(lambda: outermost not in stack_of_thread(thread))
        elif "gunicorn.app.base" in callers:
            self._attach_to_gunicorn_worker()
            os.register_at_fork(after_in_child=self._attach_to_gunicorn_worker)  # for --preload
        elif "celery.bin.celery" in callers:
            self.attach_to_celery()
        elif sys.modules.keys() & (SERVERS | FRAMEWORKS if has_member else SERVERS):
            self._start_when(is_in_loop)
        else:
            return False
        return True

    def _attach_to_gunicorn_worker(self) -> None:
        """A reload replaces the hooks of gunicorn's configuration, so this wraps the worker."""
        if self._serving_pid is not None or (worker := find_gunicorn_worker()) is None:
            return
        if worker.booted:  # a request has imported the adapter
            self.start()
            return
        run = worker.run

        def start_and_run() -> None:
            self.start()
            run()

        worker.run = start_and_run

    def _start_when(self, has_started: Callable[[], bool]) -> None:
        def wait() -> None:
            pause = PAUSE_FIRST
            while not has_started():
                time.sleep(pause)
                pause = min(pause * 1.1, PAUSE_MAX)
            self.start()

        if has_green_threads():
            _thread.start_new_thread(wait, ())  # `Thread.start` would run it during the import
        else:
            start_native_thread(wait, "libring-server")


def is_in_loop() -> bool:
    modules = set(map(module_of, stack_of_thread(threading.main_thread().ident or 0)))
    return bool(modules & LOOPS) and not modules & LOADERS


def is_master_before_fork() -> bool:
    """Whether the caller runs in the master of gunicorn or uWSGI, which has no workers yet."""
    if _uwsgi.is_running():
        return _uwsgi.is_master() and not has_workers()
    is_gunicorn = "gunicorn.arbiter" in map(module_of, stack_of(sys._getframe()))
    return is_gunicorn and find_gunicorn_worker() is None and not has_workers()


def has_workers() -> bool:
    """Whether this master has forked. uWSGI has no hook in the master for that."""
    if _uwsgi.is_running():
        return _uwsgi.has_workers()
    return bool(sys.modules["gunicorn.arbiter"].Arbiter.WORKERS)


def find_gunicorn_worker() -> Any:
    """The worker that the caller runs in, from its fork on."""
    for frame in stack_of(sys._getframe()):
        if (module_of(frame), frame.f_code.co_name) == ("gunicorn.arbiter", "spawn_worker"):
            return frame.f_locals.get("worker")
    return None


def stack_of_thread(thread: int) -> Iterator[FrameType]:
    return stack_of(sys._current_frames().get(thread))


def stack_of(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


def module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


# The modules that run a server's loop. A supervisor that only starts workers is in none of them.
LOOPS: Final = frozenset(
    {
        "daphne.server",
        "granian.server.mp",
        "hypercorn.asyncio.run",
        "hypercorn.trio.run",
        "uvicorn.server",
        "waitress.server",
    }
)
# The modules that load an application, also inside a loop.
LOADERS: Final = frozenset({"granian._internal", "hypercorn.utils", "uvicorn.config"})
SERVERS: Final = frozenset(module.partition(".")[0] for module in LOOPS)
FRAMEWORKS: Final = frozenset({"flask", "starlette"})
PAUSE_FIRST: Final = 0.02  # seconds
PAUSE_MAX: Final = 2  # seconds

server: Final = Server()
