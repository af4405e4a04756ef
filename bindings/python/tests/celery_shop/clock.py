"""The application of `celery beat`, with an entry whose tasks name their occurrences."""

from __future__ import annotations

import json
import os
from datetime import datetime
from typing import Final

from celery.beat import BeatLazyFunc

from celery_shop.tasks import app

INTERVAL: Final = 0.5  # seconds


def previous_run() -> tuple[int, float, int]:
    """The stored number of runs, the time of the last, and the process that sends the next."""
    with app.connection_for_write() as connection:
        stored = connection.transport.node.partition("celery-beat.shop").get("tick")
    run = json.loads(stored.value)
    return run["total"], datetime.fromisoformat(run["at"]).timestamp(), os.getpid()


app.conf.beat_schedule = {
    "tick": {"task": "echo", "schedule": INTERVAL, "args": [BeatLazyFunc(previous_run)]}
}
