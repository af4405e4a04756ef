"""A broker and a result backend for Celery.

Importing this module registers `libring://` for `broker_url`. The package's entry point does that
for `result_backend`.
"""

from importlib.util import find_spec
from typing import Any

if find_spec("celery") is None:
    raise ImportError("libring.celery needs Celery 5.5 or later: pip install celery")

from celery.signals import celeryd_after_setup, worker_init, worker_process_init, worker_ready
from kombu.transport import TRANSPORT_ALIASES

from libring._startup import start_with_server
from libring.celery._backend import Backend
from libring.celery._children import suspend_recycling, suspend_shrinking
from libring.celery._memory import exempt_member
from libring.celery._transport import Transport
from libring.sync._servers import server

__all__ = ["Backend", "Transport"]


def _adapt_workers(**_: Any) -> None:
    from libring.celery._worker import adapt_workers  # only a worker needs this slow import

    adapt_workers()


TRANSPORT_ALIASES["libring"] = f"{__name__}:Transport"
celeryd_after_setup.connect(exempt_member)
worker_init.connect(_adapt_workers)
worker_process_init.connect(suspend_recycling)
worker_ready.connect(suspend_shrinking)
server.attach_to_celery()
start_with_server()
