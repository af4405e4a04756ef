"""Reports errors without changing an outcome: the program's log handlers and filters may raise."""

from __future__ import annotations

import logging
import sys
import threading
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Final

from libring._native.green import defer_log
from libring._native.simulated import simulated_process


class GuardedLogger(logging.LoggerAdapter[logging.Logger]):
    def log(self, level: int, msg: object, *args: object, **options: Any) -> None:
        if options.get("exc_info") is True:
            options["exc_info"] = sys.exc_info()
        if defer_log(partial(self.log, level, msg, *args, **options)):
            return
        with guarded("logging"):
            self.logger.log(level, msg, *args, stacklevel=2, **options)


@contextmanager
def guarded(action: str) -> Iterator[None]:
    """Prints an exception of the block to stderr, since logging it could fail too."""
    try:
        yield
    except BaseException as error:
        # A simulated crash unwinds its threads with `SystemExit`.
        if stops_program(error) or (isinstance(error, SystemExit) and simulated_process()):
            raise
        with suppress(Exception):
            sys.stderr.write(f"libring: {action} has failed:\n{traceback.format_exc()}")


def stops_program(error: BaseException) -> bool:
    """Whether an exception from the application's code must leave the event loop.

    Any other exception, also one that is not an `Exception`, fails only the call of that code.
    """
    is_main = threading.current_thread() is threading.main_thread()
    return is_main and isinstance(error, (KeyboardInterrupt, SystemExit))


logger: Final = GuardedLogger(logging.getLogger("libring"))
