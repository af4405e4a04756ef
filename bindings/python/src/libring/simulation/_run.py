"""One run: gives turns to the hosts' event loops, and lets the library advance virtual time."""

from __future__ import annotations

import asyncio
import contextvars
import gc
import inspect
import itertools
import random
import select
import sys
import threading
import traceback
import warnings
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final, TypeAlias
from unittest.mock import patch

from libring._ring import ffi, lib
from libring.simulation._clocks import virtual_clocks
from libring.simulation._loop import HostLoop
from libring.simulation._series import Series, text_of, view

Main: TypeAlias = Callable[[], Awaitable[object]]


class Run:
    """Times are virtual nanoseconds."""

    def __init__(self, series: Series, seed: int) -> None:
        self.seed = seed
        self.now = 0
        self.thread = threading.get_ident()
        self.random = random.Random(lib.ring_sim_random(series.handle))
        self.numbers = itertools.count(1)
        self.has_ended = False
        self.intruded: HostLoop | None = None
        """A loop that another thread has called."""
        self.outside_work: list[tuple[Main, asyncio.Future[Any]]] = []
        self._series = series
        self._context = contextvars.copy_context()
        self._host = SCENARIO
        self._is_over = False
        self._skip: BaseException | None = None
        self._mains: dict[str, Main] = {}
        self._running: dict[str, HostLoop] = {}
        self._loops: list[HostLoop] = []
        self._poll = select.poll()
        self._readers: dict[int, tuple[int, HostLoop, asyncio.Handle]] = {}
        self._change = ffi.new("ring_host_t *")

    def perform(self, scenario: Callable[[Run], Awaitable[object]]) -> None:
        """Runs until the scenario ends or the run fails."""
        random.seed(self.random.random())
        try:
            with virtual_clocks(self), warnings.catch_warnings():
                warnings.filterwarnings("ignore", "the node .* was not closed")
                self._start(SCENARIO, 0, lambda: scenario(self))
                self._take_turns()
                for loop in self._loops:
                    loop.report_failed_tasks()
        finally:
            self._end()
        if self._skip is not None:
            raise self._skip

    # The scenario's calls

    def call(self, function: Callable[..., int], *arguments: object) -> int:
        if self.has_ended:
            raise RuntimeError("the run of this `sim` has ended")
        return self._series.call(function, *arguments)

    def add_host(self, name: str, main: Main) -> None:
        self.call(lib.ring_sim_host, view(name))
        self._mains[name] = main
        self._interrupt()

    def fault(self, kind: int, host: str = "", others: str = "", nanos: int = 0) -> None:
        fields = [ffi.sizeof("ring_fault_t"), kind, view(host), view(others), nanos]
        self.call(lib.ring_sim_fault, ffi.new("ring_fault_t *", fields))
        self._interrupt()

    def fail(self, text: str) -> None:
        if not self.has_ended:
            self.call(lib.ring_sim_fail, view(text))
            self._is_over = True
            self._interrupt()

    @contextmanager
    def entered(self, host: str) -> Iterator[None]:
        """Makes a host the current one. The empty name stands for the real world."""
        previous = self._host
        self._enter(host)
        try:
            yield
        finally:
            self._enter(previous)

    @property
    def is_inside(self) -> bool:
        """Whether the calling code runs on a simulated host."""
        return bool(self._host) and threading.get_ident() == self.thread

    def wall_clock(self) -> int:
        """The current host's wall clock."""
        return lib.ring_sim_wall_ms(self._series.handle) * 1_000_000

    # Descriptors

    def add_reader(self, fd: int, loop: HostLoop, handle: asyncio.Handle) -> None:
        self.remove_reader(fd, loop)
        self._readers[fd] = next(self.numbers), loop, handle
        self._poll.register(fd, select.POLLIN)

    def remove_reader(self, fd: int, loop: HostLoop) -> bool:
        if fd not in self._readers or self._readers[fd][1] is not loop:
            return False
        self._readers.pop(fd)[2].cancel()
        self._poll.unregister(fd)
        return True

    def forget_readers(self, loop: HostLoop) -> None:
        for fd in list(self._readers):
            self.remove_reader(fd, loop)

    def readable(self) -> list[tuple[HostLoop, asyncio.Handle]]:
        """The readers that have input, in the order of their registration."""
        return [found[1:] for found in sorted(self._readers[fd] for fd, _ in self._poll.poll(0))]

    # Turns

    def _take_turns(self) -> None:
        next_collection = COLLECT_EVERY
        while not self._is_over:
            self._update_hosts()
            for loop, _ in self.readable():
                loop.due = 0
            turns = {loop: max(loop.due, loop.resumes) for loop in self._running.values()}
            due = [loop for loop, at in turns.items() if at <= self.now]
            if self.intruded is not None:
                self._enter(self.intruded.host)
                self.fail(OTHER_THREAD)
            elif due:
                self._turn(self.random.choice(due))
            elif self.outside_work:
                self._work_outside(*self.outside_work.pop(0))
            elif self.now >= next_collection:
                next_collection = self.now + COLLECT_EVERY
                gc.collect()
            else:
                now = lib.ring_sim_run(self._series.handle, int(min(*turns.values(), FOREVER)))
                self._is_over, self.now = now < 0, max(now, self.now)

    def _turn(self, loop: HostLoop) -> None:
        self._enter(loop.host)
        try:
            loop.run_forever()
        except SystemExit as error:
            if error.code or loop.host == SCENARIO:
                self.fail(traceback.format_exc())
            else:
                self.fault(lib.RING_FAULT_EXIT, loop.host)

    def _enter(self, host: str) -> None:
        self.call(lib.ring_sim_enter, view(host))
        self._host = host

    def _interrupt(self) -> None:
        """Ends the turn in progress, so that a change to the hosts takes effect."""
        if isinstance(loop := asyncio._get_running_loop(), HostLoop):
            loop.due = 0
            loop.stop()

    def _update_hosts(self) -> None:
        change = self._change
        while lib.ring_sim_changed(self._series.handle, change) == lib.RING_OK:
            name = text_of(change.name)
            if name in self._running and self._running[name].life != change.life:
                self._running.pop(name).end()
            if change.is_running:
                loop = self._running.get(name) or self._start(name, change.life, self._mains[name])
                loop.resumes = change.resumes_ns

    def _start(self, name: str, life: int, main: Main) -> HostLoop:
        loop = self._running[name] = HostLoop(self, name, life)
        self._loops.append(loop)
        loop.create_task(self._run_main(name, main), name=name, context=self._context.copy())
        return loop

    async def _run_main(self, name: str, main: Main) -> None:
        try:
            if not inspect.isawaitable(work := main()):
                raise TypeError("expected an async function, or a function that calls one")
            await work
        except (KeyboardInterrupt, GeneratorExit, SystemExit):
            raise
        except BaseException as error:
            if type(error).__name__ in SKIPS:
                self._skip, self._is_over = error, True
                return self._interrupt()
            trace = error.__traceback__ and error.__traceback__.tb_next
            return self.fail("".join(traceback.format_exception(None, error, trace)))
        if name == SCENARIO:
            self._is_over = True
            self._interrupt()
        elif not self.has_ended:
            self.fault(lib.RING_FAULT_EXIT, name)

    def _work_outside(self, work: Main, done: asyncio.Future[Any]) -> None:
        async def perform() -> object:
            return await work()

        if not done.done():
            with self.entered(""), asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
                try:
                    done.set_result(runner.run(perform()))
                except Exception as error:
                    done.set_exception(error)

    def _end(self) -> None:
        """Ends all processes. What their cleanup code reports is of no interest."""
        lib.ring_sim_end(self._series.handle)
        self.has_ended = True
        ignore_unraisable = patch.object(sys, "unraisablehook", lambda _: None)
        with warnings.catch_warnings(action="ignore"), ignore_unraisable:
            while self._loops:
                self._loops.pop().discard()
            self._running.clear()
            self._mains.clear()
            self.outside_work.clear()
            gc.collect()


SCENARIO: Final = "scenario"
SKIPS: Final = ("Skipped", "SkipTest")
"""The exceptions with which pytest and unittest skip a test."""
COLLECT_EVERY: Final = 10 * 10**9
FOREVER: Final = 2**62
OTHER_THREAD: Final = (
    "another thread has called the host's event loop, and threads are not simulated: use"
    " `asyncio.to_thread`, which runs inline, or `sim.outside`"
)
