"""The workers and the sender. Only the URL differs between the brokers."""

from __future__ import annotations

import threading
import time
import traceback
import uuid
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

import billiard.pool
from celery import Celery, signals
from celery.concurrency.base import BasePool

import libring.celery
from celery_comparison.journal import Journal, Kind
from celery_comparison.plan import STALL_TIMEOUT, Plan, Revocation, Task


def make_app(plan: Plan, url: str) -> Any:
    app = Celery("comparison", broker=url)
    app.conf.update(
        task_ignore_result=True,
        task_publish_retry_policy={"max_retries": None, "interval_max": 0.2},
        timezone=plan.timezone,
        worker_prefetch_multiplier=plan.prefetch_multiplier,
    )
    if url.startswith("redis"):
        # This timer wakes the event loop, which otherwise sends the acknowledgements of the pool
        # `threads` seconds late. The visibility timeout keeps its default of one hour.
        app.conf.broker_transport_options = {"unacked_restore_interval": 0.1}
    return app


class Worker:
    """Runs `celery worker`, and records each step of each delivery."""

    def __init__(self, plan: Plan, folder: Path, url: str, name: str) -> None:
        self._plan = plan
        self._journal = Journal(folder)
        self._app = make_app(plan, url)
        self._name = name

    def run(self, index: int) -> None:
        def perform(task: Any) -> None:
            self._perform(task)

        for name in ("early", "late"):
            self._app.task(perform, name=name, bind=True, acks_late=name == "late", shared=False)
        signals.worker_ready.connect(self._on_ready)
        signals.task_received.connect(self._on_received)
        signals.task_revoked.connect(self._on_revoked)
        self._observe_pool()
        # In a cold shutdown, a child may wait this many tenths of a second for its parent.
        billiard.pool.GUARANTEE_MESSAGE_CONSUMPTION_RETRY_LIMIT = 10
        spec = self._plan.workers[index]
        options = {
            "hostname": f"{self._name}@comparison",
            "pool": self._plan.pool,
            "concurrency": spec.concurrency,
            "queues": ",".join(spec.queues),
        }
        self._app.start(["--quiet", "worker", *(f"--{key}={it}" for key, it in options.items())])

    def _perform(self, task: Any) -> None:
        request = vars(task.request)
        spec, attempt = self._plan.tasks[int(request["id"])], request["retries"]
        self._record("started", request)
        try:
            time.sleep(spec.seconds / (1 + len(spec.retries)))
            if attempt < len(spec.retries):
                raise self._retry(task, spec.retries[attempt])
        except SystemExit:  # a cold shutdown ends this process, so Celery gets no outcome
            raise
        except BaseException:
            self._record("ended", request)
            raise
        self._record("ended", request)

    def _retry(self, task: Any, countdown: float) -> Exception:
        fields = {"task": int(task.request.id), "attempt": task.request.retries + 1}
        eta = time.time() + countdown if countdown else 0
        self._journal.record("sending", self._name, value=eta, **fields)
        retry: Exception = task.retry(countdown=countdown, throw=False)
        self._journal.record("sent", self._name, **fields)
        return retry

    def _observe_pool(self) -> None:
        """No signal marks the moment at which a task is passed to the pool."""
        apply_async = BasePool.apply_async

        def observed(pool: Any, target: Any, args: Any, **options: Any) -> Any:
            _, _, request, *_ = args
            self._record("passed", request)
            return apply_async(pool, target, args, **options)

        BasePool.apply_async = observed

    def _on_ready(self, **_: Any) -> None:
        self._journal.record("ready", self._name)

    def _on_received(self, request: Any, **_: Any) -> None:
        request.request_dict["delivery"] = uuid.uuid4().hex[:8]
        self._record("received", request.request_dict, bool(request.delivery_info["redelivered"]))

    def _on_revoked(self, request: Any, **_: Any) -> None:
        self._journal.record("discarded", self._name, task=int(request.id), attempt=request.retries)

    def _record(self, kind: Kind, request: dict[str, Any], value: float = 0) -> None:
        fields = {"attempt": request["retries"], "delivery": request["delivery"], "value": value}
        self._journal.record(kind, self._name, task=int(request["id"]), **fields)


class Sender:
    """Sends the plan's tasks and revocations. Meanwhile and afterwards, it observes the broker."""

    def __init__(self, plan: Plan, folder: Path, url: str) -> None:
        self._plan = plan
        self._journal = Journal(folder)
        self._app = make_app(plan, url)
        connection = self._app.connection_for_write()
        kind = RedisBroker if url.startswith("redis") else RingBroker
        self._broker = kind(connection, plan.queues)

    def run(self) -> None:
        threading.Thread(target=self._probe, daemon=True).start()
        steps: list[tuple[int, Task | Revocation]] = [*enumerate(self._plan.tasks)]
        steps += [(revocation.task, revocation) for revocation in self._plan.revocations]
        self._journal.record("began")
        start = time.monotonic()
        for number, step in sorted(steps, key=lambda it: it[1].at):
            time.sleep(max(0, start + step.at - time.monotonic()))
            try:
                self._send(number, step) if isinstance(step, Task) else self._revoke(number)
            except Exception:  # the journal then has the call without its return
                traceback.print_exc()
        self._journal.record("finished")
        while True:
            if (backlog := self._broker.backlog()) is not None:
                self._journal.record("backlog", value=backlog)
            time.sleep(0.5)

    def _send(self, number: int, task: Task) -> None:
        options: dict[str, Any] = {"queue": task.queue, "priority": task.priority}
        eta = datetime.now(UTC) + timedelta(seconds=task.delay)
        if task.delay and task.delay_form == "countdown":
            options["countdown"] = task.delay
        elif task.delay:
            options["eta"] = eta if task.delay_form == "eta" else eta.replace(tzinfo=None)
        self._journal.record("sending", task=number, value=eta.timestamp() if task.delay else 0)
        self._app.send_task("late" if task.is_late else "early", task_id=str(number), **options)
        self._journal.record("sent", task=number)

    def _revoke(self, number: int) -> None:
        self._journal.record("revoking", task=number)
        self._app.control.revoke(str(number))
        self._journal.record("revoked", task=number)

    def _probe(self) -> None:
        """Records when writes are slow, whether a fault or an overloaded machine is the cause."""
        last = time.time()
        while True:
            time.sleep(PROBE_INTERVAL)
            if self._broker.write():
                if time.time() - last > 2 * PROBE_INTERVAL:
                    self._journal.record("interrupted", value=last)
                last = time.time()


class RedisBroker:
    def __init__(self, connection: Any, queues: list[str]) -> None:
        self._channel = connection.default_channel
        self._queues = queues

    def write(self) -> bool:
        return bool(self._channel.client.set("probe", ""))

    def backlog(self) -> int | None:
        """Leaves out the messages that workers hold."""
        return sum(self._channel.queue_declare(it).message_count for it in self._queues)


class RingBroker:
    def __init__(self, connection: Any, queues: list[str]) -> None:
        self._node = connection.transport.node
        self._queues = [self._node.queue(f"celery.{name}") for name in queues]
        for queue in self._queues:
            queue.configure(stall_timeout=STALL_TIMEOUT, timeout=60)

    def write(self) -> bool:
        try:
            self._node.partition("probe").put("probe", "")
        except libring.RingError:
            return False
        return True

    def backlog(self) -> int | None:
        try:
            counts = [queue.status().counts for queue in self._queues]
        except libring.RingError:
            return None
        return sum(it.delayed + it.waiting + it.retrying + it.running for it in counts)


PROBE_INTERVAL: Final = 0.15  # seconds
