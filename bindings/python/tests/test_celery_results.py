"""Celery's result backend: repeated steps, a full disk, the archive, compression and exits."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

import pytest
from celery import chord, group, states
from celery.app.task import Context
from celery.exceptions import ChordError
from celery_shop.workers import TIMEOUT, Shop, open_shop, runs, until
from helpers import previous_format, run_python
from kombu.exceptions import OperationalError

import libring
from libring.celery import _store, _writes
from libring.celery._chords import Chord
from libring.sync import Partition, Queue


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[Shop]:
    with open_shop(tmp_path) as opened, patch.object(_writes, "RETRY_PAUSE", 0.01):
        yield opened


def waiting(shop: Shop) -> int:
    return sum(queue.counts.waiting for queue in shop.app.backend.node.queues())


def open_chord(shop: Shop, callback: Any, state: str = states.SUCCESS) -> Callable[[], None]:
    """Returns the step that ends the chord's only task."""
    backend = shop.app.backend
    callback.freeze()
    backend.apply_chord(("g", []), callback)
    backend.set_chord_size("g", 1)
    request = Context(id="t", group="g", group_index=0, chord=dict(callback))
    result = 1 if state == states.SUCCESS else KeyError()
    return lambda: backend.on_chord_part_return(request, state, result)


# Repeated steps

CALLBACKS: Final[dict[str, tuple[Callable[[Shop], Any], int]]] = {
    "task": (lambda shop: shop.call("total"), 1),
    "chain": (lambda shop: shop.call("total") | shop.call("echo"), 1),
    "group": (lambda shop: group([shop.call("total") for _ in range(3)], app=shop.app), 3),
    "chord": (lambda shop: chord([shop.call("total"), shop.call("total")], shop.call("echo")), 2),
}


@pytest.mark.parametrize("kind", CALLBACKS)
def test_a_callback_is_sent_once_through_an_unknown_outcome(shop: Shop, kind: str) -> None:
    build, count = CALLBACKS[kind]
    step, send = open_chord(shop, build(shop)), shop.app.amqp.send_task_message
    sent = []

    def send_and_fail_once(*arguments: Any, **options: Any) -> None:
        sent.append(send(*arguments, **options))
        if len(sent) == count:
            raise OperationalError

    with patch.object(shop.app.amqp, "send_task_message", send_and_fail_once):
        step()
    assert (len(sent), waiting(shop)) == (2 * count, count)


@pytest.mark.parametrize("state", [states.SUCCESS, states.FAILURE])
def test_a_callback_or_errback_is_sent_once_through_its_senders_death(
    shop: Shop, state: str
) -> None:
    step = open_chord(shop, shop.call("total").on_error(shop.call("elsewhere")), state)
    with patch.object(Chord, "close", side_effect=SystemExit), pytest.raises(SystemExit):
        step()
    assert waiting(shop) == 1
    step()
    assert (waiting(shop), list(shop.app.backend.partition.scan(prefix="chord-"))) == (1, [])


@pytest.mark.parametrize("error", [OperationalError(), libring.DiskFull("the disk is full")])
@pytest.mark.parametrize("is_group", [False, True])
def test_errbacks_run_once_through_an_outage_and_a_full_disk(
    shop: Shop, error: Exception, is_group: bool
) -> None:
    inline, sent = [], []

    def errback(request: Any, exc: Exception, traceback: Any) -> None:
        inline.append(exc)

    shop.app.task(errback, name="inline", shared=False)
    task = shop.call("total").on_error(shop.call("inline")).on_error(shop.call("elsewhere"))
    callback = group([task], app=shop.app) if is_group else task
    step, send = open_chord(shop, callback, states.FAILURE), shop.app.amqp.send_task_message

    def send_and_fail_twice(*arguments: Any, **options: Any) -> None:
        sent.append(send(*arguments, **options))
        if len(sent) <= 2:
            raise error

    with patch.object(shop.app.amqp, "send_task_message", send_and_fail_twice):
        step()
        _writes.Deferred.of(shop.app.backend.url).finish(TIMEOUT)
    assert (len(inline), len(sent), waiting(shop)) == (1, 3, 1)
    failed = callback.tasks[0] if is_group else callback
    assert isinstance(shop.app.AsyncResult(failed.id).result, KeyError if is_group else ChordError)


def test_a_later_chord_and_a_later_task_with_the_same_ids_are_sent(shop: Shop) -> None:
    callback = shop.call("total")
    for _ in range(2):
        open_chord(shop, callback)()
        callback.delay([])
    assert waiting(shop) == 4


# A full disk


@contextmanager
def full_disk(owner: type = Partition, call: str = "compare_and_set") -> Iterator[None]:
    with patch.object(owner, call, side_effect=libring.DiskFull("the disk is full")):
        yield


def test_results_wait_for_room_without_their_worker(shop: Shop) -> None:
    backend, step = shop.app.backend, open_chord(shop, shop.call("total"))
    with full_disk():
        backend.store_result("retried", KeyError(), states.RETRY)
        backend.mark_as_done("t", 1)
        backend.mark_as_failure("failed", KeyError())
        step()
        assert (backend.get_state("t"), waiting(shop)) == (states.PENDING, 0)
    until(lambda: waiting(shop))
    found = [backend.get_state(task) for task in ("retried", "t", "failed")]
    assert found == [states.PENDING, states.SUCCESS, states.FAILURE]


def test_a_callback_waits_for_room_and_does_not_fail_its_chord(shop: Shop) -> None:
    step = open_chord(shop, callback := shop.call("total"))
    with full_disk(Queue, "add"):
        step()
    until(lambda: waiting(shop) and not list(shop.app.backend.partition.scan(prefix="chord-")))
    assert (waiting(shop), shop.app.backend.get_state(callback.id)) == (1, states.PENDING)


def test_the_memory_of_waiting_results_is_bounded(shop: Shop) -> None:
    backend = shop.app.backend
    with full_disk(), patch.multiple(_writes, DEFERRED_BYTES_MAX=10_000, OUTAGE_MAX=0.1):
        backend.mark_as_done("first", "x" * 10_000)
        with pytest.raises(libring.DiskFull):
            backend.mark_as_done("second", 2)
    backend.mark_as_done("third", 3)
    assert shop.app.AsyncResult("first").get(TIMEOUT) == "x" * 10_000


def test_a_write_is_durable_again_once_the_disk_has_room() -> None:
    deferred, has_room, written = _writes.Deferred(), threading.Event(), []

    def write() -> None:
        if not has_room.is_set():
            raise libring.DiskFull("the disk is full")
        written.append("deferred")

    for _ in range(100):
        deferred.run(write, 0)
    has_room.set()
    until(lambda: len(written) > 1)
    deferred.run(lambda: written.append("own"), 0)
    assert written == ["deferred"] * 100 + ["own"]


FULL_ONCE: Final = """
import libring.sync
write = libring.sync.Partition.compare_and_set
refusals = [libring.DiskFull("the disk is full")] * 2
def refuse(*arguments, **options):
    if refusals:
        raise refusals.pop()
    return write(*arguments, **options)
libring.sync.Partition.compare_and_set = refuse
"""


def test_a_program_writes_its_results_before_it_exits(shop: Shop) -> None:
    store = f"celery.Celery(backend={shop.app.backend.url!r}).backend.mark_as_done('t', 1)"
    assert run_python(f"{FULL_ONCE}import celery; {store}").returncode == 0
    assert shop.app.AsyncResult("t").result == 1


def test_a_child_writes_its_results_before_it_is_replaced(shop: Shop) -> None:
    (shop.folder / "full.py").write_text(
        "from celery.signals import worker_process_init\n"
        f"worker_process_init.connect(lambda **_: exec({FULL_ONCE!r}, {{}}), weak=False)"
    )
    shop.worker("-c1", "--max-tasks-per-child=1", "--include=full")
    assert shop.call("add", 1, 2).delay().get(TIMEOUT) == 3


FULL_UNTIL_ROOM: Final = """
import os, libring.sync
write = libring.sync.Partition.compare_and_set
def refuse(partition, *arguments, **options):
    if partition.name == "celery-results" and not os.path.exists("room"):
        raise libring.DiskFull("the disk is full")
    return write(partition, *arguments, **options)
libring.sync.Partition.compare_and_set = refuse
"""


@pytest.mark.parametrize("limit", ["--max-tasks-per-child=1", "--max-memory-per-child=1"])
def test_a_child_keeps_working_while_its_results_wait(shop: Shop, limit: str) -> None:
    (shop.folder / "full.py").write_text(FULL_UNTIL_ROOM)
    shop.worker("-c1", limit, "--include=full")
    note = shop.call("note", str(file := shop.folder / "runs"))
    results = [note.delay() for _ in range(3)]
    until(lambda: len(runs(file)) == 3)
    (shop.folder / "room").touch()
    [child] = {result.get(TIMEOUT) for result in results}
    until(lambda: note.delay().get(TIMEOUT) != child)


def test_a_pool_does_not_shrink_by_a_child_whose_results_wait(shop: Shop) -> None:
    (shop.folder / "full.py").write_text(FULL_UNTIL_ROOM)
    shop.worker("-c1", "--include=full")
    result = shop.call("note", str(file := shop.folder / "runs")).delay()
    inspect = shop.app.control.inspect(timeout=TIMEOUT, limit=1)
    until(lambda: runs(file) and inspect.active() == {"w0@shop": []})

    def shrinks() -> bool:
        [replies] = shop.app.control.pool_shrink(reply=True, timeout=TIMEOUT, limit=1)
        return "ok" in replies["w0@shop"]

    assert not shrinks()
    (shop.folder / "room").touch()
    assert [result.get(TIMEOUT)] == runs(file)
    until(shrinks)


# The archive


@contextmanager
def crowded_at(count: int) -> Iterator[None]:
    with patch.multiple(_store, SAMPLE_STEP=1, RESULTS_MAX=count):
        yield


def test_many_results_spread_over_the_archive(shop: Shop) -> None:
    backend, tasks = shop.app.backend, [f"t{number}" for number in range(40)]
    with crowded_at(10):
        for task in tasks:
            backend.mark_as_done(task, task)
    # What 0.8.0 reads and watches.
    times = [backend.partition.ttl(backend.get_key_for_task(task)).left for task in tasks]
    assert [left > 2 * _store.RECENT for left in times] == [True] * 10 + [False] * 30

    for task in tasks[10:]:  # as at its expiry
        backend.partition.delete(backend.get_key_for_task(task))
    results = shop.app.GroupResult("g", [shop.app.AsyncResult(task) for task in tasks])
    assert results.get(TIMEOUT) == tasks
    archives = {_store.archive_of(backend.get_key_for_task(task)) for task in tasks[10:]}
    assert len(archives) > 10
    key = backend.get_key_for_task("t39")
    assert backend.node.partition(_store.archive_of(key)).ttl(key).left > 86_000

    backend.mark_as_started("t39")
    assert backend.get_state("t39") == states.SUCCESS
    backend.forget("t39")
    assert backend.get_state("t39") == states.PENDING


def test_a_brief_failure_leaves_no_earlier_state_in_the_archive(shop: Shop) -> None:
    backend = shop.app.backend
    with crowded_at(1):
        backend.mark_as_done("first", 1)
    backend.mark_as_started("t")
    shop.app.conf.result_failure_expires = 0.05
    backend.mark_as_failure("t", KeyError())
    until(lambda: backend.partition.get(backend.get_key_for_task("t")) is None)
    assert backend.get_state("t") != states.STARTED
    until(lambda: backend.get_state("t") == states.PENDING)


def test_waits_and_chords_work_with_the_archive(shop: Shop) -> None:
    with crowded_at(1):
        shop.app.backend.mark_as_done("first", 1)
    shop.worker()
    result = chord([shop.call("add", it, 0) for it in range(40)], shop.call("total")).delay()
    assert result.get(TIMEOUT, interval=3600) == 780
    key = shop.app.backend.get_key_for_task(result.id)
    assert shop.app.backend.node.partition(_store.archive_of(key)).get(key)


def test_the_archive_waits_for_the_finalization(shop: Shop) -> None:
    backend = shop.app.backend
    with previous_format(), crowded_at(1):
        backend.mark_as_done("before", 1)
        assert backend.partition.get(_store.HAS_ARCHIVE) is None
        backend.node.finalize_upgrade(12)
        until(lambda: backend.node.format == 12)
        backend.mark_as_done("after", 1)
    assert backend.partition.get(_store.HAS_ARCHIVE) is not None


# Compression


@pytest.mark.parametrize("method", ["gzip", "bzip2"])
def test_results_and_the_parts_of_chords_are_compressed(tmp_path: Path, method: str) -> None:
    with open_shop(tmp_path, result_compression=method) as shop:
        shop.worker()
        backend, text = shop.app.backend, "x" * 100_000
        nested = shop.call("echo", 1) | group(shop.call("echo"), shop.call("echo"))
        for first, value in ((shop.call("echo", 1), 1), (nested, [1, 1])):
            result = chord([first, shop.call("echo", text)], shop.call("echo")).delay()
            assert result.get(TIMEOUT) == [value, text]
            assert len(backend.get(backend.get_key_for_task(result.id))) < 2000
        backend.mark_as_started(result.id)
        assert backend.get_state(result.id) == states.SUCCESS


# Exits

PATCHES: Final = {
    "gevent": "from gevent import monkey; monkey.patch_all()",
    "eventlet": "import eventlet; eventlet.monkey_patch()",
}
PENDING: Final = {
    "group": "kept = celery.group(app.signature('add') for _ in range(40)).delay()",
    "chord": "kept = celery.chord([app.signature('add')], app.signature('add')).delay()",
    "then": "app.send_task('add').then(print)",
    "timeout": "with suppress(Exception): app.send_task('add').get(0.01)",
    "close": "app.send_task('add').then(print); time.sleep(0.1); close_clients()",
    "fork": "app.send_task('add').then(print); time.sleep(0.1)\n"
    "if pid := os.fork(): assert os.waitpid(pid, 0)[1] == 0",
}


@pytest.mark.parametrize("library", PATCHES)
@pytest.mark.parametrize("pending", PENDING)
def test_a_pending_result_does_not_delay_an_exit(library: str, pending: str) -> None:
    program = f"""{PATCHES[library]}
import os, time, celery, libring.celery
from contextlib import suppress
from libring._adapters import close_clients
url = "libring://?memory=true&shards=1&timeout={TIMEOUT}"
app = celery.Celery(broker=url, backend=url)
{PENDING[pending]}
time.sleep(0.1)  # lets the green thread begin its wait
"""
    ended = run_python(program, warnings="ignore")
    assert (ended.returncode, ended.stdout, ended.stderr) == (0, "", "")
