"""A view that enqueues a task."""

import os

from django.http import HttpRequest, HttpResponse
from django.urls import path

from mailer.tasks import echo


def enqueue(request: HttpRequest) -> HttpResponse:
    return HttpResponse(echo.enqueue(os.getpid()).id)


urlpatterns = [path("", enqueue)]
