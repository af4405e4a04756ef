"""Which tasks a worker of Celery starts: none that is lost, cancelled or revoked."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

import pytest
from celery_shop.workers import TIMEOUT, Shop, kill, open_shop, until

import libring
import libring.sync
from libring.celery._acknowledgements import OVERDUE_TIME
from libring.celery._revocations import Revocations

POOLS: Final = ("--pool=prefork", "--pool=threads", "--pool=solo", "--pool=gevent")


@pytest.fixture
def shop(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Shop]:
    """This process hosts the member, so a worker can be paused alone."""
    with open_shop(tmp_path, **getattr(request, "param", {})) as opened:
        queue_of(opened).configure(stall_timeout=3)
        yield opened


def queue_of(shop: Shop) -> libring.sync.Queue[Any]:
    queue: libring.sync.Queue[Any] = shop.app.backend.node.queue("celery.celery")
    return queue


def status(shop: Shop) -> libring.QueueStatus:
    assert (found := queue_of(shop).status()) is not None
    return found


def worker(shop: Shop, *arguments: str) -> Any:
    return shop.worker("-c1", "--without-mingle", "--prefetch-multiplier=8", *arguments)


def send(shop: Shop, name: str, *arguments: str, task: str = "step", **options: Any) -> Any:
    return shop.call(task, name, *arguments).apply_async(**options)


def steps(shop: Shop) -> list[str]:
    """The tasks that have started. A redelivered one ends with a plus sign."""
    file = shop.folder / "steps"
    return file.read_text().split() if file.exists() else []


def block(shop: Shop) -> None:
    send(shop, "block", "go")
    until(lambda: "block" in steps(shop))


def finish(shop: Shop, **options: Any) -> list[str]:
    """Ends `block`, and returns the tasks that have started up to a last one."""
    (shop.folder / "go").touch()
    send(shop, "last", **options).get(TIMEOUT)
    return steps(shop)


@pytest.mark.parametrize("pool", [*POOLS, "--pool=eventlet", "--autoscale=1,0"])
def test_a_paused_worker_starts_no_task_that_it_has_lost(shop: Shop, pool: str) -> None:
    paused = worker(shop, pool)
    send(shop, "timer", countdown=9)
    block(shop)
    for name in ("first", "second"):
        send(shop, name)
    for name in ("rare", "bucket"):
        send(shop, name, task="rare_step")
    held = 1 if pool == "--pool=solo" else 5  # a busy solo worker leaves tasks in their queue
    until(lambda: (it := status(shop)).totals.completed == 1 and it.counts.running == held)

    os.killpg(paused.pid, signal.SIGSTOP)
    for _ in range(5):
        shop.app.backend.node.take([queue_of(shop)], wait=TIMEOUT)[0].complete()
    os.killpg(paused.pid, signal.SIGCONT)
    assert finish(shop, task="rare_step", countdown=9) == ["block", "last"]


@pytest.mark.parametrize("shop", [{}, {"task_acks_late": True}], indirect=True)
def test_a_sole_worker_runs_its_lost_tasks_once_and_in_order(shop: Shop) -> None:
    paused = worker(shop)
    block(shop)
    for name in "abc":
        send(shop, name)
    held = 3 + shop.app.conf.task_acks_late
    until(lambda: (it := status(shop)).counts.running == held and not it.counts.waiting)
    os.killpg(paused.pid, signal.SIGSTOP)
    until(lambda: status(shop).totals.failed == held)
    os.killpg(paused.pid, signal.SIGCONT)
    again = ["block+"] * shop.app.conf.task_acks_late
    assert finish(shop) == ["block", *again, "a+", "b+", "c+", "last"]


@pytest.mark.parametrize("pool", ["--pool=prefork", "--pool=threads", "--pool=gevent"])
def test_a_worker_starts_no_further_task_during_a_stall(tmp_path: Path, pool: str) -> None:
    url, log = f"libring://{tmp_path}/ring?shards=2", tmp_path / "log"
    with open_shop(
        tmp_path, f"{url}&client=true&timeout={TIMEOUT}", task_ignore_result=True
    ) as shop:
        host = shop.worker("--pool=solo", "--queues=other", "--without-mingle", url=url)
        queue_of(shop).configure(stall_timeout=3)
        worker(shop, pool, f"--logfile={log}", "--without-heartbeat")  # one would block its loop
        block(shop)
        send(shop, "first", "later")
        send(shop, "second")
        until(lambda: status(shop).totals.completed == 1)
        # A job counts as running before the host has sent it to its worker.
        inspect = shop.app.control.inspect(["w1@shop"], timeout=TIMEOUT)
        until(lambda: len(inspect.reserved()["w1@shop"]) == 2)

        os.killpg(host.pid, signal.SIGSTOP)
        (tmp_path / "go").touch()
        until(lambda: "first" in steps(shop))
        time.sleep(2 * OVERDUE_TIME)  # the length of the first task
        (tmp_path / "later").touch()
        until(lambda: "does not start here" in log.read_text() or "second" in steps(shop))
        assert steps(shop) == ["block", "first"]

        os.killpg(host.pid, signal.SIGCONT)
        until(lambda: status(shop).totals.completed == 3 and "second" in steps(shop)[-1])
        assert sum("second" in it for it in steps(shop)) == 1


@pytest.mark.parametrize("pool", POOLS)
def test_an_early_acknowledgement_does_not_wait_for_the_task(shop: Shop, pool: str) -> None:
    killed = worker(shop, pool)
    block(shop)
    until(lambda: status(shop).totals.completed == 1)
    kill(killed)
    assert status(shop).counts.running == 0


@pytest.mark.parametrize("shop", [{}, {"task_acks_late": True}], indirect=True)
def test_a_cancelled_prefetched_task_never_starts(shop: Shop) -> None:
    worker(shop)
    block(shop)
    cancelled = send(shop, "cancelled")
    inspect = shop.app.control.inspect(timeout=TIMEOUT, limit=1)
    until(lambda: [it["id"] for it in inspect.reserved()["w0@shop"]] == [cancelled.id])
    [job] = [it for it in queue_of(shop).jobs() if it.data["headers"]["id"] == cancelled.id]
    assert queue_of(shop).cancel(job.id)
    until(lambda: inspect.reserved() == {"w0@shop": []})
    assert finish(shop) == ["block", "last"]


def test_a_slot_returns_after_each_end_of_a_task(shop: Shop) -> None:
    worker(shop, "--max-tasks-per-child=2")
    send(shop, "limit", "never", time_limit=0.5)
    terminated, killed = send(shop, "terminated", "never"), send(shop, "killed", "never")
    until(lambda: "terminated" in steps(shop))
    terminated.revoke(terminate=True)
    inspect = shop.app.control.inspect(timeout=TIMEOUT, limit=1)
    until(lambda: [it["id"] for it in inspect.active()["w0@shop"]] == [killed.id])
    until(lambda: "killed" in steps(shop))
    os.kill(inspect.active()["w0@shop"][0]["worker_pid"], signal.SIGKILL)
    shop.call("fail").delay()
    assert finish(shop) == ["limit", "terminated", "killed", "last"]


@pytest.mark.parametrize("pool", ["--autoscale=3,0", "--pool=prefork", "--pool=gevent"])
def test_a_pool_that_grows_starts_the_waiting_tasks(shop: Shop, pool: str) -> None:
    worker(shop, pool)
    for name in "abc":
        send(shop, name, "go")
    if pool.startswith("--pool"):
        until(lambda: shop.app.control.ping(limit=1))
        assert steps(shop) in ([], ["a"])
        shop.app.control.pool_grow(2)
    until(lambda: len(steps(shop)) == 3)


@pytest.mark.parametrize("shop", [{"task_acks_late": True}], indirect=True)
def test_a_task_is_redelivered_after_a_cold_shutdown(shop: Shop) -> None:
    stopped = worker(shop)
    block(shop)
    stopped.send_signal(signal.SIGQUIT)
    stopped.wait(TIMEOUT)
    worker(shop)
    assert finish(shop) == ["block", "block+", "last"]


@pytest.mark.parametrize("pool", ["--pool=prefork", "--pool=threads", "--pool=gevent"])
def test_a_warm_shutdown_returns_the_prefetched_tasks_at_once(shop: Shop, pool: str) -> None:
    stopped = worker(shop, pool)
    block(shop)
    send(shop, "prefetched")
    until(lambda: (it := status(shop)).totals.completed == 1 and it.counts.running == 1)
    stopped.terminate()
    until(lambda: status(shop).counts.running == 0)
    (shop.folder / "go").touch()
    assert (stopped.wait(TIMEOUT), steps(shop), status(shop).totals.failed) == (0, ["block"], 0)


@pytest.mark.parametrize("shop", [{"worker_soft_shutdown_timeout": 3600}], indirect=True)
@pytest.mark.parametrize("pool", ["--pool=prefork", "--pool=threads"])
def test_a_soft_shutdown_returns_the_prefetched_tasks_at_once(shop: Shop, pool: str) -> None:
    stopped = worker(shop, pool)
    block(shop)
    prefetched = send(shop, "prefetched")
    inspect = shop.app.control.inspect(timeout=TIMEOUT, limit=1)
    until(lambda: inspect.reserved()["w0@shop"])
    stopped.send_signal(signal.SIGQUIT)
    until(lambda: status(shop).counts.waiting == 1)
    [job] = shop.app.backend.node.take([queue_of(shop)], wait=TIMEOUT)
    assert (job.data["headers"]["id"], job.attempt, steps(shop)) == (prefetched.id, 1, ["block"])


def test_a_stored_revocation_does_not_mark_a_later_use_of_the_id(shop: Shop) -> None:
    (revoked := send(shop, "revoked")).revoke()
    worker(shop)
    until(lambda: revoked.state == "REVOKED" and status(shop).totals.completed == 1)
    assert shop.app.control.inspect(timeout=TIMEOUT, limit=1).revoked() == {"w0@shop": []}
    assert steps(shop) == []


@pytest.mark.parametrize("shop", [{}, {"task_acks_late": True}], indirect=True)
def test_a_warm_shutdown_acknowledges_a_task_on_its_way_to_a_child(shop: Shop) -> None:
    stopped = worker(shop)
    inspect = shop.app.control.inspect(timeout=TIMEOUT, limit=1)
    [child] = inspect.stats()["w0@shop"]["pool"]["processes"]
    os.kill(child, signal.SIGSTOP)
    send(shop, "passed")
    until(lambda: inspect.reserved()["w0@shop"])
    assert inspect.ping()  # a further turn of its event loop, which writes to the child
    stopped.terminate()
    time.sleep(1)  # the delay of the child
    os.kill(child, signal.SIGCONT)
    assert (stopped.wait(TIMEOUT), steps(shop), status(shop).totals.completed) == (0, ["passed"], 1)


@pytest.mark.parametrize("shop", [{"task_ignore_result": True}], indirect=True)
def test_revocations_outlast_all_workers(shop: Shop) -> None:
    send(shop, "waiting").revoke()
    send(shop, "timer", countdown=1).revoke(terminate=True)
    shop.app.control.broadcast("terminate", {"signal": "TERM", "task_id": [send(shop, "cli").id]})
    for name, order in (("stamped", 7), ("other", 8)):
        shop.call("step", name).stamp(order=order).delay()
    shop.app.control.revoke_by_stamped_headers({"order": [7]})
    worker(shop)
    until(lambda: status(shop).totals.completed == 5 and steps(shop))
    assert steps(shop) == ["other"]


def test_a_busy_solo_worker_receives_every_command(shop: Shop) -> None:
    busy = worker(shop, "--pool=solo")
    held = [send(shop, name, countdown=3) for name in "ab"]
    block(shop)
    for result in held:
        result.revoke()
    shop.app.control.add_consumer("other")
    assert finish(shop, queue="other", countdown=3) == ["block", "last"]
    shop.app.control.shutdown()
    assert busy.wait(TIMEOUT) == 0


@pytest.mark.parametrize("has_mirror", [True, False])
def test_a_revocation_covers_old_tasks_but_not_a_later_use_of_the_id(has_mirror: bool) -> None:
    hour, now, ids = 3600, time.time(), ["id", "x" * 70_000, "\udc80"]
    with libring.sync.open(memory=True, shards=1) as node:
        revocations = Revocations(node, "celery.pidbox")
        revocations.store({"method": "revoke", "arguments": {"task_id": ids}})
        revocations.store(
            {"method": "revoke_by_stamped_headers", "arguments": {"headers": ["a=b"]}}
        )
        if has_mirror:
            revocations.follow()

        def covers(id: str, sent_at: float, **stamps: Any) -> bool:
            return revocations.covers(id, stamps, sent_at, 3 * hour)

        assert all(covers(id, now) for id in ids) and covers("other", now, a=["c", "b"])
        assert [covers("id", now + 2 * hour), covers("id", now + 4 * hour)] == [True, False]
        assert not covers("other", now, a="c")
        assert not Revocations(node, "other.pidbox").covers("id", {}, now, hour)

        node.partition("celery-revocations").delete("celery.pidbox/recent/id/id")  # as its expiry
        with patch("time.time", return_value=now + 1000 * hour):
            assert (covers("id", now), covers("other", now)) == (True, False)


@pytest.mark.parametrize("state", ["waiting", "delayed", "dead"])
def test_a_revocation_is_deleted_once_it_can_cover_no_job(state: str) -> None:
    hour, now = 3600, time.time()
    with libring.sync.open(memory=True, shards=1) as node:
        revocations, queue = Revocations(node, "x"), node.queue("celery.q")
        node.queue("other").add("no task")
        job = queue.add("task", delay=1000 * hour if state == "delayed" else None)
        if state == "dead":
            queue.cancel(job)
        for id, age in (("old", 6), ("covers", 2), ("later", -98)):
            with patch("time.time", return_value=now - age * hour):
                revocations.store({"method": "revoke", "arguments": {"task_id": id}})

        def kept() -> list[bytes]:
            with patch("time.time", return_value=now + 100 * hour):
                revocations.prune()
            found = node.partition("celery-revocations").scan(prefix="x/lasting/id/")
            return [it.key.removeprefix(b"x/lasting/id/") for it in found]

        assert kept() == [b"covers", b"later"]
        queue.clear()
        assert kept() == [b"later"]


def test_a_worker_deletes_old_revocations(shop: Shop) -> None:
    with patch("time.time", return_value=time.time() - 6 * 3600):
        command = {"method": "revoke", "arguments": {"task_id": "old"}}
        Revocations(shop.app.backend.node, "celery.pidbox").store(command)
    partition = shop.app.backend.node.partition("celery-revocations")
    assert partition.get(key := "celery.pidbox/lasting/id/old")
    worker(shop)
    until(lambda: partition.get(key) is None)
