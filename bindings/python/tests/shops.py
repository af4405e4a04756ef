"""One shop in FastAPI, Flask and Django, and its simulation under chaos.

`python shops.py FRAMEWORK` prints the digest of each run.
"""

import asyncio
import os
import sys
import threading
import time
import uuid
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, suppress
from datetime import datetime
from functools import partial
from typing import Annotated, Any

import libring
import libring.sync
from libring.simulation import Sim, simulate

MEMBERS = ["m1:7000", "m2:7000", "m3:7000"]
nodes: dict[int, libring.sync.Node] = {}
opening = threading.Lock()


def get_node() -> libring.sync.Node:
    with opening:
        if os.getpid() not in nodes:
            nodes[os.getpid()] = libring.sync.open(client=True, join=MEMBERS)
        return nodes[os.getpid()]


async def serve_fastapi(pending: list[str]) -> None:
    from fastapi import Depends, FastAPI
    from httpx2 import ASGITransport, AsyncClient

    @asynccontextmanager
    async def lifespan(app: FastAPI) -> AsyncIterator[None]:
        async with libring.open(client=True, join=MEMBERS) as app.state.node:
            yield

    def new_receipt() -> Iterator[str]:
        yield f"{uuid.uuid4()} {datetime.now():%c}"

    app = FastAPI(lifespan=lifespan)

    @app.middleware("http")
    async def forward(request: Any, call_next: Any) -> Any:
        return await call_next(request)

    @app.put("/orders/{number}")
    async def place(number: str, receipt: Annotated[str, Depends(new_receipt)]) -> None:
        await app.state.node.topic("orders").commit(f"{number} {receipt}", dedupe=number)

    @app.get("/price")
    def price() -> int:
        time.sleep(1)
        return 3

    client = AsyncClient(transport=ASGITransport(app), base_url="http://shop")
    while pending:
        with suppress(libring.RingError):
            async with lifespan(app):
                while pending:
                    assert (await client.get("/price")).json() == 3
                    (await client.put(f"/orders/{pending[-1]}")).raise_for_status()
                    pending.pop()


async def serve_flask(pending: list[str]) -> None:
    from flask import Flask

    app = Flask(__name__)
    app.register_error_handler(libring.RingError, lambda _: ("", 503))

    @app.put("/orders/<number>")
    def place(number: str) -> str:
        get_node().topic("orders").commit(f"{number} {uuid.uuid4()}", dedupe=number)
        return ""

    await asyncio.to_thread(place_orders, app.test_client().put, pending)


async def serve_django(pending: list[str]) -> None:
    from django.test import Client

    await asyncio.to_thread(place_orders, Client().put, pending)
    assert int((await asyncio.to_thread(Client().get, "/orders")).content) >= ORDERS


def place_orders(put: Callable[[str], Any], pending: list[str]) -> None:
    while pending:
        status = put(f"/orders/{pending[-1]}").status_code
        assert status in (200, 503)
        if status == 200:
            pending.pop()
        time.sleep(1)


def simulate_shop(framework: str, **options: Any) -> list[int]:
    """Two hosts place orders, and each must be stored once. Returns the digest of each run."""
    serve = {"fastapi": serve_fastapi, "flask": serve_flask, "django": serve_django}[framework]
    digests = []

    async def scenario(sim: Sim) -> None:
        if framework == "django":
            from django_shop.models import Order

            await Order.objects.all().adelete()
        sim.cluster(3, shards=1)
        pending = {host: [f"{host}{number}" for number in range(ORDERS)] for host in "ab"}
        for host, numbers in pending.items():
            sim.host(host, partial(serve, numbers))
        await asyncio.sleep(2)
        sim.restart("a")
        await sim.chaos(12)
        while any(pending.values()):
            await asyncio.sleep(1)
        async with libring.open(client=True, join=MEMBERS, timeout=60) as node:
            assert await node.topic("orders").length() == 2 * ORDERS
        digests.append(sim.digest())

    options = {"threads": framework != "fastapi", "entropy": True, "dates": True, **options}
    simulate(scenario, limit=300, **options)
    return digests


def set_up_django() -> None:
    import django
    from django.core.management import call_command
    from django.db import connection

    os.environ["DJANGO_SETTINGS_MODULE"] = "django_shop.settings"
    django.setup()
    call_command("migrate", "django_shop", run_syncdb=True, verbosity=0)
    connection.close()


ORDERS = 12

if __name__ == "__main__":
    if sys.argv[1] == "django":
        set_up_django()
    print(*simulate_shop(sys.argv[1]))
