"""The scheduler for `celery beat`. long_celery_beat.py kills and pauses real ones."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

import pytest
import time_machine
from celery import Celery, signals
from celery.beat import BeatLazyFunc, SchedulingError
from celery.exceptions import ImproperlyConfigured
from celery.schedules import crontab, schedule, solar
from celery_shop.workers import TIMEOUT, Shop, open_shop, runs, until
from kombu import Exchange, Queue
from kombu.common import Broadcast

import libring
from libring.celery._exchanges import Exchange as StoredExchange
from libring.celery.beat import Scheduler
from libring.sync import Node, Transaction

START: Final = datetime(2027, 3, 26, 12, 0, 10, tzinfo=UTC)  # two days before summer time
EACH_MINUTE: Final = {"task": "add", "schedule": crontab()}
SCHEDULER: Final = "libring.celery.beat:Scheduler"


class Machines:
    """Schedulers on one cluster, each with its own application."""

    def __init__(self, shop: Shop, stack: ExitStack) -> None:
        self._app = shop.app
        self._stack = stack
        self.connection = stack.enter_context(shop.app.connection())
        self.node: Node = self.connection.transport.node

    def start(self, entries: dict[str, Any], main: str = "shop", **settings: Any) -> Scheduler:
        """Starts a scheduler, and runs its first ticks."""
        app = Celery(main, broker=self._app.conf.broker_url, set_as_current=False)
        app.conf.update(beat_schedule=entries, **{"result_expires": None} | settings)
        scheduler = Scheduler(self._stack.enter_context(app))
        self._stack.callback(scheduler.close)
        run(scheduler)
        return scheduler

    def sent(self, queue: str = "celery") -> int:
        status = self.node.queue(f"celery.{queue}").status()
        return 0 if status is None else status.counts.waiting + status.counts.delayed

    def revoke_lease(self) -> None:
        """Ends the sender's lease without its knowledge, as a pause of its machine does."""
        lock = self.node.lock("celery-beat.shop")
        assert (info := lock.read()) is not None
        assert lock.release(info.holders[0].name)


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with open_shop(tmp_path) as shop, ExitStack() as stack:
        yield Machines(shop, stack)


@pytest.fixture
def clock() -> Iterator[Any]:
    with time_machine.travel(START.timestamp(), tick=False) as traveller:
        yield traveller


def run(*schedulers: Scheduler) -> None:
    """Ticks each scheduler until it would sleep."""
    for scheduler in schedulers:
        assert any(scheduler.tick() > 0 for _ in range(100))


def overdue(**options: Any) -> dict[str, Any]:
    last_run_at = datetime.now(UTC) - timedelta(days=1)
    return {"task": "add", "schedule": 3600, "last_run_at": last_run_at, "options": options}


def test_one_scheduler_sends_and_the_next_continues(machines: Machines, clock: Any) -> None:
    first, second, third = (machines.start({"tick": EACH_MINUTE}) for _ in range(3))
    clock.shift(60)
    run(third, second)
    assert machines.sent() == 0
    with pytest.raises(SchedulingError, match="stands by"):
        second.apply_async(second.schedule["tick"])
    run(first, second, third)
    assert machines.sent() == 1

    first.close()
    run(second, third)
    assert machines.sent() == 1

    second.close()
    clock.shift(60)
    run(third)
    assert (machines.sent(), third.schedule["tick"].total_run_count) == (2, 2)


@pytest.mark.parametrize("has_successor", [False, True])
def test_a_sender_whose_lease_has_ended_commits_nothing(
    machines: Machines, clock: Any, has_successor: bool
) -> None:
    old, new = (machines.start({"tick": EACH_MINUTE}) for _ in range(2))
    clock.shift(60)

    def lose_lease(**_: Any) -> None:
        signals.before_task_publish.disconnect(lose_lease)
        machines.revoke_lease()
        if has_successor:
            run(new)

    signals.before_task_publish.connect(lose_lease)
    run(old)
    assert machines.sent() == has_successor
    run(old, new)
    assert machines.sent() == 1


@pytest.mark.parametrize("outcome", ["committed", "lost", "late"])
def test_an_unknown_outcome_neither_repeats_nor_skips(
    machines: Machines, clock: Any, outcome: str
) -> None:
    scheduler = machines.start({"tick": EACH_MINUTE})
    delayed: list[Transaction] = []

    def time_out(transaction: Transaction, *_: object) -> None:
        if outcome == "committed":
            transaction.commit()
        elif outcome == "late":
            delayed.append(transaction)
        raise libring.OutcomeUnknown("no response")

    def arrive(**_: Any) -> None:
        while delayed:
            delayed.pop().commit()

    clock.shift(60)
    with patch.object(Transaction, "__exit__", time_out):
        run(scheduler)
    assert machines.sent() == (outcome == "committed")
    signals.before_task_publish.connect(arrive)  # after the scheduler has read the old run
    run(scheduler, scheduler)
    signals.before_task_publish.disconnect(arrive)
    assert (machines.sent(), scheduler.schedule["tick"].total_run_count) == (1, 1)


def test_an_unavailable_exchange_delays_only_its_own_entry(machines: Machines) -> None:
    queues = [Queue("news", Exchange("news", "topic"), "news")]
    scheduler = machines.start({}, task_queues=queues, task_publish_retry=False)
    scheduler.add(name="routed", **overdue(queue="news"))
    scheduler.add(name="plain", **overdue())
    with patch.object(StoredExchange, "routes", side_effect=libring.RingTimeout("unavailable")):
        run(scheduler, scheduler)
    assert (machines.sent("news"), machines.sent()) == (0, 1)
    run(scheduler)
    assert (machines.sent("news"), machines.sent()) == (1, 1)


@pytest.mark.parametrize("argument", [object(), BeatLazyFunc(lambda: "x" * (9 << 20))])
def test_a_task_that_cannot_be_sent_uses_up_its_occurrence(
    machines: Machines, clock: Any, caplog: pytest.LogCaptureFixture, argument: object
) -> None:
    entries = {"wrong": EACH_MINUTE | {"args": [argument]}, "right": EACH_MINUTE}
    first, second = machines.start(entries), machines.start(entries)
    clock.shift(60)
    run(first)
    first.close()
    run(second)
    assert (machines.sent(), caplog.text.count("Message Error: ")) == (1, 1)


def test_a_failover_skips_no_occurrence_of_a_short_interval(machines: Machines, clock: Any) -> None:
    entries = {"tick": {"task": "add", "schedule": 2}}
    first, second = machines.start(entries), machines.start(entries)
    first.close()
    clock.shift(11)
    run(second)
    assert machines.sent() == 5
    assert second.tick() == pytest.approx(2, abs=0.1)


@pytest.mark.parametrize(("seconds", "restarts"), [(11, True), (40, False), (86_400, True)])
def test_the_occurrences_of_an_outage_coalesce(
    machines: Machines, clock: Any, seconds: int, restarts: bool
) -> None:
    entries = {"tick": {"task": "add", "schedule": 2}, "minute": EACH_MINUTE}
    scheduler = machines.start(entries)
    clock.shift(seconds)
    if restarts:
        scheduler.close()
        scheduler = machines.start(entries)
    run(scheduler)
    assert machines.sent() == (2 if seconds > 60 else 1)


def test_a_crontab_obeys_its_starting_deadline(machines: Machines, clock: Any) -> None:
    entries = {"daily": {"task": "add", "schedule": crontab(0, 13)}}
    machines.start(entries).close()
    clock.shift(3 * 3600)
    machines.start(entries, beat_cron_starting_deadline=600)
    assert machines.sent() == 0


@pytest.mark.parametrize(
    ("when", "due"),
    [
        (lambda: crontab(0, 9, "sun"), datetime(2027, 3, 28, 7, tzinfo=UTC)),
        (lambda: schedule(timedelta(days=3), True), datetime(2027, 3, 28, 22, tzinfo=UTC)),
        (lambda: timedelta(hours=1), START + timedelta(hours=1)),
        (lambda: solar("sunset", 52.5, 13.4), datetime(2027, 3, 26, 17, 28, tzinfo=UTC)),
    ],
    ids=["crontab", "relative", "interval", "solar"],
)
def test_a_schedule_keeps_its_time_through_restarts(
    machines: Machines, clock: Any, when: Any, due: datetime
) -> None:
    def restart() -> int:
        entries = {"tick": {"task": "add", "schedule": when()}}
        machines.start(entries, timezone="Europe/Berlin").close()
        return machines.sent()

    assert restart() == 0
    clock.move_to(due.timestamp() - 300)
    assert restart() == 0
    clock.move_to(due.timestamp() + 300)
    assert (restart(), restart()) == (1, 1)


def test_another_time_zone_restarts_only_crontabs(machines: Machines, clock: Any) -> None:
    entries = {
        "daily": {"task": "add", "schedule": crontab(0, 9), "options": {"queue": "daily"}},
        "hourly": {"task": "add", "schedule": 3600},
    }
    machines.start(entries).close()
    clock.shift(3 * 3600)  # it was 9:00 in New York meanwhile
    scheduler = machines.start(entries, timezone="America/New_York")
    assert (machines.sent("daily"), machines.sent()) == (0, 1)
    clock.shift(22 * 3600)
    run(scheduler)
    assert machines.sent("daily") == 1


def test_a_rolling_deployment_adds_changes_and_removes_entries(
    machines: Machines, clock: Any
) -> None:
    def entries(**intervals: int) -> dict[str, Any]:
        return {
            name: {"task": "add", "schedule": seconds, "options": {"queue": name}}
            for name, seconds in intervals.items()
        }

    def sent() -> list[int]:
        return [machines.sent(name) for name in ("added", "changed", "removed")]

    old, also_old = (machines.start(entries(changed=100, removed=100)) for _ in range(2))
    clock.shift(50)
    new = machines.start(entries(added=100, changed=200))
    clock.shift(50)
    run(old, new)
    old.close()
    run(new)
    assert sent() == [0, 1, 1]

    new.close()
    clock.shift(60)
    run(also_old)
    also_old.close()
    assert sent() == [0, 1, 1]
    newest = machines.start(entries(added=100, changed=200))
    assert sent() == [1, 1, 1]
    clock.shift(141)
    run(newest)
    assert sent() == [2, 2, 1]

    newest.close()
    with patch("libring.celery.beat.CLEANUP_DELAY", 0):
        machines.start(entries(added=100, changed=200))
    keys = [item.key for item in machines.node.partition("celery-beat.shop").scan()]
    assert keys == [b"added", b"changed"]


def test_an_entry_is_added_while_the_scheduler_runs(machines: Machines, clock: Any) -> None:
    scheduler = machines.start({}, result_expires=60)
    assert list(scheduler.schedule) == ["celery.backend_cleanup"]
    scheduler.add(name="tick", **EACH_MINUTE)
    clock.shift(60)
    run(scheduler)
    assert machines.sent() == 1


@pytest.mark.parametrize("value", [None, "", "[1]", '{"at": "noon"}'])
def test_an_entry_without_a_readable_run_restarts(
    machines: Machines, clock: Any, value: str | None
) -> None:
    scheduler = machines.start({"tick": EACH_MINUTE})
    partition = machines.node.partition("celery-beat.shop")
    partition.delete("tick") if value is None else partition.put("tick", value)
    clock.shift(60)
    run(scheduler, scheduler)
    assert machines.sent() == 0
    clock.shift(60)
    run(scheduler)
    assert machines.sent() == 1


def test_applications_have_their_own_senders(machines: Machines) -> None:
    machines.start({"tick": overdue()})
    machines.start({"tick": overdue()}, main="blog")
    machines.start({"tick": overdue()}, broker_transport_options={"global_keyprefix": "{b}:"})
    assert (machines.sent(), machines.sent(":7Bb:7D:3Acelery")) == (2, 1)


def test_options_routes_and_signals_apply(machines: Machines) -> None:
    def stamp(headers: dict[str, Any], **_: Any) -> None:
        headers["stamp"] = "seen"

    news = Exchange("news", "topic")
    queues = [Queue("all", news, "#"), Queue("sport", news, "sport.*"), Queue("art", news, "art")]
    for queue in queues:
        queue(machines.connection.default_channel).declare()
    entries = {
        "urgent": overdue(queue="urgent", priority=3, expires=600) | {"args": [BeatLazyFunc(int)]},
        "later": overdue(queue="later", countdown=600),
        "routed": overdue() | {"task": "report"},
    }
    routes = {"report": {"queue": "sport", "routing_key": "sport.chess"}}
    signals.before_task_publish.connect(stamp)
    machines.start(entries, task_queues=queues, task_routes=routes)
    signals.before_task_publish.disconnect(stamp)

    assert [machines.sent(it.name) for it in queues] == [1, 1, 0]
    later = machines.node.queue("celery.later").status()
    assert later is not None and later.counts.delayed == 1
    message = machines.connection.default_channel.basic_get("urgent", no_ack=True)
    assert (message.decode()[0], message.properties["priority"]) == ([0], 3)
    assert message.headers["stamp"] == "seen" and message.headers["expires"]


def test_a_broadcast_is_fenced_too(machines: Machines, clock: Any) -> None:
    everyone = Broadcast("everyone")
    everyone(machines.connection.default_channel).declare()
    entries = {"tick": EACH_MINUTE | {"options": {"queue": "everyone"}}}
    scheduler = machines.start(entries, task_queues=[everyone])
    topic = machines.node.topic("celery-exchange.everyone")

    def lose_lease(**_: Any) -> None:
        signals.before_task_publish.disconnect(lose_lease)
        machines.revoke_lease()

    clock.shift(60)
    signals.before_task_publish.connect(lose_lease)
    run(scheduler)
    with pytest.raises(libring.NoTopic):
        topic.info()
    run(scheduler)
    assert topic.info().length == 1


@pytest.mark.parametrize(
    ("url", "text"), [("memory://", "the broker is memory://"), ("libring://", "broker_url")]
)
def test_a_wrong_broker_is_refused(url: str, text: str) -> None:
    with (
        Celery(broker=url, set_as_current=False) as app,
        pytest.raises(ImproperlyConfigured, match=text),
    ):
        Scheduler(app).tick()


@pytest.mark.parametrize("command", ["beat", "worker --beat --concurrency=1"])
def test_a_command_sends_and_releases_the_lock_when_it_stops(tmp_path: Path, command: str) -> None:
    entries = {"tick": {"task": "note", "args": [str(tmp_path / "runs")], "schedule": 0.2}}
    with open_shop(tmp_path, beat_scheduler=SCHEDULER, beat_schedule=entries) as shop:
        lock = shop.app.backend.node.lock("celery-beat.shop")
        process = shop.start("--quiet", *command.split())
        if command == "beat":
            shop.worker("--pool=solo")
        until(lambda: len(runs(tmp_path / "runs")) >= 2)
        assert lock.read() is not None
        process.send_signal(signal.SIGTERM)
        assert (process.wait(TIMEOUT), lock.read()) == (0, None)
    assert not list(tmp_path.glob("celerybeat-schedule*"))
