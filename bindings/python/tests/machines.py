"""Three machines in network namespaces, each with the Django project of the guides."""

from __future__ import annotations

import json
import operator
import os
import re
import secrets
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Final, TypeVar

import psutil  # type: ignore[import-untyped]
import pytest
from conftest import begin_stage
from helpers import CHECKOUT, find_built
from test_replacing_redis import CELERY, SETTINGS, URLS, Server

T = TypeVar("T")

GUIDE: Final = (CHECKOUT / "docs/guide/growing.md").read_text()
ALONE, FIRST = re.findall(r"^ *(RING_URL=.*)", GUIDE, re.MULTILINE)
[HOOKS] = re.findall(r"^```python\n(.*?)^```", GUIDE, re.MULTILINE | re.DOTALL)
# The name and the address of each further machine.
OTHERS: Final = dict(re.findall(r"^ *\| \w+ \| `(\w+)` \| `([\d.:]+)` \|$", GUIDE, re.MULTILINE))
DIRECTORY: Final = "/var/lib/shop/ring"
SECRET: Final = secrets.token_hex(32)

# The guide's project sends no task by itself.
TASK_VIEWS: Final = """
from tasks import add

def result(request, id):
    found = add.AsyncResult(id)
    return HttpResponse(found.result) if found.successful() else HttpResponse(status=202)

urlpatterns += [
    path("add/<int:n>", lambda request, n: HttpResponse(add.delay(n, 1).id)),
    path("result/<id>", result),
]
"""


class Machine:
    """Runs gunicorn and a Celery worker. Only the socket for HTTP leads out of its namespace."""

    def __init__(self, name: str, folder: Path, holder: str, cleanup: ExitStack) -> None:
        self.name, self.directory = name, folder / "ring"
        self._folder, self._cleanup = folder, cleanup
        self._enter = ["nsenter", f"--target={holder}", "--user", "--net", "--uts"]
        self._enter.append("--preserve-credentials")
        self._listener = cleanup.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.web = Server(folder, self._listener.getsockname()[1])
        folder.mkdir()
        files = {"settings.py": SETTINGS, "urls.py": URLS + TASK_VIEWS, "tasks.py": CELERY}
        for file, text in {**files, "gunicorn.conf.py": HOOKS}.items():
            (folder / file).write_text(text)

    def configure(self, line: str) -> None:
        """Writes `ring.env`. A busy machine may take longer than the default `timeout`."""
        line = line.replace(DIRECTORY, str(self.directory)).replace("SECRET", SECRET)
        line += f"{'&' if '?' in line else '?'}timeout={TIMEOUT}"
        (self._folder / "ring.env").write_text(f"{line}\n")

    def start_web(self) -> None:
        fd = self._listener.fileno()
        self._gunicorn = self._start(
            f"gunicorn --workers=2 --no-control-socket --bind=fd://{fd} --timeout={2 * TIMEOUT}"
            f" --graceful-timeout={2 * TIMEOUT} django.core.wsgi:get_wsgi_application()",
            {"DJANGO_SETTINGS_MODULE": "settings", "SECRET_KEY": "trial"},
        )

    def reload_web(self) -> None:
        """Returns when the old workers have ended."""
        old = psutil.Process(self._gunicorn.pid).children()
        assert old
        self._gunicorn.send_signal(signal.SIGHUP)
        until(lambda: not any(worker.is_running() for worker in old))

    def stop_web(self) -> None:
        stop(self._gunicorn)

    def start_worker(self) -> None:
        """Returns when the worker consumes, with the present `ring.env` as its environment."""
        name, _, url = (self._folder / "ring.env").read_text().strip().partition("=")
        before = self.log().count(" ready.")
        command = "celery -A tasks worker --concurrency=1 --loglevel=info"
        self._celery = self._start(command, {name: url})
        until(lambda: self.log().count(" ready.") > before)

    def stop_worker(self) -> None:
        stop(self._celery)

    @property
    def worker_pid(self) -> int:
        return self._celery.pid

    def ring(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Runs the command without a secret."""
        command = [*self._enter, str(find_built("ring")), "--data", str(self.directory), *words]
        return subprocess.run(command, env=environment(), capture_output=True, text=True)

    def wait_for_status(self, members: int, *notes: str) -> dict[str, Any]:
        """Waits for exactly these notes, which the guide must quote.

        The cluster must be healthy, except that two members are too few for three replicas.
        """
        state, problems = ("at risk", ["fewer replicas"]) if members == 2 else ("healthy", [])
        assert all(f"`{note}`" in GUIDE for note in notes)
        deadline = time.monotonic() + TIMEOUT
        while True:
            ended = self.ring("status", "--json")
            status: dict[str, Any] = json.loads(ended.stdout or "{}")
            if (
                status.get("state") == state
                and len(status["members"]) == members
                and matches(status["problems"], problems)
                and matches(status.get("notes", []), notes)
            ):
                print(f"{self.name}: {state}, {members} members, {status.get('notes', [])}")
                begin_stage(f"the stage after {members} members and {notes} on {self.name}")
                return status
            assert time.monotonic() < deadline, (members, notes, self.ring("status"))
            time.sleep(INTERVAL)

    def log(self) -> str:
        with open(self._folder / "log", "a+") as file:
            file.seek(0)
            return file.read()

    def _start(self, command: str, variables: dict[str, str]) -> subprocess.Popen[bytes]:
        with open(self._folder / "log", "a") as log:
            process = subprocess.Popen(
                [*self._enter, sys.executable, "-m", *command.split()],
                cwd=self._folder,
                env=environment() | variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=[self._listener.fileno()],
                start_new_session=True,
            )
        self._cleanup.callback(kill, process)
        return process


@contextmanager
def three_machines(folder: Path) -> Iterator[list[Machine]]:
    """Skips the test where network namespaces are unavailable."""
    with ExitStack() as cleanup:
        script, pipe = CHECKOUT / "tests/network/machines", subprocess.PIPE
        network = subprocess.Popen([script], stdin=pipe, stdout=pipe, stderr=pipe, text=True)
        cleanup.enter_context(network)
        assert network.stdout is not None
        if not (holders := network.stdout.readline().split()):
            skip(f"Django on three machines: no network namespaces: {network.communicate()[1]}")
        names = zip(["one", *OTHERS], holders, strict=True)
        yield [Machine(name, folder / name, holder, cleanup) for name, holder in names]


def line_of(name: str) -> str:
    """The `ring.env` of one of three machines."""
    if name not in OTHERS:
        return str(FIRST)
    return re.sub("name=one&listen=[^&]*", f"name={name}&listen={OTHERS[name]}", FIRST)


def matches(texts: Sequence[str], parts: Sequence[str]) -> bool:
    return len(texts) == len(parts) and all(map(operator.contains, texts, parts))


def until(find: Callable[[], T]) -> T:
    deadline = time.monotonic() + TIMEOUT
    while not (found := find()):
        assert time.monotonic() < deadline
        time.sleep(INTERVAL)
    return found


def environment() -> dict[str, str]:
    return {name: it for name, it in os.environ.items() if not name.startswith("RING_")}


def stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    assert process.wait(TIMEOUT) == 0


def kill(process: subprocess.Popen[bytes]) -> None:
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def skip(reason: str) -> None:
    """Records the reason for `.ci/run`."""
    with open(os.environ.get("RING_SKIPS", os.devnull), "a") as file:
        print(reason := " ".join(reason.split()), file=file)
    (pytest.fail if os.environ.get("RING_NO_SKIPS") else pytest.skip)(reason)


TIMEOUT: Final = 180  # seconds, enough for a busy machine
INTERVAL: Final = 0.2  # seconds between two polls
