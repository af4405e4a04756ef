"""Loads the module of lookup.c, which is a second module in the file of `libring._ring`."""

from __future__ import annotations

from collections.abc import Callable
from importlib.machinery import ExtensionFileLoader, ModuleSpec
from importlib.util import module_from_spec
from types import ModuleType
from typing import Final, Protocol, TypeVar, overload

from libring import _ring

T = TypeVar("T")


class MirrorGet(Protocol):
    def __call__(self, address: int, key: object, value_class: type[T], /) -> T | None:
        """May also return NotImplemented."""


class CachedGet(Protocol):
    """Like the other lookups in the read cache, it returns NotImplemented unless it hits."""

    @overload
    def __call__(self, node: int, name: bytes, key: object, kind: type[T], /) -> T | None: ...
    @overload
    def __call__(self, node: int, name: bytes, key: object, kind: None, /) -> bytes | None: ...


class CachedGetMany(Protocol):
    def __call__(
        self, node: int, name: bytes, keys: tuple[object, ...], kind: type[T], /
    ) -> list[T | None]: ...


def load() -> ModuleType:
    loader = ExtensionFileLoader("libring._lookup", _ring.__file__)
    module = module_from_spec(ModuleSpec(loader.name, loader, origin=loader.path))
    loader.exec_module(module)
    return module


compiled: Final = load()
mirror_get: Final[MirrorGet] = compiled.mirror_get
cached_get: Final[CachedGet] = compiled.cached_get
cached_get_many: Final[CachedGetMany] = compiled.cached_get_many
cached_ttl: Final[Callable[[int, bytes, object], tuple[int, bool] | None]] = compiled.cached_ttl
IS_SUBINTERPRETER: Final[bool] = compiled.is_subinterpreter()
