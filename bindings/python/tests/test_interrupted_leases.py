"""An exception of a signal's handler leaves no lease of `libring.sync` held, wherever it occurs."""

from __future__ import annotations

import inspect
import itertools
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any

import pytest

import libring
import libring.sync
from libring.sync import Node


class TimeLimit(Exception):
    """Like Celery's, it is an ordinary exception."""


class Interrupter:
    """Raises once in the package: at a line, at a function's start, or after a call in C."""

    def __init__(self, skipped: int) -> None:
        self._left = skipped
        self.place: str | None = None

    def run(self, work: Callable[[], object]) -> TimeLimit | None:
        """Returns the exception, whose frames then keep all their objects alive."""
        tracer, profiler = sys.gettrace(), sys.getprofile()
        sys.setprofile(self._profile)
        sys.settrace(self._trace)
        try:
            work()
        except TimeLimit as error:
            return error
        finally:
            sys.settrace(tracer)
            sys.setprofile(profiler)
        assert self.place is None, f"the exception at {self.place} was lost"
        return None

    def _trace(self, frame: FrameType, event: str, _: object) -> Any:
        if event in ("call", "line"):
            self._reach(frame, event)
        return self._trace

    def _profile(self, frame: FrameType, event: str, _: object) -> None:
        if event == "c_return":
            self._reach(frame, event)

    def _reach(self, frame: FrameType, event: str) -> None:
        code = frame.f_code
        if not code.co_filename.startswith(PACKAGE) or is_in_finalizer(frame):
            return
        self._left -= 1
        if self._left == -1:
            self.place = f"{event} in {code.co_qualname}, line {frame.f_lineno}"
            raise TimeLimit


def is_in_finalizer(frame: FrameType | None) -> bool:
    """Python discards an exception there."""
    while frame is not None and frame.f_code.co_name != "__del__":
        frame = frame.f_back
    return frame is not None


def interruptions(work: Callable[[], object]) -> Iterator[str | None]:
    """Interrupts `work` at each place in turn, and yields that place."""
    for skipped in itertools.count():
        interrupter = Interrupter(skipped)
        if (error := interrupter.run(work)) is None:
            assert skipped > 50
            return
        yield interrupter.place
        del error


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with libring.sync.open(memory=True, shards=1) as opened:
        yield opened


def with_handle(handle: Any) -> None:
    with handle:
        pass


def with_failing_block(handle: Any) -> None:
    with suppress(KeyError), handle:
        raise KeyError


def with_lease(acquire: Callable[[], Any]) -> None:
    with acquire():
        pass


def with_finally(acquire: Callable[[], Any]) -> None:
    lease = acquire()
    try:
        pass
    finally:
        lease.release()


USES: dict[str, Callable[[Node, str], None]] = {
    "lock": lambda node, name: with_handle(node.lock(name)),
    "shared lock": lambda node, name: with_handle(node.lock(name).shared()),
    "semaphore": lambda node, name: with_handle(node.semaphore(name, 1)),
    "failing block": lambda node, name: with_failing_block(node.lock(name)),
    "with acquire": lambda node, name: with_lease(node.lock(name).acquire),
    "with elect": lambda node, name: with_lease(node.election(name).elect),
    "acquire": lambda node, name: with_finally(node.semaphore(name, 1).acquire),
    "try_acquire": lambda node, name: with_finally(node.lock(name).try_acquire),
    "elect": lambda node, name: with_finally(node.election(name).elect),
}


def settled(node: Node, name: str) -> tuple[int, int]:
    """Counts holders and waiters. The only shard first applies the writes that were submitted."""
    node.partition("barrier").put("key", "")
    info = node.lock(name).read()
    return (info.active, info.waiting) if info else (0, 0)


# Python reports a coroutine that an interruption has kept from starting.
pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")


@pytest.mark.parametrize("use", USES)
def test_an_interruption_leaves_no_holder(node: Node, use: str) -> None:
    for place in interruptions(partial(USES[use], node, use)):
        assert settled(node, use) == (0, 0), place
        assert not node._node.core.leases, place


def test_an_interruption_leaves_no_waiter(node: Node) -> None:
    def wait() -> None:
        with suppress(libring.Taken):
            node.lock("taken", wait=0.01).acquire()

    with node.lock("taken"):
        for place in interruptions(wait):
            assert settled(node, "taken") == (1, 0), place


def test_an_interruption_ends_only_the_inner_block(node: Node) -> None:
    pool = node.semaphore("nested", 2)
    with ExitStack() as stack:
        outer = stack.enter_context(pool)
        for place in interruptions(partial(with_handle, pool)):
            assert settled(node, "nested") == (1, 0) and outer.is_held, place
    assert settled(node, "nested") == (0, 0)


def test_a_guarded_method_keeps_its_documentation() -> None:
    assert inspect.isfunction(release := libring.sync.Lease.release)
    assert "waits for confirmation" in str(release.__doc__)
    assert list(inspect.signature(release).parameters) == ["self"]


PACKAGE = str(Path(libring.__file__).parent)
