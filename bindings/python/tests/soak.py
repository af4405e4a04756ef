"""The part of `make soak` that needs Python: `soak.py FOLDER ADDRESSES SEED`.

It runs until its input ends, on the soak's cluster and on a sole shared member. Each step raises a
version, and sends a chord whose tasks read it. Every chord must complete, although workers and
hosts are killed, and no read may return an older version, although the sole member's are cached.
"""

from __future__ import annotations

import random
import re
import select
import shutil
import sys
import time
from collections import deque
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final

from celery import chord
from celery_shop.workers import Shop, kill, open_shop
from kombu.exceptions import OperationalError

from libring._adapters import TRANSIENT


class Site:
    """The workers on one cluster, and the chords that they have yet to complete."""

    def __init__(self, name: str, shop: Shop, url: str, rng: random.Random) -> None:
        self._name = name
        self._shop = shop
        self._url = url
        self._rng = rng
        self._workers = [self._start(pool, True) for pool in POOLS]
        self._pending: deque[tuple[float, int, Any]] = deque()
        self._chords = self._kills = 0

    def step(self) -> None:
        assert all(it.poll() is None for it in self._workers), f"{self._name}: a worker has exited"
        with suppress(*TRANSIENT, OperationalError):
            self._send()
            self.collect()

    def kill(self) -> None:
        """Kills the host every second time, if a worker is the host."""
        host = self._shop.host() if self._kills % 2 and ":///" in self._url else None
        at = self._workers.index(host or self._rng.choice(self._workers))
        kill(self._workers[at])
        self._workers[at] = self._start(POOLS[at], False)
        self._kills += 1

    def collect(self) -> bool:
        """Checks the oldest chords that are ready. Returns whether none is left."""
        while self._pending:
            sent, version, result = self._pending[0]
            if not result.ready():
                assert time.monotonic() < sent + WAIT_LIMIT, f"{self._name}: {result} is stuck"
                return False
            read = result.get(follow_parents=False)
            assert len(read) == PARTS and min(read) >= version, f"{self._name}: {version}, {read}"
            self._pending.popleft()
            self._chords += 1
        return True

    def report(self) -> int:
        """Returns the number of this process's hits in its read cache."""
        found = re.search(
            r"^ring_cache_hits_total (\d+)", self._shop.app.backend.node.metrics(), re.M
        )
        hits = int(found[1]) if found else 0
        chords = f"{self._chords} chords have completed through {self._kills} kills"
        print(f"Celery on {self._name}: {chords}; {hits} reads of the sender were cached")
        return hits

    def _start(self, pool: str, waits: bool) -> Any:
        return self._shop.worker(f"--pool={pool}", url=self._url, waits=waits)

    def _send(self) -> None:
        versions = self._shop.app.backend.node.partition("versions")
        version = versions.increment("version")
        for _ in range(2):
            assert int(versions.get("version").value) >= version, f"{self._name}: a stale read"
        # The longest countdown makes a task wait in the store.
        header = [self._shop.call("read_version") for _ in range(PARTS)]
        header[-1].set(countdown=self._rng.choice([0, 0, 12]))
        result = chord(header, self._shop.call("echo"), app=self._shop.app).delay()
        self._pending.append((time.monotonic(), version, result))


def run(folder: Path, addresses: str, rng: random.Random) -> None:
    cluster, sole = f"libring://{addresses}", f"libring://{folder}/sole/ring"
    with ExitStack() as stack:
        sites = []
        for name, url, own in ("cluster", cluster, cluster), ("sole", sole, f"{sole}?client=true"):
            (folder / name).mkdir(parents=True)
            shop = stack.enter_context(open_shop(folder / name, own, **SETTINGS))
            sites.append(Site(NAMES[name], shop, url, rng))
        next_kill = time.monotonic() + KILL_INTERVAL
        while True:
            for site in sites:
                site.step()
            if select.select([sys.stdin], [], [], STEP_INTERVAL)[0]:
                break
            if time.monotonic() >= next_kill:
                rng.choice(sites).kill()
                next_kill = time.monotonic() + KILL_INTERVAL
        while not all(site.collect() for site in sites):
            time.sleep(STEP_INTERVAL)
        assert [site.report() for site in sites][-1], "the sole member's read cache had no hit"
    shutil.rmtree(folder)


SETTINGS: Final = {"task_acks_late": True, "task_reject_on_worker_lost": True}
NAMES: Final = {"cluster": "the five members", "sole": "a sole member"}
POOLS: Final = ("prefork", "threads")
PARTS: Final = 4
# In seconds.
STEP_INTERVAL: Final = 1
KILL_INTERVAL: Final = 30
WAIT_LIMIT: Final = 15 * 60

if __name__ == "__main__":
    run(Path(sys.argv[1]), sys.argv[2], random.Random(sys.argv[3]))
