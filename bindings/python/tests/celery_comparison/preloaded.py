"""Imports Celery once, and forks workers and senders, which then start in milliseconds.

Each line of its input is a JSON request, which it answers with a number. With the argument
"gevent", it patches the standard library first, as `celery worker` would.
"""

from __future__ import annotations

import gc
import json
import os
import sys
from importlib import import_module
from os import fork  # before gevent replaces it with one that reaps the child
from pathlib import Path
from typing import Any, Final


def main() -> None:
    if sys.argv[1:] == ["gevent"]:
        import_module("celery").maybe_patch_concurrency(["--pool=gevent"])
    for module in MODULES:
        import_module(module)
    from celery_comparison.application import Sender, Worker
    from celery_comparison.plan import make_plan

    gc.freeze()  # so that collections in the children copy no pages
    if (request := serve()) is None:
        return
    plan, folder = make_plan(request["seed"]), Path(request["folder"])
    redirect(folder / f"{request['name']}.log")
    if request["index"] is None:
        Sender(plan, folder, request["url"]).run()
    else:
        Worker(plan, folder, request["url"], request["name"]).run(request["index"])


def serve() -> Any:
    """Returns in each child, with its request. So a child exits as any program does."""
    for line in sys.stdin:
        request = json.loads(line)
        if "reap" in request:
            print(os.waitstatus_to_exitcode(os.wait4(request["reap"], 0)[1]), flush=True)
        elif fork() == 0:
            os.setsid()
            print(os.getpid(), flush=True)
            return request
    return None


def redirect(log: Path) -> None:
    with open(os.devnull) as nothing, log.open("a") as output:
        os.dup2(nothing.fileno(), 0)
        os.dup2(output.fileno(), 1)
        os.dup2(output.fileno(), 2)


MODULES: Final = (
    "celery.app.amqp",
    "celery.app.control",
    "celery.app.log",
    "celery.apps.worker",
    "celery.bin.celery",
    "celery.concurrency.prefork",
    "celery.concurrency.thread",
    "celery.events.state",
    "celery.worker.autoscale",
    "celery.worker.components",
    "celery.worker.consumer",
    "celery.worker.strategy",
    "kombu.transport.redis",
)

if __name__ == "__main__":
    main()
