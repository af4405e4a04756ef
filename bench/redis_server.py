"""Starts Redis for the benchmarks that are written in Python."""

from __future__ import annotations

import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

HOST: Final = "127.0.0.1"


def free_port() -> int:
    with socket.create_server((HOST, 0)) as listener:
        return int(listener.getsockname()[1])


@contextmanager
def redis_server(*options: str) -> Iterator[int]:
    """Runs Redis in a temporary directory, and yields its port."""
    port = free_port()
    command = ["redis-server", "--bind", HOST, "--port", str(port), *options]
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, text=True) as server,
    ):
        try:
            assert server.stdout is not None
            if not any("Ready to accept" in line for line in server.stdout):
                raise SystemExit("redis-server has exited before it was ready")
            yield port
        finally:
            server.kill()
