"""A member with a port starts with its server, and in no other program. No test sends a request.

`long_wsgi_servers.py` adds gevent and uWSGI, and `under_django_6.py` Django's tasks.
"""

from __future__ import annotations

import os
import re
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import pytest
from helpers import find_ports

DJANGO: Final = """
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application

settings.configure(SECRET_KEY="trial", {})
application, asgi = get_wsgi_application(), get_asgi_application()
"""
APP: Final = 'INSTALLED_APPS=["libring.django"], '
CACHES: Final = (
    'CACHES={"default": {"BACKEND": "libring.django.cache.RingCache", "LOCATION": URL}}, '
)
SESSIONS: Final = (
    'SESSION_ENGINE="libring.django.sessions", '
    'MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"], '
)
LAYERS: Final = (
    'CHANNEL_LAYERS={"default": '
    '{"BACKEND": "libring.channels.RingChannelLayer", "CONFIG": {"hosts": [URL]}}}'
)
FLASK: Final = "import flask\napplication = flask.Flask(__name__)\n"
CELERY: Final = "import celery, libring.celery\napp = celery.Celery()\n"
APPLICATIONS: Final = {
    "cache": DJANGO.format(APP + CACHES),
    "sessions": DJANGO.format(SESSIONS + CACHES),
    "channels": DJANGO.format(APP + LAYERS),
    "setting": DJANGO.format(APP + "RATELIMIT_STORAGE_URI=URL"),
    "limits": FLASK + "import libring.limits, limits\nlimits.storage.storage_from_string(URL)",
    "broker": FLASK + CELERY + "app.conf.broker_url = URL",
    "results": FLASK + CELERY + "app.conf.update(broker_url='memory://', result_backend=URL)",
    "process-node": (
        f"{FLASK}import libring.sync\n"
        "ring = libring.sync.ProcessNode(data='ring', shared=True, listen=URL.partition('=')[2])"
    ),
}
CALL_AT_IMPORT: Final = "from django.core.cache import cache\ncache.get('flags')\n"

GUNICORN: Final = "{python} -m gunicorn --no-control-socket --timeout=90 --bind=fd://{fd} app"
UVICORN: Final = "{python} -m uvicorn --fd={fd} --lifespan=off app:asgi"


class Project:
    """A module `app`, whose `URL` names a member with a port."""

    def __init__(self, folder: Path, program: str, option: str = "listen") -> None:
        self.folder, self._program, self._option = folder, program, option
        self.move_port()

    def move_port(self) -> None:
        self.port = find_ports(1)
        url = f"libring://{self.folder}/ring?{self._option}=127.0.0.1:{self.port}"
        (self.folder / "app.py").write_text(f"URL = {url!r}\n{self._program}")

    @contextmanager
    def run(self, command: str) -> Iterator[subprocess.Popen[bytes]]:
        python = Path(sys.executable)
        with socket.create_server(("127.0.0.1", 0)) as web, open(self.folder / "log", "w") as log:
            fd = web.fileno()
            names = {"python": python, "bin": python.parent, "prefix": sys.prefix, "fd": fd}
            with subprocess.Popen(
                [word.format(**names) for word in command.split()],
                cwd=self.folder,
                env={**os.environ, "PYTHONDONTWRITEBYTECODE": "1"},
                stdout=log,
                stderr=log,
                pass_fds=[fd],
                process_group=0,
            ) as process:
                try:
                    yield process
                finally:
                    with suppress(ProcessLookupError):
                        os.killpg(process.pid, signal.SIGKILL)
                    print(self.log())

    def log(self) -> str:
        return (self.folder / "log").read_text()

    def wait_for_host(self, other_than: int = 0) -> int:
        """Returns the process that has the member's port open."""
        until(lambda: self._is_port_open() and self._host() not in (0, other_than))
        return self._host()

    def _is_port_open(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def _host(self) -> int:
        with suppress(FileNotFoundError):
            text = (self.folder / "ring/HOST").read_text()
            if found := re.search(r"^process .*?(\d+)$", text, re.M):
                return int(found[1])
        return 0


def until(is_met: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not is_met():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def check_workers_host(project: Project, command: str) -> None:
    """The member runs in a worker, also after that worker's death, and stops with the server.

    The server must have one worker, because another one that is still booting would miss SIGTERM.
    """
    with project.run(command) as master:
        os.kill(first := project.wait_for_host(other_than=master.pid), signal.SIGKILL)
        assert project.wait_for_host(other_than=first) != master.pid
        master.terminate()
        assert master.wait(TIMEOUT) == 0
    assert "Traceback" not in project.log()


@pytest.mark.parametrize("name", APPLICATIONS)
def test_each_adapter_starts_its_member(name: str, tmp_path: Path) -> None:
    project = Project(tmp_path, APPLICATIONS[name])
    with project.run(GUNICORN) as master:
        assert project.wait_for_host() != master.pid


def test_a_port_for_metrics_opens_too(tmp_path: Path) -> None:
    project = Project(tmp_path, APPLICATIONS["cache"], option="metrics")
    with project.run(GUNICORN):
        project.wait_for_host()


@pytest.mark.parametrize("at_import", ["", CALL_AT_IMPORT], ids=["idle", "call"])
def test_a_master_leaves_the_member_to_its_workers(at_import: str, tmp_path: Path) -> None:
    check_workers_host(
        Project(tmp_path, APPLICATIONS["cache"] + at_import), f"{GUNICORN} --preload"
    )


@pytest.mark.parametrize("workers", [1, 2])
def test_uvicorn_starts_the_member(workers: int, tmp_path: Path) -> None:
    project = Project(tmp_path, APPLICATIONS["cache"])
    with project.run(f"{UVICORN} --workers={workers}") as supervisor:
        assert (project.wait_for_host() == supervisor.pid) == (workers == 1)


def test_a_program_that_runs_its_own_server_starts_the_member(tmp_path: Path) -> None:
    serve = "\nimport sys, uvicorn\nuvicorn.run(application, fd=int(sys.argv[1]), interface='wsgi')"
    project = Project(tmp_path, APPLICATIONS["limits"] + serve)
    with project.run("{python} app.py {fd}") as program:
        assert project.wait_for_host() == program.pid


def test_a_celery_worker_with_another_broker_starts_the_member(tmp_path: Path) -> None:
    project = Project(tmp_path, APPLICATIONS["results"])
    with project.run("{python} -m celery -A app worker --concurrency=1") as worker:
        assert project.wait_for_host() == worker.pid


def test_a_reload_gives_the_member_the_new_options(tmp_path: Path) -> None:
    project = Project(tmp_path, APPLICATIONS["cache"])
    with project.run(GUNICORN) as master:
        first = project.wait_for_host()
        project.move_port()
        master.send_signal(signal.SIGHUP)
        assert project.wait_for_host(other_than=first) != master.pid


def test_a_failed_start_is_logged_and_repeated(tmp_path: Path) -> None:
    project = Project(tmp_path, APPLICATIONS["cache"])
    with socket.create_server(("127.0.0.1", project.port)) as rival, project.run(GUNICORN):
        until(lambda: re.search(f"did not open; next attempt .*{project.port}", project.log()))
        rival.close()
        project.wait_for_host()
    assert project.log().count("Booting worker") == 1


def test_a_malformed_url_is_logged(tmp_path: Path) -> None:
    project = Project(tmp_path, APPLICATIONS["cache"], option="lisen")
    with project.run(GUNICORN):
        until(lambda: re.search("correct its settings: .*lisen", project.log()))


def test_the_url_of_another_service_is_no_mistake(tmp_path: Path) -> None:
    other = "\napp.conf.broker_url = 'redis://:password@127.0.0.1:1/0'"  # it is read first
    project = Project(tmp_path, APPLICATIONS["results"] + other)
    with project.run(GUNICORN):
        project.wait_for_host()
    assert "correct its settings" not in project.log()


def test_a_server_stops_while_its_member_waits_for_peers(tmp_path: Path) -> None:
    program = "URL += '&expect=3&join=' + URL.partition('=')[2]\n" + APPLICATIONS["cache"]
    project = Project(tmp_path, program)
    with project.run(f"{GUNICORN} --graceful-timeout={2 * TIMEOUT}") as master:
        project.wait_for_host()
        master.terminate()
        assert master.wait(TIMEOUT) == 0
    assert not re.search("Traceback|did not open", project.log())


@pytest.mark.parametrize(
    ("name", "command"),
    [
        ("sessions", "app.py check"),
        ("sessions", "app.py test"),
        ("limits", "-m flask routes"),
        ("broker", "-m celery -A app report"),
        ("process-node", "app.py"),
        ("cache", "-m gunicorn --check-config app"),
    ],
)
def test_another_program_opens_nothing(name: str, command: str, tmp_path: Path) -> None:
    manage = (
        "\nimport sys, uvicorn\n"  # an import alone starts no server
        "if __name__ == '__main__' and sys.argv[1:]:\n"
        "    from django.core.management import execute_from_command_line\n"
        "    execute_from_command_line()"
    )
    project = Project(tmp_path, APPLICATIONS[name] + manage)
    with project.run(f"{{python}} {command}") as program:
        assert program.wait(TIMEOUT) == 0
    assert not (tmp_path / "ring").exists()


TIMEOUT: Final = 90  # seconds, enough for a busy machine
