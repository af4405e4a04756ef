"""Replaces the sources of ids. Code outside of a run's hosts reads the real ones."""

from __future__ import annotations

import importlib
import os
import random
import sys
import traceback
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from os import getpid as real_getpid
from typing import Final

from libring.simulation._loop import HostLoop
from libring.simulation._patches import replace_on_hosts, wrapped
from libring.simulation._process import Process, current_process


def install() -> None:
    replace_on_hosts(os, "urandom", urandom)
    vars(random).update(_urandom=os.urandom)
    replace_on_hosts(os, "getpid", getpid)
    for name in PROCESS_QUERIES:
        if hasattr(os, name):
            replace_on_hosts(os, name, with_real_id)


def urandom(process: Process, real: Callable[[int], bytes], size: int) -> bytes:
    """Also seeds `uuid.uuid4`, `secrets` and `random.SystemRandom`."""
    if process.run.features.entropy and not process.run.has_ended and not is_importing():
        return process.run.entropy.randbytes(size)
    return real(size)


def is_importing() -> bool:
    """Whether a host imports a module. Only the first run does, and the module outlives it."""
    for frame, _ in traceback.walk_stack(sys._getframe()):
        if frame.f_code is HostLoop.turn.__code__:
            return False
        if frame.f_code.co_filename == "<frozen importlib._bootstrap>":
            return True
    return False


def getpid(process: Process, real: Callable[[], int]) -> int:
    """State that a program keys by `os.getpid()`, to survive a fork, then belongs to a process."""
    return process.id if process.run.features.threads else real()


def with_real_id(
    process: Process, real: Callable[..., object], *arguments: object, **keywords: object
) -> object:
    return real(*(real_getpid() if it == process.id else it for it in arguments), **keywords)


def adapted_psutil() -> AbstractContextManager[object]:
    """Makes psutil, if it is installed, describe the test's process in place of a simulated one."""

    def initialize(real: Callable[..., None], this: object, pid: int | None = None) -> None:
        process = current_process()
        real(this, real_getpid() if process and pid in (None, process.id) else pid)

    try:
        kind = importlib.import_module("psutil").Process
    except ImportError:
        return nullcontext()
    if not isinstance(kind, type):  # the test's stub
        return nullcontext()
    return wrapped(kind, "__init__", initialize)


PROCESS_QUERIES: Final = ("getpgid", "getpriority", "getsid", "sched_getaffinity")
