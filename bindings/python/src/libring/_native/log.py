"""Passes log lines to Python on the loop's thread, since the library never runs Python.

The lines travel over a stream socket. A frame is START, the level, the line and END. Neither marker
byte occurs in UTF-8, so the reader can skip a frame that was truncated because the socket was full.
"""

from __future__ import annotations

import logging
import socket
from asyncio import AbstractEventLoop
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from libring._native.green import defer_log
from libring._native.reports import guarded
from libring._native.simulated import SimulatedLoop
from libring._ring import lib


class LogReader:
    """The reading end of a node's log output."""

    def __init__(
        self, loop: AbstractEventLoop, reader: socket.socket, write: Callable[[int, str], object]
    ) -> None:
        reader.setblocking(False)
        self._loop = loop
        self._reader = reader
        self._write = write
        self._unfinished = b""
        loop.add_reader(reader, self.read)

    def read(self, size: int = 32 << 10) -> None:
        """Reads up to `size` bytes and logs the lines. The loop calls this while data remains."""
        try:
            received = self._reader.recv(size)
        except BlockingIOError:
            return
        if not received:  # the node has ended
            self._loop.remove_reader(self._reader)
            return
        *frames, rest = (self._unfinished + received).split(END)
        self._unfinished = rest.rpartition(START)[2]
        for frame in frames:
            write = partial(self._write_frame, frame.rpartition(START)[2])
            if not defer_log(write):
                write()

    def close(self) -> None:
        """Writes the remaining lines. Called after the node has ended."""
        if not self._loop.is_closed():
            self.read(2 * BUFFER)  # Linux doubles the size of a socket's buffer
            self._loop.remove_reader(self._reader)
        self._reader.close()

    def _write_frame(self, frame: bytes) -> None:
        with guarded("logging"):  # the loop's exception handler logs too
            try:
                self._write(LEVELS.get(frame[0], logging.INFO), frame[1:].decode(errors="replace"))
            except Exception as error:
                context = {"message": "libring: the log function failed", "exception": error}
                self._loop.call_exception_handler(context)


def open_log(
    loop: AbstractEventLoop, options: Any, level: int, write: Callable[[int, str], object]
) -> LogReader | None:
    """Directs the log output of a `ring_options_t` to `write`. A simulation needs no reader."""
    if isinstance(loop, SimulatedLoop):
        options.log = loop.log_callback(lambda level, line: write(LEVELS[level], line))
        options.log_level = to_ring_level(level)
        return None
    reader, writer = socket.socketpair()
    writer.setblocking(False)
    writer.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, BUFFER)
    reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER)
    lib.py_log_to(options, writer.detach(), to_ring_level(level))
    return LogReader(loop, reader, write)


def to_ring_level(level: int) -> int:
    """Returns the library's most verbose level that is at least as severe as `level`."""
    fitting = [ring for ring, own in LEVELS.items() if own >= level]
    return max(fitting, default=lib.RING_LOG_ERROR)


START: Final = b"\xff"
END: Final = b"\xfe"
BUFFER: Final = 128 << 10  # bytes; the default of macOS is 8 KiB
LEVELS: Final = {
    lib.RING_LOG_ERROR: logging.ERROR,
    lib.RING_LOG_WARN: logging.WARNING,
    lib.RING_LOG_INFO: logging.INFO,
    lib.RING_LOG_DEBUG: logging.DEBUG,
    lib.RING_LOG_TRACE: 5,
}
