"""Processor handlers, in a separate module because it imports faster than a test module."""

import os
import signal
import subprocess
import time
from collections.abc import AsyncIterator

from libring import Batch, Retry


def troubled(batch: Batch) -> int:
    """On the first attempt, misbehaves in the way that the record names."""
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
    """Sends SIGTERM to this process and then to a child. Returns the child's exit code."""
    os.kill(os.getpid(), signal.SIGTERM)
    with subprocess.Popen(["sleep", "100"]) as program:
        program.terminate()
    return program.returncode


def starts_a_program(batch: Batch) -> None:
    """Starts a child process that holds the record's FIFO open until it is killed."""
    with open(batch.logs[0].text(), "w") as fifo:
        subprocess.run(["sh", "-c", "echo started; sleep 1000; true"], stdout=fifo, check=True)


def outlasts(batch: Batch) -> object:
    """Sleeps for the time in the `seconds` header. Returns the number of failed attempts."""
    time.sleep(float(batch.logs[0].headers["seconds"]))
    return batch.reclaims


def busy_at_first(batch: Batch) -> object:
    if batch.reclaims == 0:
        raise Retry(0.001, "busy")
    return batch.reclaims


def exits(_: Batch) -> None:
    raise SystemExit(3)
