"""A broker and a result backend for Celery.

Importing this module registers `libring://` for `broker_url`. The package's entry point does that
for `result_backend`.
"""

from importlib.util import find_spec
from typing import Any

if find_spec("celery") is None:
    raise ImportError("libring.celery needs Celery 5.5 or later: pip install celery")

from celery.signals import celeryd_after_setup, worker_init
from kombu.transport import TRANSPORT_ALIASES

from libring.celery._backend import Backend
from libring.celery._memory import exempt_member
from libring.celery._transport import Transport

__all__ = ["Backend", "Transport"]


def _enable_broadcasts(**_: Any) -> None:
    """Workers exchange revocations and heartbeats only on the transports that Celery lists."""
    from celery.worker.consumer import Gossip, Mingle  # only a worker needs this slow import

    Gossip.compatible_transports.add(Transport.driver_type)
    Mingle.compatible_transports.add(Transport.driver_type)


TRANSPORT_ALIASES["libring"] = f"{__name__}:Transport"
worker_init.connect(_enable_broadcasts)
celeryd_after_setup.connect(exempt_member)
