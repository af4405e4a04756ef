"""Lets a worker start on a full disk, which only the worker can drain."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Hashable
from contextlib import suppress
from typing import Final

from libring import DiskFull
from libring._adapters import TRANSIENT


class Setup:
    """The writes of a connection's declarations that wait for room on the disk."""

    def __init__(self) -> None:
        self.is_for_worker = False
        """Whether durable declarations may wait too. A sender's messages would miss them."""
        self._waiting: dict[Hashable, Callable[[], object]] = {}
        self._retries_at = 0.0

    def declare(self, subject: Hashable, write: Callable[[], object]) -> None:
        """Writes something that outlasts the connection."""
        if self.is_for_worker:
            self.prepare(subject, write)
        else:
            write()

    def prepare(self, subject: Hashable, write: Callable[[], object]) -> None:
        """Writes something that a consumer can do without for now."""
        try:
            write()
        except DiskFull as error:
            if not self._waiting:
                logger.warning("the declarations of a consumer wait for room: %s", error)
            self._waiting[subject], self._retries_at = write, time.monotonic() + RETRY_PAUSE
        else:
            self._waiting.pop(subject, None)

    def retry(self) -> None:
        if self._waiting and time.monotonic() >= self._retries_at:
            with suppress(*TRANSIENT):
                for subject, write in list(self._waiting.items()):
                    write()
                    del self._waiting[subject]
            self._retries_at = time.monotonic() + RETRY_PAUSE


logger: Final = logging.getLogger("libring")
RETRY_PAUSE: Final = 2  # seconds; each refusal writes an entry to the full disk
