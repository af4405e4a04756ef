"""Collects the likely causes of a difference between two runs of a seed."""

from __future__ import annotations

from threading import Thread
from typing import Final
from weakref import WeakKeyDictionary


class Suspects:
    def __init__(self) -> None:
        self.polls: set[str] = set()
        """The calls that have found a child process still running."""
        self._threads: WeakKeyDictionary[Thread, str] = WeakKeyDictionary()

    def add_thread(self, thread: Thread, module: str) -> None:
        """Records a thread that was unwound. It is a suspect as long as it stays referenced."""
        if module.partition(".")[0] not in PER_PROCESS and not thread.name.startswith("libring"):
            self._threads[thread] = module

    def explain(self, report: str) -> str:
        """Inserts the suspects into a report that lists the usual causes."""
        lines = [ENDED_THREAD.format(module) for module in sorted(set(self._threads.values()))]
        lines += [POLLED_CHILD.format(call) for call in sorted(self.polls)]
        return report.replace(USUAL_CAUSES, "\n".join([*lines, USUAL_CAUSES]), 1)


# The packages whose threads each simulated process starts anew.
PER_PROCESS: Final = ("anyio", "concurrent", "libring")
USUAL_CAUSES: Final = "The usual causes are"
ENDED_THREAD: Final = (
    "Likely cause: a global variable keeps a thread of `{}`, which has ended with its simulated"
    " process. Create its owner, such as the engine of `create_async_engine`, inside the host's"
    " `main`."
)
POLLED_CHILD: Final = (
    "Likely cause: `{}()` has polled a child process, which runs in real time. Call its `wait` or"
    " `join` instead."
)
