"""The Python programs of the manual run as printed. test_guides.py runs those of most guides."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

import pytest
from helpers import CHECKOUT, find_built, find_ports, one, run_python

import libring
import libring.sync
from libring import Request

MANUAL = (CHECKOUT / "docs/reference/python.md").read_text()


def blocks(heading: str) -> list[str]:
    """Returns the programs under a heading."""
    [section] = re.findall(rf"^#+ {heading}\n(.*?)(?=^#+ |\Z)", MANUAL, re.MULTILINE | re.DOTALL)
    found: list[str] = re.findall(r"```python\n(.*?)```", section, re.DOTALL)
    assert found
    return found


def programs_of(page: str) -> list[str]:
    return re.findall(r"^```python\n(.*?)^```", page, re.MULTILINE | re.DOTALL)


def programs_of_guide(page: str, *names: str) -> dict[str, str]:
    """Names the blocks of a guide. A further block is an error, until a test runs it."""
    programs = programs_of((CHECKOUT / "docs/guide" / page).read_text())
    return dict(zip(names, programs, strict=True))


# django_shop/under_pytest_django.py runs "django", and django_tasks/ runs "settings".
TESTING = programs_of_guide("testing.md", "first", "crash", "fastapi", "django", "unit")
WEB_SERVERS = programs_of_guide("web-servers.md", "asgi", "wsgi", "hooks", "worker", "settings")


def test_the_quick_start_of_a_member() -> None:
    ended = run_python(blocks("Quick start")[0])
    assert (ended.stdout, ended.stderr) == ("ada: countess, revision 1\nhello, Ada\n", "")


def test_the_process_node_of_the_manual(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    ended = run_python(blocks("One node for each process")[0])
    assert (ended.stdout, ended.stderr) == ("1 True\n", "")


def test_the_example_of_the_readme() -> None:
    [program] = programs_of((CHECKOUT / "bindings/python/README.md").read_text())
    ended = run_python(program)
    assert (ended.stdout, ended.stderr) == ("send the report\n", "")


def test_the_program_with_a_transport() -> None:
    ended = run_python(blocks("Transports")[0])
    assert (ended.stdout, ended.stderr) == ("countess\n", "")


@pytest.mark.parametrize("name", ["first", "crash"])
def test_a_simulation_of_the_testing_guide(name: str) -> None:
    ended = run_python(TESTING[name])
    assert ended.returncode == 0, ended.stderr


def test_the_unit_test_of_the_testing_guide(tmp_path: Path) -> None:
    (tmp_path / "test_visits.py").write_text(TESTING["unit"])
    command = [sys.executable, "-m", "pytest", "--quiet"]
    report = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stdout
    assert "\n1 passed in " in report, report


def test_the_failing_seed_of_the_testing_guide(tmp_path: Path) -> None:
    (tmp_path / "test_shop.py").write_text(TESTING["fastapi"])
    command = [sys.executable, "-m", "pytest", "--quiet", "--tb=auto", "-rN"]
    report = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stdout
    assert "AssertionError: a card was charged twice\n" in report
    assert re.search(r"replay: RING_SEED=.* test_shop.py::test_each_order_is_charged_once", report)
    assert "not deterministic" not in report
    assert "def simulate(" not in report


@pytest.mark.parametrize(
    ("name", "output"),
    [
        ("kv", "ada: programmer\nalan: logician\nthe session has expired\n"),
        ("lock", "visits: 3\n"),
        ("parts", "ada pays 5050 cents\ncharges: 1\n"),
        ("pipeline", "HELLO WORLD HELLO AGAIN\n"),
        (
            "webhooks",
            "acme 1: completed, last error: ConnectionError: status 500\n"
            "acme 2: completed, last error: none\n"
            "globex 1: dead, last error: libring.PermanentError: status 410\n",
        ),
    ],
)
def test_the_examples(name: str, output: str) -> None:
    ended = run_python((CHECKOUT / f"bindings/python/examples/{name}.py").read_text())
    assert (ended.stdout, ended.stderr) == (output, "")


@pytest.fixture
def port(tmp_path: Path) -> Iterator[int]:
    """The first port of a cluster that `ring dev` runs."""
    port = find_ports(3)
    command = [str(find_built("ring")), "dev", "--memory", "--shards", "8", "--port", str(port)]
    environment = {**os.environ, "XDG_STATE_HOME": str(tmp_path)}
    with subprocess.Popen(
        command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True
    ) as cluster:
        assert cluster.stdout is not None
        lines = []
        for line in cluster.stdout:
            lines.append(line)
            if line.startswith("ready."):
                break
        else:
            pytest.fail("".join(lines))
        yield port
        cluster.terminate()
        cluster.stdout.read()


def test_the_quick_start_of_a_client(port: int) -> None:
    program = blocks("Without an event loop")[0]
    assert "4701" in program
    ended = run_python(program.replace("4701", str(port)))
    assert (ended.stdout, ended.stderr) == ("apple is red\npear is green\n", "")


def test_the_wsgi_application_works_on_both_sides_of_a_fork(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = WEB_SERVERS["wsgi"]
    monkeypatch.chdir(tmp_path)
    server = """
        import os

        ring.partition("pages").put("/", "hello")
        if os.fork():
            os.wait()
        print(*application({"PATH_INFO": "/"}, lambda status, _: print(status)))
    """
    ended = run_python(program + textwrap.dedent(server), warnings="ignore::DeprecationWarning")
    assert (ended.stdout, ended.stderr) == ("200 OK\nb'hello'\n" * 2, "")


def test_the_hooks_of_gunicorn_run_jobs_without_a_request(tmp_path: Path) -> None:
    (tmp_path / "app.py").write_text(WEB_SERVERS["wsgi"])
    (tmp_path / "gunicorn.conf.py").write_text(WEB_SERVERS["hooks"])
    with libring.sync.open(data=tmp_path / "ring-data", shared=True) as script:
        script.queue("mails").add("ada")
    command = [sys.executable, "-m", "gunicorn", "--workers=2", "--bind=127.0.0.1:0"]
    with subprocess.Popen(
        [*command, "--log-level=warning", "app:application"],
        cwd=tmp_path,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as server:
        assert server.stdout is not None
        line = server.stdout.readline()
        server.terminate()
        _, errors = server.communicate()
    assert (line, server.returncode) == ("ada\n", 0)
    assert "Traceback" not in errors


def test_the_asgi_application_serves_pages(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    browser = """
        import time
        from fastapi.testclient import TestClient

        with TestClient(app) as client:
            while client.get("/ready").status_code == 503:  # until the node's next check
                time.sleep(0.01)
            for path in ["/", "/missing", "/ready"]:
                response = client.get(path)
                print(response.status_code, response.text)
    """
    monkeypatch.chdir(tmp_path)
    with libring.sync.open(data="ring-data", shared=True) as script:
        script.partition("pages").put("/", "hello")
        ended = run_python(WEB_SERVERS["asgi"] + textwrap.dedent(browser))
    assert (ended.stdout, ended.stderr) == ("200 hello\n404 \n200 ready\n", "")


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_the_worker_runs_a_job_and_exits_on_a_signal(
    number: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with libring.sync.open(data="ring-data", shared=True) as script:
        script.queue("mails").add("ada")
        command = [sys.executable, "-c", WEB_SERVERS["worker"]]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as worker:
            assert worker.stdout is not None
            line = worker.stdout.readline()
            worker.send_signal(number)
        assert (line, worker.returncode) == ("mail to ada\n", 0)


async def run_part(text: str, node: libring.Node) -> dict[str, object]:
    """Runs a program fragment with `node` in scope."""
    names: dict[str, object] = {"re": re, "libring": libring}
    body = textwrap.indent(text + "\nreturn locals()", "  ")
    exec(f"async def part(node):\n{body}", names)
    found: dict[str, object] = await names["part"](node)  # type: ignore[operator]
    return found


async def test_the_handlers_of_the_manual() -> None:
    async with one() as node:
        await run_part(blocks("Requests")[0], node)
        assert (await node.request("ada", "greet", "Ada")).text() == "hello, Ada"
        asked = {"cmd": "add", "unit": "m", "numbers": [1, 2]}
        assert (await node.request("ada", "any", asked)).json() == 3
        with pytest.raises(libring.HandlerError, match="no route any") as error:
            await node.request("ada", "any")
        assert error.value.code == 404


async def test_the_take_of_the_manual() -> None:
    async with one() as node:
        job = (await run_part(blocks("Taking jobs")[0], node))["job"]
        assert isinstance(job, libring.TakenJob) and job.data == {"to": "ada"}


def test_the_poller_of_the_manual() -> None:
    ended = run_python(blocks("In another event loop")[0])
    assert (ended.stdout, ended.stderr) == ("hello\n", "")


async def test_the_expiries_of_the_manual() -> None:
    async with one() as node:
        names = await run_part(blocks("Expiries and budgets")[0], node)
        assert names["is_evictable"] and names["budget"] == libring.Budget(64 << 20, 1024, 1, 0)
        assert await node.partition("pages").ttl("/") == (None, False)


async def test_the_mirror_of_the_manual() -> None:
    async with one() as node:
        assert (await run_part(blocks("Mirrors")[0], node))["theme"] == "dark"


async def test_the_streams_of_the_manual() -> None:
    async with one() as node:

        @node.handle("upper")
        async def upper(request: Request) -> None:
            text = request.stream("text")
            async for chunk in text:
                await text.write(chunk.upper())
            await text.finish()

        assert (await run_part(blocks("Streams")[0], node))["chunk"] == b"HELLO"


def test_the_manual_has_every_option_and_error() -> None:
    options = (CHECKOUT / "docs/reference/configuration.md").read_text()
    for name in libring.Options.__annotations__:
        assert f"`{name}`" in options, name
    errors = (CHECKOUT / "docs/reference/errors.md").read_text()
    for name, kind in vars(libring).items():
        if isinstance(kind, type) and issubclass(kind, libring.RingError):
            assert f"`{name}`" in errors, name
