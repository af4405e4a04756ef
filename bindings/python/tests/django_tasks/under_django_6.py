"""Tests `libring.django` with real workers. `.ci/run django` runs this file."""

from __future__ import annotations

import os
import re
import signal
import socket
import sqlite3
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, closing, contextmanager
from datetime import timedelta
from http.client import HTTPConnection
from importlib import import_module
from pathlib import Path
from typing import Any

import django
import pytest
import time_machine
from django.conf import settings
from django.core.management import CommandError, call_command
from django.tasks import TaskResult, task, task_backends
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist, TaskResultMismatch
from django.test import override_settings
from django.utils import timezone
from django.views.debug import ExceptionReporter
from helpers import CHECKOUT, find_ports
from replaceable import replaceable
from test_startup import APP, DJANGO, GUNICORN, Project

import libring.sync
from libring._adapters import close_clients
from libring.django import RingBackend
from libring.django.cache import RingCache


@pytest.fixture(scope="module", autouse=True)
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[libring.sync.Node]:
    """Runs a cluster of one member, and a worker of the queue `default`."""
    address = f"127.0.0.1:{find_ports(1)}"
    os.environ["MAILER_JOIN"] = address
    os.environ["MAILER_FOLDER"] = str(tmp_path_factory.mktemp("mailer"))
    os.environ["DJANGO_SETTINGS_MODULE"] = "mailer.settings"
    django.setup()
    with libring.sync.open(memory=True, shards=2, listen=address) as node, worker("default"):
        yield node


@pytest.fixture
def tasks() -> Any:
    """The project's tasks, whose import needs the settings."""
    return import_module("mailer.tasks")


def test_a_result_goes_from_ready_through_running_to_successful(tasks: Any) -> None:
    before = timezone.now() - timedelta(milliseconds=1)
    result = tasks.wait_for_file.using(queue_name="states", priority=7).enqueue("states")
    assert (result.status, result.attempts, result.started_at) == ("READY", 0, None)
    assert before <= result.enqueued_at <= timezone.now()
    assert tasks.wait_for_file.get_result(result.id) == result

    with worker("states") as process:
        reach(result, "RUNNING")
        assert result.started_at is not None
        assert (result.last_attempted_at, result.finished_at) == (result.started_at, None)
        (settings.FOLDER / "states").touch()
        reach(result, "SUCCESSFUL")

    assert (result.return_value, result.errors, result.attempts) == (1, [], 1)
    assert result.worker_ids[0].endswith(str(process.pid))
    assert result.enqueued_at <= result.started_at <= result.finished_at <= timezone.now()


@pytest.mark.parametrize(
    ("name", "args"),
    [
        ("echo", [(1, b"two"), {"é": None}]),
        ("repeat", ["ab", 2]),
        ("repeat", ["ab", 0]),
        ("return_a_set", []),
        ("fail", ["builtins.ValueError"]),
        ("fail", ["builtins.SystemExit"]),
        ("fail", ["mailer.tasks.Bounced"]),
        ("fail", ["libring.PermanentError"]),
    ],
)
def test_results_and_signals_equal_those_of_the_immediate_backend(
    tasks: Any, name: str, args: list[Any]
) -> None:
    def describe(result: TaskResult[..., Any]) -> list[object]:
        errors = [(it.exception_class, it.traceback.split("\n")[-2:]) for it in result.errors]
        times = [result.started_at, result.last_attempted_at, result.finished_at]
        outcome = errors or result.return_value
        return [outcome, result.args, result.attempts, all(times), signals_of(result)]

    expected = getattr(tasks, name).using(backend="immediate").enqueue(*args)
    result = reach(getattr(tasks, name).enqueue(*args), expected.status)
    assert describe(result) == describe(expected)


async def test_the_async_calls(tasks: Any) -> None:
    result = await tasks.echo.aenqueue(1, to="ada")
    while not result.is_finished:
        await result.arefresh()
    assert result.return_value == [[1], {"to": "ada"}]
    assert await tasks.echo.aget_result(result.id) == result
    with pytest.raises(TaskResultMismatch):
        await tasks.fail.aget_result(result.id)


def test_an_oversized_return_value_fails_the_task(tasks: Any) -> None:
    [error] = reach(tasks.repeat.enqueue("a", 65_536), "FAILED").errors
    assert issubclass(error.exception_class, libring.RingError)
    assert re.search("64 KiB|65,?536", error.traceback.splitlines()[-1])


def test_a_failing_receiver_never_repeats_a_task(tasks: Any) -> None:
    assert reach(tasks.echo.enqueue(receiver_fails_at="RUNNING"), "FAILED").attempts == 1
    assert reach(tasks.echo.enqueue(receiver_fails_at="SUCCESSFUL"), "SUCCESSFUL").attempts == 1


def test_attempts_are_counted_beyond_the_kept_failures(tasks: Any) -> None:
    result = reach(tasks.succeed_at.enqueue(6), "SUCCESSFUL")
    assert result.return_value == [6, result.id, "RUNNING"]
    assert [name == "unknown" for name in result.worker_ids] == [True] * 2 + [False] * 4
    assert [error.exception_class for error in result.errors] == [libring.Retry] * 3


def test_a_retried_dead_job_counts_its_attempts_anew(tasks: Any, member: libring.sync.Node) -> None:
    result = reach(tasks.fail.enqueue("builtins.ValueError"), "FAILED")
    assert member.queue("default").retry(job_id(result))
    assert (reach(result, "FAILED").attempts, len(result.errors)) == (1, 1)


@pytest.mark.parametrize("use_tz", [True, False])
@pytest.mark.parametrize("is_relative", [True, False])
def test_run_after(tasks: Any, member: libring.sync.Node, use_tz: bool, is_relative: bool) -> None:
    hour = timedelta(hours=1)
    with override_settings(USE_TZ=use_tz):
        before = timezone.now()
        result = tasks.echo.using(run_after=hour if is_relative else before + hour).enqueue()
        assert before + hour <= result.task.run_after <= timezone.now() + hour
        assert abs(result.enqueued_at - before) < hour / 2
        assert tasks.echo.get_result(result.id) == result
    info = member.queue("default").get(job_id(result))
    assert info and info.state == "delayed" and info.due_at
    assert timedelta() <= info.due_at - result.task.run_after.astimezone() < timedelta(seconds=1)


@pytest.mark.parametrize("error", [timedelta(days=-2), timedelta(days=2)])
def test_the_clock_of_this_process_does_not_decide_a_delay(
    tasks: Any, member: libring.sync.Node, error: timedelta
) -> None:
    hour, before = timedelta(hours=1), timezone.now()
    with time_machine.travel(before + error):
        result = tasks.echo.using(run_after=hour).enqueue()
    info = member.queue("default").get(job_id(result))
    assert info and info.due_at and abs(info.due_at - before - hour) < timedelta(minutes=1)


def test_a_far_run_after_is_clamped(tasks: Any) -> None:
    for run_after in (timezone.now().replace(year=9996), timedelta(days=2000 * 365)):
        result = tasks.echo.using(run_after=run_after).enqueue()
        assert tasks.echo.get_result(result.id) == result


def test_a_deferred_task_runs_when_it_is_due(tasks: Any) -> None:
    due = timezone.now() + timedelta(seconds=0.5)
    result = reach(tasks.echo.using(run_after=due).enqueue(), "SUCCESSFUL")
    assert result.finished_at and result.finished_at >= due


def test_priorities_round_away_from_zero(tasks: Any) -> None:
    mark = tasks.mark.using(queue_name="priorities")
    results = [mark.using(priority=it).enqueue(it) for it in (-100, -21, -20, -1, 0, 1, 20, 100)]
    with worker("priorities", "--concurrency=1"):
        assert reach(results[0], "SUCCESSFUL").return_value == [100, 1, 20, 0, -20, -1, -21, -100]


def test_a_cancelled_task_has_failed(tasks: Any, member: libring.sync.Node) -> None:
    result = reach(tasks.wait_for_file.enqueue("cancelled"), "RUNNING")
    assert member.queue("default").cancel(job_id(result))
    (settings.FOLDER / "cancelled").touch()
    assert [it.exception_class for it in reach(result, "FAILED").errors] == [libring.Cancelled]
    assert (result.attempts, result.started_at is None) == (1, False)


def test_database_connections_are_closed_after_each_task(tasks: Any) -> None:
    for _ in range(2):
        assert reach(tasks.count_open_connections.enqueue(), "SUCCESSFUL").return_value == 1


def test_a_connection_that_cannot_close_does_not_repeat_its_task(tasks: Any) -> None:
    assert reach(tasks.break_connection.enqueue(), "SUCCESSFUL").attempts == 1


def test_tasks_share_no_local_state(tasks: Any) -> None:
    first, second = (reach(tasks.identify_locals.enqueue(), "SUCCESSFUL") for _ in range(2))
    assert set(first.return_value).isdisjoint(second.return_value)


@pytest.mark.parametrize("delay", [0, 0.2])
def test_a_forked_child_has_the_default_signal_handlers(tasks: Any, delay: float) -> None:
    assert reach(tasks.terminate_child.enqueue(delay), "SUCCESSFUL").return_value == -signal.SIGTERM


def test_a_job_stores_the_exception_of_its_task(tasks: Any, member: libring.sync.Node) -> None:
    result = reach(tasks.fail.enqueue("builtins.ValueError"), "FAILED")
    info = member.queue("default").get(job_id(result))
    assert info and str(info.last_error).startswith("ValueError: no such mailbox")
    assert "Permanent" not in str(info.failures)


def test_a_log_handler_may_use_the_database(tasks: Any) -> None:
    with worker("logged", env={**os.environ, "MAILER_LOG": "DatabaseLog"}) as process:
        reach(tasks.fail.using(queue_name="logged").enqueue("builtins.ValueError"), "FAILED")
        process.terminate()
        assert process.wait(TIMEOUT) == 0
    with closing(sqlite3.connect(settings.FOLDER / "db")) as database:
        [[line]] = database.execute("SELECT line FROM log WHERE line LIKE 'attempt 1 of job%'")
    assert line.endswith("ValueError: no such mailbox")


def test_a_broken_log_changes_no_outcome(tasks: Any) -> None:
    failed = tasks.fail.using(queue_name="unlogged").enqueue("builtins.ValueError")
    passed = tasks.echo.using(queue_name="unlogged").enqueue(receiver_fails_at="SUCCESSFUL")
    with worker("unlogged", env={**os.environ, "MAILER_LOG": "BrokenLog"}):
        assert [it.exception_class for it in reach(failed, "FAILED").errors] == [ValueError]
        assert reach(passed, "SUCCESSFUL").attempts == 1


def test_the_worker_runs_in_a_simulation() -> None:
    with python("simulated.py", stdout=subprocess.PIPE) as process:
        assert process.communicate(timeout=5 * TIMEOUT)[0] == "passed\n"


def test_an_invalid_task_is_not_enqueued(tasks: Any, member: libring.sync.Node) -> None:
    with pytest.raises(TypeError):
        tasks.echo.using(queue_name="invalid").enqueue(timezone.now())
    with pytest.raises(InvalidTask, match="outermost decorator"):
        task(tasks.undecorated, queue_name="invalid").enqueue()
    assert member.queue("invalid").status() is None
    for name in ("q" * 33, "a b", "é", ""):
        with pytest.raises(InvalidTask, match="1 to 32 letters"):
            tasks.echo.using(queue_name=name)
    with pytest.raises(InvalidTask, match="not valid for backend"):
        tasks.echo.using(backend="listed")


def test_only_the_id_of_a_task_has_a_result(tasks: Any, member: libring.sync.Node) -> None:
    result = tasks.echo.using(queue_name="q:" * 16).enqueue()
    assert len(result.id) < 64 and tasks.echo.get_result(result.id) == result
    ids = ["", "123", "default:", "default:1-0", "default:1-" + "9" * 30, "absent:1-1", "é:1-1"]
    ids.append(f"raw:{member.queue('raw', codec=libring.Codec(bytes, bytes)).add(b'{')}")
    for id in ids:
        with pytest.raises(TaskResultDoesNotExist):
            tasks.echo.get_result(id)
    with pytest.raises(TaskResultDoesNotExist):
        task_backends["listed"].get_result(result.id)
    assert member.queue("absent").status() is None


@pytest.mark.parametrize("name", ["mailer.tasks.undecorated", "mailer.tasks.absent", None])
def test_a_job_without_a_known_task_is_retried_and_never_runs(
    member: libring.sync.Node, name: str | None
) -> None:
    queue = member.queue("default")
    info = queue.wait(queue.add({"task": name}), timeout=TIMEOUT)
    assert info and (info.state, info.attempts) == ("dead", 10)
    assert "InvalidTask" in str(info.last_error)
    assert not (settings.FOLDER / "undecorated").exists()
    with pytest.raises(TaskResultDoesNotExist):
        task_backends["default"].get_result(f"default:{info.id}")


def test_a_schedule_runs_a_task(member: libring.sync.Node) -> None:
    queue = member.queue("default")
    queue.schedule("echo", {"task": "mailer.tasks.echo"}, every=1)
    until(lambda: any(job.schedule for job in queue.jobs(state="completed")))
    queue.unschedule("echo")


def test_the_task_of_a_killed_worker_runs_again(tasks: Any) -> None:
    result = tasks.wait_for_file.using(queue_name="killed").enqueue("killed")
    with worker("killed") as first:
        started_at = reach(result, "RUNNING").started_at
        first.kill()
    reach(result, "READY")

    (settings.FOLDER / "killed").touch()
    with worker("killed") as second:
        assert reach(result, "SUCCESSFUL").return_value == 2
    for name, process in zip(result.worker_ids, [first, second], strict=True):
        assert name.endswith(str(process.pid))
    assert [error.exception_class for error in result.errors] == [TimeoutError]
    assert started_at == result.started_at < result.last_attempted_at


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_lets_the_tasks_of_all_queues_finish(tasks: Any, number: signal.Signals) -> None:
    waits = [tasks.wait_for_file.using(backend="listed", queue_name=name) for name in "ab"]
    with worker("--backend=listed", "--stop-timeout=60", stdout=subprocess.PIPE) as process:
        results = [reach(wait.enqueue(number.name), "RUNNING") for wait in waits]
        process.send_signal(number)
        assert any(line.startswith("stopping") for line in process.stdout or [])
        (settings.FOLDER / number.name).touch()
        assert process.wait(TIMEOUT) == 0
    assert [reach(result, "SUCCESSFUL").return_value for result in results] == [1, 1]


def test_the_stop_timeout_returns_tasks_without_an_attempt(tasks: Any) -> None:
    results = [
        tasks.hang.using(queue_name="hung").enqueue(),
        tasks.wait_for_file.using(queue_name="hung").enqueue("never"),
    ]
    with worker("hung", "--stop-timeout=0.1") as process:
        for result in results:
            reach(result, "RUNNING")
        process.terminate()
        assert process.wait(TIMEOUT) == 0
    assert [reach(result, "READY").attempts for result in results] == [0, 0]


def test_a_worker_fails_when_one_queue_is_destroyed(tasks: Any, member: libring.sync.Node) -> None:
    with worker("another", "destroyed") as process:
        reach(tasks.echo.using(queue_name="destroyed").enqueue(), "SUCCESSFUL")
        member.queue("destroyed").destroy()
        assert process.wait(TIMEOUT) == 1


def test_a_worker_continues_on_a_replaced_cluster(tasks: Any) -> None:
    with replaceable() as cluster:
        environment = os.environ | {"MAILER_JOIN": cluster.address}
        backend = {**settings.TASKS["default"], "OPTIONS": {"url": cluster.url}}
        with (
            override_settings(TASKS={"default": backend}),
            worker("first", "second", env=environment) as process,
        ):
            for is_replaced in (False, True, True):
                if is_replaced:
                    assert isinstance(current := task_backends["default"], RingBackend)
                    cluster.replace_for(current.node)
                for queue in ("first", "second"):
                    reach(tasks.echo.using(queue_name=queue).enqueue(), "SUCCESSFUL")
            process.terminate()
            assert process.wait(TIMEOUT) == 0


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("", "QUEUES is empty"),
        ("c --backend=listed", "'c' is not in"),
        ("--backend=immediate", "must be a libring.django.RingBackend"),
        ("--backend=absent", "must be a libring.django.RingBackend"),
        ("a --stop-timeout=nan", "--stop-timeout"),
        ("a --concurrency=0", "concurrency"),
    ],
)
def test_the_command_refuses_bad_arguments(arguments: str, message: str) -> None:
    with pytest.raises(CommandError, match=message):
        call_command("ring_worker", *arguments.split())


def test_the_checks_report_bad_settings() -> None:
    call_command("check")
    bad = {"BACKEND": "libring.django.RingBackend", "QUEUES": ["a b"], "OPTIONS": {"JOIN": ""}}
    report = "(?s)E001.*'JOIN'.*E002.*'join'.*E003.*'a b'"
    with override_settings(TASKS={"default": bad}), pytest.raises(CommandError, match=report):
        call_command("check")


@pytest.mark.parametrize(
    ("other", "is_refused"),
    [
        ({"OPTIONS": {"url": "libring://a:1,b:1", "attempts": 1}}, True),
        ({"QUEUES": []}, True),
        ({"QUEUES": ["default", "mail"]}, True),
        ({"QUEUES": ["mail"]}, False),
        ({"OPTIONS": {"join": "b:1"}}, False),
    ],
)
def test_aliases_do_not_share_a_queue_by_accident(other: dict[str, Any], is_refused: bool) -> None:
    one = {"BACKEND": "libring.django.RingBackend", "OPTIONS": {"join": "a:1"}}
    for queues, expected in (({}, ["libring.E005"] * is_refused), ({"QUEUES": ["default"]}, [])):
        with override_settings(TASKS={"default": one | queues, "other": one | other}):
            assert [error.id for error in RingBackend("default", one | queues).check()] == expected


def test_threads_share_one_client_which_opens_after_an_outage() -> None:
    address = f"127.0.0.1:{find_ports(1)}"
    params = {"OPTIONS": {"join": address, "open_timeout": 2}}
    with pytest.raises(libring.RingTimeout):
        RingBackend("late", params).get_result("default:1-1")
    with libring.sync.open(memory=True, shards=1, listen=address), ThreadPoolExecutor(8) as pool:
        assert len(set(pool.map(lambda _: RingBackend("late", params).node, range(8)))) == 1


def test_workers_and_the_backend_share_a_member(tasks: Any) -> None:
    backend = task_backends["shared"]
    assert isinstance(backend, RingBackend) and backend.check() == []
    echo = tasks.echo.using(backend="shared")
    for number in (signal.SIGTERM, signal.SIGKILL):
        with worker("--backend=shared", stdout=subprocess.PIPE) as host:
            assert host.stdout and f":{host.pid} runs the tasks" in host.stdout.readline()
            result = reach(echo.enqueue(), "SUCCESSFUL")
            assert result.worker_ids[0].endswith(f":{host.pid}") and not backend.node.is_host
            host.send_signal(number)
            assert host.wait(TIMEOUT) == (0 if number == signal.SIGTERM else -number)
        assert echo.get_result(result.id).status == "SUCCESSFUL" and backend.node.is_host
        close_clients()


def test_a_cache_with_equal_options_shares_the_node() -> None:
    address = f"127.0.0.1:{find_ports(1)}"
    tasks = RingBackend("equal", {"OPTIONS": {"join": address, "keep_completed": 60}})
    with libring.sync.open(memory=True, shards=1, listen=address):
        assert RingCache("", {"OPTIONS": {"join": address}}).node is tasks.node


def test_an_error_report_omits_the_secret() -> None:
    backend = RingBackend("secret", {"OPTIONS": {"secret": "s3" * 8, "unknown": 1}})
    with pytest.raises(TypeError) as raised:
        backend.get_result("default:1-1")
    report = ExceptionReporter(None, raised.type, raised.value, raised.tb).get_traceback_html()
    assert "s3" * 8 not in report


def test_an_accepted_secret_reaches_the_client_and_no_error_report() -> None:
    options = {"join": f"127.0.0.1:{find_ports(1)}", "accept_secret": "s3" * 8}
    backend = RingBackend("secret", {"OPTIONS": options})
    del options  # the report shows this function's variables
    assert backend.check() == []
    with pytest.raises(libring.InvalidArgument, match="accept_secret: also set") as raised:
        backend.get_result("default:1-1")
    report = ExceptionReporter(None, raised.type, raised.value, raised.tb).get_traceback_html()
    assert "s3" * 8 not in report


def test_a_server_that_forks_after_its_first_task(tasks: Any) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = ["-m", "gunicorn", "--preload", "--no-control-socket", "mailer.wsgi"]
        command.append(f"--bind=fd://{listener.fileno()}")
        with python(*command, pass_fds=[listener.fileno()]) as server:
            port = listener.getsockname()[1]
            with closing(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)) as connection:
                connection.request("GET", "/")
                result = tasks.echo.get_result(connection.getresponse().read().decode())
            server.terminate()
            assert server.wait(TIMEOUT) == 0
    assert reach(result, "SUCCESSFUL").args != [server.pid]


def test_the_settings_of_the_manual(tmp_path: Path) -> None:
    page = (CHECKOUT / "docs/guide/web-servers.md").read_text()
    *_, block = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    assert '"ring-data"' in block
    block = block.replace("ring-data", str(tmp_path / "data"))
    head = "from mailer.settings import FOLDER\nINSTALLED_APPS = []\n"
    (tmp_path / "manual.py").write_text(head + block)
    with (
        worker("mails", "--settings=manual", f"--pythonpath={tmp_path}"),
        libring.sync.open(data=tmp_path / "data", shared=True) as script,
    ):
        mails = script.queue("mails")
        until(lambda: mails.status() is not None)
        info = mails.wait(mails.add({"task": "mailer.tasks.echo"}), timeout=TIMEOUT)
        assert info and info.state == "completed"
        status = mails.status()
    assert status and status.options.keep_completed == 86_400


def test_a_web_server_starts_the_member_of_its_tasks(tmp_path: Path) -> None:
    backend = {"BACKEND": "libring.django.RingBackend", "QUEUES": ["default"]}
    tasks = f"TASKS={{'default': {backend} | {{'OPTIONS': {{'url': URL, 'attempts': 2}}}}}}"
    project = Project(tmp_path, DJANGO.format(APP + tasks))
    with project.run(GUNICORN) as master:
        assert project.wait_for_host() != master.pid


def worker(*arguments: str, **options: Any) -> AbstractContextManager[subprocess.Popen[str]]:
    return python("manage.py", "ring_worker", *arguments, **options)


@contextmanager
def python(*arguments: str, **options: Any) -> Iterator[subprocess.Popen[str]]:
    """Runs a process in the project's folder, and kills it at the end of the block."""
    command = [sys.executable, *arguments]
    with subprocess.Popen(command, cwd=Path(__file__).parent, text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def reach(result: TaskResult[..., Any], status: str) -> TaskResult[..., Any]:
    """Refreshes a result until it has this status."""

    def has_settled() -> bool:
        result.refresh()
        return result.status == status or result.is_finished

    until(has_settled)
    assert result.status == status, result.errors
    return result


def until(is_so: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not is_so():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def signals_of(result: TaskResult[..., Any]) -> list[str]:
    """Sorts the signals, because a worker can start a task before `task_enqueued` is sent."""
    return sorted((settings.FOLDER / result.id).read_text().splitlines())


def job_id(result: TaskResult[..., Any]) -> str:
    return result.id.rpartition(":")[2]


TIMEOUT = 60  # seconds, enough for a busy machine
