"""Handlers for processors. A process imports them faster than it would a module of tests."""

import os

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
