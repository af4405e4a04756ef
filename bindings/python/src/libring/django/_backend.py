"""Adds tasks to job queues, and reads their results."""

from __future__ import annotations

import math
import re
import time
from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any, Final, ParamSpec, TypeVar

from django.core import checks
from django.tasks import DEFAULT_TASK_QUEUE_NAME, Task, TaskResult
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.tasks.signals import task_enqueued
from django.utils import timezone
from django.views.decorators.debug import sensitive_variables

import libring.sync
from libring._adapters import TTL_MAX, process_node, to_expiry, with_url
from libring._aliases import aliases_of, pairs_on_one_cluster
from libring.django._results import from_payload, new_result, to_payload, with_state

P = ParamSpec("P")
R = TypeVar("R")


class RingBackend(BaseTaskBackend):
    """Stores each task as a job in the queue of its `queue_name`.

    `OPTIONS` holds `url` or those of `libring.open`, for a client or a shared node, and those of
    `Queue.configure`, which `ring_worker` applies when it starts.
    """

    supports_async_task = True
    supports_defer = True
    supports_get_result = True
    supports_priority = True

    @property
    @sensitive_variables()  # keeps the secret out of Django's error reports
    def node(self) -> libring.sync.Node:
        """This process's node, which it opens if necessary. Do not close it."""
        options = without_queue_options(with_url(self.options))
        if not (options.get("shared") or options.get("memory")):
            options["client"] = True
        return process_node(options).open()

    @property
    def queue_settings(self) -> dict[str, Any]:
        """The arguments of `Queue.configure`."""
        given = {name: it for name, it in self.options.items() if name in QUEUE_OPTIONS}
        return {"keep_completed": timedelta(days=1), **given}

    def validate_task(self, task: Task[..., Any]) -> None:
        """Raises `InvalidTask` if Django rejects the task, or if its queue's name is invalid."""
        super().validate_task(with_absolute_time(task))
        if not re.fullmatch(QUEUE_NAME, task.queue_name):
            raise InvalidTask(f"queue_name: {task.queue_name!r} {QUEUE_NAME_RULE}")

    def enqueue(
        self, task: Task[P, R], args: list[Any], kwargs: dict[str, Any]
    ) -> TaskResult[P, R]:
        """Adds the task as a job, and returns its result. `run_after` sets when it is due."""
        self.validate_task(task)
        due, task = due_of(task.run_after), with_absolute_time(task)
        payload = to_payload(task, args, kwargs)
        priority = int(math.copysign(math.ceil(abs(task.priority) / 20), task.priority))
        id = self.node.queue(task.queue_name).add(payload, priority=priority, **due)
        result = new_result(self.alias, task, id, payload)
        task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> TaskResult[..., Any]:
        """Reads a task's state. Raises `TaskResultDoesNotExist` if it is unknown or not kept."""
        parts = RESULT_ID.fullmatch(str(result_id))
        if parts is None or (self.queues and parts["queue"] not in self.queues):
            raise TaskResultDoesNotExist(result_id)
        info = self.node.queue(parts["queue"]).get(parts["job"])
        if info is None:
            raise TaskResultDoesNotExist(result_id)
        try:
            result = from_payload(self.alias, parts["queue"], info.id, info.data)
        except (InvalidTask, libring.InvalidArgument) as error:
            raise TaskResultDoesNotExist(f"{result_id}: {error}") from error
        return with_state(result, info)

    def check(self, **kwargs: Any) -> list[checks.Error]:
        """Checks the settings, without connecting to the cluster."""
        place = f"TASKS[{self.alias!r}]"
        try:
            options = with_url(self.options)
        except ValueError as error:
            return [checks.Error(f"OPTIONS: {error}", obj=place, id="libring.E004")]
        unknown = options.keys() - QUEUE_OPTIONS - libring.Options.__annotations__.keys()
        problems = [
            ("E001", f"OPTIONS: {name!r} is not an option of libring.open or Queue.configure")
            for name in sorted(unknown)
        ]
        if not any(options.get(name) for name in ("join", "members", "shared", "memory")):
            remedy = "set 'join' to the addresses of the members, or set 'shared' and 'data'"
            problems.append(("E002", f"OPTIONS: {remedy}"))
        for name in sorted(self.queues):
            if not re.fullmatch(QUEUE_NAME, name):
                problems.append(("E003", f"QUEUES: {name!r} {QUEUE_NAME_RULE}"))
        for other in aliases_sharing_with(self.alias):
            cause = f"{other!r} has the queue 'default' too, so each runs the tasks of the other"
            remedy = "give each its own QUEUES, or set QUEUES in both to share it"
            problems.append(("E005", f"QUEUES: {cause}; {remedy}"))
        return [checks.Error(text, obj=place, id=f"libring.{id}") for id, text in problems]


def without_queue_options(options: Mapping[str, Any]) -> dict[str, Any]:
    return {name: it for name, it in options.items() if name not in QUEUE_OPTIONS}


def aliases_sharing_with(alias: str) -> list[str]:
    """The aliases with which this one shares the default queue because it has no `QUEUES`."""
    entries = aliases_of("TASKS", RingBackend)
    if alias not in entries or "QUEUES" in entries[alias]:
        return []
    nodes = {
        name: without_queue_options(entry.get("OPTIONS", {}))
        for name, entry in entries.items()
        if DEFAULT_TASK_QUEUE_NAME in (entry.get("QUEUES") or [DEFAULT_TASK_QUEUE_NAME])
    }
    pairs = (pair for pair in pairs_on_one_cluster(nodes) if alias in pair)
    return [name for pair in pairs for name in pair if name != alias]


def due_of(run_after: datetime | timedelta | None) -> dict[str, Any]:
    """The option of `Queue.add`. A duration stays one, so this process's clock does not matter."""
    if isinstance(run_after, datetime):
        return {"at": to_expiry(run_after.timestamp())}
    if run_after is None or (seconds := run_after.total_seconds()) <= 0:
        return {}
    return {"delay": seconds} if seconds <= TTL_MAX else {"at": to_expiry(time.time() + seconds)}


def with_absolute_time(task: Task[P, R]) -> Task[P, R]:
    """Django's manual allows a `timedelta` in `run_after`, but its validation fails on one."""
    run_after: object = task.run_after
    if isinstance(run_after, timedelta):
        return replace(task, run_after=timezone.now() + run_after)
    return task


QUEUE_OPTIONS: Final = frozenset(libring.QueueSettings.__annotations__)
# Django guarantees that a result's id has fewer than 64 characters, which bounds a queue's name.
QUEUE_NAME: Final = "[A-Za-z0-9_.:-]{1,32}"
QUEUE_NAME_RULE: Final = "must consist of 1 to 32 letters, digits, _, -, . and :"
RESULT_ID: Final = re.compile(f"(?P<queue>{QUEUE_NAME}):" + "(?P<job>[0-9]{1,13}-[0-9]{1,16})")
