"""Backups, restores and recoveries, each with its own completion queue."""

from __future__ import annotations

import os
from asyncio import CancelledError, Future, get_running_loop
from collections.abc import Callable, Sequence
from typing import Any, Generic, NamedTuple, TypeAlias, TypeVar

from libring._errors import error_of
from libring._native.core import (
    DONE,
    Core,
    Inbox,
    RawEvent,
    in_native_thread,
    new_error,
    open_queue,
)
from libring._native.green import Readable
from libring._native.streams import wake
from libring._native.values import to_text
from libring._ring import ffi, lib

T = TypeVar("T")


class Progress(NamedTuple):
    """The progress of a backup, check, restore or recovery.

    These calls take `progress=`, a plain function that receives this tuple at most ten times per
    second. They end early, after cleaning up, if it raises, the task is cancelled or the node
    closes. Their file must not be a pipe or a device.
    """

    bytes: int
    """Bytes copied or read so far."""
    percent: int


OnProgress: TypeAlias = Callable[[Progress], object] | None
"""Called at most ten times per second. If it raises, the call fails with that exception."""

Path: TypeAlias = str | os.PathLike[str]


def to_path(value: Path, name: str) -> bytes:
    return to_text(os.fspath(value) if isinstance(value, os.PathLike) else value, name, most=4096)


class Job(Generic[T]):
    """A backup, check, restore or recovery. `fields` are those of `ring_backup_t`.

    Freeing the job's completion queue cancels the job and waits for it to end.
    """

    def __init__(
        self,
        read: Callable[[RawEvent], T],
        core: Core | None = None,
        dirs: Sequence[bytes] = (),
        **fields: bytes | int,
    ) -> None:
        self._read = read
        self._core = core
        self._kept: list[Any] = []
        self._c = ffi.new("ring_backup_t *", {"size": ffi.sizeof("ring_backup_t")})
        self._dirs = ffi.new("ring_bytes_t[]", [self._view(one) for one in dirs])
        self._c.dirs, self._c.n_dirs = self._dirs, len(dirs)
        for name, value in fields.items():
            setattr(self._c, name, self._view(value) if isinstance(value, bytes) else value)

    async def run(self, progress: OnProgress) -> T:
        """Runs the job without blocking the event loop."""
        inbox = Inbox(open_queue())
        try:
            self._start(inbox, progress)
            while (end := drain(inbox, progress)) is None:
                await until_readable(lib.ring_cq_fd(inbox.queue))
        except (Exception, CancelledError):
            await in_native_thread(get_running_loop(), inbox.close)
            raise
        except BaseException:  # close synchronously, since the event loop may be gone
            inbox.close()
            raise
        inbox.close()
        return self._result(end)

    def wait(self, progress: OnProgress) -> T:
        """Runs the job and blocks this thread."""
        inbox = Inbox(open_queue())
        try:
            readable = Readable(lib.ring_cq_fd(inbox.queue))
            self._start(inbox, progress)
            while (end := drain(inbox, progress)) is None:
                readable.wait()
        finally:
            inbox.close()
        return self._result(end)

    def _view(self, text: bytes) -> tuple[Any, int]:
        self._kept.append(ffi.from_buffer("uint8_t[]", text))
        return self._kept[-1], len(text)

    def _start(self, inbox: Inbox, progress: OnProgress) -> None:
        if progress is not None and not callable(progress):
            raise TypeError(f"progress: expected a function, not {type(progress).__name__}")
        core, error = self._core, new_error()
        if core is not None and core.loop is None:
            raise core.misplaced()
        status = lib.py_backup_start(core.node if core else ffi.NULL, inbox.queue, self._c, error)
        if status:
            raise error_of(status, ffi.string(lib.ring_error_message(error)))

    def _result(self, end: RawEvent) -> T:
        if end.status:
            raise error_of(end.status, end.data)
        return self._read(end)


async def until_readable(fd: int) -> None:
    loop = get_running_loop()
    readable: Future[None] = loop.create_future()
    loop.add_reader(fd, wake, readable)
    try:
        await readable
    finally:
        loop.remove_reader(fd)


def drain(inbox: Inbox, progress: OnProgress) -> RawEvent | None:
    """Reports progress. Returns the job's completion event once it arrives."""
    for event in inbox.drain():
        if event.kind == DONE:
            return event
        if progress is not None:
            progress(Progress(event.a, event.b))
    return None
