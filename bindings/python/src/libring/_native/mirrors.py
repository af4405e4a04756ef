"""The library's handles of mirrors and of their iterations, and the direct functions on them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

from libring._errors import MirrorReplaced, MirrorStale, MirrorTooLarge, RingError, error_of
from libring._native.core import CAUSES, Core, new_error
from libring._native.simulated import SimulatedLoop
from libring._native.values import KeyRange
from libring._ring import ffi, lib


class MirrorHandle:
    """A `ring_mirror_t`. Only the finalizer frees it, so `close` may race with any other call."""

    _mirror = ffi.NULL  # `__del__` reads this even if the constructor has failed
    address = 0
    """The argument of `mirror_get`, which declines every lookup if it is 0."""

    def __init__(self, core: Core) -> None:
        out = ffi.new("ring_mirror_t **")
        error = new_error()
        if status := lib.py_mirror_new(core.node, out, error):
            text = ffi.string(lib.ring_error_message(error)).decode(errors="replace")
            raise error_of(status, text or CAUSES.get(status, ""))
        self._mirror = out[0]
        self.id = lib.ring_mirror_id(self._mirror)
        # A simulation replaces `lib`, so that one thread makes all native calls.
        if not isinstance(core.loop, SimulatedLoop):
            self.address = int(ffi.cast("uintptr_t", self._mirror))

    def get(self, key: bytes) -> tuple[bytes, int] | None:
        """Returns the value and its revision."""
        revision = ffi.new("uint64_t *")
        error = new_error()
        capacity = FIRST_CAPACITY
        while True:
            value = ffi.new("char[]", capacity)
            size = lib.ring_mirror_get(
                self._mirror, key, len(key), value, capacity, revision, error
            )
            if size == lib.RING_NOT_FOUND:
                return None
            if checked(size, error) <= capacity:
                return ffi.buffer(value, size)[:], revision[0]
            capacity = size

    def size(self) -> int:
        return self._read(lib.ring_mirror_size)

    def revision(self) -> int:
        return self._read(lib.ring_mirror_revision)

    def staleness(self) -> float:
        return self._read(lib.ring_mirror_staleness) / 1e9

    def scan(self, keys: KeyRange, flags: int, limit: int) -> Cursor:
        first = ffi.from_buffer("uint8_t[]", keys.first)
        last = ffi.from_buffer("uint8_t[]", keys.last)
        bounds = (first, len(first)), (last, len(last))
        out = ffi.new("ring_mirror_iter_t **")
        error = new_error()
        status = lib.ring_mirror_scan(self._mirror, *bounds, keys.flags | flags, limit, out, error)
        checked(status, error)
        return Cursor(out[0])

    def close(self) -> None:
        lib.ring_mirror_close(self._mirror)

    def _read(self, function: Callable[[Any, Any], int]) -> int:
        error = new_error()
        return checked(function(self._mirror, error), error)

    def __del__(self) -> None:
        self.address = 0
        mirror, self._mirror = self._mirror, ffi.NULL
        lib.ring_mirror_free(mirror)


class Cursor:
    """A `ring_mirror_iter_t`, which keeps one state in memory until it is dropped."""

    def __init__(self, iterator: Any) -> None:
        self._iterator = iterator
        self.revision = lib.ring_mirror_iter_revision(iterator)

    def items(self) -> Iterator[tuple[bytes, bytes, int]]:
        """Yields each key, value and revision. Call it once.

        Python refuses to run a generator on two threads at once, as the library requires.
        """
        page = ffi.new("ring_mirror_item_t[]", PAGE_ITEMS)
        error = new_error()
        while count := lib.ring_mirror_iter_next(self._iterator, page, PAGE_ITEMS, error):
            for item in page[0 : checked(count, error)]:
                yield copy(item.key), copy(item.value), item.revision

    def __del__(self) -> None:
        iterator, self._iterator = self._iterator, ffi.NULL
        lib.ring_mirror_iter_free(iterator)


def copy(view: Any) -> bytes:
    return ffi.buffer(view.ptr, view.len)[:] if view.len else b""


def checked(result: int, error: Any) -> int:
    """Returns the result of a direct function, unless it is a status."""
    if result < 0:
        raise mirror_error(result, error.detail, ffi.string(lib.ring_error_message(error)))
    return result


def mirror_error(status: int, cause: int, text: bytes) -> RingError:
    if kind := CLASSES.get(cause):
        return kind(text.decode(errors="replace"), code=status)
    return error_of(status, text)


CLASSES: Final[dict[int, type[RingError]]] = {
    lib.RING_CAUSE_MIRROR_REPLACED: MirrorReplaced,
    lib.RING_CAUSE_MIRROR_STALE: MirrorStale,
    lib.RING_CAUSE_MIRROR_TOO_LARGE: MirrorTooLarge,
}
FIRST_CAPACITY: Final = 1024
PAGE_ITEMS: Final = 64
