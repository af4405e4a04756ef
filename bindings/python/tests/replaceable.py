"""A cluster that a test replaces with another at the same address."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager

from helpers import find_ports

import libring.sync
from libring._adapters import close_clients


class Replaceable:
    def __init__(self) -> None:
        self.address = f"127.0.0.1:{find_ports(1)}"
        self.url = f"libring://{self.address}"
        self.member = self._open()

    def replace(self) -> None:
        self.member.close()
        self.member = self._open()

    def replace_for(self, client: libring.sync.Node) -> None:
        """Returns once the client has noticed."""
        self.replace()
        deadline = time.monotonic() + 60
        while not client.is_cluster_replaced:
            assert time.monotonic() < deadline
            time.sleep(0.01)

    def close(self) -> None:
        close_clients()
        self.member.close()

    def _open(self) -> libring.sync.Node:
        return libring.sync.open(memory=True, shards=1, listen=self.address)


@contextmanager
def replaceable() -> Iterator[Replaceable]:
    with closing(Replaceable()) as cluster:
        yield cluster
