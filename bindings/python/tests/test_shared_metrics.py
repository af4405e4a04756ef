"""One scrape of a shared member covers the calls of all its processes."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest
from helpers import find_ports

from libring import sync

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs sealed shared memory")

WRITES = 'ring_call_duration_seconds_count{kind="write"}'

PROGRAM = """
import sys, libring, libring.sync
node = libring.sync.open(**eval(sys.argv[1]))
pages = node.partition("pages")
def write(count):
    for number in range(count):
        pages.put(str(number), "page", timeout=60)
def fail():
    try:
        pages.put("late", "page", timeout=0.2)
    except libring.RingError:
        return True
print(flush=True)
for line in sys.stdin:
    print(eval(line), flush=True)
"""


class Process:
    """A process with a node, which evaluates expressions."""

    def __init__(self, options: dict[str, object]) -> None:
        command = [sys.executable, "-c", PROGRAM, repr(options)]
        pipe = subprocess.PIPE
        self.child = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True)

    def read(self) -> str:
        assert self.child.stdout
        assert self.child.stderr
        line = self.child.stdout.readline()
        assert line, self.child.stderr.read()
        return line.strip()

    def __call__(self, expression: str) -> str:
        print(expression, file=self.child.stdin, flush=True)
        return self.read()

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()


class Service:
    """The processes of one data directory, and their address `metrics`."""

    def __init__(self, data: Path, stack: ExitStack) -> None:
        self.data = data
        self.stack = stack
        port = find_ports(2)
        self.listen = f"127.0.0.1:{port}"
        self.metrics = f"127.0.0.1:{port + 1}"

    def start(self, **options: object) -> Process:
        usual = {"data": str(self.data), "shared": True, "shards": 1, "metrics": self.metrics}
        process = Process(usual | options)
        self.stack.enter_context(process.child)
        self.stack.callback(process.kill)
        process.read()
        return process

    def scrape(self, name: str) -> float | None:
        url = f"http://{self.metrics}/metrics"
        with suppress(OSError), build_opener(ProxyHandler({})).open(url, timeout=30) as response:
            found = re.search(rf"^{re.escape(name)} (\S+)$", response.read().decode(), re.M)
            return float(found[1]) if found else None
        return None

    def expect(self, name: str, value: int) -> None:
        """Waits until a counter reaches `value`, which it must not pass."""
        eventually(lambda: (self.scrape(name) or 0) >= value)
        assert self.scrape(name) == value


def eventually(holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < deadline
        time.sleep(0.02)


@pytest.fixture
def service(tmp_path: Path) -> Iterator[Service]:
    with ExitStack() as stack:
        yield Service(tmp_path / "data", stack)


def test_processes_that_are_killed_stay_counted_and_take_no_memory(service: Service) -> None:
    host = service.start()

    def mappings() -> int:
        return Path(f"/proc/{host.child.pid}/maps").read_text().count("libring-metrics")

    for client in (False, True, False):
        worker = service.start(client=client)
        worker("write(5)")
        worker.kill()
    service.expect(WRITES, 15)
    # The host's tally and the sum, each mapped by its client and by its member.
    eventually(lambda: mappings() <= 5)


def test_the_counters_continue_through_takeovers(service: Service) -> None:
    host, total = service.start(), 0
    for end in (Process.kill, lambda host: host("node.close()"), Process.kill):
        successor = service.start()
        successor("write(3)")
        service.expect(WRITES, total + 3)
        # No scrape sees these before the takeover.
        host("write(10)")
        successor("write(1)")
        end(host)
        host, total = successor, total + 14
        service.expect(WRITES, total)


def test_calls_count_while_they_wait_and_fail_without_a_member(service: Service) -> None:
    host = service.start()
    worker = service.start()
    worker("write(1)")
    service.expect(WRITES, 1)
    os.kill(host.child.pid, signal.SIGSTOP)
    os.waitpid(host.child.pid, os.WUNTRACED)
    assert worker("[fail(), fail()]") == "[True, True]"
    host.kill()
    service.expect("ring_calls_failed_total", 2)

    with sync.open(data=service.data, shared=True, client=True) as node, node.lock("turn"):
        waiter = service.start()
        eventually(lambda: service.scrape("ring_calls_open") == 0)
        print("node.lock('turn').__enter__()", file=waiter.child.stdin, flush=True)
        eventually(lambda: service.scrape("ring_calls_open") == 1)
        waiter.kill()
        eventually(lambda: service.scrape("ring_calls_open") == 0)


def test_cache_hits_and_job_handlers_are_counted(service: Service) -> None:
    service.start()
    with sync.open(data=service.data, shared=True) as node:
        pages, queue = node.partition("pages"), node.queue("mail")
        pages.put("home", "page")

        def own(name: str) -> int:
            return int(re.findall(rf"^{re.escape(name)} (\d+)$", node.metrics(), re.M)[0])

        eventually(lambda: pages.get("home") and own("ring_cache_hits_total") >= 3)
        hits, runs = own("ring_cache_hits_total"), 'ring_job_run_seconds_count{queue="mail"}'
        with queue.work(lambda _: None):
            queue.add("one")
            queue.add("two")
            service.expect(runs, 2)
    service.expect("ring_cache_hits_total", hits)
    service.expect(runs, 2)


def test_a_member_that_is_not_shared_counts_them_and_restores_its_socket(service: Service) -> None:
    service.start(shared=False, listen=service.listen)("write(2)")
    socket = service.data / "METRICS.sock"
    socket.unlink()
    eventually(socket.exists)
    service.start(listen=service.listen)("write(3)")
    service.expect(WRITES, 5)
