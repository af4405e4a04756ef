"""Replaces the sources of ids during a run. Code outside of its hosts reads the real ones.

A module may import a replacement during one run, and call it in later ones or after the last.
"""

from __future__ import annotations

import os
import random
import sys
import traceback
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from unittest.mock import patch

from libring.simulation._loop import HostLoop
from libring.simulation._patches import Builtin
from libring.simulation._process import current_process


@contextmanager
def seeded_entropy() -> Iterator[None]:
    """Seeds `os.urandom`, and with it `uuid.uuid4`, `secrets` and `random.SystemRandom`."""
    seeded = Builtin(os.urandom, urandom)
    with patch.object(os, "urandom", seeded), patch.object(random, "_urandom", seeded):
        yield


def urandom(real: Callable[[int], bytes], size: int) -> bytes:
    process = current_process()
    if (
        process
        and process.run.features.entropy
        and not process.run.has_ended
        and not is_importing()
    ):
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


def simulated_process_ids() -> AbstractContextManager[object]:
    """State that a program keys by `os.getpid()`, to survive a fork, then belongs to a process."""
    return patch.object(os, "getpid", Builtin(os.getpid, getpid))


def getpid(real: Callable[[], int]) -> int:
    process = current_process()
    return process.id if process and process.run.features.threads else real()
