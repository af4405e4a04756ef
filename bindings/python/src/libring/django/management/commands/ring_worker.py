"""`manage.py ring_worker`."""

from __future__ import annotations

import logging
import math
import os
import signal
from argparse import ArgumentParser
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from queue import SimpleQueue
from threading import Thread
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.tasks import DEFAULT_TASK_BACKEND_ALIAS, task_backends

import libring.sync
from libring import RingError
from libring._adapters import close_clients
from libring._native.signals import STOP_SIGNALS, handle_stop_signals
from libring._native.simulated import simulated_process
from libring.django._backend import RingBackend
from libring.django._log import LogThread
from libring.django._runner import TaskRunner
from libring.sync._servers import server


class Command(BaseCommand):
    help = "Runs the tasks of a libring backend, until SIGTERM or SIGINT."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("queues", nargs="*", help="The queues. Default: the backend's QUEUES.")
        parser.add_argument(
            "--backend", default=DEFAULT_TASK_BACKEND_ALIAS, help="The backend's alias in TASKS."
        )
        parser.add_argument(
            "--concurrency",
            type=int,
            default=16,
            help="The most tasks of each queue that run at once. Default: 16.",
        )
        parser.add_argument(
            "--stop-timeout",
            type=float,
            default=8,
            metavar="SECONDS",
            help="How long a stop waits before it returns running tasks to the queue. Default: 8.",
        )

    def handle(self, *args: Any, **options: Any) -> None:
        backend = find_backend(options["backend"])
        queues = select_queues(backend, options["queues"])
        if not 0 <= options["stop_timeout"] < math.inf:
            raise CommandError("--stop-timeout: expected a finite number of seconds, at least 0")
        with closing(LogThread()):
            try:
                runners = [TaskRunner(backend, queue) for queue in queues]
            except (RingError, TypeError, ValueError) as error:
                raise CommandError(error) from error
            server.start()  # for the members of other adapters
            self._announce(f"{backend.node.name} runs the tasks of {', '.join(queues)}")
            cause = self._work(runners, options["concurrency"], options["stop_timeout"])
        if any(runner.threads for runner in runners):
            # A normal exit would wait for thread pools, such as that of an async task, while
            # another worker runs the same task.
            self._announce(f"{cause or '--stop-timeout has passed'}: aborting the running tasks")
            close_clients()
            if simulated_process() is None:  # hosts share the test's handlers
                with suppress(Exception):
                    logging.shutdown()
            os._exit(1 if cause else 0)
        if cause:
            raise CommandError(cause) from cause

    def _work(
        self, runners: list[TaskRunner], concurrency: int, timeout: float
    ) -> Exception | None:
        """Stops all workers at a signal, or when one fails. Returns that worker's error.

        A worker whose cluster was replaced starts again on the new one.
        """
        # `put` is safe in a signal handler.
        ends: SimpleQueue[tuple[TaskRunner, Exception | None] | None] = SimpleQueue()
        workers: dict[TaskRunner, libring.sync.Worker] = {}

        def start(runner: TaskRunner) -> None:
            workers[runner] = worker = runner.start(concurrency)
            Thread(target=lambda: ends.put((runner, worker.ended())), daemon=True).start()

        handle_stop_signals(lambda *_: ends.put(None))
        try:
            for runner in runners:
                start(runner)
            while (end := ends.get()) is not None and end[0].is_outdated:
                start(end[0])
            cause = None if end is None else end[1]
        except (RingError, TypeError, ValueError) as error:
            cause = error
        for number in STOP_SIGNALS:
            signal.signal(number, signal.SIG_DFL)  # a second signal ends the process at once
        self._announce(f"stopping within {timeout:g} s")
        with ThreadPoolExecutor(len(runners)) as pool:
            for stop in [pool.submit(it.stop, timeout=timeout) for it in workers.values()]:
                stop.result()
        return cause

    def _announce(self, line: str) -> None:
        with suppress(OSError, ValueError):  # a broken pipe, a full disk or a closed file
            self.stdout.write(line)
            self.stdout.flush()


def find_backend(alias: str) -> RingBackend:
    backend = task_backends[alias] if alias in task_backends.settings else None
    if not isinstance(backend, RingBackend):
        raise CommandError(f"--backend: TASKS[{alias!r}] must be a libring.django.RingBackend")
    return backend


def select_queues(backend: RingBackend, requested: list[str]) -> list[str]:
    queues = set(requested) or backend.queues
    if not queues:
        raise CommandError("the backend's QUEUES is empty, so name the queues as arguments")
    if backend.queues and (unknown := queues - backend.queues):
        raise CommandError(f"the queue {min(unknown)!r} is not in the backend's QUEUES")
    return sorted(queues)
