"""The event loop of one process on a simulated host.

The loop runs in *turns*. A turn ends when the loop would wait; it then records when its next timer
is due. A crashed process gets no more turns, and its tasks stay referenced until the run ends.
"""

from __future__ import annotations

import asyncio
import math
import threading
import traceback
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, nullcontext, suppress
from contextvars import ContextVar, copy_context
from typing import TYPE_CHECKING, Any, Final, NoReturn, TypeVarTuple
from weakref import WeakSet

from libring._native.core import Core
from libring._native.exit import opening, unwatch
from libring._native.simulated import SimulatedLoop
from libring._ring import ffi
from libring.simulation._series import text_of

if TYPE_CHECKING:
    from libring.simulation._run import Run

Ts = TypeVarTuple("Ts")


class Numbered:
    """Hashes by a sequence number, so that sets of tasks have the same order in each run."""

    number = 0

    def __new__(cls, *_: Any, loop: HostLoop, **__: Any) -> Any:
        this = super().__new__(cls)
        this.number = next(loop.run.numbers)
        return this

    def __hash__(self) -> int:
        return self.number


class Future(Numbered, asyncio.Future[Any]):
    pass


class Task(Numbered, asyncio.Task[Any]):
    pass


class HostLoop(SimulatedLoop):
    """Times are virtual nanoseconds, except in the methods of `asyncio`."""

    def __init__(self, run: Run, host: str, life: int) -> None:
        super().__init__()
        self.run = run
        self.host = host
        self.life = life
        self.random = run.random
        self.due: float = 0
        """When the loop has its next callback."""
        self.resumes = 0
        """The time before which it gets no turn."""
        self._tasks: dict[asyncio.Future[Any], None] = {}
        self._failed: WeakSet[asyncio.Future[Any]] = WeakSet()
        self._cores: list[Core] = []
        self._log_callbacks: list[object] = []
        self._iterations = (0, 0)
        # `BaseEventLoop` reads these two, and calls `_process_events` and `_write_to_self`.
        self._selector = self
        self._clock_resolution = RESOLUTION
        self.set_debug(False)

    # Turns

    def select(self, timeout: float | None) -> list[asyncio.Handle]:
        run = self.run
        ready = [handle for loop, handle in run.readable() if loop is self]
        at, count = self._iterations
        self._iterations = (run.now, count + 1 if at == run.now else 0)
        if not ready and (timeout is None or timeout >= RESOLUTION):
            self.due = math.inf if timeout is None else run.now + round(timeout * 1e6) * 1000
            self.stop()
        elif self._iterations[1] >= ITERATIONS_MAX:
            self.due, self.resumes = 0, max(self.resumes, run.now + 1_000_000)
            self.stop()
        return ready

    def _process_events(self, ready: list[asyncio.Handle]) -> None:
        self._ready.extend(ready)  # type: ignore[attr-defined]

    def _write_to_self(self) -> None:
        self.due = 0

    def end(self) -> None:
        """Frees the nodes of a process that has ended. No code of the application runs."""
        self.stop()
        self.run.forget_readers(self)
        cores, self._cores = self._cores, []
        for core in cores:
            opening.discard(core)
            unwatch(core)
            core.stop()

    def discard(self) -> None:
        """Drops the tasks, after the run. Their `finally` blocks reach nothing."""
        self.end()
        self.close()
        tasks, self._tasks = self._tasks, {}
        for task in tasks:
            task._log_destroy_pending = False  # type: ignore[attr-defined]
            with suppress(Exception, BaseExceptionGroup, SystemExit):
                task.get_coro().close()  # type: ignore[attr-defined]

    # The package

    def process_name(self) -> str:
        return f"{chosen_host.get() or self.host}:{self.life + 1}"

    @contextmanager
    def starting(self, core: Core) -> Iterator[None]:
        self._cores = [*(other for other in self._cores if other.queue), core]
        with self.run.entered(chosen_host.get() or self.host):
            yield

    def log_callback(self, write: Callable[[int, str], object]) -> object:
        def on_line(_: object, level: int, line: Any) -> None:
            if not self.is_closed():
                self.call_soon(write, level, text_of(line), context=context)
                self.due = 0

        context = copy_context()
        self._log_callbacks.append(ffi.callback("void(void *, int32_t, ring_bytes_t)", on_line))
        return self._log_callbacks[-1]

    def refuse(self, problem: str) -> NoReturn:
        self.run.fail(f"{problem}\n{''.join(traceback.format_stack(limit=6)[:-1])}")
        raise RuntimeError(problem)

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
        if threading.get_ident() == self.run.thread:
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

    def _on_done(self, task: asyncio.Future[Any]) -> None:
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
        """Runs the function now, on this thread."""
        future = self.create_future()
        try:
            self.call_soon(settle, future, func(*args))
        except Exception as error:
            future.set_exception(error)
        return future

    def add_reader(self, fd: Any, callback: Callable[[*Ts], object], *args: *Ts) -> None:
        if not str(getattr(callback, "__module__", "")).startswith("libring."):
            self.refuse(f"add_reader(): {REAL_IO}")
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
                self.run.fail("".join(traceback.format_exception(error)))
        elif not self.run.has_ended:
            super().call_exception_handler(context)


def settle(future: asyncio.Future[Any], result: object) -> None:
    if not future.done():
        future.set_result(result)


def number_of(fd: Any) -> int:
    return fd if isinstance(fd, int) else int(fd.fileno())


def refusal(name: str) -> Callable[..., Coroutine[Any, Any, None]]:
    def refuse(loop: HostLoop, *_: object, **__: object) -> NoReturn:
        loop.refuse(f"{name}(): {REAL_IO}")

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
        setattr(HostLoop, method, refusal(method))

# The host on which `Sim.on` starts nodes.
chosen_host: Final[ContextVar[str | None]] = ContextVar("chosen_host", default=None)
# Seconds. Timers that are closer than this are due.
RESOLUTION: Final = 1e-6
# After this many iterations without a wait, a loop lets a millisecond pass.
ITERATIONS_MAX: Final = 1000
