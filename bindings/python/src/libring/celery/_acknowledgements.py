"""The acknowledgements of one channel that are not yet durable."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from typing import Any, Final

from libring import RingError
from libring.sync import Poller, TakenJob


class Acknowledgements:
    """Any thread may use it."""

    def __init__(self, poller: Poller) -> None:
        self._poller = poller
        self._sent_at: dict[str, deque[float]] = {}  # by queue, oldest first

    def send(self, job: TakenJob[Any], on_error: Callable[[RingError], object]) -> None:
        times = self._sent_at.setdefault(job.queue, deque())

        def on_failed(error: RingError) -> None:
            times.popleft()
            on_error(error)

        times.append(time.monotonic())  # first, because another thread may dispatch at once
        try:
            self._poller.complete(job, on_failed, times.popleft)
        except RingError:
            times.pop()
            raise

    def is_overdue(self, queue: str) -> bool:
        try:
            return time.monotonic() - self._sent_at[queue][0] > OVERDUE_TIME
        except LookupError:
            return False


OVERDUE_TIME: Final = 0.1  # seconds
