"""The tasks, and a receiver that records their signals."""

from __future__ import annotations

import asyncio
import multiprocessing
import signal
import time
from typing import Any

from django.conf import settings
from django.core.cache import caches
from django.db import connections
from django.db.backends.base.base import BaseDatabaseWrapper
from django.dispatch import receiver
from django.tasks import TaskContext, TaskResult, task, task_backends
from django.tasks.signals import task_enqueued, task_finished, task_started
from django.utils.module_loading import import_string

import libring

used_connections: list[BaseDatabaseWrapper] = []
used_locals: list[object] = []
marks: list[int] = []


class Bounced(Exception):
    pass


@task
def echo(*args: Any, **kwargs: Any) -> Any:
    return args, kwargs


@task
async def repeat(text: str, count: int) -> str | None:
    return text * count or None


@task
def fail(path: str) -> None:
    raise import_string(path)("no such mailbox") from KeyError("a long cause " * 1000)


@task
def return_a_set() -> set[int]:
    return {1}


@task
def mark(number: int) -> list[int]:
    marks.append(number)
    return marks


@task(takes_context=True)
def succeed_at(context: TaskContext[..., Any], attempt: int) -> list[object]:
    if context.attempt < attempt:
        raise libring.Retry(0)
    return [context.attempt, context.task_result.id, context.task_result.status]


@task(takes_context=True)
def wait_for_file(context: TaskContext[..., Any], name: str) -> int:
    while not (settings.FOLDER / name).exists():
        time.sleep(0.01)
    return context.attempt


@task
async def hang() -> None:
    await asyncio.Event().wait()


@task
def count_open_connections() -> int:
    connections["default"].ensure_connection()
    used_connections.append(connections["default"])
    return sum(used.connection is not None for used in used_connections)


@task
def identify_locals() -> list[int]:
    own = [caches["default"], task_backends["default"], connections["default"]]
    used_locals.extend(own)  # so that no address is reused
    return [id(it) for it in own]


@task
def break_connection() -> None:
    vars(connections["default"])["close"] = lambda: 1 / 0


@task
def terminate_child(delay: float) -> int | None:
    def main() -> None:
        assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
        time.sleep(10)

    child = multiprocessing.get_context("fork").Process(target=main)
    child.start()
    time.sleep(delay)
    child.terminate()
    child.join()
    return child.exitcode


def undecorated() -> None:
    (settings.FOLDER / "undecorated").touch()


@receiver([task_enqueued, task_started, task_finished])
def record(sender: type, task_result: TaskResult[..., Any], **_: object) -> None:
    with (settings.FOLDER / task_result.id).open("a") as file:
        print(task_result.status, task_result.attempts, len(task_result.errors), file=file)
    assert sender is type(task_result.task.get_backend())
    if task_result.kwargs.get("receiver_fails_at") == task_result.status:
        raise Bounced
