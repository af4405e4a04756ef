"""Keeps a report short: only the application's frames, and only the log lines of one run."""

from __future__ import annotations

import asyncio
import io
import logging
import os
import re
import sys
import warnings
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from traceback import FrameSummary, StackSummary, TracebackException, format_list
from typing import Any, Final
from unittest.mock import patch


def format_error(error: BaseException) -> str:
    """A traceback with the application's frames, and the frame that has raised."""
    summary = TracebackException.from_exception(error)
    pending = [summary]
    while pending:
        part = pending.pop()
        part.stack[:-1] = filter(is_application, part.stack[:-1])
        pending += filter(None, [part.__cause__, part.__context__, *(part.exceptions or [])])
    return "".join(summary.format())


def format_frames(frames: Sequence[FrameSummary]) -> str:
    """The application's innermost frames, without those of the test runner."""
    shown: list[FrameSummary] = []
    for frame in frames:
        if is_application(frame):
            shown.append(frame)
        elif frame.name == "simulate":
            shown.clear()
    return "".join(format_list(shown[-FRAMES_MAX:]))


def format_call(frames: Sequence[FrameSummary]) -> str:
    """The application's frames, and the innermost ones of the library in which it is blocked."""
    inner: list[FrameSummary] = []
    for frame in frames:
        if is_application(frame):
            inner.clear()
        elif not frame.filename.startswith(PACKAGE):
            inner.append(frame)
    return format_frames(frames) + "".join(format_list(inner[-FRAMES_MAX:]))


def format_task(task: asyncio.Task[Any]) -> str:
    """Where a task waits. `Task.get_stack` has only the outermost frame."""
    frames = []
    awaited: Any = task.get_coro()
    while frame := getattr(awaited, "cr_frame", None):
        frames.append((frame, frame.f_lineno))
        awaited = awaited.cr_await
    return format_frames(StackSummary.extract(iter(frames)))


def is_application(frame: FrameSummary) -> bool:
    path = frame.filename
    if "-packages/" in path and not path.startswith(PACKAGE):
        return not FRAMEWORKS.search(path)
    return not path.startswith((PACKAGE, STANDARD_LIBRARY))


@contextmanager
def silence() -> Iterator[None]:
    """Drops what the cleanup code of a process reports after the process has ended."""
    level = logging.root.manager.disable
    logging.disable()
    ignore_unraisable = patch.object(sys, "unraisablehook", lambda _: None)
    try:
        with warnings.catch_warnings(action="ignore"), ignore_unraisable:
            yield
    finally:
        logging.disable(level)


class LastRunLog(logging.Handler):
    """A context that limits log output to the last run, which is the failing one if any fails.

    It covers the text that pytest captures, and the default output of a program that has no
    handler. A handler that the program has configured receives all lines at once.
    """

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self._default = logging.lastResort
        self._lines: deque[str] = deque(maxlen=LINES_MAX)
        self._series_starts = captured_lengths()
        self._run_starts = self._series_starts

    def __enter__(self) -> LastRunLog:
        # A replay keeps its lines in order with the prints that were added to debug it.
        if self._default is not None and not os.environ.get("RING_SEED"):
            logging.lastResort = self
        return self

    def begin_run(self) -> None:
        self._lines.clear()
        self._run_starts = captured_lengths()

    def emit(self, record: logging.LogRecord) -> None:
        try:
            self._lines.append(self.format(record))
        except Exception:
            self.handleError(record)

    def __exit__(self, error: object, *_: object) -> None:
        logging.lastResort = self._default
        for line in self._lines:
            print(line, file=sys.stderr)
        if error is not None:
            for stream, start in self._run_starts.items():
                last_run = stream.getvalue()[start:]
                stream.seek(self._series_starts.get(stream, 0))
                stream.truncate()
                stream.write(last_run)


def captured_lengths() -> dict[io.StringIO, int]:
    """The streams in which pytest captures log output, with their lengths."""
    handlers = [it for it in logging.root.handlers if type(it).__module__ == "_pytest.logging"]
    streams = [getattr(handler, "stream", None) for handler in handlers]
    return {it: it.seek(0, io.SEEK_END) for it in streams if isinstance(it, io.StringIO)}


PACKAGE: Final = os.path.dirname(os.path.dirname(__file__)) + os.sep
STANDARD_LIBRARY: Final = os.path.dirname(os.path.dirname(asyncio.__file__)) + os.sep
FRAMEWORKS: Final = re.compile(
    r"-packages/(anyio|asgiref|django|fastapi|flask|httpx2?|starlette|werkzeug)/"
)
FRAMES_MAX: Final = 5
LINES_MAX: Final = 1000
