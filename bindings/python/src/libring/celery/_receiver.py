"""Receives the messages of one connection, on the thread that drains its events.

The library's threads claim, extend and end the jobs, and report to one poller. Celery's event loop
watches its descriptor, so a task that holds the GIL loses no claim.
"""

from __future__ import annotations

import logging
import os
import time
from collections import deque
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from libring import Collected, Deleted, Record, RingError
from libring.celery._exchanges import ROUTING_KEY, Binding
from libring.celery._messages import decode
from libring.sync import Node


class Delivery(NamedTuple):
    """A message for the callback of a consumer."""

    consumer: object
    message: Any
    callback: Callable[[Any], object]


class Receiver:
    """The poller of a connection, and the messages that wait for their callbacks."""

    def __init__(self, node: Node) -> None:
        self.node: Final = node
        self.poller: Final = node.poller()
        self.broadcasts: Final[deque[Delivery]] = deque()
        """They go first, so that a command applies to the tasks that have arrived with it."""
        self.jobs: Final[deque[Delivery]] = deque()
        self.steps: Final[list[Callable[[], None]]] = []
        """They run after each batch of events, and at least every `TICK`. They may raise."""
        self.limit_take: Callable[[int], int] = lambda room: room
        """The number of jobs to take, given the room that the prefetch count leaves."""
        self._pid = os.getpid()
        self._error: RingError | None = None

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a child of the one that has created it."""
        return self._pid != os.getpid()

    def deliver(self, timeout: float | None) -> bool:
        """Passes one message to its callback. Returns False if none has arrived in time."""
        deadline = None if timeout is None else time.monotonic() + timeout
        self._receive()
        while not self._deliver_next():
            left = TICK if deadline is None else deadline - time.monotonic()
            if left <= 0:
                return False
            self.poller.wait(min(left, TICK))
            self._receive()
        return True

    def on_readable(self) -> None:
        """Passes messages to their callbacks for one turn of an event loop."""
        self._receive()
        if self.broadcasts or self.jobs:
            end = time.monotonic() + TURN_TIME
            try:
                while self._deliver_next() and time.monotonic() < end:
                    pass
            finally:
                if self.broadcasts or self.jobs:
                    self.poller.wake()
            self.run_steps()

    def collect(self) -> None:
        """Frees the outcomes of answers, for a caller that may never drain events."""
        self._dispatch()
        self.poller.wake()  # an event loop must still handle whatever else has arrived

    def run_steps(self) -> None:
        for step in list(self.steps):
            step()

    def take_back(self, consumer: object) -> list[Any]:
        """Removes and returns the messages that wait for a consumer."""
        own = []
        for waiting in (self.broadcasts, self.jobs):
            own += [delivery.message for delivery in waiting if delivery.consumer is consumer]
            others = [delivery for delivery in waiting if delivery.consumer is not consumer]
            waiting.clear()
            waiting.extend(others)
        return own

    def fail(self, error: RingError) -> None:
        """Makes the drain raise, after which Celery connects again."""
        self._error = self._error or error
        self.poller.wake()

    def _dispatch(self) -> None:
        # The library fetches the next page of a topic only after a dispatch.
        if len(self.broadcasts) < BROADCASTS_MAX:
            self.poller.dispatch()

    def _receive(self) -> None:
        self._dispatch()
        if (error := self._error) is not None:
            self._error = None
            raise error
        self.run_steps()

    def _deliver_next(self) -> bool:
        if not (waiting := self.broadcasts or self.jobs):
            return False
        _, message, callback = waiting.popleft()
        callback(message)
        return True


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
        self._start(offset)

    def cancel(self) -> None:
        self._cancel()
        self._receiver.take_back(self)

    def _start(self, offset: str) -> None:
        poller = self._receiver.poller
        self._cancel = poller.tail(self._topic, offset, self._on_record, self._on_error)

    def _on_record(self, record: Record) -> None:
        try:
            routing_key = record.headers[ROUTING_KEY].decode()
            if any(binding.matches(routing_key) for binding in self._bindings):
                message = self._to_message(decode(record.body))
                self._receiver.broadcasts.append(Delivery(self, message, self._callback))
        except Exception as error:
            logger.error("a record of %s is no message of kombu: %r", self._topic, error)

    def _on_error(self, error: RingError) -> None:
        try:
            if not isinstance(error, (Collected, Deleted)):
                raise error
            logger.warning("a consumer of %s may have missed messages: %s", self._topic, error)
            self._start(">")
        except RingError as fatal:
            self._receiver.fail(fatal)


logger: Final = logging.getLogger("libring")
BROADCASTS_MAX: Final = 256
# In seconds.
TICK: Final = 0.5
TURN_TIME: Final = 0.01
