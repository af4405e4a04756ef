"""Stores the results of tasks as keys, and completes chords."""

from __future__ import annotations

import copy
import logging
import math
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress
from functools import cached_property, partial
from typing import Any, Final, TypeAlias

from celery import states
from celery.backends.base import KeyValueStoreBackend
from celery.canvas import maybe_signature
from celery.exceptions import BackendStoreError, ChordError, ImproperlyConfigured, NotRegistered
from celery.exceptions import TimeoutError as CeleryTimeout
from celery.result import ResultSet, allow_join_result, result_from_tuple
from celery.utils.functional import arity_greater
from kombu.utils.encoding import bytes_to_str, ensure_bytes

from libring import DiskFull, InvalidArgument, RingError
from libring._adapters import TRANSIENT, opened, select_node
from libring._native.green import has_green_threads
from libring._url import redact_url
from libring.celery._chords import Chord
from libring.celery._repeats import next_step, publishing_once
from libring.celery._results import Callbacks, Follower
from libring.celery._store import Store
from libring.celery._writes import Deferred, persist
from libring.sync import Node, Partition

Meta: TypeAlias = dict[str, Any]
"""The state and the result of a task."""


class Backend(KeyValueStoreBackend):
    """The backend for `result_backend`. It stores results in the partition "celery-results".

    Results expire by themselves. Waits for results and chords do not poll.
    """

    supports_autoexpire = True
    supports_failure_expires = True
    supports_native_join = True
    supports_result_compression = True
    is_async = True

    def __init__(self, app: Any = None, url: str | None = None, **options: Any) -> None:
        super().__init__(app, url=url or app.conf.result_backend, expires_type=float, **options)

    def __reduce__(self, args: tuple[Any, ...] = (), kwargs: Any = None) -> Any:
        """Omits the URL, which may have a secret."""
        return super().__reduce__(args, {**(kwargs or {}), "expires": self.expires})

    @property
    def node(self) -> Node:
        """This process's node, which it opens if necessary. Do not close it."""
        return opened(self._handle)

    @property
    def partition(self) -> Partition:
        """The partition of the results."""
        return self.store.partition

    @property
    def store(self) -> Store:
        return Store(self.node)

    def as_uri(self, include_password: bool = False) -> str:
        return str(self.url) if include_password else redact_url(self.url)

    def exception_safe_to_retry(self, exc: BaseException) -> bool:
        return isinstance(exc, TRANSIENT)

    @cached_property
    def _handle(self) -> Node:
        try:
            return select_node({"url": self.url})
        except (TypeError, ValueError) as error:
            raise ImproperlyConfigured(f"libring: result_backend: {error}") from None

    # Keys

    def get(self, key: bytes) -> bytes | None:
        return self.store.read([key])[0]

    def mget(self, keys: Iterable[bytes]) -> list[bytes | None]:
        return self.store.read(list(keys))

    def set(self, key: bytes, value: str | bytes) -> None:
        self.partition.put(key, value, ttl=to_ttl(self.expires))

    def delete(self, key: bytes) -> None:
        self.store.delete(key)

    def _store_result(
        self,
        task_id: str,
        result: Any,
        state: str,
        traceback: str | None = None,
        request: Any = None,
        **_: Any,
    ) -> Any:
        meta = self._get_result_meta(result, state, traceback, request)
        value = ensure_bytes(self.encode({**meta, "task_id": bytes_to_str(task_id)}))
        own = self.app.conf.get("result_failure_expires") if state == states.FAILURE else None
        ttl = to_ttl(self.expires if own is None else self.prepare_expires(own))
        write = partial(persist, partial(self._replace, self.get_key_for_task(task_id), value, ttl))
        try:
            if state in states.READY_STATES:
                Deferred.of(self.url).run(write, len(value))
            else:  # if it were written later, it could replace the outcome of a retry
                with suppress(DiskFull):
                    write()
        except InvalidArgument as error:
            raise BackendStoreError(str(error), state=state, task_id=task_id) from error
        return result

    def _replace(self, key: bytes, value: bytes, ttl: float | None) -> None:
        """Never replaces a success, which a redelivered task may find."""
        self.store.write(key, value, ttl, lambda it: self.decode(it)["status"] == states.SUCCESS)

    # Waits

    def wait_for_pending(
        self, result: Any, callback: Any = None, propagate: bool = True, **options: Any
    ) -> Any:
        self._ensure_not_eager()
        self.remove_pending_result(result)
        for _ in self._complete([result], **options):
            if result.failed() and (check_parents := options.get("on_interval")):
                check_parents()  # as on Redis, the error of a parent precedes that of its chord
        return result.maybe_throw(propagate=propagate, callback=callback)

    def iter_native(self, result: Any, **options: Any) -> Iterator[tuple[str, Any]]:
        self._ensure_not_eager()
        direct = {id(child) for child in result.results}
        for leaf in self._complete(leaves(result), **options):
            if id(leaf) in direct:
                yield leaf.id, leaf._cache
        yield from ((it.id, it.results) for it in result.results if isinstance(it, ResultSet))

    def add_pending_result(self, result: Any, weak: bool = False) -> Any:
        if has_green_threads() and not result._cache:
            Callbacks.of(self).add(self.get_key_for_task(result.id), result, weak)
        return result

    def remove_pending_result(self, result: Any) -> Any:
        if result.id and has_green_threads():
            Callbacks.of(self).remove(self.get_key_for_task(result.id), result)
        return result

    def _complete(
        self,
        results: Iterable[Any],
        timeout: float | None = None,
        interval: float | None = None,
        on_message: Callable[[Meta], object] | None = None,
        on_interval: Callable[[], object] | None = None,
        **_: Any,
    ) -> Iterator[Any]:
        """Yields each result once its task is ready."""
        pending: dict[bytes, list[Any]] = {}
        for result in results:
            if result._cache:
                yield result
            else:
                pending.setdefault(self.get_key_for_task(result.id), []).append(result)
        if not pending:
            return
        with closing(Follower(lambda: self.store, self.task_keyprefix, pending)) as follower:
            for key, value in changes(follower, timeout, interval or INTERVAL, on_interval):
                meta = self.decode_result(value)
                if on_message is not None:
                    on_message(meta)
                if meta["status"] in states.READY_STATES:
                    follower.keys.remove(key)
                    for result in pending[key]:
                        result._maybe_set_cache(meta)
                        yield result

    # Chords

    def apply_chord(self, header_result_args: Any, body: Any, **_: Any) -> None:
        group_id, results = header_result_args
        header = None
        # Only a list is inspected, because a generator must stay lazy.
        if type(results) in (list, tuple) and any(isinstance(it, ResultSet) for it in results):
            header = ensure_bytes(self.encode(self.app.GroupResult(group_id, results).as_tuple()))
        self._chord(group_id).open(header)

    def set_chord_size(self, group_id: str, chord_size: int) -> None:
        self._chord(group_id).set_size(chord_size)

    def add_to_chord(self, group_id: str, result: Any) -> None:
        self._chord(group_id).grow()

    def on_chord_part_return(self, request: Any, state: str, result: Any, **_: Any) -> None:
        if not (request.group and request.id):
            return
        part = ensure_bytes(self.encode([request.id, state, self.encode_result(result, state)]))
        # The step may run later, and must not keep the request with the task's arguments.
        step = partial(
            self._add_part, request.group, request.group_index, request.id, part, request.chord
        )
        Deferred.of(self.url).run(step, len(part))

    def _add_part(
        self, group_id: str, index: int | None, task_id: str, part: bytes, callback: Any
    ) -> None:
        chord = persist(partial(self._chord, group_id))
        if persist(partial(chord.add_part, index, task_id, part)):
            lease = persist(chord.lock().acquire)
            try:
                if persist(chord.is_complete):
                    self._finish(chord, group_id, maybe_signature(callback, app=self.app))
                    persist(chord.close)
            finally:
                with suppress(RingError):  # the lease then expires
                    lease.release()

    def _chord(self, group_id: str) -> Chord:
        lifetime = self.prepare_expires(self.app.conf.get("result_chord_expires"))
        prefix = self.get_key_for_chord(group_id, "/")
        return Chord(self.node, self.partition, prefix, to_ttl(lifetime) or TTL_MAX)

    def _finish(self, chord: Chord, group_id: str, callback: Any) -> None:
        identity = persist(chord.identity)

        def send(values: list[Any]) -> None:
            with publishing_once(f"{identity}/callback"):
                callback.delay(values)

        try:
            persist(partial(send, self._join(chord)))
        except DiskFull:
            raise  # the step is deferred
        except Exception as error:
            logger.exception("the chord %r has failed: %r", group_id, error)
            cause = error if isinstance(error, ChordError) else ChordError(f"Join error: {error!r}")
            with publishing_once(f"{identity}/error"):
                self.chord_error_from_stack(callback, cause)

    def _call_task_errbacks(self, request: Any, exc: BaseException, traceback: Any) -> None:
        """For a chord, Celery swallows an error of the sending, so that is repeated in here."""
        call = super()._call_task_errbacks
        if (step := next_step()) is None:
            call(request, exc, traceback)
            return
        inline, sent = copy.copy(request), copy.copy(request)
        inline.errbacks, sent.errbacks = [], []
        for errback in request.errbacks:
            part = inline if self._is_inline(self.app.signature(errback)) else sent
            part.errbacks.append(errback)

        def send() -> None:
            with publishing_once(step):
                call(sent, exc, traceback)

        call(inline, exc, traceback)
        if sent.errbacks:
            Deferred.of(self.url).run(partial(persist, send), len(repr(vars(sent))))

    def _is_inline(self, errback: Any) -> bool:
        """Whether Celery calls an errback in this process, and does not send it as a task."""
        try:
            header = errback.type.__header__
        except (AttributeError, NotRegistered):
            return False
        if isinstance(header, partial):  # a bound task
            return False
        if hasattr(self, "_errback_arity_greater"):  # Celery 5.7 omits the stored arguments
            return bool(self._errback_arity_greater(errback, 1))
        return bool(arity_greater(header, 1))

    def _join(self, chord: Chord) -> list[Any]:
        if (header := persist(chord.header)) is not None:
            group = result_from_tuple(self.decode(header), self.app)
            with allow_join_result():
                return list(group.join_native(timeout=self.app.conf.result_chord_join_timeout))
        values = []
        for part in persist(chord.parts):
            task_id, state, value = self.decode(part)
            if state in states.EXCEPTION_STATES:
                value = self.exception_to_python(value)
            if state in states.PROPAGATE_STATES:
                raise ChordError(f"Dependency {task_id} raised {value!r}") from value
            values.append(value)
        return values


def changes(
    follower: Follower,
    timeout: float | None,
    interval: float,
    on_interval: Callable[[], object] | None,
) -> Iterator[tuple[bytes, bytes]]:
    """Yields each new value of the follower's keys, until it has none."""
    now = time.monotonic()
    deadline, tick = now + (math.inf if timeout is None else timeout), now + interval
    latest: dict[bytes, int] = {}  # the hashes of the values
    while follower.keys:
        values = []
        if is_last := now >= deadline:  # the timeout may be too short to establish a watch
            with suppress(*TRANSIENT):
                values = follower.read(follower.keys, READ_TIME_MIN)
        else:
            limit = None if timeout is None else max(deadline - now, READ_TIME_MIN)
            values = follower.next(min(deadline, tick) - now, limit)
        for key, value in values:
            if key in follower.keys and latest.get(key) != hash(value):
                latest[key] = hash(value)
                yield key, value
        if is_last and follower.keys:
            raise CeleryTimeout("The operation timed out.")
        if (now := time.monotonic()) >= tick:
            tick = now + interval
            if on_interval is not None:
                on_interval()


def leaves(results: Any) -> Iterator[Any]:
    for result in results.results:
        if isinstance(result, ResultSet):
            yield from leaves(result)
        else:
            yield result


def to_ttl(expires: float | None) -> float | None:
    return min(expires, TTL_MAX) if expires else None


logger: Final = logging.getLogger("libring")
# In seconds.
INTERVAL: Final = 0.5
READ_TIME_MIN: Final = 1
TTL_MAX: Final = 3650 * 24 * 3600
