"""Handlers for processors. A process imports them faster than it would a module of tests."""

import os
import signal
import subprocess
from collections.abc import AsyncIterator

from libring import Batch


def troubled(batch: Batch) -> int:
    """At its first try it does what the log says."""
    does = "" if batch.reclaims else batch.logs[0].text()
    if does == "raise":
        raise ValueError("as asked")
    if does == "die":
        os.kill(os.getpid(), 9)
    while does == "hang":
        pass
    return os.getpid()


async def yields(batch: Batch) -> AsyncIterator[str]:
    for log in batch.logs:
        yield log.text()


def signalled(_: Batch) -> int:
    """Gets a supervisor's SIGTERM. Returns how a program of its own reacts to that signal."""
    os.kill(os.getpid(), signal.SIGTERM)
    with subprocess.Popen(["sleep", "100"]) as program:
        program.terminate()
    return program.returncode


def starts_a_program(batch: Batch) -> None:
    """The program holds the FIFO that the log names, until it is killed."""
    with open(batch.logs[0].text(), "w") as fifo:
        subprocess.run(["sh", "-c", "echo started; sleep 1000; true"], stdout=fifo, check=True)
