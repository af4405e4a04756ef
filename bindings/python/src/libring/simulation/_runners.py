"""Cooperates with test runners: the command for one test, captured output, and timeouts."""

from __future__ import annotations

import os
import shlex
import signal
import sys
import threading
import traceback
import unittest
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from types import FrameType
from typing import Any, Final


def replay_command() -> str:
    """The shell command that runs only the calling test."""
    values = {name: os.environ.get(name) for name in ("PYTHONHASHSEED", "DJANGO_SETTINGS_MODULE")}
    variables = [f"{name}={shlex.quote(value)}" for name, value in values.items() if value]
    return " ".join([*variables, shlex.join(replay_arguments())])


def replay_arguments() -> list[str]:
    if item := pytest_item():
        # The path in a test's id is relative to the project, not to the working directory.
        path = os.path.relpath(item.path, item.config.invocation_params.dir)
        return ["pytest", f"{path}::{item.nodeid.partition('::')[2]}"]
    if test := os.environ.get("PYTEST_CURRENT_TEST", "").rpartition(" (")[0]:
        return ["pytest", test]
    command = ["python", *sys.orig_argv[1:]]
    case = find_local("unittest.case", "self")
    if not isinstance(case, unittest.TestCase):
        return command
    if case.id().startswith("__main__."):
        return ["python", sys.argv[0], case.id().removeprefix("__main__.")]
    if sys.argv[0].endswith("manage.py"):
        return ["python", sys.argv[0], "test", case.id()]
    if "discover" in command:  # its options determine how the test is imported
        return [*command, "-k", f"*{case.id()}"]
    return ["python", "-m", "unittest", case.id()]


def print_uncaptured(text: str) -> None:
    """Writes to stderr now. pytest shows captured output only for a test that ends."""
    item = pytest_item()
    capture = item and item.config.pluginmanager.getplugin("capturemanager")
    with capture.global_and_fixture_disabled() if capture else nullcontext():
        print(text, file=sys.stderr, flush=True)


def pytest_item() -> Any:
    return find_local("_pytest.runner", "item")


def find_local(module: str, name: str) -> object:
    """A local variable of the nearest caller in a module."""
    for frame, _ in traceback.walk_stack(sys._getframe()):
        if frame.f_globals.get("__name__") == module and name in frame.f_locals:
            return frame.f_locals[name]
    return None


@contextmanager
def watched_signals(abort: Callable[[BaseException], None]) -> Iterator[None]:
    """Passes the exception of a signal handler to `abort`, and raises it as usual.

    Ctrl-C and a runner's timeout raise in whichever code runs. A task or a destructor would swallow
    the exception, and a host would take it for its own failure.
    """

    def on_signal(number: int, frame: FrameType | None) -> None:
        try:
            handlers[number](number, frame)
        except BaseException as error:
            abort(error)
            raise

    handlers: dict[int, Callable[[int, FrameType | None], object]] = {}
    try:
        if threading.current_thread() is threading.main_thread():
            for number in SIGNALS:
                if callable(handler := signal.getsignal(number)):
                    handlers[number] = handler
                    signal.signal(number, on_signal)
        yield
    finally:
        # This also removes a handler of a host, which would ignore Ctrl-C after the run.
        for number, handler in handlers.items():
            signal.signal(number, handler)


SIGNALS: Final[tuple[int, ...]] = (signal.SIGINT, signal.SIGTERM, signal.SIGALRM)
