"""What the two applications share: their settings, the journal, and a watch on the worker."""

from __future__ import annotations

import json
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

import libring


def record(event: str, **fields: object) -> None:
    # The first newline ends a line that a kill has cut short.
    line = json.dumps({"event": event, "pid": os.getpid(), **fields})
    os.write(JOURNAL, f"\n{line}\n".encode())


@contextmanager
def call(name: str) -> Iterator[None]:
    """Records the duration of a block, and its failure."""
    begun = time.monotonic()
    try:
        yield
    except Exception as error:
        record("failed", name=name, error=repr(error))
        raise
    finally:
        record("call", name=name, seconds=time.monotonic() - begun)


def run_job(job: libring.Job[int]) -> None:
    record("ran", step=job.data)


def on_job_error(error: BaseException, _: object) -> None:
    record("failed", name="job", error=repr(error))


def has_lease(lease_token: int, info: libring.SemaphoreInfo | None) -> bool:
    """Whether the cluster lists this lease as the only holder."""
    return info is not None and [holder.token for holder in info.holders] == [lease_token]


class Watch(threading.Thread):
    """Reports that the worker has become the host, and audits it when the driver asks."""

    def __init__(self, is_host: Callable[[], bool], audit: Callable[[], object]) -> None:
        super().__init__(daemon=True)
        self._is_host = is_host
        self._audit = audit
        self._stopping = threading.Event()
        record("opened", machine=int(os.environ["TRIAL_MACHINE"]))
        self.start()

    def run(self) -> None:
        was_host = False
        while not self._stopping.wait(0.05):
            is_host = self._is_host()
            if is_host and not was_host:
                record("host", child=fork_child() if os.environ.get("TRIAL_FORKS") else None)
            was_host = is_host
            if os.path.exists(os.environ["TRIAL_AUDIT"]):
                self._audit()
                return

    def stop(self) -> None:
        self._stopping.set()
        self.join()


def fork_child() -> int:
    """Forks a child that lives until the driver kills it."""
    child = os.fork()
    while child == 0:
        signal.pause()
    return child


OPTIONS: Final[libring.Options] = json.loads(os.environ["TRIAL_OPTIONS"])
JOURNAL: Final = os.open(os.environ["TRIAL_JOURNAL"], os.O_WRONLY | os.O_APPEND)
