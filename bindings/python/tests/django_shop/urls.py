"""A blocking view and an asynchronous one."""

import asyncio

from django.http import HttpRequest, HttpResponse
from django.urls import path
from shops import get_node

import libring
from django_shop.models import Order


def place(request: HttpRequest, number: str) -> HttpResponse:
    order, _ = Order.objects.get_or_create(number=number)
    try:
        get_node().topic("orders").commit(f"{number} {order.id}", dedupe=number)
    except libring.RingError:
        return HttpResponse(status=503)
    return HttpResponse()


async def count(request: HttpRequest) -> HttpResponse:
    await asyncio.sleep(0.01)
    return HttpResponse(await Order.objects.acount())


urlpatterns = [path("orders/<number>", place), path("orders", count)]
