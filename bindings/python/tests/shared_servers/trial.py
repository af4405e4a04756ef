"""Runs a server as one or several machines on loopback, and replaces their hosts under load."""

from __future__ import annotations

import itertools
import json
import os
import secrets
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Final, Literal, TypeAlias, assert_never

import psutil  # type: ignore[import-untyped]
from helpers import find_ports

import libring.sync
from shared_servers.checks import Event, History

Fault: TypeAlias = Literal["kill", "stop", "recycle", "reload"]


@dataclass(frozen=True)
class Plan:
    command: str
    """Starts a master that replaces its workers when they exit, and all of them at SIGHUP. Its
    words may contain `{python}`, `{port}`, `{workers}` and `{max_requests}`."""
    machines: int
    faults: Sequence[Fault]
    """They strike the hosts of the machines in turn."""
    workers: int = 3
    shards: int = 16
    forks: bool = False
    """Whether each host has a forked child, which outlives it."""
    start_gap: float = 0
    """The seconds between the starts of two machines."""
    is_traffic_even: bool = True
    """Otherwise only the first machine gets requests."""
    audit_delay: float = 0
    """The seconds before the last audit, in which a lease expires if it is no longer renewed."""


class Journal:
    """The events so far, and the state of the workers that follows from them."""

    def __init__(self, path: Path) -> None:
        path.touch()
        self.path = path
        self.events: list[Event] = []
        self.killed: set[int] = set()
        self._offset = 0

    def read(self) -> None:
        with self.path.open("rb") as file:
            file.seek(self._offset)
            text = file.read().rpartition(b"\n")[0]
        self._offset += len(text)
        for line in filter(None, text.split(b"\n")):
            with suppress(json.JSONDecodeError):  # a kill has cut it short
                self.events.append(json.loads(line))

    def values(self, kind: str, field: str) -> set[int]:
        return {event[field] for event in self.events if event["event"] == kind}

    def workers(self, machine: int | None = None) -> set[int]:
        """The workers that have started, and have not ended."""
        opened = [event for event in self.events if event["event"] == "opened"]
        pids = {event["pid"] for event in opened if machine in (None, event["machine"])}
        return pids - self.values("stopped", "pid") - self.killed

    def host(self, machine: int) -> Event | None:
        workers = self.workers(machine)
        hosts = (it for it in reversed(self.events) if it["event"] == "host")
        return next((event for event in hosts if event["pid"] in workers), None)


class Trial:
    def __init__(self, plan: Plan, folder: Path) -> None:
        self.plan = plan
        self.folder = folder
        self.journal = Journal(folder / "journal")
        self.masters: list[subprocess.Popen[bytes]] = []
        self._port = find_ports(2 * plan.machines)  # those of HTTP, and then those of the members
        self._secret = secrets.token_hex(16)
        self._round = 0
        self._steps = itertools.count(1)

    def run(self) -> History:
        with ExitStack() as servers:
            for machine in range(self.plan.machines):
                time.sleep(self.plan.start_gap if machine else 0)
                self.masters.append(servers.enter_context(self.start(machine)))
            self.settle()
            with self.load():
                for fault in self.plan.faults:
                    self.await_steps()
                    self.replace_host(self._round % self.plan.machines, fault)
                    self.settle()
                    self._round += 1
                self.await_steps()
            time.sleep(self.plan.audit_delay)
            return self.audit()

    def options(self, machine: int) -> libring.Options:
        data, count = str(self.folder / f"data-{machine}"), self.plan.machines
        options = libring.Options(data=data, shared=True, shards=self.plan.shards)
        if count > 1:
            join = [f"127.0.0.1:{self._port + count + other}" for other in range(count)]
            options.update({"name": f"m{machine}", "listen": join[machine], "join": join})
            options.update({"expect": count, "secret": self._secret})
        return options

    @contextmanager
    def start(self, machine: int) -> Iterator[subprocess.Popen[bytes]]:
        """Runs a server in a process group of its own, which is killed at the end of the block."""
        environment = {
            **os.environ,
            "TRIAL_OPTIONS": json.dumps(self.options(machine)),
            "TRIAL_MACHINE": str(machine),
            "TRIAL_JOURNAL": str(self.journal.path),
            "TRIAL_AUDIT": str(self.folder / "audit"),
            "TRIAL_FORKS": "1" if self.plan.forks else "",
        }
        values = {
            "python": sys.executable,
            "port": self._port + machine,
            "workers": self.plan.workers,
            "max_requests": MAX_REQUESTS,
        }
        command = [word.format(**values) for word in self.plan.command.split()]
        with (
            (self.folder / f"server-{machine}.log").open("wb") as log,
            subprocess.Popen(
                command, cwd=TESTS, env=environment, stdout=log, stderr=log, process_group=0
            ) as master,
        ):
            try:
                yield master
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(master.pid, signal.SIGKILL)

    @contextmanager
    def load(self) -> Iterator[None]:
        stopping = threading.Event()
        machines = self.plan.machines if self.plan.is_traffic_even else 1

        def send() -> None:
            while not stopping.wait(LOAD_PAUSE):
                step = next(self._steps)
                # A killed holder keeps its lock for a lease, so each round has a new one.
                self.request(step % machines, "POST", f"/step/{step}/turn-{self._round}")

        clients = [threading.Thread(target=send, daemon=True) for _ in range(CLIENTS)]
        for client in clients:
            client.start()
        try:
            yield
        finally:
            stopping.set()
        for client in clients:
            client.join()

    def request(self, machine: int, method: str, path: str) -> None:
        """The journal has the outcome. A worker that ends may drop a request before it begins."""
        connection = HTTPConnection("127.0.0.1", self._port + machine, timeout=TIMEOUT)
        with suppress(OSError, HTTPException), closing(connection):
            connection.request(method, path)
            connection.getresponse().read()

    def replace_host(self, machine: int, fault: Fault) -> None:
        journal = self.journal
        while (host := journal.host(machine)) is None:  # the load has recycled it
            self.settle()
        ending = journal.workers(machine) if fault == "reload" else {host["pid"]}
        with suppress(ProcessLookupError):  # likewise
            match fault:
                case "kill":
                    journal.killed.add(host["pid"])
                    os.kill(host["pid"], signal.SIGKILL)
                case "stop":
                    os.kill(host["pid"], signal.SIGTERM)
                case "reload":
                    self.masters[machine].send_signal(signal.SIGHUP)
                case "recycle":
                    self.until("the host is recycled", lambda: self.tire(machine, host["pid"]))
                case _:
                    assert_never(fault)
        self.until(f"the {fault} ends {ending}", lambda: not ending & journal.workers(machine))
        self.until("another process hosts", lambda: journal.host(machine))
        if self.plan.forks:
            child = psutil.Process(host["child"])
            assert child.status() != psutil.STATUS_ZOMBIE, "the child must outlive the takeover"
            child.kill()

    def tire(self, machine: int, pid: int) -> bool:
        """Sends requests, which any worker may get. Returns whether `pid` has ended."""
        if pid not in self.journal.workers(machine):
            return True
        for _ in range(10):
            self.request(machine, "GET", "/")
        return False

    def settle(self) -> None:
        def is_settled(machine: int) -> bool:
            is_complete = len(self.journal.workers(machine)) == self.plan.workers
            return is_complete and self.journal.host(machine) is not None

        machines = range(self.plan.machines)
        self.until("each machine has its workers", lambda: all(map(is_settled, machines)))

    def await_steps(self) -> None:
        self.journal.read()
        goal = len(self.journal.values("mirrored", "step")) + STEPS_PER_ROUND
        self.until("requests end", lambda: len(self.journal.values("mirrored", "step")) >= goal)

    def audit(self) -> History:
        """Audits the workers, and reads the cluster as a script beside them does."""
        journal = self.journal
        self.until(
            "all jobs run", lambda: journal.values("added", "step") <= journal.values("ran", "step")
        )
        (self.folder / "audit").touch()
        script = libring.Options(data=self.folder / "data-0", shared=True)
        if self.plan.machines > 1:
            script["secret"] = self._secret
        with libring.sync.open(**script) as node:
            count = node.partition("counters").get("count")
            turns = {key.decode(): int(value) for key, value, _ in node.partition("turns").scan()}
            jobs = [job.data for job in node.queue("steps").jobs()]
            keys = {int(item.key) for item in node.partition("steps").scan()}
        self.until("the audits end", lambda: journal.workers() <= journal.values("audited", "pid"))
        stored = int(count.value) if count else 0
        return History(journal.events, journal.killed, stored, turns, jobs, keys)

    def until(self, what: str, is_so: Callable[[], object]) -> None:
        deadline = time.monotonic() + TIMEOUT
        while True:
            self.journal.read()
            if is_so():
                return
            failures = [event for event in self.journal.events if event["event"] == "failed"]
            is_running = all(master.poll() is None for master in self.masters)
            assert is_running and time.monotonic() < deadline, (
                f"waited in vain until {what}; see {self.folder}; failures: {failures[:5]}"
            )
            time.sleep(0.02)


TESTS: Final = Path(__file__).parents[1]
CLIENTS: Final = 3
LOAD_PAUSE: Final = 0.05  # seconds between two requests of a client
STEPS_PER_ROUND: Final = 6
MAX_REQUESTS: Final = 150
TIMEOUT: Final = 90  # seconds, enough for a busy machine
