"""The application for uvicorn. Its lifespan opens a node of the asyncio API."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable
from typing import Any, Final, TypeAlias

import libring
from shared_servers.journal import OPTIONS, Watch, call, has_lease, on_job_error, record, run_job

Message: TypeAlias = dict[str, Any]


class Service:
    async def start(self) -> None:
        with call("open"):
            self.node = node = await libring.open(**OPTIONS)
        with call("start"):
            self.lock = node.lock(f"process-{os.getpid()}")
            self.lease = await self.lock.acquire()
            self.mirror = await node.partition("steps").mirror()
            await node.queue("steps").configure(keep_completed=3600)
            self.worker = await node.queue("steps").work(run_job, on_error=on_job_error)
        loop = asyncio.get_running_loop()
        self.watch = Watch(
            lambda: node.is_host, lambda: asyncio.run_coroutine_threadsafe(self.audit(), loop)
        )

    async def step(self, step: int, lock: str) -> None:
        node = self.node
        record("began", step=step)
        with call("increment"):
            value = await node.partition("counters").increment("count", 1)
            record("counted", step=step, value=value)
        with call("lock"):
            lease = await node.lock(lock).try_acquire()
        if lease is not None:
            with call("turn"):
                async with lease:
                    found = await node.partition("turns").get(lock)
                    value = int(found.value) + 1 if found else 1
                    await node.partition("turns").put(lock, str(value))
                    record("turned", lock=lock, value=value, token=lease.token)
        with call("add"):
            await node.queue("steps").add(step)
            record("added", step=step)
        with call("put"):
            await node.partition("steps").put(str(step), "")
            record("stored", step=step)
        with call("refresh"):
            await self.mirror.refresh()
            record("mirrored", step=step, found=str(step) in self.mirror)

    async def audit(self) -> None:
        record("auditing")
        with call("audit"):
            await self.mirror.refresh()
            holds = has_lease(self.lease.token, await self.lock.read()) and self.lease.is_held
            record("audited", keys=len(self.mirror), holds=holds)

    async def stop(self) -> None:
        self.watch.stop()
        await self.audit()
        with call("stop"):
            await self.worker.stop()
        record("stopped")
        with call("close"):
            await self.node.close()


async def application(
    scope: Message,
    receive: Callable[[], Awaitable[Message]],
    send: Callable[[Message], Awaitable[None]],
) -> None:
    if scope["type"] == "lifespan":
        for action in (service.start, service.stop):
            message = await receive()
            await action()
            await send({"type": f"{message['type']}.complete"})
        return
    if scope["method"] == "POST":
        *_, step, lock = scope["path"].split("/")
        await service.step(int(step), lock)
    headers = [(b"content-length", b"0")]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    await send({"type": "http.response.body"})


service: Final = Service()
