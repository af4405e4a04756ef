"""Threads and waits in a process that gevent or eventlet may have patched.

Green threads share one native thread. A native wait would block them all, and an event loop on one
of them would count as running in all. Their locks and sockets belong to that native thread, so the
application's code must run there. The patch may come after this import, so each use checks for it.
"""

from __future__ import annotations

import select
import sys
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from typing import Any, ClassVar, Final

from libring._native.forks import reset_after_fork
from libring._native.simulated import wait_for_input


class Library(ABC):
    """A library of green threads."""

    @abstractmethod
    def has_patched(self, module: str) -> bool: ...

    @abstractmethod
    def original(self, module: str, name: str) -> Any: ...

    @abstractmethod
    def is_in_hub(self) -> bool:
        """Whether the caller, such as a signal handler, runs on the scheduler's own greenlet."""

    @abstractmethod
    def wait_readable(self, fd: int, timeout: float | None) -> None: ...


class WaitOver(Exception):
    """Ends a wait at its own timeout, as opposed to one of the application."""


class Gevent(Library):
    def has_patched(self, module: str) -> bool:
        is_patched = getattr(sys.modules.get("gevent.monkey"), "is_module_patched", None)
        return bool(is_patched and is_patched(module))

    def original(self, module: str, name: str) -> Any:
        return sys.modules["gevent.monkey"].get_original(module, name)

    def is_in_hub(self) -> bool:
        gevent = sys.modules["gevent"]
        return gevent.getcurrent() is gevent.get_hub()

    def wait_readable(self, fd: int, timeout: float | None) -> None:
        with suppress(WaitOver):
            import_module("gevent.socket").wait_read(fd, timeout, WaitOver)


class Eventlet(Library):
    def has_patched(self, module: str) -> bool:
        is_patched = getattr(sys.modules.get("eventlet.patcher"), "is_monkey_patched", None)
        return bool(is_patched and is_patched("thread" if module == "threading" else module))

    def original(self, module: str, name: str) -> Any:
        return getattr(sys.modules["eventlet.patcher"].original(module), name)

    def is_in_hub(self) -> bool:
        hub = import_module("eventlet.hubs").get_hub()
        return sys.modules["greenlet"].getcurrent() is hub.greenlet

    def wait_readable(self, fd: int, timeout: float | None) -> None:
        trampoline = import_module("eventlet.hubs").trampoline
        with suppress(WaitOver):
            trampoline(fd, read=True, timeout=timeout, timeout_exc=WaitOver)


class Spawner(ABC):
    """Starts the application's green threads on behalf of any native thread."""

    current: ClassVar[Spawner | None] = None

    @abstractmethod
    def spawn(self, work: Callable[[], object]) -> None: ...

    @abstractmethod
    def backlog(self) -> int:
        """The number of threads that have yet to start."""

    @staticmethod
    def forget() -> None:
        Spawner.current = None


class Readable:
    """Waits for a descriptor, and blocks only the calling thread, whether it is green or native."""

    def __init__(self, fd: int) -> None:
        self._fd = fd
        self._poll: select.poll | None = None

    def wait(self, timeout: float | None = None) -> None:
        timeout = None if timeout is None else max(0, min(timeout, WAIT_MAX))
        library = green_library()
        if library and not library.is_in_hub():
            return library.wait_readable(self._fd, timeout)
        if self._poll is None:
            self._poll = library.original("select", "poll")() if library else select.poll()
            self._poll.register(self._fd, POLLIN)
        wait_for_input(self._poll, timeout)


def green_library() -> Library | None:
    """The library that has patched a way to wait, if any."""
    if "greenlet" in sys.modules:
        for library in LIBRARIES:
            if any(map(library.has_patched, ("socket", "threading", "select"))):
                return library
    return None


def has_green_threads() -> bool:
    """Whether a `threading.Thread` is green."""
    return (library := green_library()) is not None and library.has_patched("threading")


def is_application_thread() -> bool:
    """Whether the caller runs on the native thread that has imported this package."""
    return native_thread_id() == IMPORTER


def start_native_thread(
    work: Callable[[], object], name: str = "libring"
) -> threading.Thread | None:
    """Starts a daemon thread that may block. Returns it, unless `threading` is patched."""
    if has_green_threads() and (library := green_library()):
        library.original("_thread", "start_new_thread")(work, ())
        return None
    thread = threading.Thread(target=work, name=name, daemon=True)
    thread.start()
    return thread


def start_thread(work: Callable[[], object]) -> None:
    """Starts a daemon thread for the application's code, which is green if its other ones are."""
    if spawner := Spawner.current:
        spawner.spawn(work)
    else:
        start_native_thread(work)


def defer_log(write: Callable[[], object]) -> bool:
    """Moves the writing of a log line to a green thread, if necessary. Returns whether it has."""
    if (spawner := Spawner.current) is None or is_application_thread():
        return False
    if spawner.backlog() < LOG_BACKLOG_MAX:
        spawner.spawn(write)
    return True


def native_thread_id() -> int:
    """The id of the native thread. Unlike the kernel's id, it stays the same through a fork."""
    library = green_library()
    return int(library.original("_thread", "get_ident")() if library else threading.get_ident())


LIBRARIES: Final = (Gevent(), Eventlet())
IMPORTER: Final = native_thread_id()
# Further log lines are dropped, as they are when the loop does not read them in time.
LOG_BACKLOG_MAX: Final = 10_000
WAIT_MAX: Final = 86_400  # seconds; `poll` takes a C int of milliseconds
# eventlet removes these from `select`.
POLLIN: Final = 1
POLLOUT: Final = 4
POLLNVAL: Final = 32
reset_after_fork(Spawner.forget)
