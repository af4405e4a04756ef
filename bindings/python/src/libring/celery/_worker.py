"""Adapts Celery's workers to the transport. Only a worker imports this module, which is slow."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from celery import bootsteps
from celery.exceptions import WorkerShutdown
from celery.worker.consumer import Consumer, Gossip, Mingle
from kombu import Message
from kombu.common import ignore_errors

from libring.celery._gate import Gate
from libring.celery._revocations import Revocations
from libring.celery._transport import Transport


def adapt_workers() -> None:
    """Applies to the workers that are created from now on. Those of other brokers do not change."""
    # Workers exchange revocations and heartbeats only on the transports that Celery lists.
    Gossip.compatible_transports.add(Transport.driver_type)
    Mingle.compatible_transports.add(Transport.driver_type)
    if STEP not in Consumer.Blueprint.default_steps:
        Consumer.Blueprint.default_steps.append(STEP)


class GateStep(bootsteps.StartStopStep):
    """Puts a gate between a worker's consumer and its pool."""

    def include_if(self, consumer: Any) -> bool:
        return consumer.pool is not None and isinstance(consumer.conninfo.transport, Transport)

    def create(self, consumer: Any) -> None:
        self._gate = Gate(consumer)
        consumer.on_task_request = self._gate.submit
        consumer.connect = partial(self._connect, consumer, consumer.connect)
        consumer.loop = partial(self._loop, consumer, consumer.loop)
        worker = consumer.controller
        worker.wait_for_soft_shutdown = partial(self._wait, consumer, worker.wait_for_soft_shutdown)
        for name in ("call_soon", "call_soon_ack"):  # the second is new in Celery 5.7
            if hasattr(consumer, name):
                setattr(consumer, name, partial(answer_at_once, getattr(consumer, name)))

    def stop(self, consumer: Any) -> None:
        self._gate.close()

    terminate = shutdown = stop

    def _wait(self, consumer: Any, wait_for_soft_shutdown: Callable[[], None]) -> None:
        """A soft shutdown sleeps in its signal handler, before Celery marks the worker's stop."""
        self._stop_tasks(consumer)
        wait_for_soft_shutdown()

    def _loop(self, consumer: Any, loop: Callable[..., None], *arguments: Any) -> None:
        """At a warm shutdown, continues the event loop until the pool has accepted its calls.

        Celery forgets a call that no child has accepted, although one may have it and run it. That
        task would never be acknowledged, and would run again.
        """
        try:
            loop(*arguments)
        except WorkerShutdown:
            if consumer.hub and self._gate.awaits_child():
                self._stop_tasks(consumer)
                deadline = time.monotonic() + ACCEPT_TIMEOUT
                while self._gate.awaits_child() and time.monotonic() < deadline:
                    ignore_errors(consumer, consumer.hub.run_once)
            raise

    def _stop_tasks(self, consumer: Any) -> None:
        if consumer.task_consumer:  # its take in flight would claim the returned tasks again
            ignore_errors(consumer, consumer.task_consumer.cancel)
        self._gate.stop()

    def _connect(self, consumer: Any, connect: Callable[[], Any]) -> Any:
        """Prepares the connection before any other step uses it."""
        connection, app, revocations = connect(), consumer.app, None
        try:
            transport = connection.transport
            transport.setup.is_for_worker = True
            if app.conf.worker_enable_remote_control:
                exchange = transport.prefix + app.control.mailbox.exchange.name
                revocations = Revocations(transport.receiver.node, exchange)
                revocations.follow()
            self._gate.open(transport.receiver, revocations)
        except BaseException:
            connection.close()
            raise
        return connection


def answer_at_once(call_soon: Any, call: Any, *arguments: Any, **named: Any) -> Any:
    """Celery defers an acknowledgement to its event loop, which a solo task blocks until its end.

    Until it is sent, a kill repeats the task. Here it does not block, and any thread may send it.
    """
    if isinstance(getattr(call, "__self__", None), Message):
        return call(*arguments, **named)
    return call_soon(call, *arguments, **named)


STEP: Final = f"{__name__}:GateStep"
ACCEPT_TIMEOUT: Final = 10  # seconds
