"""`libring.sync` in a process that gevent or eventlet has patched."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest
from helpers import run_python

GEVENT: Final = "import gevent.monkey; gevent.monkey.patch_all()\n"
IMPORT: Final = """
import asyncio, logging, os, threading, time, libring, libring.sync
ring = libring.sync.ProcessNode(memory=True, shards=1, timeout=60)
"""
USE: Final = "ring.partition('p').get('k')\n"
# gunicorn with `--preload` patches each worker, after the application's import.
FORK: Final = "if pid := os.fork(): os._exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))\n"
STARTS: Final = {
    "gevent": GEVENT + IMPORT,
    "gevent after a call": IMPORT + USE + GEVENT,
    "gevent after a fork": IMPORT + USE + FORK + GEVENT,
    "a fork after gevent": GEVENT + IMPORT + USE + FORK,
    "eventlet": "import eventlet; eventlet.monkey_patch()\n" + IMPORT,
}

# Each wait ends only through another green thread, so a wait that blocks them all times out.
PROGRAM: Final = """
import greenlet
def check_thread():
    assert asyncio._get_running_loop() is None
    assert threading.get_native_id() == MAIN
def beside(work):
    # The new thread first runs until `work` waits.
    results = []
    thread = threading.Thread(target=lambda: results.append(work()))
    thread.start()
    return lambda: (thread.join(), results[0])[1]
MAIN = threading.get_native_id()

ring.partition("p").put("k", "v")
check_thread()
assert asyncio.run(asyncio.sleep(0, "own loop")) == "own loop"

lease = ring.lock("door").acquire()
lost, second = beside(lease.lost), beside(lambda: ring.lock("door").acquire().release())
tail = beside(lambda: next(ring.topic("t").tail()).text())
time.sleep(0)
lease.release()
ring.topic("t").commit("record")
print(lost(), second(), tail())

entered, go = threading.Event(), threading.Event()
@ring.handle("wait")
def wait(request):
    check_thread()
    entered.set()
    go.wait()
    return iter([b"a", b"b"])
response = beside(lambda: ring.request("k", "wait").read())
entered.wait()
go.set()
print(response())

async def on_the_loop(job):
    await asyncio.to_thread(time.sleep, 0.001)
for name, handler in {"plain": lambda job: check_thread(), "async": on_the_loop}.items():
    queue = ring.queue(name)
    queue.configure(attempts=1, keep_completed=600)
    with queue.work(handler):
        print(queue.wait(queue.add(None), timeout=60).state)

counts = [beside(lambda: ring.partition("p").increment("n", 1)) for _ in range(50)]
print(sorted(count() for count in counts) == list(range(1, 51)))
"""


def printed(program: str) -> str:
    ended = run_python(program, warnings="ignore")
    assert ended.returncode == 0 and "Traceback" not in ended.stderr, ended.stderr
    return ended.stdout


@pytest.mark.parametrize("start", STARTS)
def test_green_threads_share_a_node_and_never_see_its_loop(start: str) -> None:
    expected = "None True record\nb'ab'\ncompleted\ncompleted\nTrue\n"
    assert printed(STARTS[start] + PROGRAM) == expected


@pytest.mark.parametrize("start", ["gevent", "eventlet"])
def test_log_handlers_run_on_green_threads(start: str) -> None:
    program = """
threads, failed = set(), threading.Event()
class Handler(logging.Handler):
    def emit(self, record):
        threads.add((threading.get_native_id(), asyncio._get_running_loop()))
        if record.exc_info:
            failed.set()
logging.basicConfig(level=logging.INFO, handlers=[Handler()])
with ring.queue("q").work(lambda job: 1 / 0):
    ring.queue("q").add(None)
    assert failed.wait(60)
print(threads == {(threading.get_native_id(), None)})
"""
    assert printed(STARTS[start] + program) == "True\n"


def test_a_timeout_of_gevent_interrupts_each_kind_of_wait() -> None:
    program = """
ring.handle("never", lambda request: time.sleep(1000))
lease = ring.lock("door").acquire()
for call in (ring.lock("door").acquire, lease.lost, lambda: ring.request("k", "never")):
    with gevent.Timeout(0.05, False):
        call()
        print("returned:", call)
print(lease.release())
ring.close(timeout=0.01)
"""
    assert printed(STARTS["gevent"] + program) == "True\n"


def test_calls_work_on_the_hub_on_native_threads_and_in_a_backup(tmp_path: Path) -> None:
    program = f"""
call = lambda: ring.status() and ring.partition("p").increment("n", 1)
print(gevent.get_hub().threadpool.apply(call))
done = gevent.event.AsyncResult()
gevent.get_hub().loop.run_callback(lambda: done.set(call()))
print(done.get(timeout=60), call())
ring.backup({str(tmp_path / "backup")!r})
"""
    assert printed(STARTS["gevent"] + program) == "1\n2 3\n"


def test_gevent_may_leave_threads_unpatched() -> None:
    program = """
ring.handle("echo", lambda request: request.body)
lease = ring.lock("door").acquire()
gevent.spawn(lease.release)
lease.lost()
print(ring.request("k", "echo", "a").text())
"""
    assert printed(GEVENT.replace("()", "(thread=False)") + IMPORT + program) == "a\n"
