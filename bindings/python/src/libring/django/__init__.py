"""Backends for Django: tasks here, a cache in `cache`, and a session engine in `sessions`.

As an installed app, it starts a member with its server, and provides `manage.py ring_worker`. Only
tasks need Django 6.
"""

from importlib.util import find_spec
from typing import TYPE_CHECKING

from libring._startup import start_with_server

if find_spec("django") is None:
    raise ImportError("libring.django needs Django 5.2 or later: pip install django")

if TYPE_CHECKING or find_spec("django.tasks") is not None:
    from libring.django._backend import RingBackend
else:

    def __getattr__(name: str) -> object:
        if name == "RingBackend":
            raise ImportError("RingBackend needs Django 6 or later, and so Python 3.12 or later")
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


__all__ = ["RingBackend"]

start_with_server()
