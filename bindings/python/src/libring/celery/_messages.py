"""Converts kombu's messages and names to those of jobs and records."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import Any, Final, TypeAlias

from kombu.utils.json import dumps, loads

from libring import Codec

Envelope: TypeAlias = dict[str, Any]
"""A message as kombu's virtual transports store it: its body, headers and properties."""


def queue_name(prefix: str, queue: str) -> str:
    """The job queue of a Celery queue. The prefix keeps other jobs away from Celery's workers."""
    return to_name("celery.", prefix + queue, "queue", QUEUE_NAME_BYTES_MAX)


def topic_name(prefix: str, exchange: str) -> str:
    return to_name("celery-exchange.", prefix + exchange, "exchange", TOPIC_NAME_BYTES_MAX)


def to_name(start: str, name: str, kind: str, most: int) -> str:
    if len(escaped := escape(name)) > (room := most - len(start)):
        raise ValueError(
            f"libring: the name of the {kind} {name!r} takes {len(escaped)} bytes, and at most"
            f" {room} are allowed; shorten it. That includes `global_keyprefix`, and each byte"
            " other than an ASCII letter, a digit, '_', '-' and '.' takes three"
        )
    return start + escaped


def escape(name: str) -> str:
    """Writes each byte that a topic's name cannot have as a colon and two hex digits."""
    return ILLEGAL.sub(lambda found: ":" + found[0].encode().hex(":").upper(), name)


def job_priority(priority: int) -> int:
    """As on Redis, 0 is first and 9 is last."""
    return 5 - priority


def to_timestamp(eta: object) -> float | None:
    """Converts an ETA. As in Celery's workers, one without a zone is in UTC."""
    if not isinstance(eta, str):
        return None
    try:
        parsed = datetime.fromisoformat(eta)
    except ValueError:  # the worker reports a malformed ETA
        return None
    return (parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC)).timestamp()


def encode(envelope: Envelope) -> str:
    text: str = dumps(envelope)
    return text


def decode(payload: bytes) -> Envelope:
    envelope: Envelope = loads(payload)
    return envelope


# The transport converts payloads itself, because it handles a malformed one in its own way.
PAYLOADS: Final[Codec[Any]] = Codec(lambda payload: payload, lambda payload: payload)
ILLEGAL: Final = re.compile("[^A-Za-z0-9_.-]")
QUEUE_NAME_BYTES_MAX: Final = 249
TOPIC_NAME_BYTES_MAX: Final = 255
# Seconds before its ETA at which a worker receives a task. The worker's timer covers the rest.
LEAD_TIME: Final = 10
# The header of a job whose ETA is in the body of its message, as in Celery's protocol 1.
ETA: Final = "eta"
# The property of a message with which a sender chooses the deduplication key of its publication.
PUBLICATION: Final = "libring_publication"
