"""The transport for Celery, through kombu's API."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Any
from unittest.mock import patch

import pytest
from kombu import Connection, Exchange, Queue
from kombu.common import Broadcast
from kombu.exceptions import ChannelError, OperationalError

import libring.celery
import libring.sync
from libring._adapters import close_clients

URL = "libring://?memory=true&shards=1"


class Client:
    """A connection, and the messages that its consumers have received."""

    def __init__(self, **options: Any) -> None:
        self.connection = Connection(URL, **options)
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
        while not is_so():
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
    assert due > {eta - timedelta(seconds=10), eta - timedelta(hours=14, seconds=10)}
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
    assert {one.next().payload, one.next().payload} == {"b", "c"}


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
    assert [it.retention and it.retention.age for it in one.node.topics()] == [60, 60]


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
    while (message := queue.get(no_ack=True)) is None:
        pass
    assert message.payload == "a"
    one.until(lambda: queue.queue_declare(passive=True).message_count == 2)
    assert (queue.purge(), queue.purge()) == (2, 0)
    queue.delete()
    assert (one.node.queues(), one.node.partition("celery-exchanges").scan().to_list()) == ([], [])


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
