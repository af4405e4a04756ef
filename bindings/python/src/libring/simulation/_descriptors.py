"""Detects a host that waits on a pipe or a socket pair to which only hosts can write.

A wait on a descriptor is real and keeps the turn, so the writer would never run.

Limits: a read through a file object, `select.poll` or native code is not detected, nor is a loop of
waits with timeouts. The message about a blocked thread names these calls.
"""

from __future__ import annotations

import os
import select
import selectors
import socket
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from multiprocessing.connection import Connection
from multiprocessing.process import BaseProcess
from socket import socket as Socket
from subprocess import Popen
from typing import Any, Final

from libring.simulation._loop import number_of
from libring.simulation._patches import replace_on_hosts, wrapped
from libring.simulation._process import Process, current_process


def install() -> None:
    replace_on_hosts(os, "pipe", create_pair)
    replace_on_hosts(socket, "socketpair", create_pair)
    replace_on_hosts(os, "read", read)
    replace_on_hosts(select, "select", select_lists)
    os.register_at_fork(before=pairs.clear)


@contextmanager
def watched_descriptors() -> Iterator[None]:
    with ExitStack() as stack:
        stack.callback(pairs.clear)
        for kind in {selectors.DefaultSelector, selectors.PollSelector, selectors.SelectSelector}:
            stack.enter_context(wrapped(kind, "select", select_registered))
        for name in ("recv", "recv_into"):
            stack.enter_context(wrapped(Socket, name, partial(receive, f"socket.{name}")))
        stack.enter_context(wrapped(Connection, "_recv", partial(receive, "Connection.recv")))
        stack.enter_context(wrapped(Popen, "__init__", start_child))
        stack.enter_context(wrapped(BaseProcess, "start", start_child))
        yield


def create_pair(process: Process, real: Callable[..., Any], *arguments: Any, **named: Any) -> Any:
    ends = real(*arguments, **named)
    if process.simulates_threads():
        inodes = {fd: os.fstat(fd).st_ino for fd in map(number_of, ends)}
        pairs.update(dict.fromkeys(inodes, inodes))
    return ends


def start_child(real: Callable[..., None], /, *arguments: Any, **keywords: Any) -> None:
    try:
        real(*arguments, **keywords)
    finally:
        pairs.clear()  # the child may have inherited any of them


def read(process: Process, real: Callable[[int, int], bytes], fd: int, size: int) -> bytes:
    if size and fd in pairs and os.get_blocking(fd):
        expect_input(process, "os.read", [fd])
    return real(fd, size)


def receive(call: str, real: Callable[..., object], end: Any, *rest: Any, **named: Any) -> object:
    process = current_process()
    has_flags = len(rest) > 1 or named
    if process and not has_flags and end.fileno() in pairs and os.get_blocking(end.fileno()):
        expect_input(process, call, [end])
    try:
        return real(end, *rest, **named)
    except TimeoutError:
        if process and isinstance(end, Socket):
            process.clock.after_real_wait(end.gettimeout() or 0)
        raise


def select_lists(
    process: Process,
    real: Callable[..., Any],
    readers: Iterable[object],
    writers: Iterable[object],
    others: Iterable[object],
    timeout: float | None = None,
) -> Any:
    readers = list(readers)
    if timeout is None and not writers:
        expect_input(process, "select.select", readers)
    ready = real(readers, writers, others, timeout)
    if timeout and not any(ready):
        process.clock.after_real_wait(timeout)
    return ready


def select_registered(
    real: Callable[..., object], selector: selectors.BaseSelector, timeout: float | None = None
) -> object:
    process = current_process()
    if process and timeout is None:
        keys = selector.get_map().values()
        if all(key.events == selectors.EVENT_READ for key in keys):
            expect_input(process, f"{type(selector).__name__}.select", [key.fd for key in keys])
    ready = real(selector, timeout)
    if process and timeout and timeout > 0 and not ready:
        process.clock.after_real_wait(timeout)
    return ready


def expect_input(process: Process, call: str, readers: list[object]) -> None:
    fds = [number_of(reader) for reader in readers]
    if fds and all(map(is_between_hosts, fds)):
        poll = select.poll()
        for fd in fds:
            poll.register(fd, select.POLLIN)
        if not poll.poll(INPUT_TIMEOUT * 1000):
            process.refuse(f"{call}(): {BETWEEN_HOSTS}")


def is_between_hosts(fd: int) -> bool:
    try:
        return all(os.fstat(end).st_ino == inode for end, inode in pairs[fd].items())
    except (KeyError, OSError):
        return False


# For each end that a host has created: the inodes of both ends, since descriptors are reused.
pairs: Final[dict[int, dict[int, int]]] = {}
# Real seconds, in case the writer is a thread from before the run.
INPUT_TIMEOUT: Final = 3
BETWEEN_HOSTS: Final = (
    "a wait on a pipe or a socket pair is not simulated, and blocks the thread that would write to"
    " it: use `queue.Queue` or `threading.Event` in this test"
)
