"""Tools to replace parts of the standard library without changing their real behavior."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from functools import update_wrapper, wraps
from operator import attrgetter
from types import ModuleType
from typing import Any
from unittest.mock import Mock, patch

from libring._native.simulated import processes, simulated_process


class Builtin:
    """Calls `replacement(real, ...)`. Like a built-in function, it never binds as a method."""

    def __init__(self, real: Callable[..., Any], replacement: Callable[..., Any]) -> None:
        update_wrapper(self, real, updated=())
        self._real = real
        self._replacement = replacement

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        return self._replacement(self._real, *arguments, **keywords)

    def __reduce__(self) -> str:
        return self._real.__name__

    def __getattr__(self, name: str) -> Any:
        return getattr(self._real, name)

    # Django's migrations, for one, accept only functions as the defaults of fields.
    __class__ = property(attrgetter("_real.__class__"))


class HostFunction(Builtin):
    """Calls `replacement(process, real, ...)` in a simulated process, and `real` elsewhere."""

    # A destructor may call the function after the interpreter has cleared this module.
    _processes = processes

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        if self._processes and (process := simulated_process()):
            return self._replacement(process, self._real, *arguments, **keywords)
        return self._real(*arguments, **keywords)


def replace_on_hosts(module: ModuleType, name: str, replacement: Callable[..., Any]) -> None:
    """Installs a `HostFunction` permanently, so that later modules can bind it at their import."""
    function = HostFunction(getattr(module, name), replacement)
    function.__module__ = module.__name__  # where pickle looks for it
    setattr(module, name, function)


def wrap(real: Callable[..., Any], replacement: Callable[..., Any]) -> Callable[..., Any]:
    """Returns a function that looks like `real`, and calls `replacement(real, ...)`."""

    @wraps(real)
    def call(*arguments: Any, **keywords: Any) -> Any:
        return replacement(real, *arguments, **keywords)

    return call


def wrapped(
    kind: type, name: str, replacement: Callable[..., Any]
) -> AbstractContextManager[object]:
    """Wraps a method for the time of a block, unless the test has replaced it with a mock."""
    real = getattr(kind, name)
    return (
        nullcontext()
        if isinstance(real, Mock)
        else patch.object(kind, name, wrap(real, replacement))
    )


def replace(owner: object, name: str, replacement: Callable[..., Any]) -> None:
    """Wraps a function or a method permanently."""
    setattr(owner, name, wrap(getattr(owner, name), replacement))
