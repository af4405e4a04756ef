"""The application for gunicorn. A `ProcessNode` opens its node, and closes it at exit."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from typing import Any, Final

import libring.sync
from shared_servers.journal import OPTIONS, Watch, call, has_lease, on_job_error, record, run_job

ring: Final = libring.sync.ProcessNode(**OPTIONS)


class Service:
    def __init__(self) -> None:
        with call("open"):
            ring.open()
        with call("start"):
            self.lock = ring.lock(f"process-{os.getpid()}")
            self.lease = self.lock.acquire()
            self.mirror = ring.partition("steps").mirror()
            ring.queue("steps").configure(keep_completed=3600)
            self.worker = ring.queue("steps").work(run_job, on_error=on_job_error)
        self.watch = Watch(lambda: ring.is_host, self.audit)

    def step(self, step: int, lock: str) -> None:
        record("began", step=step)
        with call("increment"):
            record("counted", step=step, value=ring.partition("counters").increment("count", 1))
        with call("lock"):
            lease = ring.lock(lock).try_acquire()
        if lease is not None:
            with call("turn"), lease:
                found = ring.partition("turns").get(lock)
                value = int(found.value) + 1 if found else 1
                ring.partition("turns").put(lock, str(value))
                record("turned", lock=lock, value=value, token=lease.token)
        with call("add"):
            ring.queue("steps").add(step)
            record("added", step=step)
        with call("put"):
            ring.partition("steps").put(str(step), "")
            record("stored", step=step)
        with call("refresh"):
            self.mirror.refresh()
            record("mirrored", step=step, found=str(step) in self.mirror)

    def audit(self) -> None:
        record("auditing")
        with call("audit"):
            self.mirror.refresh()
            holds = has_lease(self.lease.token, self.lock.read()) and self.lease.is_held
            record("audited", keys=len(self.mirror), holds=holds)

    def stop(self) -> None:
        self.watch.stop()
        self.audit()
        with call("stop"):
            self.worker.stop()
        record("stopped")


def start() -> None:
    try:
        service.set_result(Service())
    except Exception as error:
        service.set_exception(error)


def application(environ: dict[str, Any], respond: Callable[..., object]) -> Iterable[bytes]:
    if environ["REQUEST_METHOD"] == "POST":
        *_, step, lock = environ["PATH_INFO"].split("/")
        service.result().step(int(step), lock)
    respond("200 OK", [("Content-Length", "0")])
    return []


service: Final[Future[Service]] = Future()
