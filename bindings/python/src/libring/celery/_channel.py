"""A channel of kombu: the methods of AMQP, on job queues and topics."""

from __future__ import annotations

import re
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from amqp.exceptions import RecoverableConnectionError
from amqp.protocol import queue_declare_ok_t
from kombu.exceptions import ChannelError
from kombu.transport import virtual
from kombu.transport.base import to_rabbitmq_queue_arguments

from libring.celery._exchanges import Binding, Exchange
from libring.celery._messages import PAYLOADS, Envelope, job_priority, queue_name
from libring.celery._prefetch import Consumer, Prefetch
from libring.celery._receiver import Receiver, Tail
from libring.sync import Queue, TakenJob


@dataclass
class Declared:
    """What a connection has declared of a queue."""

    is_temporary: bool
    auto_delete: bool
    exchanges: set[str] = field(default_factory=set)
    """The exchanges that have it among their bindings."""
    listens: dict[str, list[Binding]] = field(default_factory=dict)
    """For a listener, the bindings of each exchange."""
    offsets: dict[str, str] = field(default_factory=dict)
    """Where its first consumer starts in each exchange's topic. A later one starts at the end."""

    @property
    def is_listener(self) -> bool:
        return self.is_temporary or bool(self.listens)


class Message(virtual.Message):
    job: TakenJob[bytes] | None = None
    """The job, if the message needs an acknowledgement."""


class Channel(virtual.Channel):
    Message = Message
    supports_fanout = True

    def __init__(self, connection: Any, **options: Any) -> None:
        super().__init__(connection, **options)
        self._prefetch: Prefetch | None = None
        self._prefetch_count = 0
        self._receiver: Receiver | None = None
        self._cancels: dict[str, list[Callable[[], None]]] = {}  # by consumer tag

    # Queues

    def prepare_queue_arguments(self, arguments: Any, **options: Any) -> Any:
        return to_rabbitmq_queue_arguments(arguments, **options)

    def queue_declare(
        self,
        queue: str | None = None,
        passive: bool = False,
        durable: bool = False,
        exclusive: bool = False,
        auto_delete: bool = False,
        arguments: dict[str, Any] | None = None,
        **_: Any,
    ) -> Any:
        queue = queue or f"amq.gen-{uuid.uuid4()}"
        if not passive:
            expires = auto_delete and not durable and "x-expires" in (arguments or {})
            self._declared.setdefault(queue, Declared(exclusive or expires, auto_delete))
        declared = self._declared.get(queue)
        if declared and declared.is_listener:
            return queue_declare_ok_t(queue, 0, 0)
        if (status := self._queue(queue).status()) is not None:
            return queue_declare_ok_t(queue, backlog(status.counts), status.workers or 0)
        if declared is None:
            raise ChannelError(f"NOT_FOUND - no queue {queue!r}", (50, 10), "queue_declare", "404")
        if not declared.auto_delete:  # such a queue may yet become a listener
            self._transport.setup.declare(queue, self._queue(queue).configure)
        return queue_declare_ok_t(queue, 0, 0)

    def queue_bind(
        self, queue: str, exchange: str | None = None, routing_key: str = "", **_: Any
    ) -> None:
        exchange = exchange or "amq.direct"
        binding = self._binding(queue, exchange, routing_key)
        declared = self._declared.setdefault(queue, Declared(False, False))
        is_broadcast = declared.auto_delete and self.typeof(exchange).type == "fanout"
        if not (declared.is_temporary or is_broadcast):
            bind = partial(self._exchange(exchange).bind, binding)
            self._transport.setup.declare((exchange, binding), bind)
            declared.exchanges.add(exchange)
            return
        if exchange not in declared.offsets:
            declared.offsets[exchange] = self._listen(exchange)
        if binding not in (bindings := declared.listens.setdefault(exchange, [])):
            bindings.append(binding)

    def queue_unbind(
        self, queue: str, exchange: str | None = None, routing_key: str = "", **_: Any
    ) -> None:
        exchange = exchange or "amq.direct"
        binding = self._binding(queue, exchange, routing_key)
        if (declared := self._declared.get(queue)) and exchange in declared.listens:
            bindings = declared.listens[exchange]
            bindings[:] = [other for other in bindings if other != binding]
        else:
            self._exchange(exchange).unbind(lambda other: other == binding)

    def queue_purge(self, queue: str, **_: Any) -> int:
        if (status := self._queue(queue).status()) is None:
            return 0
        self._queue(queue).clear()
        return backlog(status.counts)

    def queue_delete(
        self, queue: str, if_unused: bool = False, if_empty: bool = False, **_: Any
    ) -> None:
        declared = self._declared.get(queue, Declared(False, False))
        if not declared.is_listener:
            status = self._queue(queue).status()
            if status and if_unused and status.workers:
                return
            if status and if_empty and (backlog(status.counts) or status.counts.running):
                return
            for exchange in declared.exchanges:
                self._exchange(exchange).unbind(lambda binding: binding.queue == queue)
            self._queue(queue).destroy()
        self._declared.pop(queue, None)

    def exchange_delete(self, exchange: str, if_unused: bool = False, **_: Any) -> None:
        if not (if_unused and self._exchange(exchange).routes().bindings):
            self._exchange(exchange).unbind(lambda _: True)
            self.state.exchanges.pop(exchange, None)

    # Messages

    def basic_publish(self, message: Envelope, exchange: str, routing_key: str, **_: Any) -> None:
        self._inplace_augment_message(message, exchange, routing_key)
        priority = job_priority(self._get_message_priority(message))
        transport = self._transport
        transport.publisher.publish(transport.node, message, priority, partial(self._body, message))

    def basic_consume(
        self,
        queue: str,
        no_ack: bool,
        callback: Callable[[Any], object],
        consumer_tag: str,
        **_: Any,
    ) -> None:
        declared = self._declared.get(queue)
        if declared and declared.listens:
            receiver, cancels = self._own_receiver(), self._cancels.setdefault(consumer_tag, [])
            for name, bindings in declared.listens.items():
                topic = self._exchange(name).topic.name
                offset = declared.offsets.pop(name, None) or self._listen(name)
                tail = Tail(receiver, topic, offset, bindings, self.message_to_python, callback)
                cancels.append(tail.cancel)
        else:
            consumer = Consumer(self._job_queue(queue), no_ack, callback)
            prefetch = self._own_prefetch()
            prefetch.consume(consumer)
            self._cancels[consumer_tag] = [lambda: prefetch.cancel(consumer)]

    def basic_cancel(self, consumer_tag: str) -> None:
        self._forget_parent()
        for cancel in self._cancels.pop(consumer_tag, []):
            cancel()

    def basic_get(self, queue: str, no_ack: bool = False, **_: Any) -> Any:
        name = self._job_queue(queue)
        if self._queue(queue).status() is None:  # a take would create it
            return None
        prefetch = self._own_prefetch()
        if (message := prefetch.get(name)) is not None and no_ack:
            prefetch.ack(message.delivery_tag)
        return message

    def basic_ack(self, delivery_tag: Any, multiple: bool = False) -> None:
        if self._prefetch is not None and isinstance(delivery_tag, int):  # not a broadcast
            self._prefetch.ack(delivery_tag, multiple)

    def basic_reject(self, delivery_tag: Any, requeue: bool = False) -> None:
        if not requeue:
            self.basic_ack(delivery_tag)
        elif self._prefetch is not None:
            self._prefetch.requeue(delivery_tag)

    def release(self, delivery_tag: int) -> None:
        """Returns a message on which no work has begun."""
        if self._prefetch is not None:
            self._prefetch.release(delivery_tag)

    def is_stalled(self, job_queue: str) -> bool:
        """Whether an acknowledgement of a job of that queue is overdue."""
        return (held := self._prefetch) is not None and held.acknowledgements.is_overdue(job_queue)

    def basic_recover(self, requeue: bool = False) -> None:
        if self._prefetch is not None:
            self._prefetch.recover()

    def basic_qos(
        self, prefetch_size: int = 0, prefetch_count: int = 0, apply_global: bool = False
    ) -> None:
        self._prefetch_count = prefetch_count
        if self._prefetch is not None:
            self._prefetch.set_count(prefetch_count)

    def close(self) -> None:
        for consumer_tag in list(self._cancels):
            self.basic_cancel(consumer_tag)
        self._forget_parent()
        if self._prefetch is not None:
            self._prefetch.close()
        self._prefetch = self._receiver = None
        super().close()

    # Internals

    @property
    def state(self) -> Any:
        return self._transport.state

    @property
    def is_idle(self) -> bool:
        """Whether it has no consumer, and has taken no job."""
        return self._prefetch is None and not self._cancels

    @property
    def _transport(self) -> Any:
        """A pooled producer can keep a channel after kombu has replaced its connection."""
        if self.connection is None:
            raise RecoverableConnectionError("the channel is closed")
        return self.connection

    @property
    def _declared(self) -> dict[str, Declared]:
        declared: dict[str, Declared] = self._transport.declared
        return declared

    def _queue(self, name: str) -> Queue[bytes]:
        name = queue_name(self._transport.prefix, name)
        queue: Queue[bytes] = self._transport.node.queue(name, codec=PAYLOADS)
        return queue

    def _exchange(self, name: str) -> Exchange:
        return Exchange(self._transport.node, self._transport.prefix, name)

    def _listen(self, name: str) -> str:
        """Prepares an exchange for a listener. Returns the offset of its first message."""
        exchange = self._exchange(name)
        offset, is_fanout = exchange.end(), self.typeof(name).type == "fanout"
        self._transport.setup.prepare(("listener", name), partial(exchange.listen, is_fanout))
        return offset

    def _body(self, envelope: Envelope) -> Any:
        """Decodes a message that this process has encoded, so its serializer is trusted."""
        return self.Message(envelope, channel=self, accept={envelope["content-type"]}).decode()

    def _binding(self, queue: str, exchange: str, routing_key: str) -> Binding:
        kind = self.typeof(exchange)
        if kind.type == "topic":
            return Binding(queue, kind.key_to_pattern(routing_key))
        return Binding(queue, "(?s:.*)" if kind.type == "fanout" else re.escape(routing_key))

    def _job_queue(self, queue: str) -> str:
        if (declared := self._declared.get(queue)) and declared.is_listener:
            raise ChannelError(
                f"the temporary queue {queue!r} can only be consumed, and only from an exchange;"
                " in place of the result backend rpc://, use libring://"
            )
        return self._queue(queue).name

    def _own_receiver(self) -> Receiver:
        self._forget_parent()
        if self._receiver is None or self.is_idle:
            self._receiver = self._transport.receiver
        return self._receiver

    def _own_prefetch(self) -> Prefetch:
        receiver = self._own_receiver()
        if self._prefetch is None:
            setup, count = self._transport.setup, self._prefetch_count
            self._prefetch = Prefetch(receiver, setup, self.message_to_python, count)
        return self._prefetch

    def _forget_parent(self) -> None:
        """After a fork, the consumers and their jobs stay with the parent."""
        if self._receiver is not None and self._receiver.is_inherited:
            self._receiver = self._prefetch = None
            self._cancels.clear()


def backlog(counts: Any) -> int:
    return int(counts.delayed + counts.waiting + counts.retrying)
