"""Celery on three machines, and many tasks through kills. `.ci/run servers` runs this file."""

from __future__ import annotations

import random
import time
from pathlib import Path
from typing import Any

import pytest
from celery import chord
from celery_shop.workers import TIMEOUT, Shop, kill, open_shop, runs, until
from helpers import find_ports

LATE = {"task_acks_late": True, "task_reject_on_worker_lost": True}
SECRET = "9f2c61d0b7e34a58c1d6e0f4a7b3928d"


def send_chords(shop: Shop, count: int, size: int) -> list[Any]:
    """Every tenth task has a countdown, and some of those wait in the store."""

    def part(number: int) -> Any:
        task = shop.call("add", number, 1)
        return task if number % 10 else task.set(countdown=number % 14)

    return [chord(map(part, range(size)), shop.call("total")).delay() for _ in range(count)]


def check_chords(results: list[Any], size: int) -> None:
    assert [it.get(3 * TIMEOUT) for it in results] == [size * (size + 1) // 2] * len(results)


def test_10000_tasks_complete_through_kills_of_workers_and_hosts(tmp_path: Path) -> None:
    url = f"libring://{tmp_path}/ring"
    with open_shop(tmp_path, f"{url}?client=true", **LATE) as shop:
        workers = [shop.worker(url=url) for _ in range(3)]
        results = []
        for round in range(10):
            results += send_chords(shop, 10, 99)
            until(shop.host)
            victim = (shop.host() if round % 2 == 0 else None) or random.choice(workers)
            kill(victim)
            workers[workers.index(victim)] = shop.worker(url=url, waits=False)
        check_chords(results, 99)
        queue = shop.app.backend.node.queue("celery.celery")
        queue.wait_until_done(timeout=TIMEOUT)
        totals = queue.status().totals
        print(totals)
        assert totals.completed >= 10_000 and totals.failed > 0 and totals.dead == 0


def test_a_task_runs_once_through_an_outage_beyond_all_timeouts(tmp_path: Path) -> None:
    url = f"libring://{tmp_path}/ring?client=true&timeout=2"
    with open_shop(tmp_path, url, **LATE) as shop:
        hosting = url.replace("client=true&", "")
        host = shop.worker("--queues=other", url=hosting)
        shop.worker()
        result = shop.call("note", str(file := tmp_path / "runs"), 5).delay()
        until(lambda: runs(file))
        kill(host)
        time.sleep(25)  # the outage, in which the task ends
        shop.worker("--queues=other", url=hosting)
        assert [result.get(TIMEOUT)] == runs(file)
        queue = shop.app.backend.node.queue("celery.celery")
        queue.wait_until_done(timeout=TIMEOUT)
        assert (len(runs(file)), queue.status().totals.failed) == (1, 0)


@pytest.mark.parametrize("pool", ["prefork", "threads", "solo", "gevent"])
def test_three_machines_outlast_the_loss_of_one(tmp_path: Path, pool: str) -> None:
    first = find_ports(3)
    addresses = [f"127.0.0.1:{first + at}" for at in range(3)]
    join = ",".join(addresses)
    with open_shop(tmp_path, f"libring://:{SECRET}@{join}?timeout={TIMEOUT}", **LATE) as shop:
        machines = []
        for name, listen in zip("abc", addresses, strict=True):
            query = f"name={name}&listen={listen}&join={join}&expect=3&shards=2"
            url = f"libring://:{SECRET}@{tmp_path}/{name}?{query}"
            machines.append(shop.worker(f"--pool={pool}", url=url, waits=False))
        until(lambda: len(shop.app.control.ping(limit=3)) == 3)
        assert SECRET not in repr(shop.app.control.inspect(limit=3, timeout=TIMEOUT).stats())

        results = send_chords(shop, 5, 40)
        kill(machines[0])
        check_chords(results + send_chords(shop, 5, 40), 40)
