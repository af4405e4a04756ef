"""Carries out a plan on one broker."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Final, Literal, TypeAlias

from helpers import find_built, find_ports

from celery_comparison.checks import unfinished
from celery_comparison.history import History
from celery_comparison.journal import Journal
from celery_comparison.plan import DISTANT, Fault, Plan
from celery_comparison.processes import Child, Preloaded, run_server, until

Broker: TypeAlias = Literal["redis", "libring"]


async def run_trial(plan: Plan, broker: Broker, folder: Path, preloaded: Preloaded) -> History:
    folder.mkdir(parents=True)
    with closing(Journal(folder)) as journal:
        async with open_broker(plan, broker, folder) as (url, server):
            return await Trial(plan, broker, folder, journal, preloaded, url, server).run()


@asynccontextmanager
async def open_broker(
    plan: Plan, broker: Broker, folder: Path
) -> AsyncIterator[tuple[str, int | None]]:
    """Yields the URL, and the process group of the server."""
    port = find_ports(1)
    if broker == "redis":
        command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
        async with run_server(command, folder) as server:
            yield f"redis://127.0.0.1:{port}", server
    elif plan.is_shared:
        yield f"libring://{folder}/ring?shards=2&timeout={NODE_TIMEOUT}", None
    else:
        options = ["--name=broker", "--data=ring", "--shards=2", f"--listen=127.0.0.1:{port}"]
        async with run_server([str(find_built("ring")), "serve", *options], folder) as server:
            yield f"libring://127.0.0.1:{port}?timeout={NODE_TIMEOUT}", server


class Trial:
    def __init__(
        self,
        plan: Plan,
        broker: Broker,
        folder: Path,
        journal: Journal,
        preloaded: Preloaded,
        url: str,
        server: int | None,
    ) -> None:
        self._plan = plan
        self._broker = broker
        self._folder = folder
        self._journal = journal
        self._preloaded = preloaded
        self._url = url
        self._server = server
        self._history = History(plan)
        self._workers: dict[int, Child] = {}  # those that run, by their index in the plan

    async def run(self) -> History:
        indexes = range(len(self._plan.workers))
        try:
            if all(await asyncio.gather(*map(self._start, indexes))):
                await self._run_with_sender()
        finally:
            for worker in self._workers.values():
                worker.end()
        return self._read()

    async def _run_with_sender(self) -> None:
        url = self._url if self._server else f"{self._url}&client=true"
        sender = self._preloaded.fork(self._plan.seed, self._folder, url, "sender", None)
        try:
            await until(lambda: self._read().began or sender.has_exited())
            async with asyncio.TaskGroup() as group:
                group.create_task(self._stall())
                for index in range(len(self._plan.workers)):
                    group.create_task(self._disturb(index))
            await until(lambda: self._read().has_sent_all or sender.has_exited())
            while not self._is_over():
                await asyncio.sleep(0.3)
            for index in [at for at, worker in self._workers.items() if worker.has_exited()]:
                self._end(index)
        finally:
            sender.end()

    async def _start(self, index: int) -> bool:
        """Returns whether the worker has become ready."""
        name = f"w{len(self._read().workers)}"
        self._journal.record("spawned", name, value=index)
        worker = self._preloaded.fork(self._plan.seed, self._folder, self._url, name, index)
        self._workers[index] = worker
        await until(lambda: self._read().workers[name].is_ready or worker.has_exited())
        return self._history.workers[name].is_ready

    async def _stall(self) -> None:
        for fault in self._plan.stalls:
            assert self._server is not None
            await self._wait_for(fault)
            await self._pause("", self._server, fault.seconds)

    async def _disturb(self, index: int) -> None:
        for fault in self._plan.workers[index].faults:
            await self._wait_for(fault)
            worker = self._workers[index]
            if worker.has_exited():
                return
            if fault.kind == "pause":
                await self._pause(worker.name, worker.pid, fault.seconds)
                continue
            assert fault.kind != "stall"
            self._journal.record(fault.kind, worker.name)
            if fault.kind != "kill":
                os.kill(worker.pid, signal.SIGTERM if fault.kind == "warm" else signal.SIGQUIT)
                await until(worker.has_exited)
            self._end(index)
            await asyncio.sleep(fault.seconds)
            if not await self._start(index):
                return

    async def _wait_for(self, fault: Fault) -> None:
        await asyncio.sleep(self._history.began + fault.at - time.time())

    async def _pause(self, worker: str, group: int, seconds: float) -> None:
        begin = time.time()
        os.killpg(group, signal.SIGSTOP)
        await asyncio.sleep(seconds)
        os.killpg(group, signal.SIGCONT)
        self._journal.record("interrupted", worker, value=begin)

    def _end(self, index: int) -> None:
        worker = self._workers.pop(index)
        self._journal.record("gone", worker.name, value=worker.end())

    def _is_over(self) -> bool:
        """Whether all work is done, or has stopped. Redis keeps a dead worker's for an hour."""
        history = self._read()
        quiet = time.time() - history.last_activity()
        if self._broker == "redis" and history.backlog == 0 and not history.is_running():
            return not unfinished(history) or quiet > REDIS_QUIET
        distant = sum(task.delay == DISTANT for task in self._plan.tasks)
        is_drained = history.backlog == distant and not history.is_running()
        return (is_drained and not unfinished(history)) or quiet > QUIET

    def _read(self) -> History:
        for event in self._journal.read():
            self._history.add(event)
        return self._history


# In seconds.
NODE_TIMEOUT: Final = 1  # shorter than a stall, so that kombu repeats publications
QUIET: Final = 15
REDIS_QUIET: Final = 2.5
