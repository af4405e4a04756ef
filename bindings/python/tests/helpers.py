"""Shared test helpers."""

from __future__ import annotations

import asyncio
import gc
import os
import random
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import Any, TypeVar
from unittest.mock import patch

import libring
from libring._options import NodeOptions
from libring._ring import lib

T = TypeVar("T")


def one(**options: Any) -> libring.Opening:
    """Opens a single-member cluster in memory, with few shards so that it opens faster."""
    return libring.open(**{"memory": True, "shards": 4, **options})


def count_objects(kind: type) -> int:
    """Avoids `isinstance`, which would make a lazy object load, such as Django's settings."""
    return sum(issubclass(type(it), kind) for it in gc.get_objects())


@asynccontextmanager
async def member_and_client() -> AsyncIterator[tuple[libring.Node, libring.Node]]:
    """Opens a single-member cluster and a client that is connected to it."""
    address = f"127.0.0.1:{find_ports(1)}"
    client = libring.open(client=True, join=address, name="client")
    async with one(listen=address) as member, client as opened:
        yield member, opened


@contextmanager
def previous_format() -> Iterator[None]:
    """Gives the clusters that the block creates the format of the previous release."""
    set_flags = NodeOptions._set_flags

    def add_flag(options: NodeOptions) -> None:
        set_flags(options)
        options.c.flags |= lib.RING_PREVIOUS_FORMAT

    with patch.object(NodeOptions, "_set_flags", add_flag):
        yield


async def until(is_so: Callable[[], object]) -> None:
    """Runs the event loop until the condition holds."""
    while not is_so():
        await asyncio.sleep(0.001)


async def persist(call: Callable[[], Awaitable[T]]) -> T:
    """Repeats a call until the cluster answers it."""
    while True:
        with suppress(libring.RingError):
            return await call()
        await asyncio.sleep(1)


def find_ports(count: int) -> int:
    """Returns the first of `count` consecutive free ports."""
    while True:
        first = random.randrange(20_000, 30_000)
        taken = [socket.socket() for _ in range(count)]
        try:
            for at, one_port in enumerate(taken):
                one_port.bind(("127.0.0.1", first + at))
            return first
        except OSError:
            continue
        finally:
            for one_port in taken:
                one_port.close()


def find_built(name: str) -> Path:
    """Finds a file built by cargo."""
    folders = [Path(os.environ["RING_LIB_DIR"])] if "RING_LIB_DIR" in os.environ else []
    target = os.environ.get("CARGO_TARGET_DIR", CHECKOUT / "target")
    folders += [CHECKOUT / target / profile for profile in ("release", "debug")]
    found = [folder / name for folder in folders if (folder / name).exists()]
    assert found, f"{name} is in none of {folders}: build it, or set RING_LIB_DIR"
    return found[0]


def run_python(
    program: str, *, library: Path | None = None, warnings: str = "error"
) -> subprocess.CompletedProcess[str]:
    """Runs a program in a new process, optionally with another libring.so."""
    environment = dict(os.environ)
    if library is not None:
        environment["LD_PRELOAD"] = str(library)
    command = [sys.executable, "-X", "faulthandler", "-W", warnings, "-c", program]
    return subprocess.run(
        command, env=environment, capture_output=True, text=True, timeout=120, check=False
    )


CHECKOUT = Path(__file__).resolve().parents[3]
