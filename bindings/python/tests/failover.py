"""Three members in processes of their own, and a load that continues while a leader is killed."""

from __future__ import annotations

import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final, NamedTuple, TypeVar

from helpers import find_ports

import libring.sync

T = TypeVar("T")

MEMBER: Final = """
import sys, libring.sync
data, listen, *join = sys.argv[1:]
with libring.sync.open(data=data, name=listen, listen=listen, join=join, expect=3, shards=1):
    sys.stdin.read()
"""


class Cluster(NamedTuple):
    client: libring.sync.Node
    processes: dict[str, subprocess.Popen[bytes]]
    """By the member's name."""

    def fail_over(self, call: Callable[[int], T]) -> list[T]:
        """Makes `CALLS` numbered calls on four threads, and kills the shard's leader meanwhile."""
        leader = self._find_leader()
        killed = threading.Event()

        def step(number: int) -> T:
            if number == CALLS // 3:
                leader.kill()
                leader.wait()
                killed.set()
            elif number > CALLS // 2:
                assert killed.wait(TIMEOUT)
            return call(number)

        with ThreadPoolExecutor(4) as pool:
            return list(pool.map(step, range(CALLS)))

    def _find_leader(self) -> subprocess.Popen[bytes]:
        while True:
            self.client.partition("probe").get("key")  # waits for a leader
            for member in self.client.members():
                status = self.client.status(member.id)
                shard = max(status["groups"], key=lambda it: it["group"], default=None)
                if len(status["groups"]) == 2 and shard and shard["role"] == "Leader":
                    return self.processes[status["name"]]


@contextmanager
def three_members(folder: Path) -> Iterator[Cluster]:
    first = find_ports(3)
    addresses = [f"127.0.0.1:{first + at}" for at in range(3)]
    with ExitStack() as stack:
        processes = {}
        for at, address in enumerate(addresses):
            command = [sys.executable, "-c", MEMBER, str(folder / str(at)), address, *addresses]
            process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE))
            stack.callback(process.kill)
            processes[address] = process
        with libring.sync.open(client=True, join=addresses, timeout=TIMEOUT) as client:
            yield Cluster(client, processes)


CALLS: Final = 60
TIMEOUT: Final = 60  # seconds, enough for a busy machine
