"""The servers of the brokers, and the processes that `preloaded` forks."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any, Final

import psutil  # type: ignore[import-untyped]


class Preloaded:
    def __init__(self, *arguments: str) -> None:
        command = [sys.executable, "-m", "celery_comparison.preloaded", *arguments]
        self._process = subprocess.Popen(
            command,
            cwd=Path(__file__).parents[1],
            env=environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )

    def fork(self, seed: int, folder: Path, url: str, name: str, index: int | None) -> Child:
        """Starts the worker at an index of the plan, or without one the sender."""
        pid = self.call(seed=seed, folder=str(folder), url=url, name=name, index=index)
        return Child(self, name, pid)

    def call(self, **request: Any) -> int:
        assert self._process.stdin and self._process.stdout
        print(json.dumps(request), file=self._process.stdin, flush=True)
        return int(self._process.stdout.readline())

    def close(self) -> None:
        self._process.communicate()


class Child:
    """The leader of a process group. Its id cannot be reused before `end` has reaped it."""

    def __init__(self, parent: Preloaded, name: str, pid: int) -> None:
        self.name: Final = name
        self.pid: Final = pid
        self._parent = parent

    def has_exited(self) -> bool:
        process = psutil.Process(self.pid)
        return bool(process.status() == psutil.STATUS_ZOMBIE and process.num_threads() == 1)

    def end(self) -> int:
        """Kills what is left of the group. Returns the leader's exit code."""
        with suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGKILL)
        return self._parent.call(reap=self.pid)


@asynccontextmanager
async def run_server(command: list[str], folder: Path) -> AsyncIterator[int]:
    """Yields the id of its process group, once it listens."""
    with (folder / "server.log").open("w") as log:
        server = subprocess.Popen(
            command, cwd=folder, env=environment(), stdout=log, stderr=log, start_new_session=True
        )

    def listens() -> bool:
        assert server.poll() is None, f"the server has exited: see {folder}/server.log"
        sockets = psutil.Process(server.pid).net_connections("tcp")
        return any(it.status == psutil.CONN_LISTEN for it in sockets)

    try:
        assert await until(listens), f"the server does not listen: see {folder}/server.log"
        yield server.pid
    finally:
        server.kill()
        server.wait()


async def until(is_so: Callable[[], object]) -> bool:
    """Returns False after `TIMEOUT`."""
    with suppress(TimeoutError):
        async with asyncio.timeout(TIMEOUT):
            while not is_so():
                await asyncio.sleep(0.05)
            return True
    return False


def environment() -> dict[str, str]:
    """Without the variables that would configure a node or Celery."""
    return {key: it for key, it in os.environ.items() if not key.startswith(("RING_", "CELERY_"))}


TIMEOUT: Final = 60  # seconds, enough for a busy machine
