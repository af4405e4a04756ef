"""The Django project follows the guide "Growing to three machines", under constant requests.

`.ci/languages servers` runs this test. Each machine's output is in the file `log` of its folder.
"""

from __future__ import annotations

import itertools
import random
import shutil
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from machines import ALONE, Machine, line_of, three_machines, until
from test_replacing_redis import Response


def test_the_project_grows_to_three_machines_and_shrinks(tmp_path: Path) -> None:
    with three_machines(tmp_path) as machines:
        one, visitors = machines[0], Visitors()
        one.configure(ALONE)
        one.start_web()
        one.start_worker()
        one.wait_for_status(1)
        visitors.add(one)

        with visitors.visit():
            grow(machines, visitors)
            for machine in machines:  # a deployment
                boot = boot_of(machine)
                machine.reload_web()
                restart_worker(machine)
                assert boot_of(machine) > boot
                visitors.wait_for_visits()
        visitors.check_all()

        deploy_quietly(machines)

        with visitors.visit():
            shrink(machines, visitors)
        visitors.check_all()

        one.stop_worker()
        one.stop_web()
        one.start_web()
        visitors.check_all()
        one.wait_for_status(1)
        one.stop_web()
        assert [it.name for it in machines if "Traceback" in it.log()] == []


def grow(machines: list[Machine], visitors: Visitors) -> None:
    one, two, three = machines
    one.configure(line_of("one"))
    one.reload_web()
    visitors.wait_for_visits()
    [note] = one.wait_for_status(1, "lack the secret")["notes"]
    assert f"web1:{one.worker_pid}" in note
    restart_worker(one)
    one.wait_for_status(1, "ready for other machines to join")
    visitors.wait_for_visits()

    for machine, members, notes in ((two, 2, ["add a third"]), (three, 3, [])):
        machine.configure(line_of(machine.name))
        machine.start_web()
        one.wait_for_status(members, *notes)  # without a worker or a request
        machine.start_worker()
        visitors.wait_for_visits()
    for machine in (two, three):
        assert machine.ring("status").stdout.startswith("healthy: 3 members")
        visitors.add(machine)
    visitors.wait_for_visits()


def deploy_quietly(machines: list[Machine]) -> None:
    """No machine has a request or a Celery worker that would start its member."""
    for machine in machines:
        machine.stop_worker()
        machine.wait_for_status(3)
    for machine, other in zip(machines, [*machines[1:], machines[0]], strict=True):
        boot = boot_of(machine)
        machine.stop_web()
        assert not other.ring("status").stdout.startswith("healthy")
        machine.start_web()
        other.wait_for_status(3)
        assert (restarted := boot_of(machine)) > boot
        machine.reload_web()
        assert boot_of(machine) > restarted
    for machine in machines:
        machine.start_worker()


def shrink(machines: list[Machine], visitors: Visitors) -> None:
    one, two, three = machines
    for machine, members, note in (
        (three, 2, "add a third"),
        (two, 1, "stop them before you remove"),
    ):
        visitors.remove(machine)
        left = one.ring("leave", machine.name)
        assert left.returncode == 0 and left.stdout.endswith(f"{machine.name} has left\n"), left
        one.wait_for_status(members, note)
        visitors.wait_for_visits()
        machine.stop_web()
        machine.stop_worker()
        shutil.rmtree(machine.directory)
        visitors.wait_for_visits()
    one.wait_for_status(1, "can be removed")

    one.configure(ALONE)
    one.reload_web()
    visitors.wait_for_visits()
    one.wait_for_status(1, "lack the secret")
    restart_worker(one)
    [member] = one.wait_for_status(1)["members"]
    assert "10.0.0.1" not in member["address"]
    visitors.wait_for_visits()


def restart_worker(machine: Machine) -> None:
    machine.stop_worker()
    machine.start_worker()


def boot_of(machine: Machine) -> int:
    """Waits for three healthy members. Returns how often that of this machine has started."""
    members = machine.wait_for_status(3)["members"]
    return next(int(it["boot"]) for it in members if it["name"] == machine.name)


class Visitors:
    """Users behind a load balancer that repeats no request."""

    def __init__(self) -> None:
        self._machines: list[Machine] = []
        self._numbers = itertools.count()
        self._sessions: list[tuple[str, str]] = []
        self._tasks: list[tuple[int, str]] = []
        self._visited: list[Machine] = []
        self._failures: list[str] = []
        self._longest = 0.0

    def add(self, machine: Machine) -> None:
        self._machines = [*self._machines, machine]

    def remove(self, machine: Machine) -> None:
        self._machines = [it for it in self._machines if it is not machine]
        self.wait_for_visits()

    @contextmanager
    def visit(self) -> Iterator[None]:
        has_ended = threading.Event()

        def run() -> None:
            while not has_ended.is_set():
                self._visit(random.choice(self._machines))

        with ThreadPoolExecutor(USERS) as pool:
            users = [pool.submit(run) for _ in range(USERS)]
            try:
                self.wait_for_visits()
                yield
            finally:
                has_ended.set()
                for user in users:
                    user.result()

    def wait_for_visits(self) -> None:
        """Waits until each machine has served further users."""
        start = len(self._visited)
        until(lambda: all(self._visited[start:].count(it) > USERS for it in self._machines))
        assert self._failures == []

    def check_all(self) -> None:
        """Every session so far is valid, and every task has its result."""
        for user, cookie in self._sessions:
            self._request(random.choice(self._machines), "GET", "/me", cookie, user)
        for number, id in self._tasks:
            assert self._wait_for_result(id) == str(number + 1)
        assert self._failures == []
        print(f"{len(self._tasks)} sessions and tasks; longest request: {self._longest:.1f} s")

    def _visit(self, machine: Machine) -> None:
        user = f"user-{(number := next(self._numbers))}"
        cookie = self._request(machine, "POST", f"/login/{user}", "", user).cookie
        self._sessions.append((user, cookie))
        self._request(machine, "GET", "/report", cookie)
        self._tasks.append((number, self._request(machine, "POST", f"/add/{number}").text))
        user, cookie = random.choice(self._sessions)
        self._request(machine, "GET", "/me", cookie, user)
        self._visited.append(machine)

    def _request(
        self, machine: Machine, method: str, path: str, cookie: str = "", text: str | None = None
    ) -> Response:
        start = time.monotonic()
        response = machine.web.request(method, path, cookie)
        self._longest = max(self._longest, time.monotonic() - start)
        if response.status != 200 or text not in (None, response.text):
            self._failures.append(f"{machine.name}: {path}: {response[:2]}")
        return response

    def _wait_for_result(self, id: str) -> str:
        def find() -> str:
            response = random.choice(self._machines).web.request("GET", f"/result/{id}")
            assert response.status in (200, 202)
            return response.text

        return until(find)


USERS: Final = 2
