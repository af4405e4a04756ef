"""A connection of kombu. It uses the node of its process, and has no socket of its own."""

from __future__ import annotations

from functools import cached_property
from typing import Any, Final

from amqp.exceptions import RecoverableConnectionError
from celery.exceptions import ImproperlyConfigured
from kombu.transport import virtual

import libring
from libring._adapters import TRANSIENT, if_open, opened, select_node
from libring._url import is_url, parse_url, redact_url
from libring.celery._channel import Channel, Declared
from libring.celery._publisher import Publisher
from libring.celery._receiver import TICK, Receiver
from libring.celery._setup import Setup
from libring.sync import Node


class Transport(virtual.Transport):
    """The transport for `broker_url`. A Celery queue is the job queue "celery.NAME".

    Of `broker_transport_options` it reads `global_keyprefix`. A task needs no `visibility_timeout`,
    because the node extends its claim until the worker acknowledges it or dies.
    """

    Channel = Channel
    can_parse_url = True
    driver_type = "libring"
    driver_name = "libring"
    implements = virtual.Transport.implements.extend(
        asynchronous=True, exchange_type=frozenset(["direct", "topic", "fanout"])
    )
    connection_errors = (
        *virtual.Transport.connection_errors,
        *TRANSIENT,
        libring.Cancelled,  # the node has closed during a call
        libring.RingClosed,
    )
    recoverable_connection_errors = connection_errors  # without it, kombu retries only once

    def __init__(self, client: Any, **options: Any) -> None:
        super().__init__(client, **options)
        # `celery inspect stats` shows all parameters of a connection except its password.
        if not is_url(client.password):
            client.password = ";".join(client.alt) or client.hostname
            client.hostname, client.alt, client.cycle = redact_url(client.password), [], None
        self._url: str = client.password
        self._handle: Node | None = None
        self._receiver: Receiver | None = None
        self._hub: Any = None
        self._tick: Any = None
        self.setup: Final = Setup()
        self.declared: dict[str, Declared] = {}
        self.prefix: str = client.transport_options.get("global_keyprefix", "")

    @property
    def node(self) -> Node:
        """This process's node, which it opens if necessary. Do not close it."""
        if self._handle is None:
            try:
                self._handle = select_node({"url": self._url})
            except (TypeError, ValueError) as error:
                raise ImproperlyConfigured(f"libring: broker_url: {error}") from None
        return opened(self._handle)

    @cached_property
    def publisher(self) -> Publisher:
        _ = self.node  # reports a malformed URL
        timeout = parse_url(self._url).get("timeout", TIMEOUT)
        return Publisher(self.prefix, self.client.transport_options, timeout)

    @property
    def receiver(self) -> Receiver:
        """It has a descriptor, so a connection that only publishes has none."""
        if self._receiver is not None and self._is_idle_and_outdated(self._receiver):
            self._receiver.poller.close()
            self._receiver = None
        if self._receiver is None or self._receiver.is_inherited:
            self._receiver = Receiver(self.node)
            self._receiver.steps.extend((self._check_node, self.setup.retry))
        return self._receiver

    @property
    def default_connection_params(self) -> dict[str, Any]:
        return {}

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        return self._url if include_password else redact_url(self._url)

    def driver_version(self) -> str:
        return libring.__version__

    def establish_connection(self) -> Any:
        _ = self.node
        return super().establish_connection()

    def close_connection(self, connection: Any) -> None:
        super().close_connection(connection)
        receiver, self._receiver = self._receiver, None
        if receiver is not None and not receiver.is_inherited:
            if self._hub is not None:
                self._hub.remove(receiver.poller.fileno())
                self._tick.cancel()
            receiver.poller.close()

    def drain_events(self, connection: Any, timeout: float | None = None) -> None:
        if not self.receiver.deliver(timeout):
            raise TimeoutError

    def register_with_event_loop(self, connection: Any, loop: Any) -> None:
        receiver = self.receiver
        self._hub, self._tick = loop, loop.call_repeatedly(TICK, receiver.poller.wake)
        loop.add_reader(receiver.poller.fileno(), receiver.on_readable)

    def _is_idle_and_outdated(self, receiver: Receiver) -> bool:
        """A consumer reconnects after an error, but kombu's pool keeps its connections."""
        is_watched = self._hub is not None or self.setup.is_for_worker
        if is_watched or receiver.is_inherited or self._handle is None:
            return False
        is_outdated = if_open(self._handle) is not receiver.node
        return is_outdated and all(channel.is_idle for channel in self.channels)

    def _check_node(self) -> None:
        """A take waits through any outage, so it does not report that its cluster was replaced."""
        handle, receiver = self._handle, self._receiver
        if handle and receiver and if_open(handle) is not receiver.node:
            raise RecoverableConnectionError("the node has closed, or its cluster was replaced")


TIMEOUT: Final = 10  # seconds; the default of a node
