"""Runs the tasks of a queue."""

from __future__ import annotations

import threading
import traceback
from contextvars import Context
from datetime import UTC, datetime
from typing import Any

from django.tasks import TaskContext, TaskResult, TaskResultStatus
from django.tasks.base import TaskError
from django.tasks.signals import task_finished, task_started
from django.utils import timezone
from django.utils.json import normalize_json

import libring.sync
from libring import Job, Postpone, Retry
from libring._clients import is_outdated
from libring._native.reports import guarded
from libring._topic.failures import PermanentCause
from libring.django._backend import RingBackend
from libring.django._log import close_connections
from libring.django._results import add_attempt, add_failures, from_payload, update


class TaskRunner:
    """The handler of one queue. Each task runs on a new thread."""

    def __init__(self, backend: RingBackend, queue: str) -> None:
        self._backend = backend
        self._node = backend.node
        self._queue = self._node.queue(queue)
        self.threads: set[int] = set()
        """The threads on which a task is running."""

    @property
    def is_outdated(self) -> bool:
        """Whether the cluster of its last start has been replaced."""
        return is_outdated(self._node)

    def start(self, concurrency: int) -> libring.sync.Worker:
        self._node = self._backend.node
        self._queue = self._node.queue(self._queue.name)
        self._queue.configure(**self._backend.queue_settings)
        # Tasks would share what the caller's context holds, such as its cache connections.
        empty = Context()
        # A thread cannot be interrupted, so after a time limit the task would run twice at once.
        return empty.run(
            self._queue.work, self._handle, concurrency=concurrency, max_run_time="never"
        )

    def _handle(self, job: Job[Any]) -> None:
        self.threads.add(threading.get_ident())
        try:
            self._run(job, self._begin(job))
        finally:
            self.threads.remove(threading.get_ident())
            # No later task can use this thread's connections, whatever their CONN_MAX_AGE.
            close_connections()

    def _begin(self, job: Job[Any]) -> TaskResult[..., Any]:
        """A failure here is retried: during a deployment, another worker may know the task."""
        result = from_payload(self._backend.alias, self._queue.name, job.id, job.data)
        job.set_progress(None)  # makes the queue record this worker and the start
        if job.attempt > 1 and (info := self._queue.get(job.id)):
            add_failures(result, info)
        add_attempt(result, self._backend.node.name, datetime.now(UTC))
        update(result, status=TaskResultStatus.RUNNING)
        return result

    def _run(self, job: Job[Any], result: TaskResult[..., Any]) -> None:
        context = [TaskContext(task_result=result)] if result.task.takes_context else []
        try:
            task_started.send(type(self._backend), task_result=result)
            value = normalize_json(result.task.call(*context, *result.args, **result.kwargs))
            job.set_result(value)
        except (Retry, Postpone):
            raise
        except BaseException as error:
            path = f"{type(error).__module__}.{type(error).__qualname__}"
            trace = traceback.format_exc()
            result.errors.append(TaskError(exception_class_path=path, traceback=trace))
            # Django's receiver logs the exception that is being handled.
            self._finish(job, result, TaskResultStatus.FAILED)
            raise PermanentCause from error
        update(result, _return_value=value)
        self._finish(job, result, TaskResultStatus.SUCCESSFUL)

    def _finish(
        self, job: Job[Any], result: TaskResult[..., Any], status: TaskResultStatus
    ) -> None:
        update(result, status=status, finished_at=timezone.now())
        if not job.cancelled:
            # An exception of a receiver must not make the task run again. Django logs it.
            with guarded("reporting a finished task"):
                task_finished.send_robust(type(self._backend), task_result=result)
