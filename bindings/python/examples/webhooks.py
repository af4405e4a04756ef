"""A webhook delivery service. Its queues do all the ordering, rate limiting and scheduling."""

import asyncio
import json
import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, HTTPServer

import libring

Hook = dict[str, str]
# Sends a hook, and returns the HTTP status. A hook can arrive twice, with the same id.
Post = Callable[[str, str, Hook], Awaitable[int]]


class Service:
    """Any number of processes may run the service at once. `tenants` get the nightly digest."""

    def __init__(self, node: libring.Node, tenants: list[str], post: Post) -> None:
        self.node, self.tenants, self.post = node, tenants, post
        # The prefix stores a queue in the shard of the partition `orders`.
        self.hooks: libring.Queue[Hook] = node.queue("{orders}hooks")
        self.digests: libring.Queue[None] = node.queue("{orders}digests")

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        await self.hooks.configure(
            attempts=20,
            backoff=(0.5, 60),
            per_key={"concurrency": 1, "rate": libring.Rate(5, per=1)},
            keep_completed=24 * 3600,
        )
        await self.digests.schedule("nightly", None, cron="0 2 * * *", time_zone="Europe/Paris")
        async with (
            self.hooks.work(self._deliver, on_error=lambda error, job: None),  # see `delivery`
            self.digests.work(self._add_digests),
        ):
            yield

    async def place_order(self, tenant: str, order: str, *, urgent: bool = False) -> str:
        """Stores an order together with its hook, and returns the id of the delivery.

        A known order raises `Conflict`, so the call is safe to repeat after an unknown outcome.
        """
        t = self.node.transaction()
        t.expect("orders", f"{tenant}/{order}", revision=0)
        t.put("orders", f"{tenant}/{order}", "placed")
        hook = {"event": "placed", "subject": order}
        t.add(self.hooks, hook, key=tenant, priority=5 if urgent else 0)
        [delivery_id] = await t.commit()
        return str(delivery_id)

    async def delivery(self, delivery_id: str) -> tuple[str, str | None]:
        """Returns the state of a delivery, and its last error."""
        job = await self.hooks.get(delivery_id)
        return (job.state, job.last_error) if job else ("unknown", None)

    async def _deliver(self, job: libring.Job[Hook]) -> None:
        status = await self.post(str(job.key), str(job.id), job.data)
        if status == 429:
            raise libring.Postpone(1)
        if status == 410:
            raise libring.PermanentError("status 410")
        if status >= 300:
            raise ConnectionError(f"status {status}")

    async def _add_digests(self, job: libring.Job[None]) -> None:
        async with self.node.transaction() as t:
            for tenant in self.tenants:
                t.add(self.hooks, {"event": "digest", "subject": str(job.scheduled_at)}, key=tenant)
            t.ack(job)  # the hooks are added once, however often this handler runs


class Receiver(BaseHTTPRequestHandler):
    troubles = iter([429, 500])  # the first responses to acme

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        self.send_response_only(410 if self.path == "/globex" else next(self.troubles, 200))
        self.end_headers()


async def main(port: int) -> None:
    def post(tenant: str, delivery_id: str, hook: Hook) -> int:
        headers = {"content-type": "application/json", "idempotency-key": delivery_id}
        with closing(HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
            connection.request("POST", f"/{tenant}", json.dumps(hook), headers)
            with connection.getresponse() as response:
                return response.status

    async with libring.open(memory=True) as node:
        service = Service(node, ["acme", "globex"], lambda *args: asyncio.to_thread(post, *args))
        async with service.running():
            ids = {
                "acme 1": await service.place_order("acme", "1", urgent=True),
                "acme 2": await service.place_order("acme", "2"),
                "globex 1": await service.place_order("globex", "1"),
            }
            await node.wait_for_procs("queue:{orders}hooks")  # until each job is completed or dead
        for order, delivery_id in ids.items():
            state, error = await service.delivery(delivery_id)
            print(f"{order}: {state}, last error: {error or 'none'}")


if __name__ == "__main__":
    with HTTPServer(("127.0.0.1", 0), Receiver) as receiver:
        threading.Thread(target=receiver.serve_forever, daemon=True).start()
        asyncio.run(main(receiver.server_port))
        receiver.shutdown()
