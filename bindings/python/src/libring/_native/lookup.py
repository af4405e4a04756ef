"""Loads the module of lookup.c, which is a second module in the file of `libring._ring`."""

from __future__ import annotations

from importlib.machinery import ExtensionFileLoader, ModuleSpec
from importlib.util import module_from_spec
from types import ModuleType
from typing import Final, Protocol, TypeVar

from libring import _ring

T = TypeVar("T")


class MirrorGet(Protocol):
    def __call__(self, address: int, key: object, value_class: type[T], /) -> T | None:
        """May also return NotImplemented."""


def load() -> ModuleType:
    loader = ExtensionFileLoader("libring._lookup", _ring.__file__)
    module = module_from_spec(ModuleSpec(loader.name, loader, origin=loader.path))
    loader.exec_module(module)
    return module


compiled: Final = load()
mirror_get: Final[MirrorGet] = compiled.mirror_get
IS_SUBINTERPRETER: Final[bool] = compiled.is_subinterpreter()
