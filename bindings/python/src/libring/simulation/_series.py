"""The runs of one test: the owner of the library's `ring_sim_t`."""

from __future__ import annotations

import gc
import random
import threading
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any, Final

from libring._errors import error_of
from libring._native.core import new_error
from libring._ring import ffi, lib
from libring.simulation._suspects import Suspects


class SimulationError(AssertionError):
    """A seed has failed, or is not deterministic. The text says how to replay it."""

    def __init__(self, report: str, seed: int = 0) -> None:
        super().__init__(report)
        self.seed = seed


class Series:
    """A context in which this thread runs simulations, and controls the garbage collector."""

    def __init__(self, settings: dict[str, Any], command: str, causes: str) -> None:
        self._settings = {**settings, "command": view(command), "causes": view(causes)}
        self._cleanup = ExitStack()
        self.handle: Any = ffi.NULL
        self.suspects = Suspects()

    def __enter__(self) -> Series:
        with ExitStack() as stack:
            stack.enter_context(ONE_AT_A_TIME)
            size = ffi.sizeof("ring_sim_options_t")
            options = ffi.new("ring_sim_options_t *", {"size": size, **self._settings})
            out, error = ffi.new("ring_sim_t **"), new_error()
            if status := lib.ring_sim_open_series(options, out, error):
                raise error_of(status, ffi.string(lib.ring_error_message(error)))
            self.handle = out[0]
            stack.callback(lib.ring_sim_free, self.handle)
            stack.callback(random.setstate, random.getstate())
            # Finalizers must run at the same virtual time in each run. Objects from before the
            # series are frozen, which makes the collections at those times cheap.
            stack.callback(gc.enable if gc.isenabled() else gc.disable)
            gc.disable()
            gc.freeze()
            stack.callback(gc.unfreeze)
            self._cleanup = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._cleanup.close()

    def next_seed(self) -> int | None:
        """Begins the next run. Returns None once all have passed."""
        __tracebackhide__ = True
        seed = ffi.new("uint64_t *")
        status = lib.ring_sim_next(self.handle, seed)
        if status == lib.RING_HALTED:
            raise SimulationError(self.suspects.explain(self.message()), seed[0])
        return int(seed[0]) if status == lib.RING_AGAIN else None

    def call(self, function: Callable[..., int], *arguments: object) -> int:
        result = function(self.handle, *arguments)
        if result < 0:
            raise error_of(result, self.message())
        return result

    def message(self) -> str:
        return text_of(lib.ring_sim_message(self.handle))


def view(text: str) -> dict[str, Any]:
    """The fields of a `ring_bytes_t`, which is valid as long as the result is referenced."""
    if not isinstance(text, str):
        raise TypeError(f"expected str, not {type(text).__name__}")
    data = ffi.from_buffer("uint8_t[]", text.encode(errors="replace"))
    return {"ptr": data, "len": len(data)}


def text_of(lent: Any) -> str:
    return str(ffi.buffer(lent.ptr, lent.len)[:], "utf-8") if lent.len else ""


SCENARIO: Final = "scenario"
# A run replaces functions of `time`, and seeds `random`, for the whole process.
ONE_AT_A_TIME: Final = threading.RLock()
