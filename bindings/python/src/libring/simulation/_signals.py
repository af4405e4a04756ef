"""Confines signal handlers and `os._exit` to the calling host.

A blocking program's `main` runs on a simulated thread, where Python would refuse to set a handler.
Such a handler receives only the signals that its process sends to itself.
"""

from __future__ import annotations

import os
import signal
import threading
import traceback
from collections.abc import Callable
from typing import Any, Final, NoReturn

from libring.simulation._patches import replace_on_hosts
from libring.simulation._process import Process
from libring.simulation._report import format_frames
from libring.simulation._threads import current_thread, never


def install() -> None:
    replace_on_hosts(signal, "signal", set_handler)
    replace_on_hosts(signal, "getsignal", find_handler)
    replace_on_hosts(signal, "set_wakeup_fd", set_wakeup_fd)
    replace_on_hosts(signal, "alarm", alarm)
    replace_on_hosts(signal, "setitimer", setitimer)
    replace_on_hosts(signal, "raise_signal", raise_signal)
    replace_on_hosts(os, "kill", kill)
    replace_on_hosts(os, "_exit", exit_now)


def set_handler(process: Process, real: Callable[..., Any], signalnum: int, handler: Any) -> Any:
    if is_main_thread():
        process.signal_handlers.pop(signalnum, None)
        return real(signalnum, handler)
    previous = signal.getsignal(signalnum)
    process.signal_handlers[signalnum] = handler
    return previous


def find_handler(process: Process, real: Callable[[int], object], signalnum: int) -> object:
    return process.signal_handlers.get(signalnum, real(signalnum))


def set_wakeup_fd(_: Process, real: Callable[..., int], fd: int, **options: bool) -> int:
    return real(fd, **options) if is_main_thread() else -1


def alarm(process: Process, real: Callable[[int], int], seconds: int) -> int:
    """A real timer would miss the host's handler, and end the test's process."""
    return 0 if signal.SIGALRM in process.signal_handlers else real(seconds)


def setitimer(process: Process, real: Callable[..., object], which: int, *times: float) -> object:
    return (0.0, 0.0) if TIMERS.get(which) in process.signal_handlers else real(which, *times)


def raise_signal(process: Process, real: Callable[[int], None], number: int) -> None:
    handler = process.signal_handlers.get(number)
    if handler is None:
        real(number)
    elif callable(handler):
        handler(number, None)
    elif handler == signal.SIG_DFL:
        process.refuse(f"signal.raise_signal(): {NO_HANDLER}")


def kill(process: Process, real: Callable[[int, int], None], pid: int, number: int) -> None:
    if pid != process.id:
        real(pid, number)
    elif number:
        if signal.getsignal(number) in (signal.SIG_DFL, None):
            process.refuse(f"os.kill(): {NO_HANDLER}")
        signal.raise_signal(number)


def exit_now(process: Process, _: object, status: int) -> NoReturn:
    if not process.has_ended:
        process.exit(status, f"os._exit({status})\n{format_frames(traceback.extract_stack())}")
    if thread := current_thread():
        thread.wait(never, None)
    raise SystemExit(status)


def is_main_thread() -> bool:
    return threading.get_ident() == threading.main_thread().ident


TIMERS: Final = {
    signal.ITIMER_REAL: signal.SIGALRM,
    signal.ITIMER_VIRTUAL: signal.SIGVTALRM,
    signal.ITIMER_PROF: signal.SIGPROF,
}
NO_HANDLER: Final = "a signal without a handler is not simulated: use `sim.crash` or `sys.exit`"
