"""Runs each coroutine test on its own event loop, and ends a run that hangs."""

from __future__ import annotations

import asyncio
import faulthandler
import inspect
import os
import queue
import threading

import pytest

started: queue.SimpleQueue[str] = queue.SimpleQueue()


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    if not inspect.iscoroutinefunction(pyfuncitem.obj):
        return None
    names = pyfuncitem._fixtureinfo.argnames
    arguments = {name: pyfuncitem.funcargs[name] for name in names}

    async def run() -> None:
        async with asyncio.timeout(LIMIT):
            await pyfuncitem.obj(**arguments)

    asyncio.run(run(), debug=True)
    return True


def pytest_configure(config: pytest.Config) -> None:
    if not config.getoption("usepdb"):
        stderr = os.dup(2)  # pytest redirects descriptor 2 while a test runs
        threading.Thread(target=exit_on_hang, args=(stderr,), daemon=True).start()


def pytest_runtest_logstart(nodeid: str) -> None:
    started.put(nodeid)


def begin_stage(name: str) -> None:
    """Gives the next stage of a long test the time of a whole test."""
    started.put(name)


def pytest_unconfigure() -> None:
    # Unlike a Python thread, this timer also runs while the interpreter exits.
    faulthandler.dump_traceback_later(LIMIT, exit=True, file=2)


def exit_on_hang(stderr: int) -> None:
    """Ends the process if a test hangs, and prints the test's name and each thread's stack.

    pytest's `faulthandler_timeout` names no test, and does not cover the teardown of a failed one.
    """
    test = "the collection of tests"
    try:
        while True:
            test = started.get(timeout=HANG_LIMIT)
    except queue.Empty:
        os.write(stderr, f"\n{test} has not ended after {HANG_LIMIT} s\n".encode())
        faulthandler.dump_traceback(stderr)
        os._exit(1)


LIMIT = 120  # seconds per coroutine test, enough for a busy machine
HANG_LIMIT = 600  # seconds for any test with its fixtures; a simulation is slow on a busy machine
