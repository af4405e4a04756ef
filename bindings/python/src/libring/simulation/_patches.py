"""Tools to replace parts of the standard library without changing their real behavior."""

from __future__ import annotations

from collections.abc import Callable
from functools import update_wrapper, wraps
from typing import Any


class Builtin:
    """Calls `replacement(real, ...)`. Like a built-in function, it never binds as a method."""

    def __init__(self, real: Callable[..., Any], replacement: Callable[..., Any]) -> None:
        update_wrapper(self, real, updated=())
        self._real = real
        self._replacement = replacement

    def __call__(self, *arguments: Any) -> Any:
        return self._replacement(self._real, *arguments)

    def __reduce__(self) -> str:
        return self._real.__name__


def wrap(real: Callable[..., Any], replacement: Callable[..., Any]) -> Callable[..., Any]:
    """Returns a function that looks like `real`, and calls `replacement(real, ...)`."""

    @wraps(real)
    def call(*arguments: Any, **keywords: Any) -> Any:
        return replacement(real, *arguments, **keywords)

    return call


def replace(owner: object, name: str, replacement: Callable[..., Any]) -> None:
    """Wraps a function or a method permanently."""
    setattr(owner, name, wrap(getattr(owner, name), replacement))
