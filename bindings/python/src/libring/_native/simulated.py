"""What the rest of the package knows of `libring.simulation`."""

from __future__ import annotations

import asyncio
import random
from abc import abstractmethod
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Final, NoReturn

if TYPE_CHECKING:
    from libring._native.core import Core


class SimulatedLoop(asyncio.BaseEventLoop):
    """The event loop of a process on a simulated host."""

    random: random.Random

    @abstractmethod
    def process_name(self) -> str:
        """The host's name and a number that stands for the process id."""

    @abstractmethod
    def starting(self, core: Core) -> AbstractContextManager[None]:
        """A context in which a node starts on the current host."""

    @abstractmethod
    def log_callback(self, write: Callable[[int, str], object]) -> object:
        """A value for `ring_options_t.log` that passes each line to `write` on this loop."""

    @abstractmethod
    def refuse(self, problem: str) -> NoReturn:
        """Fails the run, and raises."""


def simulated_loop() -> SimulatedLoop | None:
    """The running event loop, if it is simulated."""
    loop = asyncio._get_running_loop()
    return loop if isinstance(loop, SimulatedLoop) else None


def refuse_if_simulated(problem: str) -> None:
    if loop := simulated_loop():
        loop.refuse(problem)


def randomness() -> random.Random:
    """Numbers that differ between processes, also if those seed `random` identically."""
    loop = simulated_loop()
    return SYSTEM if loop is None else loop.random


SYSTEM: Final = random.SystemRandom()
