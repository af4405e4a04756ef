"""Celery's workers, results and chords. long_celery.py has the trials with many kills."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from celery import chord, group, states
from celery.app.task import Context
from celery.exceptions import BackendStoreError, ChordError, TaskRevokedError, TimeoutError
from celery_shop.workers import TIMEOUT, Shop, kill, open_shop, runs, until
from kombu.exceptions import OperationalError


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[Shop]:
    with open_shop(tmp_path, task_acks_late=True) as opened:
        yield opened


def chord_keys(shop: Shop) -> list[Any]:
    return list(shop.app.backend.partition.scan(prefix="chord-"))


@pytest.mark.parametrize("pool", ["prefork", "threads", "solo", "gevent"])
def test_a_pool_runs_canvases_and_obeys_remote_control(shop: Shop, pool: str) -> None:
    worker = shop.worker(f"--pool={pool}")
    chain = shop.call("add", 1, 2) | shop.call("add", 3).set(countdown=0.1)
    assert chain.delay().get(TIMEOUT) == 6
    header = [shop.call("add", number, 0) for number in range(40)]
    assert chord(header, shop.call("echo")).delay().get(TIMEOUT) == list(range(40))
    assert group(header).delay().get(TIMEOUT) == list(range(40))
    with pytest.raises(KeyError, match="sold out"):
        (shop.call("fail") | shop.call("echo")).delay().get(TIMEOUT)

    until(lambda: shop.app.control.ping(limit=1) == [{"w0@shop": {"ok": "pong"}}])
    shop.app.control.shutdown()
    assert worker.wait(TIMEOUT) == 0
    [queue] = shop.app.backend.node.queues()
    assert (queue.totals.completed, queue.totals.failed, chord_keys(shop)) == (84, 0, [])


def test_chords_nest_grow_and_fail(shop: Shop) -> None:
    shop.worker()
    inner = shop.call("add", 1, 1) | group(shop.call("add", 1), shop.call("add", 2))
    nested = chord([inner, shop.call("add", 5, 0)], shop.call("echo"))
    assert nested.delay().get(TIMEOUT) == [[3, 4], 5]
    grown = chord([shop.call("expand", 3), shop.call("add", 10, 0)], shop.call("total"))
    assert grown.delay().get(TIMEOUT) == 113
    failing = chord([shop.call("add", 1, 1), shop.call("fail")], shop.call("total"))
    with pytest.raises(ChordError, match="Dependency .* raised KeyError"):
        failing.delay().get(TIMEOUT, follow_parents=False)
    until(lambda: not chord_keys(shop))


def test_a_task_of_a_chord_counts_once(shop: Shop) -> None:
    backend, callback = shop.app.backend, shop.call("total").set(task_id="callback")

    def return_part(index: int) -> int:
        request = Context(id=f"t{index}", group="g", group_index=index, chord=dict(callback))
        backend.on_chord_part_return(request, states.SUCCESS, index)
        return sum(queue.counts.waiting for queue in backend.node.queues())

    backend.apply_chord(("g", []), callback)
    backend.set_chord_size("g", 2)
    assert [return_part(index) for index in (1, 1, 0, 0, 1)] == [0, 0, 1, 1, 1]
    assert chord_keys(shop) == []


def test_an_outage_of_the_broker_does_not_fail_a_chord(shop: Shop) -> None:
    backend, callback = shop.app.backend, shop.call("total").set(task_id="callback")
    backend.apply_chord(("g", []), callback)
    backend.set_chord_size("g", 1)
    request = Context(id="t", group="g", group_index=0, chord=dict(callback))
    with patch.object(shop.app, "send_task", side_effect=[OperationalError(), None]) as send:
        backend.on_chord_part_return(request, states.SUCCESS, 1)
    assert (send.call_count, backend.get_state("callback")) == (2, states.PENDING)


def test_a_result_expires_and_a_success_is_final(shop: Shop) -> None:
    backend = shop.app.backend
    for state in (states.STARTED, states.SUCCESS, states.STARTED):
        backend.store_result("id", state, state)
    assert shop.app.AsyncResult("id").get(timeout=0) == states.SUCCESS
    assert 86_000 < backend.partition.ttl(backend.get_key_for_task("id")).left <= 86_402
    with pytest.raises(TimeoutError):
        shop.app.AsyncResult("other").get(timeout=0.05)
    with pytest.raises(BackendStoreError):
        backend.store_result("large", "x" * (9 << 20), states.SUCCESS)


def test_a_wait_sees_each_state_without_polling(shop: Shop) -> None:
    shop.worker()
    seen = []

    def on_message(meta: dict[str, Any]) -> None:
        seen.append(meta["status"])
        (shop.folder / "go").touch()

    result = shop.call("report", str(shop.folder / "go")).delay()
    assert result.get(TIMEOUT, interval=3600, on_message=on_message) == "finished"
    assert seen == ["PROGRESS", "SUCCESS"]


def test_a_callback_runs_under_gevent_without_a_wait(shop: Shop) -> None:
    shop.worker()
    program = (
        "from gevent import monkey; monkey.patch_all()\n"
        "import threading; from celery_shop.tasks import app\n"
        "done = threading.Event()\n"
        "app.send_task('add', (2, 3)).then(lambda it: (print(it.result), done.set()))\n"
        "done.wait(); done.clear()\n"
        "from celery import group\n"
        "parts = group(app.signature('add', (it, 0)) for it in range(40)).delay()\n"
        "parts.then(lambda it: (print(sum(it.get())), done.set()))\n"
        "done.wait()"
    )
    settings = dict.fromkeys(("broker_url", "result_backend"), shop.app.conf.broker_url)
    environment = os.environ | {"SHOP": json.dumps(settings)}
    command = [sys.executable, "-c", program]
    output = subprocess.check_output(
        command, cwd=Path(__file__).parent, env=environment, timeout=TIMEOUT
    )
    assert output == b"5\n780\n"


def test_the_task_of_a_dead_host_returns(shop: Shop) -> None:
    file = shop.folder / "runs"
    host = shop.worker()
    shop.app.backend.node.queue("celery.celery").configure(stall_timeout=3)
    result = shop.call("hang_once", str(file)).delay()
    until(lambda: runs(file))
    kill(host)
    shop.worker()
    assert (result.get(TIMEOUT), len(runs(file))) == (1, 2)


def test_a_task_that_holds_the_gil_beyond_the_stall_timeout_runs_once(shop: Shop) -> None:
    file = shop.folder / "runs"
    shop.app.backend.node.queue("celery.celery").configure(stall_timeout=3)
    shop.worker("--pool=solo")
    results = group(shop.call("note", str(file), seconds) for seconds in (4, 0, 0)).delay()
    results.get(TIMEOUT)
    [queue] = shop.app.backend.node.queues()
    assert (len(runs(file)), queue.totals.failed) == (3, 0)


def test_a_new_worker_learns_of_a_revocation(shop: Shop) -> None:
    shop.worker("--queues=other")
    result = shop.call("add", 1, 1).delay()
    assert shop.app.control.revoke(result.id, reply=True, limit=1, timeout=TIMEOUT)
    result.forget()
    shop.worker()
    with pytest.raises(TaskRevokedError):
        result.get(TIMEOUT)


def test_beat_sends_tasks_and_a_monitor_sees_their_events(tmp_path: Path) -> None:
    schedule = {"tick": {"task": "add", "args": [2, 3], "schedule": 0.2}}
    with open_shop(tmp_path, beat_schedule=schedule) as shop, shop.app.connection() as connection:
        shop.worker("--task-events", "--beat")
        results: list[str] = []
        handlers = {"task-succeeded": lambda event: results.append(event["result"])}
        events = shop.app.events.Receiver(connection, handlers).itercapture(timeout=TIMEOUT)
        while len(results) < 2:
            next(events)
        events.close()
        assert results[:2] == ["5", "5"]
