"""Detects when uWSGI's master has imported the application and forked its workers.

The master must not remain a host. It runs no exit handler, and in a reload it closes all
descriptors, including the member's files and lock, while the member's threads still run.
"""

from __future__ import annotations

import asyncio
import os
import sys
from typing import Final


def is_master_before_fork() -> bool:
    masterpid = getattr(sys.modules.get("uwsgi"), "masterpid", None)
    return masterpid is not None and masterpid() == os.getpid() and not has_workers()


async def wait_for_workers() -> None:
    """uWSGI has no hook in the master for this."""
    while not has_workers():
        await asyncio.sleep(INTERVAL)
    await asyncio.sleep(INTERVAL)  # for the forks of the other workers


def has_workers() -> bool:
    return any(worker["pid"] > 0 for worker in sys.modules["uwsgi"].workers())


INTERVAL: Final = 0.2  # seconds
