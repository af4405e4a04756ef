"""The threads of simulated processes. They are real, but only one of them runs at a time.

The *scheduler* is the thread that has called `simulate`. It gives a thread a turn, and is blocked
until that thread waits. Meanwhile it makes the thread's native calls, because the library's
simulation belongs to one thread.
"""

from __future__ import annotations

import math
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures.thread import _threads_queues
from contextlib import ExitStack, contextmanager
from functools import partial
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING, Any, Final, NoReturn
from unittest.mock import patch

import libring.sync  # noqa: F401  # so that `relayed_library` finds its modules
from libring import _ring
from libring._native.forks import reset_after_fork
from libring._native.simulated import processes
from libring.simulation._report import format_call, format_error, format_frames
from libring.simulation._runners import print_uncaptured

if TYPE_CHECKING:
    from libring.simulation._process import Process


class ProcessEnded(SystemExit):
    """Unwinds a thread of a process that has ended."""


class HostThread:
    """Takes control of a thread that is about to start. Times are virtual nanoseconds."""

    def __init__(self, process: Process, thread: threading.Thread) -> None:
        self.process = process
        self._thread = thread
        target = getattr(thread, "_target", None) or type(thread)
        self._module = str(getattr(target, "__module__", None) or type(thread).__module__)
        self._is_ready: Callable[[], object] = never
        self._deadline: float = 0
        self._resumes = 0
        self._waits = (0, 0)
        """The time of the last wait, and the number of waits at that time."""
        self._unwinds = 0
        self._has_turn = False
        self._is_exiting = False
        # A request is a native call, or None at the end of a turn. A reply resumes the thread.
        self._requests: SimpleQueue[Callable[[], object] | None] = SimpleQueue()
        self._replies: SimpleQueue[object] = SimpleQueue()
        vars(thread)["run"] = partial(self._main, thread.run)
        thread.daemon = True

    # On the scheduler

    def next_turn(self) -> float:
        return max(self.process.resumes, self._resumes, 0 if self._is_ready() else self._deadline)

    def turn(self) -> None:
        """Runs the thread until it waits. If its process has ended, this is its last turn."""
        if self.process.has_ended:
            self.process.run.suspects.add_thread(self._thread, self._module)
        was_interrupted = self._has_turn
        if not was_interrupted:
            self._has_turn = True
            self._replies.put(None)
        if not self._serve(INTERRUPTED_WAIT if was_interrupted else STUCK_AFTER):
            if was_interrupted:
                return self._abandon()
            print_uncaptured(STUCK.format(self.process.host, STUCK_AFTER, self.stack(format_call)))
            self._serve(None)
        if self._is_exiting:
            self._join()
        elif self.process.has_ended:
            self._abandon()
        self._has_turn = False

    def stack(self, format: Callable[[traceback.StackSummary], str] = format_frames) -> str:
        frame = sys._current_frames().get(self._thread.ident or 0)
        return format(traceback.extract_stack(frame)) if frame else ""

    def _serve(self, timeout: float | None) -> bool:
        """Makes the thread's native calls. Returns whether its turn has ended in time."""
        try:
            while call := self._requests.get(timeout=timeout):
                reply: object = ProcessEnded()  # in case a signal interrupts the call
                try:
                    reply = call()
                except Exception as error:
                    reply = error
                finally:
                    # The arguments must be dropped by their thread, not concurrently with it.
                    del call
                    self._replies.put(reply)
        except Empty:
            return False
        return True

    def _join(self) -> None:
        """Extends the last turn over the destructors of thread-local values."""
        while self._thread.is_alive():
            self._serve(0)
            real_join(self._thread, 0.001)
        self._forget_id()
        del self.process.run.threads[self._thread]

    def _abandon(self) -> None:
        """Leaves the thread blocked forever, since nothing replies to its next request."""
        if self._is_exiting:
            self._forget_id()
        del self.process.run.threads[self._thread]
        # The interpreter joins these threads when it exits.
        _threads_queues.pop(self._thread, None)  # type: ignore[attr-defined]

    def _forget_id(self) -> None:
        processes.pop(self._thread.ident or 0, None)
        threads.pop(self._thread.ident or 0, None)

    # On the thread

    def wait(self, is_ready: Callable[[], object], timeout: float | None) -> None:
        """Ends the turn. The next one comes once `is_ready`, or after `timeout` seconds."""
        self.check_process()
        if self._is_exiting:
            raise ProcessEnded
        now = self.process.run.now
        at, count = self._waits
        self._waits = (now, count + 1 if at == now else 0)
        if self._waits[1] >= SPINS_MAX:
            self._resumes = now + 1_000_000
        self._is_ready = is_ready
        self._deadline = now + to_delay(timeout)
        self.request(None)
        self._is_ready = never
        self.check_process()

    def check_process(self) -> None:
        if self.process.has_ended:
            self._unwind()

    def request(self, call: Callable[[], object] | None) -> object:
        self._requests.put(call)
        reply = self._replies.get()
        if isinstance(reply, BaseException):
            raise reply
        return reply

    def _unwind(self) -> NoReturn:
        self._unwinds += 1
        if self._unwinds > UNWINDS_MAX and not self._is_exiting:
            self.request(None)
        raise ProcessEnded

    def _main(self, body: Callable[[], None]) -> None:
        self._replies.get()
        processes[threading.get_ident()] = self.process
        threads[threading.get_ident()] = self
        try:
            self.check_process()
            body()
        except BaseException as error:
            if self.process.has_ended:
                return
            if not isinstance(error, AssertionError):
                raise
            self.process.run.fail(format_error(error))
        finally:
            del vars(self._thread)["run"]
            if self._thread not in self.process.run.threads:
                self.request(None)  # abandoned: no other thread may inherit this one's id
            self._is_exiting = True
            self._requests.put(None)


class RelayedLibrary:
    """Replaces `lib`, and passes the calls of simulated threads to the scheduler."""

    def __getattr__(self, name: str) -> Any:
        real: Any = getattr(_ring.lib, name)

        def relay(*arguments: object) -> object:
            thread = current_thread()
            if thread is None:
                return real(*arguments)
            if name in SUBMISSIONS:
                thread.check_process()  # the node may be that of a process which still runs
            return thread.request(partial(real, *arguments))

        return vars(self).setdefault(name, relay if callable(real) else real)


@contextmanager
def relayed_library() -> Iterator[None]:
    """Replaces `lib` in each module, so that programs outside of simulations pay nothing."""
    relayed = RelayedLibrary()
    with ExitStack() as stack:
        for name, module in list(sys.modules.items()):
            if name.startswith("libring.") and module is not _ring and "lib" in vars(module):
                stack.enter_context(patch.object(module, "lib", relayed))
        yield


def current_thread() -> HostThread | None:
    return threads.get(threading.get_ident())


def never() -> bool:
    return False


def to_delay(timeout: float | None) -> float:
    """Converts seconds to nanoseconds. Any positive timeout lets time pass."""
    if timeout is None:
        return math.inf
    return max(1, round(timeout * 1e6)) * 1000 if timeout > 0 else 0


threads: Final[dict[int, HostThread]] = {}  # by thread id
reset_after_fork(threads.clear)
real_join: Final = threading.Thread.join

SUBMISSIONS: Final = frozenset(["py_submit", "py_op", "py_request", "py_respond"])
# After this many iterations at one virtual time, a thread or a loop lets a millisecond pass.
SPINS_MAX: Final = 1000
# A thread that catches `ProcessEnded` more often than this is abandoned.
UNWINDS_MAX: Final = 1000
# The real seconds that a thread gets to end a turn which a signal has interrupted.
INTERRUPTED_WAIT: Final = 0.5
STUCK_AFTER: Final = 10
STUCK: Final = (
    'libring: a thread of host "{}" has been blocked for {} s: it may wait for real I/O, or for a'
    " lock that was created before `libring.simulation` was imported\n{}"
)
