"""A backend for `django.tasks`, and the app that provides `manage.py ring_worker`."""

from importlib.util import find_spec

if find_spec("django") is None or find_spec("django.tasks") is None:
    raise ImportError("libring.django needs Django 6 or later, and so Python 3.12 or later")

from libring.django._backend import RingBackend

__all__ = ["RingBackend"]
