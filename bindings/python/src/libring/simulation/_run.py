"""One run: gives turns to event loops and threads, and lets the library advance virtual time."""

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
import warnings
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any, Final, NamedTuple, TypeAlias
from unittest.mock import patch

from libring._native.simulated import real_threads
from libring._ring import ffi, lib
from libring.simulation._anyio import adapted_anyio, forget_anyio_loops
from libring.simulation._children import adapted_children
from libring.simulation._clocks import virtual_clocks, virtual_dates
from libring.simulation._descriptors import watched_descriptors
from libring.simulation._ids import adapted_psutil
from libring.simulation._loop import HostLoop, ProcessLoop
from libring.simulation._order import ordered_as_completed
from libring.simulation._process import Process, acting_as
from libring.simulation._report import format_error, silence
from libring.simulation._runners import watched_signals
from libring.simulation._series import SCENARIO, Series, text_of, view
from libring.simulation._threads import HostThread, ProcessEnded, current_thread

Main: TypeAlias = Callable[[], Awaitable[object]]


class Features(NamedTuple):
    """The optional parts of a simulation. `simulate` describes them."""

    threads: bool
    entropy: bool
    dates: bool


class Run:
    """Times are virtual nanoseconds."""

    def __init__(self, series: Series, seed: int, features: Features) -> None:
        self.seed = seed
        self.features = features
        self.now = 0
        self.thread = threading.get_ident()
        self.random = random.Random(lib.ring_sim_random(series.handle))
        self.numbers = itertools.count(1)
        self.process_ids = itertools.count(FIRST_PROCESS_ID)
        self.entropy = random.Random(f"entropy of seed {seed}")
        """A separate stream, so that drawing an id does not change the schedule."""
        self.threads: dict[threading.Thread, HostThread] = {}
        self.suspects = series.suspects
        self.has_real_threads = False
        self.has_virtual_dates = False
        self.has_ended = False
        self.aborted_by: BaseException | None = None
        self.intruded: ProcessLoop | None = None
        """A loop that another thread has called."""
        self.real_open: tuple[str, str] | None = None
        """The host whose real thread has tried to open a node, and the report."""
        self.outside_work: list[tuple[Main, asyncio.Future[Any]]] = []
        self._series = series
        self._context = contextvars.copy_context()
        self._host = SCENARIO
        self._is_over = False
        self._mains: dict[str, Main] = {}
        self._running: dict[str, Process] = {}
        self._processes: list[Process] = []
        self._poll = select.poll()
        self._readers: dict[int, tuple[int, ProcessLoop, asyncio.Handle]] = {}
        self._change = ffi.new("ring_host_t *")
        # The garbage collector runs destructors in this process, where they cannot wait.
        self._collector = Process(self, SCENARIO, 0)
        self._collector.end()
        self._collector.discard()

    def perform(self, scenario: Callable[[Run], Awaitable[object]]) -> None:
        """Runs until the scenario ends or the run fails."""
        random.seed(self.random.random())
        with self._replacements():
            try:
                with watched_signals(self._on_signal), virtual_clocks(self):
                    self._start(SCENARIO, 0, lambda: scenario(self))
                    self._take_turns()
                    self._report_real_open()
                    for loop in [loop for process in self._processes for loop in process.loops]:
                        loop.report_failed_tasks()
            finally:
                self._end()
        if self.aborted_by is not None:
            raise self.aborted_by

    @contextmanager
    def _replacements(self) -> Iterator[None]:
        def on_unraisable(event: sys.UnraisableHookArgs) -> None:
            if self.is_inside and getattr(event.exc_value, "args", ()) == (UNAWAITED_CHAOS,):
                self.fail("the scenario must await `sim.chaos`")
            elif event.exc_type is not ProcessEnded:
                report_unraisable(event)

        report_unraisable = sys.unraisablehook
        with ExitStack() as stack:
            stack.enter_context(patch.object(sys, "unraisablehook", on_unraisable))
            stack.enter_context(warnings.catch_warnings())
            warnings.filterwarnings("ignore", "the node .* was not closed")
            warnings.filterwarnings("error", UNAWAITED_CHAOS)
            stack.enter_context(ordered_as_completed())
            stack.enter_context(adapted_anyio())
            stack.enter_context(adapted_children())
            stack.enter_context(watched_descriptors())
            if self.features.threads:
                stack.enter_context(adapted_psutil())
            if self.features.dates:
                stack.enter_context(virtual_dates(self))
            yield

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
            self._report_real_open()
            self.call(lib.ring_sim_fail, view(text))
            self._is_over = True
            self._interrupt()

    def _report_real_open(self) -> None:
        """Acts for the thread, which cannot call the library. A run keeps its first failure."""
        if self.real_open is not None:
            host, text = self.real_open
            with self.entered(host):
                self.call(lib.ring_sim_fail, view(text))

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
    def is_outside(self) -> bool:
        """Whether the real world has the turn: in `Sim.outside`, and after the run."""
        return self.has_ended or not self._host

    @property
    def is_inside(self) -> bool:
        """Whether the calling code runs on a simulated host."""
        if self.is_outside:
            return False
        return threading.get_ident() == self.thread or current_thread() is not None

    def wall_clock(self) -> int:
        """The current host's wall clock."""
        return lib.ring_sim_wall_ms(self._series.handle) * 1_000_000

    # Descriptors

    def add_reader(self, fd: int, loop: ProcessLoop, handle: asyncio.Handle) -> None:
        self.remove_reader(fd, loop)
        self._readers[fd] = next(self.numbers), loop, handle
        self._poll.register(fd, select.POLLIN)

    def remove_reader(self, fd: int, loop: ProcessLoop) -> bool:
        if fd not in self._readers or self._readers[fd][1] is not loop:
            return False
        self._readers.pop(fd)[2].cancel()
        self._poll.unregister(fd)
        return True

    def forget_readers(self, loop: ProcessLoop) -> None:
        for fd in list(self._readers):
            self.remove_reader(fd, loop)

    def readable(self) -> list[tuple[ProcessLoop, asyncio.Handle]]:
        """The readers that have input, in the order of their registration."""
        return [found[1:] for found in sorted(self._readers[fd] for fd, _ in self._poll.poll(0))]

    def wake_readers(self) -> None:
        for loop, _ in self.readable():
            loop.due = 0

    # Turns

    def _take_turns(self) -> None:
        next_collection = COLLECT_EVERY
        last_turn = 0
        while not self._is_over and self.real_open is None:
            self._update_hosts()
            self.wake_readers()
            runners: list[HostLoop | HostThread] = [it.loop for it in self._running.values()]
            runners += self.threads.values()
            turns = {runner: runner.next_turn() for runner in runners}
            due = [runner for runner, at in turns.items() if at <= self.now]
            if self.intruded is not None:
                self._enter(self.intruded.host)
                self.fail(OTHER_THREAD)
            elif due:
                last_turn = self.now
                self._turn(self.random.choice(due))
            elif self.outside_work:
                self._work_outside(*self.outside_work.pop(0))
            elif last_turn >= next_collection:
                next_collection = last_turn + COLLECT_EVERY
                self._collect()
            else:
                self._advance(int(min(*turns.values(), self.now + ADVANCE_MAX)))

    def _turn(self, runner: HostLoop | HostThread) -> None:
        self._enter(runner.process.host)
        runner.process.slept = 0
        with acting_as(runner.process):
            runner.turn()

    def _collect(self) -> None:
        with acting_as(self._collector):
            gc.collect()

    def _advance(self, until: int) -> None:
        now = lib.ring_sim_run(self._series.handle, until)
        if now >= 0:
            self.now = now
            return
        self._is_over = True
        self.call(lib.ring_sim_explain_limit, view(self._describe_waits()))

    def _describe_waits(self) -> str:
        scenario = self._running[SCENARIO]
        stacks = [stack for loop in scenario.loops for stack in loop.stacks()]
        stacks += [thread.stack() for thread in scenario.threads()]
        distinct = list(dict.fromkeys(filter(None, stacks)))[:STACKS_MAX]
        text = "the scenario waits at:\n" + "and at:\n".join(distinct) if distinct else ""
        return text + REAL_THREADS if self.has_real_threads else text

    def _on_signal(self, error: BaseException) -> None:
        self._abort(error)
        error.add_note(f"seed {self.seed} was stopped at {self.now / 1e9:.3f} s of virtual time")
        if SCENARIO in self._running:
            error.add_note(self._describe_waits().rstrip())

    def _abort(self, error: BaseException) -> None:
        """Ends the whole series, with an exception that is meant for the test runner."""
        self.aborted_by = error
        self._is_over = True
        self._interrupt()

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
                if name not in self._running:
                    self._start(name, change.life, self._mains[name])
                self._running[name].resumes = change.resumes_ns

    def _start(self, name: str, life: int, main: Main) -> None:
        process = self._running[name] = Process(self, name, life)
        self._processes.append(process)
        work = self._run_main(name, main)
        process.loop.create_task(work, name=name, context=self._context.copy())

    async def _run_main(self, name: str, main: Main) -> None:
        try:
            if not inspect.isawaitable(work := main()):
                raise TypeError("expected an async function, or a function that calls one")
            await work
        except (KeyboardInterrupt, GeneratorExit, SystemExit):
            raise
        except BaseException as error:
            if type(error).__name__ in SKIPS:
                return self._abort(error)
            return self.fail(format_error(error))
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
        with silence():
            for process in reversed(self._processes):
                process.end()
            while self._processes:
                self._processes.pop().discard()
            self._running.clear()
            self._mains.clear()
            real_threads.clear()
            self.outside_work.clear()
            forget_anyio_loops()
            self._collect()


SKIPS: Final = ("Skipped", "SkipTest")
"""The exceptions with which pytest and unittest skip a test."""
COLLECT_EVERY: Final = 10 * 10**9
# Signals, and calls from other threads, are noticed only between two calls of the library.
ADVANCE_MAX: Final = 10 * 10**9
FIRST_PROCESS_ID: Final = 2**30  # above the id of any real process
STACKS_MAX: Final = 5
UNAWAITED_CHAOS: Final = "coroutine 'Sim.chaos' was never awaited"
OTHER_THREAD: Final = (
    "another thread has called the host's event loop: pass `threads=True` to `simulate`, and start"
    " the thread inside the host"
)
REAL_THREADS: Final = (
    "a host has started a thread, for which virtual time does not wait: pass `threads=True` to"
    " `simulate`"
)
