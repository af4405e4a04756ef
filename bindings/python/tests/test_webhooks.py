"""The example `webhooks.py` on two simulated hosts, under ten minutes of faults."""

import asyncio
import runpy
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from helpers import persist

import libring
from libring.simulation import Sim, simulate

Service = runpy.run_path(str(Path(__file__).parent.parent / "examples/webhooks.py"))["Service"]

HOSTS = {"a": ["acme", "gone"], "b": ["globex", "initech"]}  # whose orders each host takes
TENANTS = [name for names in HOSTS.values() for name in names]
BATCH = 12  # the orders of a tenant in each minute; the last one is urgent
ORDERS = 10 * BATCH
URGENT = list(range(BATCH - 1, ORDERS, BATCH))
NORMAL = [order for order in range(ORDERS) if order not in URGENT]


class Accepted(NamedTuple):
    at: float
    id: str | None  # `None` if the response was lost


class Posted(NamedTuple):
    at: float
    id: str
    order: int | None  # `None` for a digest
    status: int


@dataclass
class Tenant:
    """A tenant's customers and its receiver. Both outlive the crashes of the service."""

    sim: Sim
    name: str
    accepted: list[Accepted] = field(default_factory=list)
    posts: list[Posted] = field(default_factory=list)

    async def place_orders(self, service: Any) -> None:
        async def place(order: int) -> Any:
            with suppress(libring.Conflict):
                return await service.place_order(self.name, str(order), urgent=order in URGENT)

        for order in range(len(self.accepted), ORDERS):
            await asyncio.sleep(max(0, order // BATCH * 60 - self.sim.now()))
            delivery_id = await persist(partial(place, order))
            self.accepted.append(Accepted(self.sim.now(), delivery_id))

    async def receive(self, delivery_id: str, hook: dict[str, str]) -> int:
        draw = self.sim.random()
        status = 410 if self.name == "gone" else 500 if draw < 0.1 else 429 if draw < 0.2 else 200
        order = int(hook["subject"]) if hook["event"] == "placed" else None
        self.posts.append(Posted(self.sim.now(), delivery_id, order, status))
        await asyncio.sleep(0.02)
        return status

    def first_posts(self) -> dict[int | None, Posted]:
        return {post.order: post for post in reversed(self.posts)}


def check_order(tenant: Tenant) -> None:
    settled = dict.fromkeys(post.order for post in tenant.posts if post.status in (200, 410))
    for orders in (NORMAL, URGENT):
        assert [n for n in settled if n in orders] == orders, f"the orders of {tenant.name}"


def check_rate(tenant: Tenant) -> None:
    # The cluster starts at most 5 jobs in any second. Each host may add a post that began earlier.
    most = 5 + len(HOSTS)
    for first, last in zip(tenant.posts, tenant.posts[most:], strict=False):
        assert last.at - first.at >= 1, f"{tenant.name} gets over {most} posts before {last.at} s"


def check_urgency(tenant: Tenant) -> None:
    first = tenant.first_posts()
    for order in URGENT:
        # Only the job that already holds the key may go first.
        ahead = [n for n in NORMAL if tenant.accepted[order].at < first[n].at < first[order].at]
        assert len(ahead) <= 1, f"{tenant.name}: the urgent order {order} waits for {ahead}"
    assert any(n < order and first[n].at > first[order].at for n in NORMAL for order in URGENT)


async def check_deliveries(tenant: Tenant, service: Any) -> None:
    ids = sorted({post.id for post in tenant.posts})
    assert len({post.id for post in tenant.posts if post.order is None}) == 1, "one digest"
    assert len(ids) == ORDERS + 1, "one delivery for each order"
    first = tenant.first_posts()
    for order, accepted in enumerate(tenant.accepted):
        assert accepted.id in (None, first[order].id)
    for delivery_id in ids:
        state, error = await persist(partial(service.delivery, delivery_id))
        if tenant.name == "gone":
            assert (state, error) == ("dead", "libring.PermanentError: status 410")
        else:
            assert state == "completed"


async def scenario(sim: Sim) -> None:
    join = sim.cluster(3, shards=1)
    tenants = {name: Tenant(sim, name) for name in TENANTS}

    async def post(tenant: str, delivery_id: str, hook: dict[str, str]) -> int:
        return await tenants[tenant].receive(delivery_id, hook)

    async def serve(names: list[str]) -> None:
        async with libring.open(client=True, join=join) as node:
            service = Service(node, TENANTS, post)
            async with service.running():
                await asyncio.gather(*(tenants[name].place_orders(service) for name in names))
                await asyncio.Event().wait()

    for host, names in HOSTS.items():
        sim.host(host, partial(persist, partial(serve, names)))

    while not tenants["acme"].accepted:  # the schedule exists once an order is accepted
        await asyncio.sleep(0.1)
    await sim.chaos(600)
    while any(len(tenant.accepted) < ORDERS for tenant in tenants.values()):
        await asyncio.sleep(1)

    async with libring.open(client=True, join=join) as node:
        for queue in ("{orders}digests", "{orders}hooks"):
            await persist(partial(node.wait_for_procs, f"queue:{queue}"))
        for tenant in tenants.values():
            check_order(tenant)
            check_rate(tenant)
            check_urgency(tenant)
            await check_deliveries(tenant, Service(node, TENANTS, post))


def test_the_webhook_service_keeps_its_promises_under_faults() -> None:
    start = datetime.fromisoformat("2026-01-01T01:59:30+01:00")
    simulate(scenario, seeds=1, start=start, limit=1800)
