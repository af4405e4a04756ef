"""The application of the workers. `SHOP` has its settings as JSON."""

from __future__ import annotations

import ctypes
import json
import os
import time
from pathlib import Path
from typing import Any

from celery import Celery, group
from celery.signals import worker_ready

import libring.celery

app = Celery("shop", set_as_current=False)
app.conf.update(json.loads(os.environ.get("SHOP", "{}")))
kept: list[bytes] = []


def add(x: int, y: int) -> int:
    return x + y


def total(numbers: list[Any]) -> int:
    return sum(total(it) if isinstance(it, list) else it for it in numbers)


def echo(value: Any) -> Any:
    return value


def fail() -> None:
    raise KeyError("sold out")


def note(file: str, seconds: float = 0) -> int:
    """Records each run, and then holds the GIL."""
    with open(file, "a") as runs:
        print(os.getpid(), file=runs)
    ctypes.PyDLL(None).usleep(int(seconds * 1e6))
    return os.getpid()


def hang_once(file: str) -> int:
    """Only its first run hangs."""
    is_first = not Path(file).exists()
    note(file)
    time.sleep(3600 if is_first else 0)
    return 1


def report(self: Any, file: str) -> str:
    self.update_state(state="PROGRESS", meta={"done": 1})
    while not Path(file).exists():
        time.sleep(0.01)
    return "finished"


def expand(self: Any, count: int) -> Any:
    self.add_to_chord(self.app.signature("add", (100, 0)))
    return self.replace(group(self.app.signature("add", (it, 0)) for it in range(count)))


def read_version(self: Any) -> int:
    """Reads a key twice, so that a sole member's read cache has it when it next changes."""
    try:
        versions = self.app.backend.node.partition("versions")
        return min(int(versions.get("version").value) for _ in range(2))
    except libring.RingTimeout as error:
        raise self.retry(countdown=1, max_retries=1000) from error


def allocate(self: Any, mebibytes: int) -> tuple[int, bool]:
    """Returns the child, and whether it hosts the member."""
    kept.append(b"x" * (mebibytes << 20))
    return os.getpid(), self.app.backend.node.is_host


def step(self: Any, name: str, until: str | None = None) -> None:
    """Records its start in the worker's directory, and waits until the file `until` exists."""
    with open("steps", "a") as steps:
        print(name + "+" * self.request.delivery_info["redelivered"], file=steps)
    while until and not Path(until).exists():
        time.sleep(0.01)


def register(to: Any) -> Any:
    bound = report, expand, read_version, allocate
    for function in (add, total, echo, fail, note, hang_once, *bound):
        to.task(function, name=function.__name__, bind=function in bound, shared=False)
    to.task(step, name="step", bind=True, shared=False)
    to.task(step, name="rare_step", bind=True, shared=False, rate_limit="20/m")
    return to


def announce(sender: Any, **_: Any) -> None:
    Path(f"{sender.hostname}.ready").touch()


register(app)
worker_ready.connect(announce)
