"""The transport for Celery, through kombu's API."""

from __future__ import annotations

import ast
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from amqp.exceptions import RecoverableConnectionError
from celery import Celery
from helpers import previous_format
from kombu import Connection, Exchange, Queue
from kombu.common import Broadcast
from kombu.exceptions import ChannelError, OperationalError
from replaceable import replaceable

import libring.celery
import libring.sync
from libring._adapters import close_clients
from libring.celery._messages import PUBLICATION

URL = "libring://?memory=true&shards=1"


class Client:
    """A connection, and the messages that its consumers have received."""

    def __init__(self, url: str = URL, **options: Any) -> None:
        self.connection = Connection(url, **options)
        self.node: libring.sync.Node = self.connection.transport.node
        self.messages: list[Any] = []

    def consume(self, *queues: Any, **options: Any) -> Any:
        listed = [Queue(it) if isinstance(it, str) else it for it in queues]
        consumer = self.connection.Consumer(listed, on_message=self.messages.append, **options)
        consumer.consume()
        return consumer

    def publish(self, body: object, routing_key: str = "q", **options: Any) -> None:
        self.connection.Producer().publish(body, routing_key=routing_key, **options)

    def next(self) -> Any:
        while not self.messages:
            self.connection.drain_events(timeout=60)
        return self.messages.pop(0)

    def until(self, is_so: Callable[[], object]) -> None:
        deadline = time.monotonic() + 60
        while not is_so():
            assert time.monotonic() < deadline
            with suppress(TimeoutError):
                self.connection.drain_events(timeout=0.01)

    def status(self, queue: str = "q") -> libring.QueueStatus:
        status = self.node.queue(f"celery.{queue}").status()
        assert status is not None
        return status


@pytest.fixture
def one() -> Iterator[Client]:
    with (client := Client()).connection:
        yield client
    close_clients()


@pytest.fixture
def other(one: Client) -> Iterator[Client]:
    with (client := Client()).connection:
        yield client


def test_a_message_is_a_job_until_it_is_acknowledged(one: Client) -> None:
    one.publish(b"\xff", headers={"a": 1}, content_type="data", content_encoding="binary")
    assert one.status().counts.waiting == 1
    one.consume("q")
    message = one.next()
    assert (message.body, message.headers) == (b"\xff", {"a": 1})
    assert not message.delivery_info["redelivered"]
    assert (one.status().counts.running, one.status().options.attempts) == (1, None)
    message.ack()
    one.until(lambda: one.status().totals.completed == 1)


def test_priority_0_is_first(one: Client) -> None:
    for priority in (9, 3, 0, 8, 1, 200):
        one.publish(priority, priority=priority)
    one.consume("q", no_ack=True)
    assert [one.next().payload for _ in range(6)] == [0, 1, 3, 8, 9, 200]


def test_the_queue_holds_a_task_until_10_s_before_its_eta(one: Client) -> None:
    eta = datetime.now(UTC).replace(microsecond=0) + timedelta(days=2)
    for text in (eta.isoformat(), eta.replace(tzinfo=None).isoformat(), "9999-01-01T00:00:00Z"):
        one.publish("later", headers={"eta": text})
    for text in ((datetime.now(UTC) + timedelta(seconds=9)).isoformat(), "soon"):
        one.publish("now", headers={"eta": text})
    due = {job.due_at for job in one.node.queue("celery.q").jobs(state="delayed")}
    assert len(due) == 2 and eta - timedelta(seconds=10) in due
    assert one.status().counts.waiting == 2


def test_a_rejected_message_returns_only_if_it_is_requeued(one: Client) -> None:
    one.publish("a")
    one.consume("q")
    for _ in range(12):  # more than a queue's default attempts
        one.next().requeue()
    assert (message := one.next()).delivery_info["redelivered"]
    message.reject()
    one.until(lambda: one.status().totals.completed == 1)


def test_the_prefetch_count_covers_all_queues(one: Client, other: Client) -> None:
    for number in range(8):
        one.publish(number, "ab"[number % 2])
    consumer = one.consume("a", "b", prefetch_count=2)
    held = [one.next(), one.next()]

    other.consume("a", "b", prefetch_count=6)
    rest = [other.next() for _ in range(6)]
    assert sorted(it.payload for it in held + rest) == list(range(8))

    one.publish(8, "a")
    consumer.qos(prefetch_count=3)
    assert one.next().payload == 8
    one.publish(9, "b")
    held[0].ack()
    assert one.next().payload == 9


def test_a_blocked_consumer_keeps_its_messages(one: Client) -> None:
    one.node.queue("celery.q").configure(stall_timeout=2)
    one.publish("a")
    one.publish("b")
    one.consume("q", prefetch_count=2)
    messages = [one.next(), one.next()]
    time.sleep(3)  # the blocked time is the subject of this test
    for message in messages:
        message.ack()
    one.until(lambda: one.status().totals.completed == 2)
    assert (one.status().totals.failed, one.messages) == (0, [])


def test_a_close_completes_acknowledgements_and_returns_the_rest(
    one: Client, other: Client
) -> None:
    for body in "abc":
        one.publish(body)
    consumer = other.consume("q")
    first, _ = other.next(), other.next()
    consumer.cancel()
    first.ack()
    other.connection.close()
    status = one.status()
    assert (status.totals.completed, status.totals.failed, status.counts.running) == (1, 0, 0)
    one.consume("q")
    returned = [one.next(), one.next()]
    assert [it.payload for it in returned] == ["b", "c"]
    assert returned[0].delivery_info["redelivered"]


def test_exchanges_route_for_a_publisher_that_has_not_declared_them(
    one: Client, other: Client
) -> None:
    for kind, key in (("direct", "a.b"), ("topic", "a.*"), ("fanout", "")):
        Queue(kind, Exchange(kind, kind), key)(one.connection).declare()
        for sent in ("a.b", "a-b", "a.c"):
            other.publish(sent, sent, exchange=kind)
    assert [one.status(it).counts.waiting for it in ("direct", "topic", "fanout")] == [1, 2, 3]
    assert not [it for it in one.node.topics() if it.topic.startswith("celery-exchange")]


def test_listeners_store_nothing(one: Client, other: Client) -> None:
    events = Exchange("events", "topic")
    one.publish("early", "worker.up", exchange=events)
    one.consume(Queue("all", events, "#", exclusive=True), Broadcast("news"), no_ack=True)
    other.consume(Queue("some", events, "worker.#", exclusive=True), no_ack=True)
    one.publish("task", "task.sent", exchange=events)
    one.publish("worker", "worker.up", exchange=events)
    assert (one.next().payload, one.next().payload, other.next().payload) == (
        "task",
        "worker",
        "worker",
    )
    other.publish("news", exchange="news")
    one.next().ack()

    assert one.node.queues() == []
    assert [it.retention and it.retention.age for it in one.node.topics()] == [3600, 7 * 86400]


def test_a_listener_resumes_without_repeating_a_message(one: Client) -> None:
    consumer = one.consume(Broadcast("news"), no_ack=True)
    for body in "ab":
        one.publish(body, exchange="news")
        assert one.next().payload == body
        consumer.cancel()
        consumer.consume()
    assert one.node.queues() == []


def test_a_publication_is_repeated_as_its_policy_allows(one: Client) -> None:
    outage = libring.RingTimeout("no majority")
    policy = {"max_retries": 5, "interval_start": 0, "interval_step": 0}
    with (
        patch.object(libring.sync.Queue, "add", side_effect=outage) as add,
        pytest.raises(OperationalError, match="no majority"),
    ):
        one.publish("a", retry=True, retry_policy=policy)
    assert add.call_count == 6


def test_an_unbound_temporary_queue_is_refused(one: Client) -> None:
    with pytest.raises(ChannelError, match="in place of the result backend rpc://"):
        one.consume(Queue("reply", durable=False, auto_delete=True, expires=60))


def test_get_purge_and_delete(one: Client) -> None:
    queue = Queue("me@host.é", Exchange("x"), "key")(one.connection)
    with pytest.raises(ChannelError, match="NOT_FOUND"):
        queue.queue_declare(passive=True)
    queue.declare()
    assert queue.get() is None
    for body in "abc":
        one.publish(body, "key", exchange="x")
    assert one.status("me:40host.:C3:A9").counts.waiting == 3
    assert queue.get(no_ack=True).payload == "a"
    one.until(lambda: queue.queue_declare(passive=True).message_count == 2)
    assert (queue.purge(), queue.purge()) == (2, 0)
    queue.delete()
    assert (one.node.queues(), one.node.partition("celery-exchanges").scan().to_list()) == ([], [])


def test_get_collects_the_outcomes_of_acknowledgements(one: Client) -> None:
    queue = Queue("q")(one.connection)
    for body in "abc":
        one.publish(body)
        queue.get().ack()
    deadline = time.monotonic() + 10
    while one.connection.transport.receiver.poller._listeners:
        assert queue.get() is None and time.monotonic() < deadline


def test_a_consumer_outlasts_its_queue_and_a_foreign_job(one: Client) -> None:
    one.consume("q")
    one.publish("first")
    one.next().ack()
    one.node.queue("celery.q").destroy()
    one.until(lambda: (it := one.node.queue("celery.q").status()) and it.options.attempts is None)
    one.node.queue("celery.q").add("no message")
    one.publish("second")
    assert one.next().payload == "second"
    one.until(lambda: one.status().counts.dead == 1)


def test_a_prefix_separates_applications(one: Client) -> None:
    with (prefixed := Client(transport_options={"global_keyprefix": "shop."})).connection:
        prefixed.publish("a")
    assert [queue.name for queue in one.node.queues()] == ["celery.shop.q"]


def test_the_transport_uses_only_the_public_api() -> None:
    modules, pending = set(), ["_transport", "_worker"]
    while pending:
        modules.add(name := pending.pop())
        source = Path(libring.celery.__file__).with_name(f"{name}.py").read_text()
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Import):
                assert not [it for it in node.names if it.name.startswith("libring.")], name
            elif isinstance(node, ast.ImportFrom) and (node.module or "").startswith("libring"):
                package, _, last = str(node.module).rpartition(".")
                if package == "libring.celery":
                    pending += {last} - modules
                elif node.module not in ("libring._adapters", "libring._url"):
                    public = {"libring": libring, "libring.sync": libring.sync}[str(node.module)]
                    assert {it.name for it in node.names} <= {*public.__all__}, name
            elif isinstance(node, ast.Attribute) and node.attr.startswith("_"):
                is_own = isinstance(node.value, ast.Name) and node.value.id == "self"
                is_public = node.attr.endswith("__") or node.attr == "_replace"  # of a named tuple
                assert is_own or is_public, f"{name}: {ast.unparse(node)}"
    assert {"_channel", "_prefetch", "_receiver", "_gate"} < modules


@pytest.mark.parametrize("prefetch_count", [1, 4, 0])
def test_queues_take_turns_and_keep_their_order(one: Client, prefetch_count: int) -> None:
    busy, idle = "abc", [f"idle{number}" for number in range(30)]
    for queue in busy:
        for number in range(8):
            one.publish([queue, number], queue)
    one.consume(*idle, *busy, prefetch_count=prefetch_count)
    received = []
    for _ in range(24):
        received.append((message := one.next()).payload)
        message.ack()
    for queue in busy:
        assert [number for name, number in received if name == queue] == list(range(8))
    assert {name for name, _ in received[: 9 if prefetch_count else 24]} == set(busy)


def test_priorities_hold_across_queues(one: Client) -> None:
    for queue, priority in (("low", 9), ("middle", 4), ("high", 0)) * 4:
        one.publish(priority, queue, priority=priority)
    one.consume("low", "middle", "high", prefetch_count=1, no_ack=True)
    assert [one.next().payload for _ in range(12)] == [0] * 4 + [4] * 4 + [9] * 4


def test_a_channel_consumes_more_queues_than_one_take_has(one: Client) -> None:
    with patch("libring.celery._prefetch.QUEUES_MAX", 2):
        for queue in "abcde":
            one.publish(queue, queue)
        one.consume(*"abcde", prefetch_count=1)
        received = set()
        for _ in range(5):
            received.add((message := one.next()).payload)
            message.ack()
    assert received == set("abcde")


@pytest.mark.parametrize("is_finalized", [True, False])
@pytest.mark.parametrize("eta", [None, "2020-01-01T00:00:00Z"])
def test_a_returned_message_is_redelivered(is_finalized: bool, eta: str | None) -> None:
    with nullcontext() if is_finalized else previous_format():
        first, second = Client(), Client()
    try:
        first.publish("a", headers={"eta": eta})
        first.consume("q")
        assert not first.next().delivery_info["redelivered"]
        first.connection.close()
        second.consume("q")
        assert second.next().delivery_info["redelivered"]
    finally:
        second.connection.close()
        close_clients()


def test_a_task_that_comes_early_returns_until_its_eta(one: Client) -> None:
    """As 0.8.0 has stored an ETA without a zone, and as after `retry` of its job."""
    eta = datetime.now(UTC) + timedelta(hours=2)
    one.publish("later", headers={"eta": eta.replace(tzinfo=None).isoformat()})
    [job] = (queue := one.node.queue("celery.q")).jobs()
    assert queue.retry(job.id)
    one.publish("now")
    one.consume("q")
    assert one.next().payload == "now"
    one.until(lambda: one.status().counts.retrying == 1)
    assert (found := queue.get(job.id)) and found.due_at and found.attempts == 0
    assert abs(eta - timedelta(seconds=10) - found.due_at) < timedelta(seconds=5)


def test_short_countdowns_in_bulk_leave_room_for_a_due_task(one: Client) -> None:
    one.node.queue("celery.q").configure(max_running=4)
    eta = datetime.now(UTC) + timedelta(seconds=5)
    for number in range(10):
        one.publish(number, headers={"eta": eta.isoformat()})
    one.publish("now")
    with patch("libring.celery._prefetch.EARLY_MAX", 2):
        one.consume("q")
        early = [one.next(), one.next(), one.next()]
    assert [it.payload for it in early] == [0, 1, "now"]
    for message in early:
        message.ack()
    for _ in range(8):
        (message := one.next()).ack()
        assert not message.delivery_info["redelivered"]


def test_the_queue_holds_a_task_of_protocol_1_until_its_eta(one: Client) -> None:
    with Celery(broker=URL, set_as_current=False) as app:
        app.conf.update(task_protocol=1, task_serializer="pickle", task_compression="zlib")
        app.send_task("add", countdown=3600, queue="q")
    assert one.status().counts.delayed == 1


@contextmanager
def first_outcome_unknown(kind: type, method: str) -> Iterator[None]:
    """The first call takes effect, and then fails."""
    call, errors = getattr(kind, method), [libring.OutcomeUnknown("stalled")]

    def fail_once(*arguments: Any, **options: Any) -> None:
        call(*arguments, **options)
        if errors:
            raise errors.pop()

    with patch.object(kind, method, fail_once):
        yield
    assert not errors


@pytest.mark.parametrize("is_callback", [False, True])
def test_the_attempts_of_a_publication_add_one_task(one: Client, is_callback: bool) -> None:
    with Celery(broker=URL, set_as_current=False) as app:
        send = partial(app.send_task, "add", task_id="same", queue="q")
        # From Celery 5.7, a worker repeats the publication of a callback without kombu.
        repeat = getattr(app.amqp, "_retry_publish", None) if is_callback else None
        with first_outcome_unknown(libring.sync.Queue, "add"):
            repeat(send) if repeat else send()
        assert one.status().counts.waiting == 1
        send()
        assert one.status().counts.waiting == 2


def test_the_attempts_of_a_broadcast_reach_each_target_once(one: Client, other: Client) -> None:
    fanout = Exchange("news", "fanout")
    for name in "ab":
        Queue(name, fanout)(one.connection).declare()
    one.consume(Broadcast("news"), no_ack=True)
    for kind, method in ((libring.sync.Topic, "commit"), (libring.sync.Queue, "add")):
        with first_outcome_unknown(kind, method):
            other.publish(method, exchange=fanout, retry=True)
    one.publish("last", exchange=fanout)
    assert [one.next().payload for _ in range(3)] == ["commit", "add", "last"]
    assert [one.status(name).counts.waiting for name in "ab"] == [3, 3]


def test_a_chosen_key_identifies_a_publication_and_is_not_forwarded(one: Client) -> None:
    for _ in range(2):
        one.publish("a", **{PUBLICATION: "step"})
    assert one.status().counts.waiting == 1
    one.consume("q")
    assert PUBLICATION not in one.next().properties


def test_a_producer_with_a_closed_channel_connects_again(one: Client) -> None:
    (producer := one.connection.Producer()).publish("a", routing_key="q")
    one.connection.collect()
    producer.publish("b", routing_key="q", retry=True)
    assert one.status().counts.waiting == 2


def test_a_consumer_notices_that_its_cluster_was_replaced() -> None:
    with replaceable() as cluster:
        with (old := Client(cluster.url)).connection:
            old.consume("q")
            cluster.replace()
            with pytest.raises(RecoverableConnectionError, match="its cluster was replaced"):
                old.next()
        with (new := Client(cluster.url)).connection:
            new.publish("a")
            new.consume("q")
            assert new.next().payload == "a"


def test_a_listener_extends_the_retention_of_0_8_0_but_no_other(one: Client) -> None:
    for name, age in (("former", 60), ("chosen", 90)):
        (topic := one.node.topic(f"celery-exchange.{name}")).commit("earlier")
        topic.retain(age=age, bytes=64 << 20)
        one.consume(Broadcast(name), no_ack=True)
    ages = {
        it.topic.rpartition(".")[2]: it.retention and it.retention.age for it in one.node.topics()
    }
    assert ages == {"former": 7 * 86400, "chosen": 90}


def test_a_consumer_starts_on_a_full_disk_and_declares_later(one: Client, other: Client) -> None:
    def unless_full(write: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            if is_full:
                raise libring.DiskFull("the disk is full")
            return write(*arguments, **options)

        return call

    is_full, queue, partition = True, libring.sync.Queue, libring.sync.Partition
    one.publish("waiting")
    one.connection.transport.setup.is_for_worker = True
    with (
        patch.object(queue, "configure", unless_full(queue.configure)),
        patch.object(partition, "compare_and_set", unless_full(partition.compare_and_set)),
    ):
        with pytest.raises(libring.DiskFull):
            Queue("q", Exchange("x"), "key")(other.connection).declare()
        one.consume(Queue("q", Exchange("x"), "key"), "missing", Broadcast("news"), no_ack=True)
        assert one.next().payload == "waiting"
    is_full = False
    one.until(lambda: len(one.node.partition("celery-exchanges").scan().to_list()) == 2)
    one.until(lambda: one.status().options.attempts is None)
    for route in ({"exchange": "x", "routing_key": "key"}, {"routing_key": "missing"}):
        other.publish("later", **route)
        assert one.next().payload == "later"
    other.publish("news", exchange="news")
    assert one.next().payload == "news"


def test_a_full_disk_drops_events_and_refuses_commands_and_tasks(one: Client) -> None:
    with Celery(broker=URL, set_as_current=False) as app:
        one.consume(app.control.mailbox.get_queue("w"), Broadcast("news"), no_ack=True)
        one.consume(Queue("all", Exchange("celeryev", "topic"), "#", exclusive=True), no_ack=True)
        with patch.object(libring.sync.Topic, "commit", side_effect=libring.DiskFull("full")):
            with app.events.default_dispatcher() as events:
                events.send("worker-heartbeat", retry=True)
            app.control.broadcast("hello")
            with pytest.raises(OperationalError, match="full"):
                app.control.shutdown()
            with pytest.raises(OperationalError, match="full"):
                app.send_task("add", queue=Broadcast("news"))


def test_an_overlong_name_is_explained(one: Client) -> None:
    one.publish("a", "q" * 242)
    with pytest.raises(ValueError, match="queue '@+' takes 300 bytes, and at most 242 are allowed"):
        one.publish("a", "@" * 100)
    with pytest.raises(ValueError, match="exchange 'x+' takes 240 bytes, and at most 239"):
        one.publish("a", exchange="x" * 240)
