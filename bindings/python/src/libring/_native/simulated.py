"""What the rest of the package knows of `libring.simulation`."""

from __future__ import annotations

import asyncio
import random
import select
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from threading import Thread, current_thread, get_ident
from typing import TYPE_CHECKING, Final, NoReturn, TypeVar
from weakref import WeakKeyDictionary

from libring._native.forks import reset_after_fork

if TYPE_CHECKING:
    from libring._native.core import Core

T = TypeVar("T")


class SimulatedProcess(ABC):
    """A process on a simulated host."""

    host: str
    random: random.Random
    cleanup: ExitStack
    """Closed when the process has ended."""

    @abstractmethod
    def name(self) -> str:
        """The host's name and a number that stands for the process id."""

    @abstractmethod
    def starting(self, core: Core) -> AbstractContextManager[None]:
        """A context in which a node starts on the current host."""

    @abstractmethod
    def simulates_threads(self) -> bool:
        """Whether a thread that the caller starts is simulated."""

    @abstractmethod
    def own(self, shared: T, create: Callable[[], T]) -> T:
        """This process's copy of a global object."""

    @abstractmethod
    def wait(self, is_ready: Callable[[], object], timeout: float | None = None) -> None:
        """Blocks the caller. `is_ready` is polled on any thread, and must have no effect."""

    @abstractmethod
    def require_thread(self, problem: str) -> None:
        """Refuses a caller that runs on the host's own event loop."""

    @abstractmethod
    def refuse_real_node(self) -> None:
        """Fails the run from one of the process's real threads, except during `Sim.outside`."""

    @abstractmethod
    def refuse(self, problem: str) -> NoReturn:
        """Fails the run, and raises."""


class SimulatedLoop(asyncio.BaseEventLoop):
    """An event loop of a simulated process."""

    process: SimulatedProcess

    @abstractmethod
    def log_callback(self, write: Callable[[int, str], object]) -> object:
        """A value for `ring_options_t.log` that passes each line to `write` on this loop."""


def simulated_process() -> SimulatedProcess | None:
    """The caller's process, if it is simulated."""
    return processes.get(get_ident())


def refuse_if_simulated(problem: str) -> None:
    if process := simulated_process():
        process.refuse(problem)


def refuse_on_real_thread() -> None:
    """Keeps a host's real threads from opening a node, which would use the real network."""
    if real_threads and (process := real_threads.get(current_thread())):
        process.refuse_real_node()


def wait_for_input(poll: select.poll, timeout: float | None = None) -> None:
    if process := simulated_process():
        process.wait(lambda: poll.poll(0), timeout)
    else:
        poll.poll(None if timeout is None else timeout * 1000)


def randomness() -> random.Random:
    """Numbers that differ between processes, also if those seed `random` identically."""
    process = simulated_process()
    return SYSTEM if process is None else process.random


# By thread id. A `threading.local` would be empty for the destructors of a thread that exits.
processes: Final[dict[int, SimulatedProcess]] = {}
reset_after_fork(processes.clear)
# The real threads that hosts have started in the current run, directly or through other threads.
real_threads: Final[WeakKeyDictionary[Thread, SimulatedProcess]] = WeakKeyDictionary()
reset_after_fork(real_threads.clear)

SYSTEM: Final = random.SystemRandom()
