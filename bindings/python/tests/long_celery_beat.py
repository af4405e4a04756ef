"""Three processes of `celery beat` through faults. `.ci/run servers` runs this file."""

from __future__ import annotations

import base64
import json
import os
import signal
import time
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple

from celery_shop.clock import INTERVAL
from celery_shop.workers import TIMEOUT, Shop, kill, open_shop, until
from helpers import find_ports

SECRET: Final = "9f2c61d0b7e34a58c1d6e0f4a7b3928d"
SETTINGS: Final = {
    "beat_scheduler": "libring.celery.beat:Scheduler",
    "imports": ["celery_shop.clock"],
}


class Occurrence(NamedTuple):
    number: int
    previous_at: float
    sender: int


def occurrences(shop: Shop) -> list[Occurrence]:
    """No worker runs, so the queue has every task that was sent."""
    queue = shop.app.backend.node.queue("celery.celery")
    jobs = queue.jobs() if queue.status() else []
    bodies = (json.loads(base64.b64decode(job.data["body"])) for job in jobs)
    return [Occurrence(*arguments[0]) for arguments, _, _ in bodies]


def next_sender(shop: Shop, previous: int | None) -> int:
    """Waits until another scheduler sends, and has caught up. Returns its process."""
    begun = time.time()

    def has_caught_up() -> bool:
        sent = occurrences(shop)
        return bool(sent) and sent[-1].sender != previous and sent[-1].previous_at > begun + 2

    until(has_caught_up)
    return occurrences(shop)[-1].sender


def test_each_occurrence_is_sent_once_through_a_kill_and_a_pause(tmp_path: Path) -> None:
    """Each scheduler hosts a member, so each fault also takes a member away."""
    first = find_ports(3)
    addresses = [f"127.0.0.1:{first + at}" for at in range(3)]
    join = ",".join(addresses)
    with open_shop(tmp_path, f"libring://:{SECRET}@{join}?timeout={TIMEOUT}", **SETTINGS) as shop:
        machines = {}
        for name, listen in zip("abc", addresses, strict=True):
            query = f"name={name}&listen={listen}&join={join}&expect=3&shards=2"
            url = f"libring://:{SECRET}@{tmp_path}/{name}?{query}"
            process = shop.start("--quiet", "beat", url=url)
            machines[process.pid] = process

        paused = next_sender(shop, None)
        os.kill(paused, signal.SIGSTOP)
        killed = next_sender(shop, paused)
        os.kill(paused, signal.SIGCONT)

        next_sender(shop, paused)  # the resumed one has had time to send what it had missed
        kill(machines[killed])
        next_sender(shop, killed)

        sent = occurrences(shop)
        assert [it.number for it in sent] == list(range(len(sent)))
        gaps = [after.previous_at - before.previous_at for before, after in pairwise(sent)]
        assert min(gaps) > INTERVAL - 1e-3
        assert max(gaps[1:]) < 2 * INTERVAL + 1e-3  # the first includes the cluster's bootstrap
