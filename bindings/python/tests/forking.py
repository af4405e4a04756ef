"""A program that forks under load. `test_forks.py` runs it directly and under gunicorn."""

from __future__ import annotations

import faulthandler
import gc
import itertools
import multiprocessing
import os
import threading
from collections.abc import Callable, Iterable
from contextlib import suppress

import libring
from libring import sync

ADDRESS = os.environ["MEMBER_ADDRESS"]
parent = sync.open(memory=True, shards=1, listen=ADDRESS, timeout=60)
parent.handle("echo", lambda request: request.body)
stopping = threading.Event()


def write() -> None:
    parent.partition("load").put("key", "value")


def ask() -> None:
    assert parent.request("key", "echo", "load").body == b"load"
    assert parent.status()


def lock() -> None:
    with parent.lock("load", lease=600):
        parent.members()


def reopen() -> None:
    sync.open(client=True, join=ADDRESS, timeout=60).close()


def repeat(call: Callable[[], None], pause: float) -> None:
    """Repeats `call` until stopped. The pause leaves CPU time for the child processes."""
    try:
        while not stopping.wait(pause):
            call()
    except BaseException as error:
        failures.append(error)


failures: list[BaseException] = []
load = [
    threading.Thread(target=repeat, args=arguments, daemon=True)
    for arguments in ((write, 0.001), (write, 0.001), (ask, 0.005), (lock, 0.002), (reopen, 0.05))
]
for thread in load:
    thread.start()
gc.freeze()  # children exit faster


def work(number: int) -> int:
    """Runs in a child process. Opens a node, and exercises all of the package's threads."""
    faulthandler.dump_traceback_later(90, exit=True)
    with suppress(libring.RingForked):
        write()
        raise AssertionError("the parent's node has worked in a child")
    options = libring.Options(memory=True, shards=1) if number % 10 == 0 else CLIENT
    with sync.open(**options) as node:
        if "memory" in options:
            node.handle("echo", lambda request: request.body)
        assert node.request("key", "echo", iter([])).body == b""
        with node.lock(f"child-{number}"):
            node.partition("children").put(str(number), "was here")
    faulthandler.cancel_dump_traceback_later()
    return os.getpid()


def application(_: object, respond: Callable[[str, list[object]], object]) -> Iterable[bytes]:
    pid = work(os.getpid())
    respond("200 OK", [])
    return [str(pid).encode()]


def main() -> None:
    context, numbers = multiprocessing.get_context("fork"), itertools.count()
    for _ in range(50):
        children = [context.Process(target=work, args=(next(numbers),)) for _ in range(4)]
        for child in children:
            child.start()
        for child in children:
            child.join()
        assert not any(child.exitcode for child in children), children
    with context.Pool(2) as pool:
        pool.map(work, [next(numbers), next(numbers)])
    stopping.set()
    for thread in load:
        thread.join()
    assert not failures, failures
    print(parent.partition("children").info().keys, "clients")
    parent.close()


CLIENT = libring.Options(client=True, join=ADDRESS, timeout=60)

if __name__ == "__main__":
    main()
