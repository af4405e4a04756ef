"""gunicorn's configuration. It imports the application late, because only `--preload` may."""

from __future__ import annotations

import os
import threading


def post_worker_init(_: object) -> None:
    from shared_servers.wsgi import start

    # The first open waits for the other machines, and gunicorn would kill a worker that does.
    threading.Thread(target=start, daemon=True).start()


def worker_exit(server: object, _: object) -> None:
    if getattr(server, "pid", None) != os.getpid():  # the master may call this too
        from shared_servers.wsgi import service

        service.result().stop()
