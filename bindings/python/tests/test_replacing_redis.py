"""The Python programs of the guide "Replacing Redis". `RING_LONG=1` kills more hosts."""

from __future__ import annotations

import os
import re
import signal
import socket
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Final, NamedTuple

import pytest
from helpers import CHECKOUT, run_python

GUIDE: Final = (CHECKOUT / "docs/guide/replacing-redis.md").read_text()
BLOCKS: Final = re.findall(r"^```python\n(.*?)^```", GUIDE, re.MULTILINE | re.DOTALL)
SETTINGS, URLS, CELERY, CHANNELS, FLASK = BLOCKS

# Records which worker has received which request.
HOOKS: Final = """
def pre_request(worker, request):
    with open(f"received-{worker.pid}", "a") as file:
        print(request.uri, file=file)
"""


class Response(NamedTuple):
    status: int | None
    """None if the connection broke."""
    text: str = ""
    cookie: str = ""


class Server(NamedTuple):
    folder: Path
    port: int

    def request(self, method: str, path: str, cookie: str = "") -> Response:
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT)) as connection:
            try:
                connection.request(method, path, headers={"Cookie": cookie})
                response = connection.getresponse()
                cookie = response.getheader("Set-Cookie", "").partition(";")[0]
                return Response(response.status, response.read().decode(), cookie)
            except (ConnectionError, HTTPException):
                return Response(None)

    def kill_host(self) -> int:
        found = re.search(r"^process .*?(\d+)$", (self.folder / "ring-data/HOST").read_text(), re.M)
        assert found and self.received(pid := int(found[1])), "the host must be a worker"
        os.kill(pid, signal.SIGKILL)
        return pid

    def received(self, pid: int) -> list[str]:
        return (self.folder / f"received-{pid}").read_text().splitlines()


@contextmanager
def serve(folder: Path) -> Iterator[Server]:
    for name, text in {"settings.py": SETTINGS, "urls.py": URLS, "gunicorn.conf.py": HOOKS}.items():
        (folder / name).write_text(text)
    environment = {**os.environ, "DJANGO_SETTINGS_MODULE": "settings", "SECRET_KEY": "trial"}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [sys.executable, "-m", "gunicorn", "--workers=4", "--no-control-socket"]
        command += [f"--bind=fd://{listener.fileno()}", f"--timeout={TIMEOUT}"]
        command.append("django.core.wsgi:get_wsgi_application()")
        with subprocess.Popen(
            command, cwd=folder, env=environment, pass_fds=[listener.fileno()], process_group=0
        ) as master:
            try:
                yield Server(folder, listener.getsockname()[1])
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(master.pid, signal.SIGKILL)


def test_the_django_project_survives_the_death_of_its_host(tmp_path: Path) -> None:
    with serve(tmp_path) as server:
        sessions: dict[str, str] = {}
        for round in range(10 if os.environ.get("RING_LONG") else 1):
            sessions |= load_and_kill(server, f"user-{round}")
            for user, cookie in sessions.items():
                assert server.request("GET", "/me", cookie)[:2] == (200, user)
        assert server.request("POST", "/logout", cookie).status == 200
        assert server.request("GET", "/me", cookie).status == 401


def load_and_kill(server: Server, user: str) -> dict[str, str]:
    """Exceeds one user's limit while others log in. Returns the cookies of all new sessions."""
    cookie = server.request("POST", f"/login/{user}").cookie
    is_loaded = threading.Event()

    def send(number: int) -> tuple[str, Response]:
        if number == REQUESTS // 3:
            is_loaded.set()
        if number % 8 == 0:
            return (path := f"/login/{user}-{number}"), server.request("POST", path)
        return (path := f"/report?{user}-{number}"), server.request("GET", path, cookie)

    with ThreadPoolExecutor(8) as pool:
        results = pool.map(send, range(REQUESTS))
        assert is_loaded.wait(TIMEOUT)
        killed = server.kill_host()
        responses = dict(results)

    broken = {path for path, response in responses.items() if response.status is None}
    assert len(broken) <= 1, "a worker of gunicorn has one request at a time"
    reports = Counter(it.status for path, it in responses.items() if path.startswith("/report"))
    lost = [path for path in broken & set(server.received(killed)) if path.startswith("/report")]
    print(f"{user}: {dict(reports)}; the killed worker had received {lost}")
    assert reports.keys() - {None} == {200, 429}
    assert 100 - len(lost) <= reports[200] <= 100

    logins = [it for path, it in responses.items() if path.startswith("/login") and it.status]
    assert {it.status for it in logins} == {200}
    return {user: cookie} | {it.text: it.cookie for it in logins}


def test_the_flask_application_limits_requests(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    ended = run_python(f"{FLASK}\nprint([app.test_client().get('/').status_code for _ in 'abc'])")
    assert (ended.stdout, ended.stderr) == ("[200, 200, 429]\n", "")


def test_the_celery_application_runs_a_task(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "tasks.py").write_text(CELERY)
    with subprocess.Popen([sys.executable, "-m", "celery", "-A", "tasks", "worker"]) as worker:
        ended = run_python("from tasks import add; print(add.delay(2, 3).get())")
        worker.terminate()
    assert (ended.stdout, ended.stderr, worker.returncode) == ("5\n", "", 0)


def test_the_channel_layer_shares_the_node_of_the_caches(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
    monkeypatch.setenv("SECRET_KEY", "trial")
    (tmp_path / "settings.py").write_text(SETTINGS + CHANNELS)
    ended = run_python(
        "from asgiref.sync import async_to_sync\n"
        "from channels.layers import get_channel_layer\n"
        "from django.core.cache import cache\n"
        "layer = get_channel_layer()\n"
        "async_to_sync(layer.send)('mails', {'type': 'send'})\n"
        "print(async_to_sync(layer.receive)('mails'), layer.node is cache.node)"
    )
    assert (ended.stdout, ended.stderr) == ("{'type': 'send'} True\n", "")


REQUESTS: Final = 160
TIMEOUT: Final = 90  # seconds, enough for a busy machine
