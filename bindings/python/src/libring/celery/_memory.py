"""Keeps the memory of a shared member from counting towards `worker_max_memory_per_child`.

The limit replaces a child in order to free what its tasks have allocated. That cannot free a
member's memory: a new child inherits it again from a parent that hosts, and the member of a child
that hosts may move to the next one. So the children leave the member to their parent, and the
limit of each rises by what the parent has grown beyond the program itself.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import Any

from billiard.process import current_process
from celery.signals import worker_process_init

from libring import RingError
from libring._adapters import host_for_children, program_bytes, select_node
from libring._native.memory import private_bytes
from libring._url import is_url


class Allowance:
    """What a child has inherited beyond its program, which the parent has loaded by now."""

    def __init__(self) -> None:
        self._program_bytes = program_bytes()
        self._inherited_bytes = 0

    def measure(self) -> None:
        """Runs in the parent, because a child's other initializers allocate memory that counts."""
        self._inherited_bytes = max(private_bytes() - self._program_bytes, 0)

    def grant(self, **_: Any) -> None:
        """Runs in a child, before billiard's worker reads its limit, which is in KiB."""
        worker = getattr(current_process(), "_target", None)
        if worker is not None and getattr(worker, "max_memory_per_child", None):
            worker.max_memory_per_child += self._inherited_bytes // 1024


def exempt_member(instance: Any, conf: Any, **_: Any) -> None:
    """Runs in the main process of a worker, before its pool starts."""
    from celery.concurrency.prefork import TaskPool  # only a worker needs this slow import

    if not (instance.max_memory_per_child and issubclass(instance.pool_cls, TaskPool)):
        return
    allowance = Allowance()
    os.register_at_fork(before=allowance.measure)
    worker_process_init.connect(allowance.grant, weak=False)
    for url in filter(is_url, (conf.broker_read_url, conf.broker_write_url, conf.result_backend)):
        with suppress(RingError, TypeError, ValueError):  # the URL's first use reports it
            host_for_children(select_node({"url": url}))
