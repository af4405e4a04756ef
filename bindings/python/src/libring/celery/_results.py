"""Waits for the results of tasks, with watches on their keys."""

from __future__ import annotations

import threading
import time
import weakref
from collections.abc import Callable, Collection, Iterable
from contextlib import closing, suppress
from functools import partial
from typing import Any, Final

from libring._adapters import TRANSIENT
from libring._clients import is_outdated
from libring._errors import Cancelled, RingClosed, RingError, error_of
from libring._native.core import DONE, RawEvent
from libring._native.forks import notice_fork, reset_after_fork
from libring._native.listening import Listening
from libring._native.reports import guarded
from libring._ring import lib
from libring.celery._store import Store


class Follower:
    """Reports the values of keys: the current ones, and then those of each change.

    A key is read once its watch is established, so no change falls between the two. A value may be
    reported twice. If the cluster is replaced, it continues on the new one.
    """

    def __init__(self, connect: Callable[[], Store], prefix: bytes, keys: Iterable[bytes]) -> None:
        """All keys begin with `prefix`."""
        self.keys: Final = set(keys)
        """Remove a key to ignore its further changes."""
        self._connect = connect
        self._store = connect()
        self._prefix = prefix
        self._events = Listening(self._store.node._node.core)
        self._watches: dict[bytes | None, int] = {}  # their ids, by key. None is the prefix
        self._unread: set[bytes] = set()
        self._changed: list[tuple[bytes, bytes]] = []
        self._error: RingError | None = None

    def add(self, key: bytes) -> None:
        self.keys.add(key)
        if None in self._watches:
            self._unread.add(key)
        self._events.wake()

    def next(self, wait: float, timeout: float | None) -> list[tuple[bytes, bytes]]:
        """Returns the values that arrive within `wait` seconds. `timeout` is that of a read."""
        if is_outdated(self._store.node):
            with suppress(*TRANSIENT):
                self._reconnect()
            return []
        try:
            return self._next(wait, timeout)
        except RingError:
            if is_outdated(self._store.node):
                return []
            raise

    def _reconnect(self) -> None:
        store, old_events = self._connect(), self._events
        self._store, self._events = store, Listening(store.node._node.core)
        self._watches, self._error = {}, None
        old_events.close()

    def _next(self, wait: float, timeout: float | None) -> list[tuple[bytes, bytes]]:
        # A watch of the prefix receives the results of all tasks, so it suits only many keys.
        needed: set[bytes | None] = {*self.keys} if len(self.keys) <= WATCHES_MAX else {None}
        for key in self._watches.keys() - needed:
            self._events.cancel(self._watches.pop(key))
        for key in needed - self._watches.keys():
            self._watch(key)
        self._events.wait(wait)
        self._events.dispatch()
        if self._error is not None:
            raise self._error
        changed, self._changed = self._changed, []
        unread, self._unread = self._unread & self.keys, set()
        try:
            return changed + self.read(unread, timeout)
        except TRANSIENT:
            self._unread |= unread
            return changed

    def read(self, keys: Collection[bytes], timeout: float | None) -> list[tuple[bytes, bytes]]:
        listed = list(keys)
        values = zip(listed, self._store.read(listed, timeout), strict=True)
        return [(key, value) for key, value in values if value is not None]

    def close(self) -> None:
        self._events.close()

    def _watch(self, key: bytes | None) -> None:
        prefix, start, end = (self._prefix, b"", b"") if key is None else (None, key, key + b"\0")
        op = self._store.partition._inner._range(lib.RING_OP_WATCH, prefix, start, end, None)
        self._watches[key] = self._events.submit(op, partial(self._on_event, key))

    def _on_event(self, watched: bytes | None, event: RawEvent) -> None:
        if event.kind == lib.RING_EV_CHANGED and event.head in self.keys:
            self._changed.append((event.head, event.data))
        elif event.kind == lib.RING_EV_WATCHING:
            self._unread |= self.keys if watched is None else {watched}
        elif event.kind == DONE and self._watches.get(watched) == event.id:
            del self._watches[watched]
            error = error_of(event.status, event.data)
            if event.status != lib.RING_COMPACTED and not isinstance(error, TRANSIENT):
                self._error = error


class Callbacks:
    """Completes results on a green thread, so that their `then` callbacks run without a wait.

    As on Redis, a pending result does not keep the process from exiting.
    """

    def __init__(self, backend: Any) -> None:
        self._backend = backend
        # By key, oldest first: when to give up, and references to the results by their `id`.
        self._pending: dict[bytes, tuple[float, dict[int, Callable[[], Any]]]] = {}
        self._follower: Follower | None = None
        self._is_running = False

    @staticmethod
    def of(backend: Any) -> Callbacks:
        """Celery has a backend for each green thread. Those of one store share their callbacks."""
        notice_fork()
        key = backend.url, backend.task_keyprefix
        return instances.get(key) or instances.setdefault(key, Callbacks(backend))

    def add(self, key: bytes, result: Any, is_weak: bool) -> None:
        end = time.monotonic() + (self._backend.expires or PENDING_TIME)
        _, references = self._pending.setdefault(key, (end, {}))
        if is_weak:  # the result's destructor removes it
            references.setdefault(id(result), weakref.ref(result))
        else:
            references[id(result)] = lambda: result
        if self._follower is not None:
            self._follower.add(key)
        if not self._is_running:
            self._is_running = True
            thread = threading.Timer(0, self._run)
            thread.daemon = True
            thread.start()

    def remove(self, key: bytes, result: Any) -> None:
        _, references = self._pending.get(key, (0, {}))
        references.pop(id(result), None)
        if not references:
            self._forget(key)

    def _run(self) -> None:
        try:
            while self._pending:
                with suppress(*TRANSIENT):
                    self._follow()
        except (Cancelled, RingClosed):
            return  # the process exits or has forked, or the program has closed the node
        finally:
            self._is_running, self._follower = False, None

    def _follow(self) -> None:
        backend = self._backend
        follower = Follower(lambda: backend.store, backend.task_keyprefix, self._pending)
        with closing(follower):
            self._follower = follower
            while self._pending:
                for key, value in follower.next(1, None):
                    for reference in list(self._pending.get(key, (0, {}))[1].values()):
                        with guarded("the callback of a result"):
                            if (result := reference()) is not None:
                                result._maybe_set_cache(backend.decode_result(value))
                self._forget_overdue()

    def _forget_overdue(self) -> None:
        while (oldest := next(iter(self._pending), None)) is not None:
            if self._pending.get(oldest, (0, {}))[0] > time.monotonic():
                return
            self._forget(oldest)

    def _forget(self, key: bytes) -> None:
        self._pending.pop(key, None)
        if self._follower is not None:
            self._follower.keys.discard(key)


WATCHES_MAX: Final = 32
PENDING_TIME: Final = 24 * 3600  # seconds, if results do not expire
instances: Final[dict[tuple[str, bytes], Callbacks]] = {}
reset_after_fork(instances.clear)
