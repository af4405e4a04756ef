"""Tests that need pytest-django, with `--ds=django_shop.settings`."""

import asyncio
import time

import pytest
from django.db import transaction
from django.test import Client
from shops import get_node, simulate_shop
from test_docs import TESTING

from django_shop.models import Order
from libring.simulation import Sim, simulate

pytestmark = pytest.mark.django_db(transaction=True)


def test_the_program_of_the_guide(monkeypatch: pytest.MonkeyPatch) -> None:
    names = {**globals(), "Client": Client, "get_node": get_node}
    exec(TESTING["django"], names)
    names["test_a_retried_order_is_stored_once"](monkeypatch)


def test_the_shop_replays_under_chaos() -> None:
    assert simulate_shop("django", seeds=2)[-1] == simulate_shop("django", seed=2)[0]


def test_a_crash_rolls_a_transaction_back() -> None:
    def write() -> None:
        Order.objects.create(number="committed")
        with transaction.atomic():
            Order.objects.create(number="pending")
            time.sleep(10)

    async def scenario(sim: Sim) -> None:
        await Order.objects.all().adelete()
        sim.host("a", lambda: asyncio.to_thread(write))
        await asyncio.sleep(1)
        sim.crash("a")
        await asyncio.sleep(1)
        assert [order.number async for order in Order.objects.all()] == ["committed"]

    simulate(scenario, threads=True)
