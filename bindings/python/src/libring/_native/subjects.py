"""Names a call and its subject in the library's format, for errors that have no message."""

from __future__ import annotations

from typing import Any

from libring._native.values import Op
from libring._ring import ffi, lib


def describe(op: Op) -> str:
    """For example `put in "users"`."""
    c = op.c
    name, link = name_of(c.op)
    if c.n_procs:
        view = c.procs[0].name if c.procs[0].name.len else c.procs[0].topic
    elif c.op == lib.RING_OP_COMMIT and c.n_logs:
        view = c.logs[0].name
    elif c.n_steps:
        view = c.steps[0].partition
    elif c.route.len:
        view = c.route
    else:
        view = c.key if link.endswith((" key", " claim", " proc")) else c.partition
    return f'{name} {link} "{repr(text_of(view))[1:-1]}"' if view.len and link else name


def name_of(code: int) -> tuple[str, str]:
    """The name of an operation, and the words between the name and its subject."""
    info = ffi.new("ring_op_info_t *")
    if lib.ring_op_info(code, info):
        return "call", ""
    return text_of(info.name), text_of(info.link)


def text_of(view: Any) -> str:
    return str(ffi.buffer(view.ptr, view.len), "utf-8", "replace") if view.len else ""
