"""The Django project of the guide under WSGI servers. `.ci/languages servers` runs these tests."""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import psutil  # type: ignore[import-untyped]
import pytest
from test_replacing_redis import SETTINGS, TIMEOUT, URLS, Server
from test_startup import APPLICATIONS, CALL_AT_IMPORT, Project, check_workers_host

# The module calls the cache at its import. Each worker records that it has served a request.
APPLICATION: Final = """
import os
from contextlib import closing
from django.core.cache import cache
from django.core.wsgi import get_wsgi_application
from django.db import connections

django = get_wsgi_application()
cache.get_or_set("flags", {})

def application(environ, start_response):
    cache.get("flags")
    with closing(connections.create_connection("default")) as database:
        database.cursor().execute("select 1")  # fails if an event loop is running
    open(f"served-{os.getpid()}", "w").close()
    return django(environ, start_response)
"""
DATABASE: Final = 'DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}}'
PATCH: Final = "import gevent.monkey; gevent.monkey.patch_all()"

GUNICORN: Final = (
    "{python} -m gunicorn --workers=2 --no-control-socket --timeout=90 --graceful-timeout=90"
    " --bind=fd://{fd} app:application"
)
UWSGI: Final = (
    "{bin}/uwsgi --master --processes=2 --die-on-term --need-app --disable-logging"
    " --virtualenv={prefix} --stats=./stats.sock"
    " --reload-mercy=90 --worker-reload-mercy=90 --http-socket=fd://{fd} --module=app"
)
SERVERS: Final = {
    "sync": GUNICORN,
    "sync-preload": f"{GUNICORN} --preload",
    "threads": f"{GUNICORN} --threads=4",
    "threads-preload": f"{GUNICORN} --threads=4 --preload",
    "gevent": f"{GUNICORN} --worker-class=gevent",
    "gevent-preload": f"{GUNICORN} --worker-class=gevent --preload",
    "gevent-preload-patched": f"{GUNICORN} --worker-class=gevent --preload --config=patch.py",
    "uwsgi": f"{UWSGI} --lazy-apps",
    "uwsgi-preload": UWSGI,
    "uwsgi-threads-preload": f"{UWSGI} --threads=4",
    "uwsgi-gevent": f"{UWSGI} --gevent=16 --gevent-early-monkey-patch --lazy-apps",
    "uwsgi-gevent-preload": f"{UWSGI} --gevent=16 --gevent-early-monkey-patch",
}


@pytest.mark.parametrize("name", SERVERS)
def test_the_project_survives_a_reload_and_a_kill_and_stops(name: str, tmp_path: Path) -> None:
    with serve(SERVERS[name], tmp_path) as (server, master):
        cookie = server.request("POST", "/login/ada").cookie

        def check_new_workers(old: set[int]) -> set[int]:
            """Sends requests until two new workers have served some. Only old ones may break."""
            with ThreadPoolExecutor(4) as pool:
                for _ in attempts(lambda: len(workers(tmp_path) - old) < 2):
                    responses = pool.map(lambda _: server.request("GET", "/me", cookie), range(8))
                    assert {it[:2] for it in responses} <= {(200, "ada"), (None, "")}
            assert server.request("GET", "/report", cookie).status == 200
            return workers(tmp_path)

        first = check_new_workers(set())
        master.send_signal(signal.SIGHUP)
        for _ in attempts(lambda: workers(tmp_path) & first):
            time.sleep(0.05)
        second = check_new_workers(first)

        # A master leaves the member to its workers.
        for _ in attempts(lambda: find_host(tmp_path) not in second):
            time.sleep(0.05)
        os.kill(host := find_host(tmp_path), signal.SIGKILL)
        check_new_workers({host})
        stop(master, tmp_path)


@pytest.mark.parametrize(
    ("name", "has_call"),
    [(name, False) for name in SERVERS] + [(name, True) for name in SERVERS if "preload" in name],
)
def test_the_workers_start_the_member_without_a_request(
    name: str, has_call: bool, tmp_path: Path
) -> None:
    at_import = CALL_AT_IMPORT if has_call else ""
    (tmp_path / "patch.py").write_text(PATCH)
    command = re.sub("(workers|processes)=2", r"\1=1", SERVERS[name])
    check_workers_host(Project(tmp_path, APPLICATIONS["cache"] + at_import), command)


@pytest.mark.parametrize(
    "hook",
    ["import uwsgidecorators; uwsgidecorators.postfork(hook)", "uwsgi.post_fork_hook = hook"],
    ids=["decorator", "assignment"],
)
@pytest.mark.parametrize("is_first", [True, False])
def test_the_application_keeps_its_hook_of_uwsgi(hook: str, is_first: bool, tmp_path: Path) -> None:
    own = f"import uwsgi\nhook = lambda: open('forked', 'w').close()\n{hook}\n"
    cache = APPLICATIONS["cache"]
    project = Project(tmp_path, own + cache if is_first else cache + own)
    with project.run(UWSGI) as master:
        assert project.wait_for_host() != master.pid
        for _ in attempts(lambda: not (tmp_path / "forked").exists()):
            time.sleep(0.05)


@contextmanager
def serve(command: str, folder: Path) -> Iterator[tuple[Server, subprocess.Popen[bytes]]]:
    files = {"settings.py": SETTINGS + DATABASE, "urls.py": URLS, "app.py": APPLICATION}
    files["patch.py"] = PATCH
    for name, text in files.items():
        (folder / name).write_text(text)
    environment = {**os.environ, "DJANGO_SETTINGS_MODULE": "settings", "SECRET_KEY": "trial"}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        fd, python = listener.fileno(), Path(sys.executable)
        names = {"python": python, "bin": python.parent, "prefix": sys.prefix, "fd": fd}
        words = [word.format(**names) for word in command.split()]
        with subprocess.Popen(
            words, cwd=folder, env=environment, pass_fds=[fd], process_group=0
        ) as master:
            try:
                yield Server(folder, listener.getsockname()[1]), master
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(master.pid, signal.SIGKILL)


def stop(master: subprocess.Popen[bytes], folder: Path) -> None:
    # A worker of uWSGI is still busy just after its response, and would run no exit handlers.
    for _ in attempts(lambda: "--stats" in str(master.args) and has_busy_worker(folder)):
        time.sleep(0.05)
    master.terminate()
    assert master.wait(STOP_TIMEOUT) == 0
    assert not workers(folder)
    if "--gevent=16" not in str(master.args):  # uWSGI runs no exit handlers in that mode
        assert "state stopped" in read_host(folder)


def has_busy_worker(folder: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(folder / "stats.sock"))
        with connection.makefile("rb") as stats:
            return any(worker["status"] == "busy" for worker in json.load(stats)["workers"])


def workers(folder: Path) -> set[int]:
    """The running processes that have served a request."""
    served = {int(file.name.removeprefix("served-")) for file in folder.glob("served-*")}
    return set(filter(is_running, served))


def is_running(pid: int) -> bool:
    """A worker that was killed with its master stays a zombie until init reaps it."""
    try:
        return bool(psutil.Process(pid).status() != psutil.STATUS_ZOMBIE)
    except psutil.NoSuchProcess:
        return False


def find_host(folder: Path) -> int:
    return int(re.findall(r"^process .*?(\d+)$", read_host(folder), re.M)[0])


def read_host(folder: Path) -> str:
    return (folder / "ring-data/HOST").read_text()


def attempts(is_needed: Callable[[], object]) -> Iterator[None]:
    deadline = time.monotonic() + TIMEOUT
    while is_needed():
        assert time.monotonic() < deadline
        yield


# Seconds. The servers would kill a worker that hangs only after 90 s.
STOP_TIMEOUT: Final = 20
