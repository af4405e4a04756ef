"""The example `replicated_sqlite.py` as three processes. pytest runs this file only by name."""

from __future__ import annotations

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from helpers import CHECKOUT, find_ports

import libring.sync

EXAMPLE = CHECKOUT / "bindings/python/examples/replicated_sqlite.py"
NAMES = ["a", "b", "c"]
ROUND = 12  # the commands between two kills, which are enough for a snapshot


class Shell:
    """One process of the example."""

    def __init__(self, stack: ExitStack, folder: Path, port: int, name: str) -> None:
        command = [sys.executable, str(EXAMPLE), name, f"--port={port}", "--snapshot-every=5"]
        self.process = subprocess.Popen(
            command, cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        stack.enter_context(self.process)
        stack.callback(self.kill)

    def read_line(self) -> str:
        assert self.process.stdout is not None
        return str(self.process.stdout.readline()).strip()

    def wait_until_ready(self) -> None:
        assert self.read_line().startswith("ready")

    def send(self, sql: str) -> None:
        print(sql, file=self.process.stdin, flush=True)

    def run(self, sql: str) -> str:
        self.send(sql)
        return self.read_line()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


def test_the_database_survives_kill_9_of_each_process_and_of_all(tmp_path: Path) -> None:
    port = find_ports(len(NAMES))
    with ExitStack() as stack:

        def start(names: list[str]) -> dict[str, Shell]:
            started = {name: Shell(stack, tmp_path, port, name) for name in names}
            for shell in started.values():
                shell.wait_until_ready()
            return started

        def check(count: int) -> None:
            expected = str([(number,) for number in range(count)])
            for shell in shells.values():
                assert shell.run("select number from numbers order by rowid") == expected

        shells = start(NAMES)
        assert shells["a"].run("create table numbers (number)") == "changed: 0"
        assert shells["b"].run("drop table absent") == "error: no such table: absent"
        count = 0
        for victim in NAMES:
            survivors = [shells[name] for name in NAMES if name != victim]
            for step in range(ROUND):
                writer = survivors[step % 2]
                writer.send(f"insert into numbers values ({count})")
                if step == 0:
                    shells[victim].kill()  # while that command is in flight
                assert writer.read_line() == "changed: 1"
                count += 1
            shells |= start([victim])
            check(count)

        # A killed holder of the snapshot lock delays trimming until its lease has expired.
        with libring.sync.open(client=True, join=f"127.0.0.1:{port}", timeout=60) as client:
            commands = client.topic("{sqlite}commands")
            while (info := commands.info()).length > info.last.seq:
                assert shells["a"].run(f"insert into numbers values ({count})") == "changed: 1"
                count += 1

        # The first commands are gone, so only a snapshot can restore the table.
        for shell in shells.values():
            shell.kill()
        shells = start(NAMES)
        check(count)
