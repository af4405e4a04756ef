"""Runs the handler of a processor or a worker in a task, on a thread, or in a process.

A *run* is one call of the handler.
"""

from __future__ import annotations

import asyncio
import inspect
import multiprocessing
import multiprocessing.util
import os
import pickle
import signal
import socket
import struct
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from multiprocessing.process import BaseProcess
from typing import Any, Final, NamedTuple, Protocol, TypeAlias

from libring._native.core import in_thread
from libring._native.reports import guarded, logger
from libring._native.signals import STOP_SIGNALS, handle_stop_signals
from libring._native.simulated import refuse_if_simulated
from libring._native.values import to_count
from libring._results import collect, complete
from libring._topic.failures import Failed, FailedInProcess, failure_of, trace_of
from libring._topic.records import Batch, to_bodies
from libring._topic.reporters import PoolReporter, Reporter, reporters

BatchHandler: TypeAlias = Callable[[Batch], object]
"""A handler returns None, a body or a list of bodies, or yields bodies. It may be async."""

Handler: TypeAlias = Callable[[Any], object]


class Input(Protocol):
    """The argument of a handler: a batch or a job."""

    _is_cancelled: bool

    @property
    def token(self) -> str: ...


class Runner:
    """Runs a handler in this process. A plain function gets a thread, since it may block."""

    def __init__(self, handler: Handler, has_output: bool, pool: Pool) -> None:
        self._handler = handler
        self._has_output = has_output
        self._pool = pool
        self.is_on_thread = False
        """Whether the handler cannot be interrupted."""

    async def run(self, input: Input) -> list[bytes]:
        try:
            if inspect.iscoroutinefunction(self._handler):
                output: object = self._handler(input)
            else:
                output = await self._on_thread(input)
            output = await complete(output)
        except SystemExit as error:  # SystemExit itself would stop the event loop
            raise RuntimeError("the handler has called exit()") from error
        return to_bodies(output) if self._has_output else []

    async def _on_thread(self, input: Input) -> object:
        """Runs the handler on a new thread. A pool would be exhausted by handlers that hang."""

        def work() -> tuple[object, BaseException | None]:
            current.pool = self._pool
            try:
                return collect(self._handler(input)), None
            except (KeyboardInterrupt, GeneratorExit) as error:  # not meant for the loop's thread
                return None, RuntimeError(f"the handler has raised {error!r}")
            except BaseException as error:
                return None, error
            finally:
                current.pool = None

        self.is_on_thread = True
        call = partial(copy_context().run, work) if self._pool.passes_context else work
        output, error = await in_thread(asyncio.get_running_loop(), call, lambda _: None)
        self.is_on_thread = False
        if error is not None:
            raise error
        if input._is_cancelled and inspect.iscoroutine(output):
            output.close()
        return None if input._is_cancelled else output


class Pool:
    """Supplies a runner for each run."""

    # Whether a handler on a thread gets the context variables of its task.
    passes_context = False

    def __init__(self, handler: Handler, has_output: bool) -> None:
        self._new = partial(Runner, handler, has_output, self)

    async def start(self) -> None:
        """Checks that the handler can be loaded."""

    def grow(self, size: int) -> None:
        """Prepares for this number of concurrent runs."""

    async def take(self) -> Runner | ProcessRunner:
        """Waits for a runner that is ready, so that its startup costs no attempt."""
        return self._new()

    def put_back(self, runner: Runner | ProcessRunner) -> None:
        """Takes a runner back after its run."""

    def close(self) -> None:
        """Frees all runners."""

    def owns_this_thread(self) -> bool:
        return getattr(current, "pool", None) is self


class ProcessPool(Pool):
    """A pool of `ProcessRunner`s, which it restarts in the background."""

    def __init__(self, handler: Handler, has_output: bool, runs_max: int | None) -> None:
        refuse_if_simulated("`processes` are not simulated: leave the option out in this test")
        try:
            self._new_process = partial(ProcessRunner, frame((handler, has_output)), runs_max)
        except (pickle.PicklingError, AttributeError, TypeError) as error:
            text = "handler: with `processes` it must be a module-level function"
            raise TypeError(text) from error
        self._all: list[ProcessRunner] = []
        self._ready: asyncio.Queue[ProcessRunner] = asyncio.Queue()
        self._starts: set[asyncio.Task[None]] = set()

    async def start(self) -> None:
        self._all, self._ready = [first := self._new_process()], asyncio.Queue()
        await first.start()
        self._ready.put_nowait(first)

    def grow(self, size: int) -> None:
        while len(self._all) < size:
            self._all.append(runner := self._new_process())
            self.put_back(runner)

    async def take(self) -> ProcessRunner:
        while not (runner := await self._ready.get()).is_ready:  # it has died while it was idle
            self.put_back(runner)
        return runner

    def put_back(self, runner: Runner | ProcessRunner) -> None:
        assert isinstance(runner, ProcessRunner)
        if runner.is_ready:
            self._ready.put_nowait(runner)
        elif self._all:
            self._starts.add(task := asyncio.create_task(self._restart(runner)))
            task.add_done_callback(self._starts.discard)

    def close(self) -> None:
        for task in self._starts:
            task.cancel()
        while self._all:
            self._all.pop().close()

    async def _restart(self, runner: ProcessRunner) -> None:
        while True:
            try:
                await runner.start()
                return self._ready.put_nowait(runner)
            except (RuntimeError, OSError):
                logger.exception("cannot start a process for a handler")
            await asyncio.sleep(START_PAUSE)


class ProcessRunner:
    """Runs a handler in a process, which is replaced when it dies, hangs or reaches `runs_max`.

    The process leads a process group. Aborting a run kills the whole group. Otherwise, programs
    that the handler started could work on the same records as the next run.
    """

    is_on_thread = False

    def __init__(self, setup: bytes, runs_max: int | None) -> None:
        self._setup = setup
        self._runs_max = runs_max
        self._runs = 0
        self._child: tuple[BaseProcess, socket.socket] | None = None
        self._is_running = False
        self._at_exit: Callable[[], object] | None = None

    @property
    def is_ready(self) -> bool:
        return bool(self._child and self._child[0].is_alive() and self._runs != self._runs_max)

    async def start(self) -> None:
        self.close()
        ours, theirs = socket.socketpair()
        # Use spawn: a forked child would inherit locks held by threads that do not exist in it.
        context = multiprocessing.get_context("spawn")
        process = context.Process(target=serve, args=(theirs,), name="libring", daemon=True)
        with ours, theirs:
            process.start()
            self._child, self._runs = (process, ours.dup()), 0
        # At exit, `multiprocessing` sends SIGTERM and then waits for the process to end, but the
        # process ignores that signal.
        self._at_exit = multiprocessing.util.Finalize(None, self._kill, exitpriority=0)
        self._child[1].setblocking(False)
        if isinstance(problem := await self._ask(self._setup), Raised):
            self.close()
            raise RuntimeError(f"the handler cannot be loaded in its process:\n{problem.trace}")

    async def run(self, input: Input) -> list[bytes]:
        self._runs += 1
        self._is_running = True
        reporter = reporters.get(id(input.token))
        try:
            answer = await self._ask(frame(input), reporter)
            if isinstance(answer, Raised) and answer.ends_process:
                self.close()
        finally:
            self._is_running = False
        if isinstance(answer, Raised):
            raise FailedInProcess(answer.failed, answer.trace)
        if reporter and answer.result is not None:
            reporter.set_result(answer.result)
        return answer.output

    def close(self) -> None:
        if self._child is not None and self._at_exit is not None:
            self._at_exit()  # kills the process, and unregisters itself
            (process, channel), self._child = self._child, None
            process.join(REAP_TIME)
            channel.close()

    def _kill(self) -> None:
        if self._child is not None:
            process = self._child[0]
            if self._is_running and process.pid is not None:
                with suppress(ProcessLookupError, PermissionError):
                    os.killpg(process.pid, signal.SIGKILL)
            process.kill()

    async def _ask(self, message: bytes, reporter: Reporter | None = None) -> Returned | Raised:
        """Sends a message, and passes on the progress that precedes its response."""
        assert self._child is not None
        process, channel = self._child
        try:
            await asyncio.get_running_loop().sock_sendall(channel, message)
            while True:
                [size] = SIZE.unpack(await receive(channel, SIZE.size))
                received: Returned | Raised | bytes = pickle.loads(await receive(channel, size))
                if not isinstance(received, bytes):
                    return received
                if reporter:
                    reporter.set_progress(received)
        except (OSError, EOFError):
            self.close()
            raise RuntimeError(f"the handler's process has ended: {process.exitcode}") from None
        except BaseException:
            self.close()
            raise


class Returned(NamedTuple):
    """The success of a handler in a process, with a processor's output or a job's result."""

    output: list[bytes]
    result: bytes | None = None


class Raised(NamedTuple):
    """An exception of a handler in a process. The exception itself may not be picklable."""

    failed: Failed
    trace: str
    ends_process: bool


def new_pool(
    handler: Handler, has_output: bool, processes: bool, restart_after: int | None
) -> Pool:
    if not callable(handler):
        raise TypeError(f"handler: expected a function, not {type(handler).__name__}")
    if restart_after is not None and to_count(restart_after, "restart_after", 1) and not processes:
        raise TypeError("restart_after: only with `processes`")
    if processes:
        return ProcessPool(handler, has_output, restart_after)
    return Pool(handler, has_output)


async def receive(channel: socket.socket, size: int) -> bytearray:
    data = bytearray(size)
    rest = memoryview(data)
    while rest:
        if not (count := await asyncio.get_running_loop().sock_recv_into(channel, rest)):
            raise EOFError
        rest = rest[count:]
    return data


def frame(message: object) -> bytes:
    data = pickle.dumps(message)
    return SIZE.pack(len(data)) + data


def serve(channel: socket.socket) -> None:
    """The child's main function: receives the handler, then inputs. Sends failures as text."""
    os.setsid()  # in the parent's session, terminal access would suspend this process group
    leave_signals_to_parent()
    running = threading.Event()
    threading.Thread(target=end_with_parent, args=(running,), daemon=True).start()
    channel.setblocking(True)
    channel.set_inheritable(False)
    handler, has_output = None, False

    def send(message: Returned | Raised | bytes) -> None:
        channel.sendall(frame(message))

    with channel, channel.makefile("rb") as messages, asyncio.Runner() as loop:
        while head := messages.read(SIZE.size):
            answer: Returned | Raised = Returned([])
            try:
                message = pickle.loads(messages.read(SIZE.unpack(head)[0]))
                if handler is None:
                    handler, has_output = message
                else:
                    running.set()
                    context = copy_context()
                    with PoolReporter(message.token, send) as reporter:
                        output = context.run(collect, context.run(handler, message))
                        output = loop.run(complete(output), context=context)
                    bodies = to_bodies(output) if has_output else []
                    answer = Returned(bodies, reporter.unstaged_result)
            except BaseException as error:
                failed, trace = failure_of(error), trace_of(error)
                answer = Raised(failed, trace, not isinstance(error, Exception))
            running.clear()
            for stream in (sys.stdout, sys.stderr):  # the process may be killed after its answer
                with guarded("flushing a handler's output"):
                    print(end="", flush=True, file=stream)
            send(answer)


def leave_signals_to_parent() -> None:
    """Ignores a supervisor's stop signals, because the parent process decides when runs end."""
    # Avoid SIG_IGN: programs that the handler starts would inherit it and ignore SIGTERM.
    handle_stop_signals(lambda *_: None)
    for number in STOP_SIGNALS:
        signal.siginterrupt(number, False)


def end_with_parent(running: threading.Event) -> None:
    if parent := multiprocessing.parent_process():
        # Poll the parent's id: the pipe that `join` waits on stays open in the parent's forks.
        while os.getppid() == parent.pid and parent.is_alive():
            parent.join(1)
        if running.is_set():
            os.killpg(0, signal.SIGKILL)
        os._exit(1)


# On the thread of a handler, `pool` is its `Pool`.
current: Final = threading.local()
# Seconds between the attempts to start a process.
START_PAUSE: Final = 2.56
SIZE: Final = struct.Struct("=Q")
# Seconds to wait for a killed process to exit. If it takes longer, `multiprocessing` reaps it
# later.
REAP_TIME: Final = 0.05
