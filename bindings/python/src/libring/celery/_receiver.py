"""Receives the messages of one connection, on the thread that drains its events.

The library's threads claim, extend and end the jobs, and report to one completion queue. Celery's
event loop watches the descriptor of that queue, so a task that holds the GIL loses no claim.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from libring._errors import RingError, error_of
from libring._native.core import DONE, RawEvent
from libring._native.listening import Listening
from libring._native.reports import logger
from libring._queue.jobs import Details
from libring._ring import lib
from libring._topic.procs import LENGTH, new_op
from libring.celery._exchanges import ROUTING_KEY, Binding
from libring.celery._messages import decode
from libring.sync import Node


class Delivery(NamedTuple):
    """A message for the callback of a consumer."""

    consumer: object
    message: Any
    callback: Callable[[Any], object]


class Receiver:
    """The events of a connection, and the messages that wait for their callbacks."""

    def __init__(self, node: Node) -> None:
        self.node: Final = node
        self.events: Final = Listening(node._node.core)
        self.ready: Final[deque[Delivery]] = deque()
        self.steps: Final[list[Callable[[], None]]] = []
        """They run after each batch of events, and may raise."""
        self._error: RingError | None = None

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a child of the one that has created it."""
        return self.events.core.loop is None

    def deliver(self, timeout: float | None) -> bool:
        """Passes one message to its callback. Returns False if none has arrived in time."""
        deadline = None if timeout is None else time.monotonic() + timeout
        self.receive()
        while not self.ready:
            left = None if deadline is None else deadline - time.monotonic()
            if left is not None and left <= 0:
                return False
            self.events.wait(left)
            self.receive()
        _, message, callback = self.ready.popleft()
        if self.ready:
            self.events.wake()
        callback(message)
        return True

    def receive(self) -> None:
        # The library fetches the next page of a topic only when its events were drained.
        if len(self.ready) < READY_MAX:
            self.events.dispatch()
        if (error := self._error) is not None:
            self._error = None
            raise error
        for step in self.steps:
            step()

    def take(self, consumer: object) -> Any:
        """Removes and returns the first message that waits for a consumer, if there is one."""
        for at, delivery in enumerate(self.ready):
            if delivery.consumer is consumer:
                del self.ready[at]
                return delivery.message
        return None

    def take_back(self, consumer: object) -> list[Any]:
        """Removes and returns the messages that wait for a consumer."""
        own = [delivery for delivery in self.ready if delivery.consumer is consumer]
        others = [delivery for delivery in self.ready if delivery.consumer is not consumer]
        self.ready.clear()
        self.ready.extend(others)
        return [delivery.message for delivery in own]

    def fail(self, error: RingError) -> None:
        """Makes `receive` raise, after which Celery connects again."""
        self._error = self._error or error
        self.events.wake()

    def close(self) -> None:
        """Waits for the acknowledgements in flight, for at most the node's timeout."""
        deadline = time.monotonic() + self.node._node.timeout
        while not self.is_inherited and len(self.events) and time.monotonic() < deadline:
            self.events.wait(deadline - time.monotonic())
            self.events.dispatch()
        self.events.close()


class Tail:
    """Delivers the broadcasts of one exchange that match the bindings of a listener."""

    def __init__(
        self,
        receiver: Receiver,
        topic: str,
        offset: str,
        bindings: list[Binding],
        to_message: Callable[[Any], Any],
        callback: Callable[[Any], object],
    ) -> None:
        self._receiver = receiver
        self._topic = topic
        self._bindings = bindings
        self._to_message = to_message
        self._callback = callback
        self._is_cancelled = False
        self._start(offset)

    def cancel(self) -> None:
        self._is_cancelled = True
        self._receiver.events.cancel(self._id)
        self._receiver.take_back(self)

    def _start(self, offset: str) -> None:
        op = new_op(lib.RING_OP_TAIL, None, self._topic.encode(), offset.encode())
        op.c.more_flags = lib.RING_WITH_HEADERS
        self._id = self._receiver.events.submit(op, self._on_event)

    def _on_event(self, event: RawEvent) -> None:
        if self._is_cancelled:
            return
        if event.kind == lib.RING_EV_RECORD:
            self._on_record(event.head + event.data)
        elif event.kind == DONE:
            self._on_end(error_of(event.status, event.data))

    def _on_record(self, data: bytes) -> None:
        at = LENGTH.size + LENGTH.unpack_from(data)[0]
        headers = Details(data[LENGTH.size : at]).headers
        try:
            routing_key = headers[ROUTING_KEY].decode()
            if any(binding.matches(routing_key) for binding in self._bindings):
                message = self._to_message(decode(data[at:]))
                self._receiver.ready.append(Delivery(self, message, self._callback))
        except Exception as error:
            logger.error("a record of %s is no message of kombu: %r", self._topic, error)

    def _on_end(self, error: RingError) -> None:
        try:
            if error.code not in (lib.RING_COLLECTED, lib.RING_DELETED):
                raise error
            logger.warning("a consumer of %s may have missed messages: %s", self._topic, error)
            self._start(">")
        except RingError as fatal:
            self._receiver.fail(fatal)


READY_MAX: Final = 256
