"""Converts kombu's messages and names to those of jobs and records."""

from __future__ import annotations

import re
import time
from datetime import UTC, datetime
from typing import Any, Final, TypeAlias

from kombu.utils.json import dumps, loads

from libring._adapters import to_expiry
from libring._queue.jobs import Codec

Envelope: TypeAlias = dict[str, Any]
"""A message as kombu's virtual transports store it: its body, headers and properties."""


def queue_name(prefix: str, queue: str) -> str:
    """The job queue of a Celery queue. The prefix keeps other jobs away from Celery's workers."""
    return f"celery.{escape(prefix + queue)}"


def topic_name(prefix: str, exchange: str) -> str:
    return f"celery-exchange.{escape(prefix + exchange)}"


def escape(name: str) -> str:
    """Writes each byte that a topic's name cannot have as a colon and two hex digits."""
    return ILLEGAL.sub(lambda found: ":" + found[0].encode().hex(":").upper(), name)


def job_priority(priority: int) -> int:
    """As on Redis, 0 is first and 9 is last."""
    return 5 - priority


def due_time(envelope: Envelope) -> float | None:
    """When the queue hands out a task with an ETA. The worker's timer covers the rest."""
    try:
        eta = datetime.fromisoformat(envelope["headers"]["eta"])
    except (KeyError, TypeError, ValueError):  # the worker reports a malformed ETA
        return None
    if eta.tzinfo is None:  # only the worker knows its zone
        due = eta.replace(tzinfo=UTC).timestamp() - UTC_OFFSET_MAX - LEAD_TIME
    else:
        due = eta.timestamp() - LEAD_TIME
    return to_expiry(due) if due > time.time() else None


def encode(envelope: Envelope) -> str:
    text: str = dumps(envelope)
    return text


def decode(payload: bytes) -> Envelope:
    envelope: Envelope = loads(payload)
    return envelope


ENVELOPES: Final = Codec(encode, decode)
ILLEGAL: Final = re.compile("[^A-Za-z0-9_.-]")
# In seconds.
LEAD_TIME: Final = 10
UTC_OFFSET_MAX: Final = 14 * 3600
# The property of a message with which a sender chooses the deduplication key of its publication.
PUBLICATION: Final = "libring_publication"
