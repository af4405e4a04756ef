"""Revocations in the cluster. Celery's own last 3 h, and only in the workers that were up.

A revocation has two keys. The *recent* one expires, and each worker has a mirror of these, which
the node's threads keep current while a task blocks the worker. The *lasting* one is read only for
old tasks. It has no expiry, because the ETA of a revoked task is unknown and can be years away.
Instead, a worker deletes it once every job in Celery's queues is too new for it to cover.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from hashlib import sha256
from itertools import islice
from typing import Any, Final

from kombu.utils.functional import maybe_list

from libring import Conflict, MirrorStale, MirrorTooLarge, RingClosed, RingError, Value
from libring._adapters import read_many
from libring.celery._messages import PAYLOADS, escape, queue_name
from libring.sync import Mirror, Node


class Revocations:
    """The revocations that were sent to one exchange of remote control."""

    def __init__(self, node: Node, exchange: str) -> None:
        self._node = node
        self._partition = node.partition(PARTITION)
        self._recent = f"{escape(exchange)}/recent/"
        self._lasting = f"{escape(exchange)}/lasting/"
        self._pruned = f"{escape(exchange)}/pruned"
        self._mirror: Mirror | None = None
        self._prunes_at = 0.0

    def store(self, command: Mapping[str, Any]) -> None:
        """Stores what a command of remote control revokes, if anything."""
        subjects, now = revoked_by(command), str(int(time.time()))
        while batch := list(islice(subjects, BATCH_KEYS)):
            lasting = {self._lasting + it: now for it in batch}
            self._partition.batch(lasting | {self._recent + ANY: now})
            self._partition.batch({self._recent + it: now for it in batch}, ttl=RECENT_TIME)

    def follow(self) -> None:
        """Loads the recent revocations, and keeps them current."""
        with suppress(MirrorTooLarge):
            self._mirror = self._partition.mirror(prefix=self._recent, max_staleness=STALENESS_MAX)

    def close(self) -> None:
        mirror, self._mirror = self._mirror, None
        if mirror is not None:
            mirror.close()

    def covers(self, id: str, stamps: Mapping[str, Any], sent_at: float, reach: float) -> bool:
        """Whether a task is revoked. Raises a `RingError` if that is unknown.

        As in Celery, a revocation also covers what is sent up to `reach` seconds later, such as a
        retry.
        """
        found = self._read(id, stamps, is_old=time.time() - sent_at > YOUNG_TIME)
        return any(it and sent_at <= int(it.value) + 1 + min(reach, REACH_MAX) for it in found)

    def on_step(self) -> None:
        """Does not block."""
        if (now := time.monotonic()) >= self._prunes_at:
            self._prunes_at = now + PRUNE_INTERVAL
            threading.Thread(target=self._try_prune, name="libring-prune", daemon=True).start()

    def prune(self) -> None:
        """Deletes the lasting keys that can cover no present or future task."""
        limit = min([time.time(), *oldest_jobs(self._node)]) - RECENT_TIME
        old = (it for it in self._partition.scan(prefix=self._lasting) if int(it.value) < limit)
        while batch := list(islice(old, BATCH_KEYS)):
            with suppress(Conflict), self._node.transaction() as t:
                for item in batch:  # its subject may have been revoked again
                    t.expect(PARTITION, item.key, revision=item.revision)
                    t.delete(PARTITION, item.key)

    def _try_prune(self) -> None:
        """Only one worker prunes in each interval, and none before the first revocation."""
        partition = self._partition
        try:
            if partition.get(self._recent + ANY) and partition.compare_and_set(
                self._pruned, b"", revision=0, ttl=PRUNE_INTERVAL
            ):
                self.prune()
        except RingClosed:
            pass
        except RingError as error:
            logger.warning("old revocations are kept until the next attempt: %s", error)

    def _read(self, id: str, stamps: Mapping[str, Any], is_old: bool) -> list[Value | None]:
        if (mirror := self._mirror) is not None:
            with suppress(MirrorStale, MirrorTooLarge):
                if not mirror:
                    return []
                if not is_old:
                    return [mirror.get(self._recent + it) for it in subjects_of(id, stamps)]
        keys = [self._lasting + it for it in subjects_of(id, stamps)]
        return read_many(self._partition, keys, READ_TIMEOUT)


def oldest_jobs(node: Node) -> Iterator[float]:
    """When the oldest job of each queue was sent. The status omits delayed and dead jobs."""
    for status in node.queues():
        if status.name.startswith(queue_name("", "")):
            jobs = node.queue(status.name, codec=PAYLOADS).jobs()  # in the order of their ids
            yield from (job.id.ms / 1000 for job in islice(jobs, 1))


def revoked_by(command: Mapping[str, Any]) -> Iterator[str]:
    method, arguments = command.get("method"), command.get("arguments") or {}
    if method in ("revoke", "terminate"):
        yield from map(id_subject, maybe_list(arguments.get("task_id")) or ())
    elif method == "revoke_by_stamped_headers":
        stamps = arguments.get("headers") or {}
        if isinstance(stamps, list):  # from `celery control`
            stamps = dict(it.split("=")[:2] for it in stamps if "=" in it)
        yield from stamp_subjects(stamps)


def subjects_of(id: str, stamps: Mapping[str, Any]) -> list[str]:
    return [id_subject(id), *stamp_subjects(stamps)]


def id_subject(id: object) -> str:
    return shortened(f"id/{id}")


def stamp_subjects(stamps: Mapping[str, Any]) -> Iterator[str]:
    for name, values in stamps.items():
        for value in maybe_list(values) or ():
            yield shortened(f"stamp/{name}={value!r}")


def shortened(subject: str) -> str:
    """Any id or stamp must give a valid key."""
    encoded = subject.encode(errors="backslashreplace")
    return encoded.decode() if len(encoded) <= SUBJECT_BYTES_MAX else sha256(encoded).hexdigest()


logger: Final = logging.getLogger("libring")
PARTITION: Final = "celery-revocations"
# A recent key without an expiry. While it is absent, not even an old task needs a read.
ANY: Final = "any"
BATCH_KEYS: Final = 1000
SUBJECT_BYTES_MAX: Final = 256
# In seconds.
REACH_MAX: Final = 3 * 3600
YOUNG_TIME: Final = 3600
RECENT_TIME: Final = REACH_MAX + 2 * YOUNG_TIME
PRUNE_INTERVAL: Final = 3600
STALENESS_MAX: Final = 3
READ_TIMEOUT: Final = 2
