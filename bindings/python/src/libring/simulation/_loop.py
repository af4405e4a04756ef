"""The event loops of a simulated process.

A loop runs in *turns*. A turn ends when the loop would wait; it then records when its next timer
is due. A crashed process gets no more turns, and its tasks stay referenced until the run ends.
"""

from __future__ import annotations

import asyncio
import math
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import ProcessPoolExecutor
from contextlib import nullcontext, suppress
from contextvars import copy_context
from typing import TYPE_CHECKING, Any, Final, NoReturn, TypeVarTuple
from weakref import WeakSet

from libring._native.reports import guarded
from libring._native.simulated import SimulatedLoop
from libring._ring import ffi
from libring.simulation._report import format_error, format_task
from libring.simulation._series import text_of
from libring.simulation._threads import SPINS_MAX, ProcessEnded, current_thread

if TYPE_CHECKING:
    from libring.simulation._process import Process

Ts = TypeVarTuple("Ts")


class Numbered:
    """Hashes by a sequence number, so that sets of tasks have the same order in each run."""

    number = 0

    def __new__(cls, *_: Any, loop: ProcessLoop, **__: Any) -> Any:
        this = super().__new__(cls)
        this.number = next(loop.run.numbers)
        return this

    def __hash__(self) -> int:
        return self.number


class Future(Numbered, asyncio.Future[Any]):
    pass


class Task(Numbered, asyncio.Task[Any]):
    pass


class ProcessLoop(SimulatedLoop):
    """Times are virtual nanoseconds, except in the methods of `asyncio`."""

    process: Process

    def __init__(self, process: Process) -> None:
        super().__init__()
        self.process = process
        self.run = process.run
        self.host = process.host
        self.due: float = 0
        """When the loop has its next callback."""
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._failed: WeakSet[asyncio.Task[Any]] = WeakSet()
        self._log_callbacks: list[object] = []
        # `BaseEventLoop` reads these two, and calls `_process_events` and `_write_to_self`.
        self._selector = self
        self._clock_resolution = RESOLUTION
        self.set_debug(False)
        process.loops.append(self)

    def _readable(self) -> list[asyncio.Handle]:
        return [handle for loop, handle in self.run.readable() if loop is self]

    def _process_events(self, ready: list[asyncio.Handle]) -> None:
        self._ready.extend(ready)  # type: ignore[attr-defined]

    def _write_to_self(self) -> None:
        self.due = 0

    def stacks(self) -> list[str]:
        return [format_task(task) for task in list(self._tasks)]

    def discard(self) -> None:
        if self.is_running():  # on an abandoned thread
            return
        self.close()
        tasks, self._tasks = self._tasks, {}
        for task in tasks:
            task._log_destroy_pending = False  # type: ignore[attr-defined]
            with suppress(Exception, BaseExceptionGroup, SystemExit, asyncio.CancelledError):
                if (work := task.get_coro()) is not None:
                    work.close()

    def log_callback(self, write: Callable[[int, str], object]) -> object:
        def on_line(_: object, level: int, line: Any) -> None:
            if not self.is_closed():
                self.call_soon(write, level, text_of(line), context=context)
                self.due = 0

        context = copy_context()
        self._log_callbacks.append(ffi.callback("void(void *, int32_t, ring_bytes_t)", on_line))
        return self._log_callbacks[-1]

    # asyncio

    def time(self) -> float:
        return self.run.now / 1e9

    def call_soon(
        self, callback: Callable[[*Ts], object], *args: *Ts, context: Any = None
    ) -> asyncio.Handle:
        self.due = 0
        return super().call_soon(callback, *args, context=context)

    def call_at(
        self, when: float, callback: Callable[[*Ts], object], *args: *Ts, context: Any = None
    ) -> asyncio.TimerHandle:
        self.due = 0
        return super().call_at(when, callback, *args, context=context)

    def call_soon_threadsafe(
        self, callback: Callable[[*Ts], object], *args: *Ts, context: Any = None
    ) -> Any:
        if threading.get_ident() == self.run.thread or current_thread():
            return self.call_soon(callback, *args, context=context)
        self.run.intruded = self
        return asyncio.Handle(callback, args, self, context)

    def create_future(self) -> asyncio.Future[Any]:
        future: asyncio.Future[Any] = Future(loop=self)
        return future

    def create_task(self, coro: Any, **options: Any) -> asyncio.Task[Any]:
        if self.get_task_factory() is None:
            task: asyncio.Task[Any] = Task(coro, loop=self, **options)
        else:
            task = super().create_task(coro, **options)
        self._tasks[task] = None
        task.add_done_callback(self._on_done)
        return task

    def _on_done(self, task: asyncio.Task[Any]) -> None:
        self._tasks.pop(task, None)
        if task._log_traceback:
            self._failed.add(task)

    def report_failed_tasks(self) -> None:
        """Logs the exceptions that nobody has retrieved, as asyncio does when a program ends."""
        for task in sorted(self._failed, key=hash):
            if task._log_traceback:
                message = f"Task exception was never retrieved, on host {self.host!r}"
                self.call_exception_handler({"message": message, "exception": task.exception()})

    def run_in_executor(
        self, executor: Any, func: Callable[[*Ts], Any], *args: *Ts
    ) -> asyncio.Future[Any]:
        """Runs the function on a simulated thread, or else now, on this thread."""
        if self.process.simulates_threads():
            pool = None if isinstance(executor, ProcessPoolExecutor) else executor
            return super().run_in_executor(pool, func, *args)
        future = self.create_future()
        try:
            self.call_soon(settle, future, func(*args))
        except Exception as error:
            future.set_exception(error)
        return future

    def add_reader(self, fd: Any, callback: Callable[[*Ts], object], *args: *Ts) -> None:
        if not str(getattr(callback, "__module__", "")).startswith("libring."):
            self.process.refuse(f"add_reader(): {REAL_IO}")
        self.run.add_reader(number_of(fd), self, asyncio.Handle(callback, args, self))

    def remove_reader(self, fd: Any) -> bool:
        return self.run.remove_reader(number_of(fd), self)

    def add_signal_handler(self, sig: int, callback: Callable[[*Ts], object], *args: *Ts) -> None:
        """A simulated process gets no signals."""

    def remove_signal_handler(self, sig: int) -> bool:
        return False

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        if isinstance(error := context.get("exception"), AssertionError):
            with self.run.entered(self.host) if not self.run.has_ended else nullcontext():
                self.run.fail(format_error(error))
        elif not (self.run.has_ended or self.run.aborted_by or isinstance(error, ProcessEnded)):
            with guarded("logging"):
                super().call_exception_handler(context)


class HostLoop(ProcessLoop):
    """The loop of a process's `main`. It runs on the scheduler, and stops to end a turn."""

    def __init__(self, process: Process) -> None:
        super().__init__(process)
        self._resumes = 0
        self._iterations = (0, 0)

    def next_turn(self) -> float:
        return max(self.process.resumes, self._resumes, self.due)

    def turn(self) -> None:
        try:
            self.run_forever()
        except SystemExit as error:
            self.process.exit(error.code, format_error(error))

    def select(self, timeout: float | None) -> list[asyncio.Handle]:
        now = self.run.now
        ready = self._readable()
        at, count = self._iterations
        self._iterations = (now, count + 1 if at == now else 0)
        if not ready and (timeout is None or timeout >= RESOLUTION):
            self.due = math.inf if timeout is None else now + round(timeout * 1e6) * 1000
            self.stop()
        elif self._iterations[1] >= SPINS_MAX:
            self.due = 0
            self._resumes = now + 1_000_000
            self.stop()
        return ready


class ThreadLoop(ProcessLoop):
    """A loop that the program has created. It runs in the turns of a thread."""

    def select(self, timeout: float | None) -> list[asyncio.Handle]:
        self.due = 0 if timeout is not None and timeout < RESOLUTION else math.inf
        self.process.wait(lambda: self.due == 0, timeout)
        return self._readable()

    def close(self) -> None:
        super().close()
        self.run.forget_readers(self)
        # A program may create a loop for each request.
        if self in self.process.loops and not self._tasks and not self._failed:
            self.process.loops.remove(self)


def settle(future: asyncio.Future[Any], result: object) -> None:
    if not future.done():
        future.set_result(result)


def number_of(fd: Any) -> int:
    return fd if isinstance(fd, int) else int(fd.fileno())


def refusal(name: str) -> Callable[..., Coroutine[Any, Any, None]]:
    def refuse(loop: ProcessLoop, *_: object, **__: object) -> NoReturn:
        loop.process.refuse(f"{name}(): {REAL_IO}")

    return refuse


REAL_IO: Final = (
    "real sockets and processes are not simulated: replace them with a stub in this test, or use"
    " `sim.outside`"
)
for method in dir(asyncio.AbstractEventLoop):
    if method.startswith(("sock_", "subprocess_", "connect_", "create_unix_")) or method in (
        "create_connection",
        "create_server",
        "create_datagram_endpoint",
        "getaddrinfo",
        "getnameinfo",
        "add_writer",
    ):
        setattr(ProcessLoop, method, refusal(method))

# Seconds. Timers that are closer than this are due.
RESOLUTION: Final = 1e-6
