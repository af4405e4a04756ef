"""Children of fork() open their own nodes, and programs exit even with resources left open."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path

import job_handlers
import pytest
from helpers import find_ports, one, run_python

HERE = Path(__file__).parent
OPEN = """
import os, signal, sys, threading, time, libring, libring.sync
def one(**options):
    return libring.sync.open(memory=True, shards=1, **options)
fork = os.fork
def in_child(work):
    if fork() == 0:
        signal.alarm(60)
        work()
        sys.stdout.flush()
        os._exit(0)
    assert os.wait()[1] == 0
"""
# Forks as a server in C does, without Python's hooks. As uWSGI's master, it releases the GIL.
FROM_C = "import ctypes; fork = ctypes.CDLL(None).fork\n"
FORKS = pytest.mark.parametrize("fork", ["", FROM_C], ids=["os.fork", "from C"])
# uWSGI without a master keeps the GIL, which works only without further threads.
ALL_FORKS = pytest.mark.parametrize(
    "fork", ["", FROM_C, FROM_C.replace("CDLL", "PyDLL")], ids=["os.fork", "from C", "with the GIL"]
)


def environment() -> dict[str, str]:
    return {**os.environ, "MEMBER_ADDRESS": f"127.0.0.1:{find_ports(1)}"}


def printed(program: str) -> str:
    ended = run_python(program, warnings="ignore")
    assert (ended.returncode, ended.stderr) == (0, "")
    return ended.stdout


def test_multiprocessing_forks_200_times_under_load() -> None:
    command = [sys.executable, str(HERE / "forking.py")]
    ended = subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=600)
    assert (ended.stdout, ended.returncode) == ("181 clients\n", 0), ended.stderr


def test_gunicorn_with_preload_forks_200_times_under_load(tmp_path: Path) -> None:
    options = ["--preload", "--workers=4", "--max-requests=1", "--timeout=120"]
    with socket.create_server(("127.0.0.1", 0)) as listener, (tmp_path / "log").open("w+") as log:
        options += [f"--bind=fd://{listener.fileno()}", f"--pythonpath={HERE}"]
        command = [sys.executable, "-m", "gunicorn", *options, "forking:application"]
        variables = environment() | {"HOME": str(tmp_path), "XDG_RUNTIME_DIR": str(tmp_path)}
        with subprocess.Popen(
            command, cwd=tmp_path, env=variables, pass_fds=[listener.fileno()], stderr=log
        ) as server:
            try:
                with ThreadPoolExecutor(8) as pool:
                    workers = set(pool.map(ask, [listener.getsockname()[1]] * 200))
            finally:
                server.terminate()
                print((tmp_path / "log").read_text()[-4000:])
    assert (len(workers), server.returncode) == (200, 0)


def ask(port: int) -> int:
    """Sends a request, and returns the id of the process that responded."""
    connection = HTTPConnection("127.0.0.1", port, timeout=120)
    try:
        connection.request("GET", "/")
        return int(connection.getresponse().read())
    finally:
        connection.close()


@FORKS
def test_a_grandchild_runs_a_processor_after_its_ancestors_closed_their_nodes(fork: str) -> None:
    program = """
def use():
    with one() as node, node.processor("p", lambda batch: batch.logs, source="in", to="out"):
        node.topic("in").commit("a")
        print(next(node.topic("out").tail()).text(), flush=True)
use()
in_child(lambda: (use(), in_child(use)))
"""
    assert printed(OPEN + fork + program) == "a\na\na\n"


@FORKS
def test_nothing_that_a_child_inherits_hangs_or_affects_the_parent(fork: str) -> None:
    program = """
node = one()
node.handle("never", lambda request: time.sleep(1000))
watch, tail = node.partition("users").watch(), node.topic("t").tail()
lease, events, track = node.lock("door").acquire(), node.events(), node.track("k")
processor = node.processor("p", lambda batch: batch.logs, source="in", to="t")
subscription, pending = node.topic("in").subscribe(), node.start_request("k", "never")
def use():
    for call in (
        watch.ready, tail.__next__, subscription.__next__, lambda: list(events), track.wait,
        processor.stop, processor.ended, pending.response, lease.release, node.status, node.close,
        lambda: node.processor("q", print, source="in"), lambda: node.request("k", "never"),
    ):
        try:
            call()
        except libring.RingForked:
            continue
        print("not refused:", call)
    lease.lost()
in_child(use)
node.topic("in").commit("a")
print(next(tail).text(), lease.is_held)
node.close(timeout=0.01)
"""
    assert printed(OPEN + fork + program) == "a True\n"


@ALL_FORKS
@pytest.mark.parametrize("before", ["", "ring.close()"])
def test_a_child_opens_its_own_process_node(fork: str, before: str, tmp_path: Path) -> None:
    program = f"""
from concurrent.futures import ThreadPoolExecutor
ring = libring.sync.ProcessNode(data={str(tmp_path)!r}, shared=True, shards=1)
count = lambda _: ring.partition("visits").increment("home", 1)
count(0)
{before}
def use():
    with ThreadPoolExecutor(4) as pool:
        print(sorted(pool.map(count, range(4))))
    sys.exit()  # runs the exit handlers
in_child(use)
in_child(sys.exit)
print(count(0))
"""
    assert printed(OPEN + fork + program) == "[2, 3, 4, 5]\n6\n"


@FORKS
def test_a_child_does_not_inherit_the_handler_of_stop_signals(fork: str) -> None:
    program = """
from libring._native.signals import handle_stop_signals
handle_stop_signals(lambda *_: print("handled"))
if fork() == 0:
    signal.raise_signal(signal.SIGTERM)
    os._exit(0)
print(os.waitstatus_to_exitcode(os.wait()[1]) == -signal.SIGTERM)
signal.raise_signal(signal.SIGTERM)
"""
    assert printed(OPEN + fork + program) == "True\nhandled\n"


@ALL_FORKS
def test_a_fork_waits_while_the_loop_holds_a_lock(fork: str) -> None:
    program = """
lock, holding = threading.Lock(), threading.Event()
async def hold(batch):
    with lock:
        holding.set()
        time.sleep(0.1)
libring.sync._loop.FORK_PAUSE_MAX = 60
with one() as node, node.processor("p", hold, source="in"):
    node.topic("in").commit("a")
    holding.wait()
    in_child(lambda: print(lock.locked()))
"""
    assert printed(OPEN + fork + program) == "False\n"


def test_the_idle_loop_is_silent_when_a_server_closes_its_descriptors_before_an_exec() -> None:
    program = """
import asyncio
one().close()
loop = libring.sync._blocking.background.loop()
woken = threading.Event()
async def reload():
    woken.wait()
    for _ in range(2):
        await asyncio.sleep(0)  # the loop reads the byte that woke it
    os.closerange(3, 1024)
    await asyncio.sleep(0.01)
    os.execvp("echo", ["echo", "reloaded"])
asyncio.run_coroutine_threadsafe(reload(), loop)
woken.set()
signal.pause()
"""
    assert printed(OPEN + program) == "reloaded\n"


@pytest.mark.parametrize(
    "program",
    [
        "class Service:\n"
        " def __init__(self): self.node = one(); self.lease = self.node.lock('l').acquire()\n"
        " def __del__(self): self.lease.release(); self.node.close(); print('closed')\n"
        "service = Service()",
        "def rows():\n"
        " try:\n"
        "  with one() as node, node.lock('l'), node.topic('t').subscribe():\n"
        "   with node.processor('p', print, source='t'): yield\n"
        " finally: print('closed')\n"
        "next(unfinished := rows())",
        "class Service:\n"
        " def __del__(self, one=one, closed=libring.RingClosed):\n"
        "  try: self.node.status()\n"
        "  except closed: print('closed')\n"
        "service = Service(); service.node = one()",
    ],
)
def test_the_interpreter_exits_when_a_finalizer_uses_a_node(program: str) -> None:
    ended = run_python(OPEN + program, warnings="ignore")
    assert (ended.stdout, ended.returncode) == ("closed\n", 0), ended.stderr
    assert "Traceback" not in ended.stderr


def test_an_exit_handler_finds_the_node_open() -> None:
    program = """
import atexit
@atexit.register
def close():
    print(node.partition("users").get("ada").value.decode())
    node.close()
node = one()
node.partition("users").put("ada", "countess")
"""
    ended = run_python(OPEN + program)
    assert (ended.stdout, ended.stderr) == ("countess\n", "")


def test_a_node_that_is_open_at_exit_is_reported() -> None:
    ended = run_python(OPEN + "node = one(name='left')", warnings="default")
    assert "ResourceWarning: the node 'left' was not closed" in ended.stderr


async def test_a_fork_of_a_handlers_process_misses_no_signal() -> None:
    async with one() as node:
        queue = node.queue("forks")
        await queue.configure(attempts=1, keep_completed=600)
        async with queue.work(job_handlers.terminate_forks, processes=True, concurrency=1):
            info = await queue.wait(await queue.add(None), timeout=60)
    assert info and info.state == "completed"
