"""Runs `celery worker` and `celery beat` as processes."""

from __future__ import annotations

import itertools
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final, TypeAlias

from celery import Celery

from celery_shop.tasks import register
from libring._adapters import close_clients

Process: TypeAlias = "subprocess.Popen[bytes]"


class Shop:
    """The application in this process, and its workers."""

    def __init__(self, folder: Path, url: str, settings: dict[str, Any]) -> None:
        self.folder = folder
        self.processes: list[Process] = []
        self._settings = settings
        self._url = url
        self._numbers = itertools.count()
        self.app = register(Celery("shop", broker=url, backend=url))
        self.app.conf.update(settings)

    def start(self, *arguments: str, url: str | None = None) -> Process:
        urls = dict.fromkeys(("broker_url", "result_backend"), url or self._url)
        environment = os.environ | {"SHOP": json.dumps(self._settings | urls)}
        environment["PYTHONPATH"] = str(Path(__file__).parents[1])
        command = [sys.executable, "-m", "celery", "-A", "celery_shop.tasks", *arguments]
        process = subprocess.Popen(command, cwd=self.folder, env=environment, process_group=0)
        self.processes.append(process)
        return process

    def worker(self, *arguments: str, url: str | None = None, waits: bool = True) -> Process:
        name = f"w{next(self._numbers)}@shop"
        process = self.start("--quiet", "worker", "-c2", f"-n{name}", *arguments, url=url)
        until(lambda: not waits or (self.folder / f"{name}.ready").exists())
        return process

    def host(self) -> Process | None:
        """The worker that hosts the member in the folder "ring", or whose pool does."""
        found = re.search(r"^process .*?(\d+)$", (self.folder / "ring/HOST").read_text(), re.M)
        try:
            group = os.getpgid(int(found[1])) if found else None
        except ProcessLookupError:
            return None
        return next((it for it in self.processes if it.pid == group and it.poll() is None), None)

    def call(self, name: str, *arguments: Any) -> Any:
        return self.app.signature(name, arguments)


@contextmanager
def open_shop(folder: Path, url: str | None = None, **settings: Any) -> Iterator[Shop]:
    """Its end closes all nodes of this process's adapters."""
    shop = Shop(folder, url or f"libring://{folder}/ring?shards=2&timeout={TIMEOUT}", settings)
    try:
        yield shop
    finally:
        for process in shop.processes:
            kill(process)
        shop.app.close()
        close_clients()


def kill(process: Process) -> None:
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def until(is_so: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not is_so():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def runs(file: Path) -> list[int]:
    """The process of each run of the task `note`."""
    return list(map(int, file.read_text().split())) if file.exists() else []


TIMEOUT: Final = 100  # seconds, enough for a busy machine
