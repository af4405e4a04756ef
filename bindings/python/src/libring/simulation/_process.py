"""One process on a simulated host: its event loops, its threads and its nodes."""

from __future__ import annotations

import gc
import itertools
import signal
import traceback
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from threading import get_ident
from typing import TYPE_CHECKING, Any, Final, NoReturn, TypeVar, cast
from weakref import WeakKeyDictionary

from libring._native.core import Core
from libring._native.exit import opening, unwatch
from libring._native.simulated import SimulatedProcess, processes
from libring._ring import lib
from libring.simulation._clocks import BoundClock
from libring.simulation._loop import HostLoop, ProcessLoop
from libring.simulation._report import format_frames, silence
from libring.simulation._runners import print_uncaptured
from libring.simulation._series import SCENARIO
from libring.simulation._threads import STUCK_AFTER, HostThread, ProcessEnded, current_thread

if TYPE_CHECKING:
    from libring.simulation._run import Run

T = TypeVar("T")


class Process(SimulatedProcess):
    """Times are virtual nanoseconds, and timeouts are seconds."""

    def __init__(self, run: Run, host: str, life: int) -> None:
        self.run = run
        self.host = host
        self.life = life
        self.id = ProcessId(next(run.process_ids))
        self.random = run.random
        self.numbers = itertools.count(1)
        self.cleanup = ExitStack()
        self.has_ended = False
        self.resumes = 0
        """The end of a pause or a stall."""
        self.slept = 0.0
        """The real seconds for which `time.sleep` has blocked the current turn."""
        self.clock = BoundClock(run)
        self.signal_handlers: dict[int, object] = {}
        self.loops: list[ProcessLoop] = []
        self.loop = HostLoop(self)
        self._cores: list[Core] = []
        self._copies: WeakKeyDictionary[Any, Any] = WeakKeyDictionary()

    def threads(self) -> list[HostThread]:
        return [thread for thread in self.run.threads.values() if thread.process is self]

    def exit(self, status: object, report: str) -> None:
        """Ends the process after this turn, or fails the run with `report`."""
        if status or self.host == SCENARIO:
            self.run.fail(report)
        else:
            self.run.fault(lib.RING_FAULT_EXIT, self.host)

    def end(self) -> None:
        """Frees the nodes, and then unwinds the threads. No task runs."""
        self.has_ended = True
        for loop in self.loops:
            self.run.forget_readers(loop)
        cores, self._cores = self._cores, []
        for core in cores:
            opening.discard(core)
            unwatch(core)
            lib.py_node_free(core.node)
            core.release()
        self.signal_handlers = dict.fromkeys(self.signal_handlers, signal.SIG_IGN)
        if threads := self.threads():
            with silence(), acting_as(self):
                for thread in threads:
                    thread.turn()
                if not self.run.has_ended:
                    gc.collect()
        self.cleanup.close()

    def discard(self) -> None:
        """Drops the tasks, after the run. Their `finally` blocks reach nothing."""
        with acting_as(self):
            while self.loops:
                self.loops.pop().discard()
            self._copies.clear()

    def after_real_sleep(self, seconds: float) -> None:
        """Keeps a loop around `time.sleep` from blocking the scheduler silently."""
        if self.run.real_open is not None:
            raise ProcessEnded
        if self.slept < STUCK_AFTER <= self.slept + seconds:
            stack = format_frames(traceback.extract_stack())
            print_uncaptured(f'libring: on host "{self.host}", {BLOCKED_LOOP}\n{stack}')
        self.slept += seconds
        self.clock.after_real_wait(seconds)

    # The package

    def name(self) -> str:
        return f"{chosen_host.get() or self.host}:{self.life + 1}"

    @contextmanager
    def starting(self, core: Core) -> Iterator[None]:
        self._cores = [*(other for other in self._cores if other.queue), core]
        with self.run.entered(chosen_host.get() or self.host):
            yield

    def simulates_threads(self) -> bool:
        return self.run.features.threads or current_thread() is not None

    def own(self, shared: T, create: Callable[[], T]) -> T:
        if shared not in self._copies:
            self._copies[shared] = create()
        return cast(T, self._copies[shared])

    def wait(self, is_ready: Callable[[], object], timeout: float | None = None) -> None:
        if thread := current_thread():
            return thread.wait(is_ready, timeout)
        # The host's loop has blocked the scheduler. Its threads can run, but no time can pass.
        while timeout != 0 and not is_ready():
            if self.has_ended:
                raise ProcessEnded
            self.run.wake_readers()
            due = [thread for thread in self.threads() if thread.next_turn() <= self.run.now]
            if not due:
                self.refuse(BLOCKED_LOOP)
            self.random.choice(due).turn()

    def require_thread(self, problem: str) -> None:
        if current_thread() is None:
            self.refuse(f"{problem}, and {BLOCKED_LOOP}")

    def refuse_real_node(self) -> None:
        if not self.run.is_outside:
            stack = format_frames(traceback.extract_stack())
            self.run.real_open = (self.host, f"{REAL_NODE}\n{stack}")
            raise RuntimeError(REAL_NODE)

    def refuse(self, problem: str) -> NoReturn:
        if not self.has_ended:
            self.run.fail(f"{problem}\n{format_frames(traceback.extract_stack())}")
        raise RuntimeError(problem)


class ProcessId(int):
    """Prints alike in each run of a seed, but is a different key than the ids of other runs."""

    def __eq__(self, other: object) -> bool:
        return self is other if isinstance(other, ProcessId) else int(self) == other

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return int(self)

    def __reduce__(self) -> tuple[type[int], tuple[int]]:
        return int, (int(self),)


def current_process() -> Process | None:
    return cast("Process | None", processes.get(get_ident()))


@contextmanager
def acting_as(process: Process | None) -> Iterator[None]:
    """Assigns the calling thread to a process, or to the real world."""
    thread = get_ident()
    previous = processes.pop(thread, None)
    try:
        if process is not None:
            processes[thread] = process
        yield
    finally:
        processes.pop(thread, None)
        if previous is not None:
            processes[thread] = previous


# The host on which `Sim.on` starts nodes.
chosen_host: Final[ContextVar[str | None]] = ContextVar("chosen_host", default=None)
BLOCKED_LOOP: Final = (
    "this call blocks the host's event loop: pass `threads=True` to `simulate`, and use"
    " `asyncio.to_thread(work)` or `asyncio.to_thread(asyncio.run, main())`"
)
REAL_NODE: Final = (
    "a real thread, such as that of a test client, cannot open a simulated node: pass"
    " `threads=True` to `simulate`, or open a real node in `sim.outside`"
)
