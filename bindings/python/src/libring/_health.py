"""Readiness, liveness, and the verdict on a cluster."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, Literal, get_args

from libring._errors import error_of
from libring._native.core import CAUSES, Core, new_error
from libring._ring import ffi, lib

Reason = Literal[
    "starting",
    "no_majority",
    "no_leader",
    "catching_up",
    "quarantined",
    "left",
    "stopping",
    "halted",
    "stalled",
]


@dataclass(frozen=True, slots=True)
class Health:
    """The result of a health check. The object is truthy if the check has passed."""

    reason: Reason | None = None
    """Why the check has failed."""
    message: str = ""
    """The reason as a sentence for an operator."""

    @property
    def ok(self) -> bool:
        """Whether the check has passed."""
        return self.reason is None

    def __bool__(self) -> bool:
        return self.ok


@dataclass(frozen=True, slots=True)
class Verdict:
    """The health of a whole cluster. The texts are for people, and may change between releases."""

    level: Literal["healthy", "at risk", "not working"]
    """At "at risk", all data can be read and written, but there are problems."""
    summary: str
    """One sentence with the level, the members that respond, and the worst problem."""
    problems: list[str]
    """Each problem with its remedy, the worst first."""
    notes: list[str]
    """Advice that does not affect the level, such as an upgrade that is not finalized."""

    def __bool__(self) -> bool:
        """Whether the level is "healthy"."""
        return self.level == "healthy"


STOPPING: Final = Health("stopping", "this node is shutting down or closed")
REASONS: Final[dict[int, Reason]] = {
    getattr(lib, f"RING_UNREADY_{reason.upper()}"): reason for reason in get_args(Reason)
}


def check_health(core: Core, *, is_readiness: bool) -> Health:
    """Reads a node's readiness or liveness."""
    error = new_error()
    status = lib.py_health(core.node, is_readiness, error)
    if status == lib.RING_OK:
        return Health()
    if status == lib.RING_AGAIN:
        return Health(REASONS[error.detail], ffi.string(lib.ring_error_message(error)).decode())
    if status == lib.RING_CLOSED:
        return STOPPING
    text = ffi.string(lib.ring_error_message(error))
    raise error_of(status, text or f"health check: {CAUSES.get(status)}")
