"""Converts tasks to payloads, and jobs to task results."""

from __future__ import annotations

from datetime import datetime
from typing import Any, Final, ParamSpec, TypeVar

from django.conf import settings
from django.tasks import Task, TaskResult, TaskResultStatus
from django.tasks.base import TaskError
from django.tasks.exceptions import InvalidTask
from django.utils.json import normalize_json
from django.utils.module_loading import import_string

from libring import FailedAttempt, JobInfo, LogId
from libring._queue.jobs import to_datetime

P = ParamSpec("P")
R = TypeVar("R")


def to_payload(task: Task[..., Any], args: list[Any], kwargs: dict[str, Any]) -> dict[str, Any]:
    load_task(task.module_path)  # fail here, rather than in the worker
    return {
        "task": task.module_path,
        "args": normalize_json(args),
        "kwargs": normalize_json(kwargs),
        "priority": task.priority,
        "run_after": task.run_after.isoformat() if task.run_after else None,
    }


def from_payload(alias: str, queue: str, id: LogId, payload: Any) -> TaskResult[..., Any]:
    """Only `task` is required, so that the payload of a schedule is short."""
    if not isinstance(payload, dict) or not isinstance(payload.get("task"), str):
        raise InvalidTask('the job is not a task: expected the data {"task": "MODULE.NAME"}')
    run_after = payload.get("run_after")
    task = load_task(payload["task"]).using(
        backend=alias,
        queue_name=queue,
        priority=payload.get("priority"),
        run_after=datetime.fromisoformat(run_after) if run_after else None,
    )
    return new_result(alias, task, id, payload)


def load_task(path: str) -> Task[..., Any]:
    try:
        task = import_string(path)
    except ImportError as error:
        raise InvalidTask(f"the task {path} cannot be imported: {error}") from error
    if not isinstance(task, Task):
        raise InvalidTask(f"{path} is not a Task: make @task its outermost decorator")
    return task


def new_result(
    alias: str, task: Task[P, R], id: LogId, payload: dict[str, Any]
) -> TaskResult[P, R]:
    return TaskResult(
        task=task,
        id=f"{task.queue_name}:{id}",
        status=TaskResultStatus.READY,
        enqueued_at=to_django_time(to_datetime(id.ms)),
        started_at=None,
        last_attempted_at=None,
        finished_at=None,
        args=payload.get("args", []),
        kwargs=payload.get("kwargs", {}),
        backend=alias,
        errors=[],
        worker_ids=[],
    )


def with_state(result: TaskResult[..., Any], info: JobInfo[Any]) -> TaskResult[..., Any]:
    """Updates a new result to the state of its job."""
    add_failures(result, info)
    if info.state == "completed":
        add_attempt(result, info.worker, info.started_at)
        update(result, status=TaskResultStatus.SUCCESSFUL, _return_value=info.result)
    elif info.state == "dead":
        update(result, status=TaskResultStatus.FAILED)
        if info.cancelled:
            result.errors.append(CANCELLED)
            if info.started_at:
                add_attempt(result, info.worker, info.started_at)
    elif info.state == "running" and info.started_at:  # a worker may claim a job in advance
        add_attempt(result, info.worker, info.started_at)
        update(result, status=TaskResultStatus.RUNNING)
    update(result, finished_at=to_django_time(info.ended_at))
    return result


def add_failures(result: TaskResult[..., Any], info: JobInfo[Any]) -> None:
    """Adds all failed attempts, because Django counts them, although a job keeps at most three."""
    kept = {failure.attempt: failure for failure in info.failures}
    for attempt in range(1, info.attempts + 1):
        if failure := kept.get(attempt):
            add_attempt(result, failure.worker, failure.started_at)
            result.errors.append(to_error(failure))
        else:
            add_attempt(result, None, None)
    if info.attempts and info.attempts not in kept:
        trace = info.last_error or ""
        result.errors.append(TaskError(exception_class_path="builtins.Exception", traceback=trace))


def add_attempt(result: TaskResult[..., Any], worker: str | None, start: datetime | None) -> None:
    result.worker_ids.append(worker or "unknown")
    if start := to_django_time(start):
        update(result, started_at=result.started_at or start, last_attempted_at=start)


def to_error(failure: FailedAttempt) -> TaskError:
    name = "TimeoutError" if failure.type == "stall" else failure.type or "Exception"
    trace = failure.stack or failure.error
    if trace.rstrip().endswith(TASK_FAILED):
        trace = trace.rsplit("\nThe above exception was the direct cause", 1)[0]
    path = name if "." in name else f"builtins.{name}"
    return TaskError(exception_class_path=path, traceback=trace)


def to_django_time(time: datetime | None) -> datetime | None:
    """Without `USE_TZ`, Django's times are naive and local."""
    return time if time is None or settings.USE_TZ else time.astimezone().replace(tzinfo=None)


def update(result: TaskResult[..., Any], **fields: object) -> None:
    """Changes a frozen result, as Django's own backends do."""
    for name, value in fields.items():
        object.__setattr__(result, name, value)


# The message of the `PermanentError` in which a worker of 0.5.0 wraps a task's exception.
TASK_FAILED: Final = "the task has failed"
CANCELLED: Final = TaskError(
    exception_class_path="libring.Cancelled", traceback="the job was cancelled"
)
