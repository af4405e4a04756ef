"""Cleanup that runs wherever an exception interrupts a method, even before its first line."""

from __future__ import annotations

from collections.abc import Callable
from functools import update_wrapper, wraps
from types import MethodType
from typing import TYPE_CHECKING, Any, TypeVar, cast

from libring._native.lookup import compiled

F = TypeVar("F", bound=Callable[..., Any])

if TYPE_CHECKING:
    UndoingBase = object
else:
    UndoingBase = compiled.new_undoing_base()


class Undoing(UndoingBase):
    """A method with its cleanup. undo.c has the call."""

    bind = MethodType

    def __init__(self, work: Callable[..., object], undo: Callable[..., object]) -> None:
        update_wrapper(cast(Any, self), work)
        self.work = work
        self.undo = undo

        @wraps(work)
        def unbound(*arguments: object, **keywords: object) -> object:
            return cast(Any, self)(*arguments, **keywords)

        self.unbound = unbound  # a true function, which `inspect` and `mock` can describe


def on_exception(undo: Callable[..., object]) -> Callable[[F], F]:
    """Makes a method call `undo` with its own arguments if it raises. It adds no frame.

    It does not suit a method whose result must not be lost: a signal's handler may run between the
    return and the caller's assignment, as after any function in C.
    """

    def decorate(work: F) -> F:
        return cast(F, Undoing(work, undo))

    return decorate
