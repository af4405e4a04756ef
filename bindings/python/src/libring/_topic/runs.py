"""Enforces the time limit of one call of a processor's handler, and extends its claim meanwhile.

A *claim* reserves records for a limited time. A *run* is one call of the handler.
"""

from __future__ import annotations

import asyncio
import math
import time
from typing import Any, Final

from libring._errors import Acked, Fenced, NoClaim, NoProc, RingError
from libring._topic.procs import Claim
from libring._topic.records import Batch
from libring._topic.runners import Runner


async def run(claim: Claim, runner: Runner, limit: float | None, period: float) -> list[bytes]:
    """Runs the handler in its own task, so that a handler that hangs can be abandoned.

    With a `limit`, the claim is extended by `period` at a time, for up to `limit` seconds.
    """
    batch = Batch(list(claim.logs), claim.topic, claim.token, claim.reclaims)
    task = asyncio.create_task(runner.run(batch))
    try:
        if limit is None:
            await asyncio.wait([task], timeout=claim.left)
        else:
            await wait_extending(task, claim, limit, period)
    finally:
        if is_late := task.cancel():
            await asyncio.wait([task], timeout=CLEANUP_TIME)
    if is_late:
        exceeded = "reclaim_timeout" if limit is None else f"max_run_time ({limit:g} s)"
        raise TimeoutError(f"the handler took longer than {exceeded}")
    if task.cancelled():
        raise RuntimeError("the handler was cancelled")
    return task.result()


async def wait_extending(
    task: asyncio.Task[Any], claim: Claim, limit: float, period: float
) -> None:
    """Waits up to `limit` seconds for a task. Raises if `claim` ends or cannot be extended."""
    end, left = time.monotonic() + limit, claim.left
    # Most runs end before the claim needs its first extension, so they need only this timer.
    await asyncio.wait([task], timeout=finite(limit if left is None else min(limit, left / 3)))
    if task.done() or left is None or limit <= left / 3:
        return
    keeper = asyncio.create_task(keep_open(claim, max(period, left, PERIOD_MIN)))
    try:
        rest = finite(end - time.monotonic())
        await asyncio.wait([task, keeper], timeout=rest, return_when=asyncio.FIRST_COMPLETED)
        if keeper.done() and not task.done():
            if error := keeper.result():
                raise error
            await asyncio.wait([task], timeout=finite(end - time.monotonic()))
    finally:
        keeper.cancel()


async def keep_open(claim: Claim, period: float) -> Exception | None:
    """Keeps extending a claim.

    Returns the error if the claim is lost, or None once the claim is acked.
    """
    while True:
        try:
            await claim.extend(period, timeout=max(claim.left or 0, RETRY_PAUSE))
        except Acked:
            return None
        except (Fenced, NoClaim, NoProc) as error:
            return error
        except RingError as error:
            if not claim.left:
                return TimeoutError(f"the claim timed out, since it was not extended: {error}")
            await asyncio.sleep(RETRY_PAUSE)
        else:
            await asyncio.sleep(min(period, claim.left or 0) / 3)


def finite(seconds: float) -> float | None:
    return None if seconds == math.inf else seconds


# Seconds that a cancelled handler gets for its cleanup.
CLEANUP_TIME: Final = 0.02
# Seconds between the attempts to extend a claim.
RETRY_PAUSE: Final = 0.02
# The shortest extension that the library accepts, in seconds.
PERIOD_MIN: Final = 0.1
