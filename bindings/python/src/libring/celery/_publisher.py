"""Publishes a message: adds its jobs, and broadcasts it to the listeners of its exchange."""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Callable
from typing import Any, Final

from kombu.exceptions import OperationalError

from libring import DiskFull
from libring._adapters import to_expiry
from libring.celery._deduplication import Attempt, window_of
from libring.celery._exchanges import Exchange
from libring.celery._messages import (
    ETA,
    LEAD_TIME,
    PAYLOADS,
    PUBLICATION,
    Envelope,
    encode,
    queue_name,
    to_timestamp,
)
from libring.celery._publishing import current_transaction
from libring.celery._revocations import Revocations
from libring.sync import Node


class Publisher:
    """The publications of one connection."""

    def __init__(self, prefix: str, options: dict[str, Any], timeout: float) -> None:
        """`options` are those of the transport, and `timeout` is that of the node."""
        self._prefix = prefix
        self._options = options
        self._timeout = timeout
        self._warned_at = -math.inf

    def publish(
        self, node: Node, envelope: Envelope, priority: int, read_body: Callable[[], Any]
    ) -> None:
        """`read_body` decodes the message's body."""
        info = envelope["properties"]["delivery_info"]
        exchange, routing_key = route = info["exchange"], info["routing_key"]
        attempt = Attempt.of(envelope, route, window_of(self._options, self._timeout))
        try:
            payload, queues = encode(without_key(envelope)), {routing_key}
            if exchange:
                queues = self._route(node, attempt, payload, read_body)
            if queues:
                self._add(node, queues, attempt, payload, priority, read_body)
        except BaseException:
            attempt.on_failed()
            raise

    def _route(
        self, node: Node, attempt: Attempt, payload: str, read_body: Callable[[], Any]
    ) -> set[str]:
        """Serves the listeners of an exchange, and returns the queues that get the message."""
        name, routing_key = attempt.route
        command = as_dict(read_body) if is_control_exchange(name) else None
        exchange = Exchange(node, self._prefix, name)
        routes = exchange.routes()
        try:
            if command is not None:
                Revocations(node, self._prefix + name).store(command)
            if routes.has_listeners:
                exchange.broadcast(payload, routing_key, attempt)
        except DiskFull as error:
            self._on_disk_full(attempt.envelope, command, error)
        queues, headers = routes.queues(routing_key), attempt.envelope["headers"]
        if not (queues or routes.has_listeners) and "task" in headers:
            text = "the task %r is dropped: no queue is bound to the exchange %r with %r"
            logger.warning(text, headers["task"], name, routing_key)
        return queues

    def _on_disk_full(
        self, envelope: Envelope, command: dict[str, Any] | None, error: DiskFull
    ) -> None:
        """kombu would repeat events and commands without a limit, and so block their worker."""
        if command is not None and command.get("method") != "hello":
            raise OperationalError(str(error)) from error
        is_transient = envelope["properties"].get("delivery_mode") == TRANSIENT_MODE
        if command is None and (not is_transient or "task" in envelope["headers"]):
            raise error
        if time.monotonic() > self._warned_at + WARNING_INTERVAL:
            self._warned_at = time.monotonic()
            logger.warning("events and other transient broadcasts are dropped: %s", error)

    def _add(
        self,
        node: Node,
        queues: set[str],
        attempt: Attempt,
        payload: str,
        priority: int,
        read_body: Callable[[], Any],
    ) -> None:
        envelope = attempt.envelope
        options: dict[str, Any] = {"priority": priority}
        eta = to_timestamp(envelope["headers"].get("eta"))
        if "task" not in envelope["headers"] and "correlation_id" in envelope["properties"]:
            body = as_dict(read_body)
            if "task" in body and (in_body := to_timestamp(body.get("eta"))) is not None:
                eta, options["headers"] = in_body, {ETA: body["eta"]}
        if eta is not None and eta - LEAD_TIME > time.time():
            options["at"] = to_expiry(eta - LEAD_TIME)
        transaction = current_transaction(node)
        for name in queues:
            queue = node.queue(queue_name(self._prefix, name), codec=PAYLOADS)
            if transaction is None:
                queue.add(payload, dedupe=attempt.key, dedupe_window=attempt.window, **options)
            else:  # its owner resolves an unknown outcome, so it needs no deduplication
                transaction.add(queue, payload, **options)


def without_key(envelope: Envelope) -> Envelope:
    """A consumer that forwards a message with its properties must not reuse the key."""
    if PUBLICATION not in (properties := envelope["properties"]):
        return envelope
    return envelope | {"properties": {k: v for k, v in properties.items() if k != PUBLICATION}}


def is_control_exchange(name: str) -> bool:
    return name.endswith(".pidbox") and not name.startswith("reply.")


def as_dict(read_body: Callable[[], Any]) -> dict[str, Any]:
    try:
        body = read_body()
    except Exception:  # a sender need not be able to decode its messages
        return {}
    return body if isinstance(body, dict) else {}


logger: Final = logging.getLogger("libring")
TRANSIENT_MODE: Final = 1  # as `delivery_mode`
WARNING_INTERVAL: Final = 60  # seconds
