"""Custom transports: the application supplies the node's sockets."""

from __future__ import annotations

import asyncio
import inspect
import os
import socket
import sys
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final, TypeAlias

from libring._errors import InvalidArgument, error_of
from libring._native.core import Core, RawEvent, in_thread, new_error
from libring._ring import ffi, lib

Connect: TypeAlias = Callable[[str], socket.socket | Awaitable[socket.socket]]
"""Makes a connection to an address."""


class Transport:
    """Carries a node's connections over sockets that the application connects and accepts.

    `connect(address)` returns a connected stream socket. An exception is one failed attempt, and
    the node tries again. A coroutine function runs on the node's loop and is cancelled after 5 s;
    any other function runs on a thread of its own and may block.

    A transport serves one node at a time, and owns each socket that it is given.
    """

    def __init__(self, connect: Connect) -> None:
        if not callable(connect):
            raise TypeError(f"connect: expected a function, not {type(connect).__name__}")
        self.connect: Final = connect
        # Keyed by process id, since a child of fork() does not have the parent's node.
        self.users: Final[dict[int, Connections]] = {}

    def accept(self, sock: socket.socket) -> bool:
        """Hands an incoming connection to the node. Thread-safe, and allowed during `open()`.

        `sock` is closed afterwards. Returns False if the node did not get the connection: no node
        is opening or open, the node does not listen or is overloaded, or the socket is not
        connected.
        """
        with check_socket(sock, "sock"):
            connections = self.users.get(os.getpid())
            return connections is not None and connections.accept(sock)


class Connections:
    """The transport of one node, from the start of its open until it has ended."""

    def __init__(self, transport: Transport, core: Core) -> None:
        self._transport = transport
        self._core = core
        self._pid = os.getpid()
        # Keeps `accept` on another thread from using a freed handle.
        self._lock = threading.RLock()
        self._attempts: dict[int, asyncio.Task[None]] = {}
        self._threads = threading.Semaphore(THREADS_MAX)
        self.handle = ffi.NULL

    def open(self) -> None:
        """Claims the transport. `close` must follow, also after an error."""
        out, error, tag = ffi.new("ring_transport_t **"), new_error(), next(self._core.tags)
        if status := lib.ring_transport_open(self._core.queue, tag, out, error):
            raise error_of(status, ffi.string(lib.ring_error_message(error)))
        self.handle = out[0]
        self._core.listeners[tag] = self._on_event
        if self._transport.users.setdefault(self._pid, self) is not self:
            raise InvalidArgument(IN_USE, code=lib.RING_INVALID)

    def accept(self, sock: socket.socket) -> bool:
        peer = to_bytes(peer_of(sock))
        with self._lock:
            return not lib.ring_transport_accept(self.handle, sock.fileno(), view(peer), ffi.NULL)

    def close(self) -> None:
        """Frees the transport. Called after the node has ended."""
        if self._transport.users.get(self._pid) is self:
            del self._transport.users[self._pid]
        with self._lock:
            handle, self.handle = self.handle, ffi.NULL
            lib.ring_transport_free(handle)
        for task in list(self._attempts.values()):
            if not task.get_loop().is_closed():
                task.cancel()

    def _on_event(self, event: RawEvent) -> None:
        if event.kind == lib.RING_EV_CONNECT:
            task = self._core.spawn(self._attempt(event.id, event.data.decode()))
            self._attempts[event.id] = task
            task.add_done_callback(lambda _: self._attempts.pop(event.id))
        elif event.id in self._attempts:
            self._attempts[event.id].cancel()

    async def _attempt(self, id: int, address: str) -> None:
        try:
            with check_socket(await self._connect(address), "the result of connect") as sock:
                error = new_error()
                if status := lib.ring_transport_connected(self.handle, id, sock.fileno(), error):
                    raise error_of(status, ffi.string(lib.ring_error_message(error)))
        except Exception as failure:
            reason = to_bytes(f"{type(failure).__name__}: {failure}")
            lib.ring_transport_failed(self.handle, id, view(reason))

    async def _connect(self, address: str) -> object:
        connect = self._transport.connect
        if inspect.iscoroutinefunction(connect):
            return await connect(address)

        def work() -> object:
            try:
                return connect(address)
            except Exception as error:
                return error
            finally:
                self._threads.release()

        if not self._threads.acquire(blocking=False):
            raise TimeoutError(f"{THREADS_MAX} earlier calls of connect have not returned")
        try:
            result = await in_thread(asyncio.get_running_loop(), work, discard)
        except RuntimeError:  # the thread did not start
            self._threads.release()
            raise
        if isinstance(result, Exception):
            raise result
        return await result if inspect.isawaitable(result) else result


def check_socket(value: object, name: str) -> socket.socket:
    if not isinstance(value, socket.socket):
        raise TypeError(f"{name}: expected a socket, not {type(value).__name__}")
    ssl = sys.modules.get("ssl")
    if ssl is not None and isinstance(value, ssl.SSLSocket):
        value.close()
        raise TypeError(f"{name}: the node would bypass this socket's TLS; use `keys` or `secret`")
    if value.type != socket.SOCK_STREAM:
        value.close()
        raise TypeError(f"{name}: expected a socket of type SOCK_STREAM")
    return value


def discard(late: object) -> None:
    """Closes a result that `connect` returned after its attempt was cancelled."""
    if isinstance(late, socket.socket) or inspect.iscoroutine(late):
        late.close()


def peer_of(sock: socket.socket) -> str:
    """Returns the peer's name for log output, or an empty name if it has no internet address."""
    with suppress(OSError):
        if sock.family in (socket.AF_INET, socket.AF_INET6):
            host, port, *_ = sock.getpeername()
            return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    return ""


def to_bytes(text: str) -> Any:
    return ffi.from_buffer("uint8_t[]", text.encode(errors="replace"))


def view(buffer: Any) -> Any:
    """A `ring_bytes_t`, valid as long as `buffer` is."""
    return ffi.new("ring_bytes_t *", (buffer, len(buffer)))[0]


IN_USE: Final = "transport: another node uses it; close that one first, or make a new one"
# A blocking `connect` cannot be cancelled, so its threads would pile up while it hangs.
THREADS_MAX: Final = 256
