"""The clients of this process. Django creates a backend for each thread, so they share these."""

from __future__ import annotations

import atexit
import os
from concurrent.futures import Future
from typing import Any, Final

import libring.sync


def shared_client(options: dict[str, Any]) -> libring.sync.Node:
    """Opens a client at the first call. Concurrent calls share that attempt, and its timeout."""
    key = os.getpid(), repr(sorted(options.items()))
    attempt: Future[libring.sync.Node] = Future()
    client = clients.setdefault(key, attempt)
    if client is attempt:
        try:
            attempt.set_result(libring.sync.open(**options))
        except BaseException as error:
            del clients[key]
            attempt.set_exception(error)
    return client.result()


@atexit.register
def close_clients() -> None:
    for (pid, _), client in clients.copy().items():
        if pid == os.getpid() and client.done():
            client.result().close()


# By process id and options, because a forked process cannot use its parent's clients.
clients: Final[dict[tuple[int, str], Future[libring.sync.Node]]] = {}
