"""Signal handlers that a child of fork() does not inherit."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterable
from threading import get_ident
from typing import Any, Final

from libring._native.forks import forks
from libring._native.simulated import simulated_process


def handle_stop_signals(handler: Callable[..., object]) -> None:
    """Handles SIGINT and SIGTERM in this process only."""
    own_forks = forks[0]

    def handle(number: int, frame: object) -> None:
        if forks[0] == own_forks:
            handler(number, frame)
        else:  # a fork from C, which has not run `reset`
            signal.signal(number, STOP_SIGNALS[number])
            signal.raise_signal(number)

    for number in STOP_SIGNALS:
        if simulated_process() is None:
            installed[number] = handle
        signal.signal(number, handle)


def block() -> None:
    """Defers the signals during a fork. The child would lose one that precedes `reset`."""
    if installed:
        masks[get_ident()] = signal.pthread_sigmask(signal.SIG_BLOCK, installed)


def unblock() -> None:
    if (mask := masks.pop(get_ident(), None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def reset() -> None:
    while installed:
        number, handler = installed.popitem()
        if signal.getsignal(number) is handler:
            signal.signal(number, STOP_SIGNALS[number])
    unblock()
    masks.clear()


# With Python's default handlers.
STOP_SIGNALS: Final[dict[int, Any]] = {
    signal.SIGINT: signal.default_int_handler,
    signal.SIGTERM: signal.SIG_DFL,
}
installed: Final[dict[int, Callable[..., object]]] = {}
masks: Final[dict[int, Iterable[int]]] = {}  # by the id of the forking thread
os.register_at_fork(before=block, after_in_parent=unblock, after_in_child=reset)
