"""Carries the progress and the result of a job from its handler to the library's worker loop."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Any, Final, NamedTuple, Protocol

from libring._errors import error_of
from libring._native.core import CAUSES, Calls, new_error
from libring._native.values import Arg, Duration
from libring._ring import ffi, lib
from libring._topic.procs import on_claim


class Reporter(Protocol):
    """Receives what a handler sets. Any thread may call it, and it never blocks."""

    def set_progress(self, progress: bytes) -> None: ...
    def set_result(self, result: bytes) -> None: ...


class LocalReporter(NamedTuple):
    """The reporter of a run whose worker is in this process."""

    node: Any
    run: int

    def set_progress(self, progress: bytes) -> None:
        lib.py_run_set_progress(self.node, self.run, progress, len(progress))

    def set_result(self, result: bytes) -> None:
        error = new_error()
        if status := lib.py_run_set_result(self.node, self.run, result, len(result), error):
            text = ffi.string(lib.ring_error_message(error))
            raise error_of(status, text or CAUSES.get(status, ""))


class PoolReporter:
    """The reporter of a run in a pool's process, for the time of a `with` block.

    A thread sends the latest progress, because the worker's event loop may be slow to read it.
    """

    current: PoolReporter | None = None

    def __init__(self, token: str, send_progress: Callable[[bytes], None]) -> None:
        self._token = token
        self._send_progress = send_progress
        self._began = time.monotonic_ns()
        self._changed = threading.Condition()
        self._sender: threading.Thread | None = None
        self._progress: bytes | None = None
        self._result: bytes | None = None
        self._is_staged = False
        self._has_ended = False

    def __enter__(self) -> PoolReporter:
        PoolReporter.current = reporters[id(self._token)] = self
        return self

    def __exit__(self, *_: object) -> None:
        PoolReporter.current = None
        del reporters[id(self._token)]
        with self._changed:
            self._has_ended = True
            self._changed.notify()
        if self._sender is not None:
            self._sender.join()

    @property
    def unstaged_result(self) -> bytes | None:
        """The result that the worker must send. Any ack publishes a staged one."""
        return None if self._is_staged else self._result

    def set_progress(self, progress: bytes) -> None:
        with self._changed:
            if self._sender is None:
                self._sender = threading.Thread(target=self._send, name="libring", daemon=True)
                self._sender.start()
            if self._progress is None:
                self._changed.notify()
            self._progress = progress

    def set_result(self, result: bytes) -> None:
        with self._changed:
            if self._result not in (None, result):
                text = "a second, different result of a job: set it once, outside a transaction"
                raise error_of(lib.RING_INVALID, text)
            self._result = result

    async def stage(self, calls: Calls, acked: list[bytes], timeout: Duration | None) -> None:
        """Stores the result before a commit that acks the tokens `acked`, if this run's is one."""
        result = self.unstaged_result
        if result is None or self._token.encode() not in acked:
            return
        op = on_claim(lib.RING_OP_JOB_STAGE_RESULT, self._token, timeout)
        op.view(op.c.value, result)
        op.args(Arg(lib.RING_ARG_ELAPSED, time.monotonic_ns() - self._began))
        status, _, _, text, _ = await calls.perform(op)
        if status == lib.RING_OUTCOME_UNKNOWN:  # the transaction itself was not sent
            raise error_of(lib.RING_TIMEOUT, "transaction: timed out; nothing changed")
        if status:
            raise error_of(status, text)
        self._is_staged = True

    def _send(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._progress or self._has_ended)
                progress, self._progress = self._progress, None
            if progress is None or self._has_ended:
                return
            self._send_progress(progress)
            with self._changed:
                self._changed.wait_for(lambda: self._has_ended, SEND_PAUSE)


# The reporters of the running handlers, by the identity of the job's token: its text is unique only
# within a cluster. A `Job` thus remains plain data, and its copies in this process share the token.
reporters: Final[dict[int, Reporter]] = {}
# Seconds between two messages with progress from a pool's process.
SEND_PAUSE: Final = 0.1
