"""Replaces the ways to start and to block a thread. Outside of hosts they act as the real ones.

`Condition`, `Event`, `Semaphore`, `Barrier`, `Queue` and `Future` are built on these locks.
"""

from __future__ import annotations

import _thread
import asyncio
import queue
import threading
import time
from collections.abc import Callable
from operator import attrgetter
from typing import Any, Final, TypeVar

from libring._native.simulated import real_threads
from libring.simulation._loop import ThreadLoop
from libring.simulation._patches import Builtin, replace
from libring.simulation._process import Process, acting_as, current_process
from libring.simulation._threads import HostThread, ProcessEnded, current_thread, never

T = TypeVar("T")


def install() -> None:
    """Runs when the package is imported, so that the global locks of later modules are covered."""
    clock = Builtin(time.monotonic, monotonic)
    vars(threading).update(Lock=Lock, _allocate_lock=Lock, _CRLock=RLock, _time=clock)
    vars(queue).update(SimpleQueue=SimpleQueue, time=clock)
    vars(time).update(sleep=Builtin(time.sleep, sleep))
    replace(threading.Thread, "start", start)
    replace(threading.Thread, "join", join)
    replace(asyncio.events, "new_event_loop", new_event_loop)
    asyncio.new_event_loop = asyncio.events.new_event_loop


class Substitute(type):
    """The type of a class whose instances include those of the class that it replaces."""

    def __instancecheck__(cls, instance: object) -> bool:
        return isinstance(instance, REPLACED.get(cls, ())) or super().__instancecheck__(instance)


class Forwarded(property):
    """A method that its getter selects.

    `with lock` thus calls the real lock directly. In a wrapper, a `KeyboardInterrupt` could arrive
    outside of the block while the lock is held.
    """

    def __call__(self, instance: object, *arguments: object) -> Any:
        return self.__get__(instance)(*arguments)


class BaseLock(metaclass=Substitute):
    def __init__(self, real: Any) -> None:
        self._real = real
        self._waiters = 0

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        process = waiting_process()
        if process is None or not blocking or (timeout <= 0 and timeout != -1):
            is_acquired = bool(self._real.acquire(blocking, timeout))
            if not is_acquired and timeout > 0 and (process := current_process()):
                process.clock.after_real_wait(timeout)
            return is_acquired
        # A thread competes with earlier waiters, which could otherwise starve.
        must_compete = self._waiters and not process.has_ended
        if not self._is_reentry() and (must_compete or not self._is_free()):
            self._waiters += 1
            try:
                process.wait(self._is_free, None if timeout == -1 else timeout)
            finally:
                self._waiters -= 1
        return bool(self._real.acquire(timeout == -1))

    def _is_free(self) -> bool:
        return not self._real.locked()

    def _is_reentry(self) -> bool:
        return False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._real, name)

    __enter__ = Forwarded(lambda self: self.acquire if waiting_process() else self._real.acquire)
    __exit__ = Forwarded(attrgetter("_real.__exit__"))
    __repr__ = Forwarded(attrgetter("_real.__repr__"))
    __reduce_ex__ = Forwarded(attrgetter("_real.__reduce_ex__"))
    __class__ = property(attrgetter("_real.__class__"))
    release = Forwarded(attrgetter("_real.release"))


class Lock(BaseLock):
    def __init__(self) -> None:
        super().__init__(_thread.allocate_lock())

    locked = Forwarded(attrgetter("_real.locked"))


class RLock(BaseLock):
    def __init__(self, *arguments: object, **keywords: object) -> None:
        super().__init__(_thread.RLock(*arguments, **keywords))

    def _is_free(self) -> bool:
        if self._is_reentry() or not self._real.acquire(False):
            return False
        self._real.release()
        return True

    def _is_reentry(self) -> bool:
        return bool(self._real._is_owned())

    def _acquire_restore(self, state: object) -> None:
        """`Condition.wait` takes the lock again with this method."""
        if (process := waiting_process()) and not self._is_free():
            process.wait(self._is_free)
        self._real._acquire_restore(state)


class SimpleQueue(queue.SimpleQueue[T], metaclass=Substitute):
    def get(self, block: bool = True, timeout: float | None = None) -> T:
        if thread := current_thread():
            thread.check_process()  # a pool's worker catches everything, and takes its next item
        if block and self.empty() and (timeout or 0) >= 0 and (process := waiting_process()):
            process.wait(self.qsize, timeout)
            block = False
        try:
            return super().get(block, timeout)
        except queue.Empty:
            if block and timeout and (process := current_process()):
                process.clock.after_real_wait(timeout)
            raise

    def get_nowait(self) -> T:
        return SimpleQueue.get(self, False)


def waiting_process() -> Process | None:
    """The caller's process, unless all threads that it could wait for are real."""
    process = current_process()
    return process if process and (process.run.threads or process.simulates_threads()) else None


def monotonic(real: Callable[[], float]) -> float:
    """The clock of the timeouts in `threading` and `queue`."""
    thread = current_thread()
    return real() if thread is None else thread.process.run.now / 1e9


def sleep(real: Callable[[float], None], seconds: float) -> None:
    if (thread := current_thread()) and seconds >= 0:
        thread.wait(never, seconds)
    else:
        real(seconds)
        if process := current_process():
            process.after_real_sleep(seconds)


def start(real: Callable[[threading.Thread], None], thread: threading.Thread) -> None:
    process = current_process()
    if real_threads and (owner := real_threads.get(threading.current_thread())):
        real_threads[thread] = owner
    if process is None or thread.ident is not None:
        return real(thread)
    is_simulated = process.simulates_threads() or type(thread).__module__.startswith("anyio.")
    if is_simulated and process.has_ended:
        raise ProcessEnded
    simulated = HostThread(process, thread) if is_simulated else None
    if simulated is None:
        real_threads[thread] = process
    # `start` waits for the new thread. That must not end the turn, since callers hold real locks.
    with acting_as(None):
        real(thread)
    if simulated is None:
        process.run.has_real_threads = True
    else:
        process.run.threads[thread] = simulated


def join(real: Callable[..., None], thread: threading.Thread, timeout: float | None = None) -> None:
    process = current_process()
    if process and thread in process.run.threads and thread is not threading.current_thread():
        process.wait(lambda: thread not in process.run.threads, timeout)
    else:
        real(thread, timeout)


def new_event_loop(real: Callable[[], asyncio.AbstractEventLoop]) -> asyncio.AbstractEventLoop:
    process = current_process()
    return ThreadLoop(process) if process and process.simulates_threads() else real()


REPLACED: Final[dict[type, type]] = {
    Lock: _thread.LockType,
    RLock: _thread.RLock,
    SimpleQueue: queue.SimpleQueue,
}
