"""Gives the attempts of one publication the same deduplication key.

A task's id cannot be that key: a retry reuses it, and so may the application. The transport is not
told that it sees a repeated attempt, but recognizes it by the objects of the failed one. kombu
passes the same properties again. Celery, which repeats the publication of a callback itself, passes
the same headers.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextvars import ContextVar
from typing import Any, Final, NamedTuple

from libring.celery._messages import PUBLICATION, Envelope


class Attempt(NamedTuple):
    """An attempt to publish a message."""

    key: str | bytes
    window: float
    """Seconds for which the cluster must remember the key."""
    envelope: Envelope
    route: tuple[str, str]

    @staticmethod
    def of(envelope: Envelope, route: tuple[str, str], window: float) -> Attempt:
        """Begins the next attempt of the caller's failed publication, or a new publication."""
        if (failed := FAILED.get()) is not None and failed.continues_with(envelope, route):
            FAILED.set(None)
            return failed
        if (chosen := envelope["properties"].get(PUBLICATION)) is not None:
            return Attempt(chosen, max(window, WINDOW_LONG), envelope, route)
        return Attempt(os.urandom(KEY_BYTES), window, envelope, route)

    def on_failed(self) -> None:
        FAILED.set(self)

    def continues_with(self, envelope: Envelope, route: tuple[str, str]) -> bool:
        own = self.envelope
        if own["properties"] is envelope["properties"]:
            return True
        is_same_task = own["headers"] is envelope["headers"] and "task" in own["headers"]
        return is_same_task and (own["body"], self.route) == (envelope["body"], route)


def window_of(policy: Mapping[str, Any], timeout: float) -> float:
    """Seconds that cover all attempts. kombu copies its retry policy into the transport's options.

    Each key takes two rows until its window ends, so the window is no longer than necessary.
    """
    if "max_retries" not in policy:
        return WINDOW_DEFAULT
    if (retries := policy["max_retries"]) is None:
        return WINDOW_LONG
    longest: float = (retries + 1) * (timeout + (policy.get("interval_max") or 1))
    return min(max(WINDOW_MIN, 2 * longest), WINDOW_MAX)


# The last failed attempt of a thread.
FAILED: Final[ContextVar[Attempt | None]] = ContextVar("failed_attempt", default=None)
KEY_BYTES: Final = 12
# In seconds.
WINDOW_MIN: Final = 120
WINDOW_DEFAULT: Final = 600
WINDOW_LONG: Final = 3600
WINDOW_MAX: Final = 24 * 3600
