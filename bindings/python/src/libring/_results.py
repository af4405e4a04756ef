"""Callback results that represent unfinished work: lazy iterators and futures."""

from __future__ import annotations

import asyncio
import gc
import inspect
from collections import deque
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Callable,
    Generator,
    Iterable,
    Iterator,
    ValuesView,
)
from concurrent.futures import Future
from functools import partial
from types import (
    AsyncGeneratorType,
    CellType,
    CoroutineType,
    FunctionType,
    GeneratorType,
    MethodType,
    NoneType,
)
from typing import Any, Final


def collect(result: object) -> object:
    """Runs a lazy iterator to its end, on the caller's thread, and returns its items as a list."""
    if isinstance(result, Iterator) and is_lazy(result):
        return list(result)
    return result


async def complete(result: object) -> object:
    """Completes the result of a handler, and all work in its collections, at any depth.

    It returns or fails only when that work has ended, since the caller then gives up the claim.
    After a failure it begins no further work. A cancellation also cancels that work.
    """
    result = await resolve(result)
    items = list(items_of(result))
    pending, seen = items[::-1], {id(result): result}
    resolved: dict[int, object] = {}
    try:
        while pending:
            if isinstance(item := pending.pop(), SCALARS) or id(item) in seen:
                continue
            seen[id(item)] = item
            resolved[id(item)] = value = item if type(item) in PLAIN else await resolve(item)
            pending += reversed(parts_in(value))
    except BaseException as error:
        await end_all(pending, is_cancelled=not isinstance(error, Exception))
        raise
    return [resolved.get(id(item), item) for item in items] if isinstance(result, list) else result


async def end_all(rest: object, is_cancelled: bool) -> None:
    """Awaits or cancels the futures in `rest`, and closes its coroutines, which have not begun."""
    futures: list[asyncio.Future[Any]] = []
    for item in reachable(rest, items_of):
        if isinstance(item, CoroutineType):
            item.close()
        elif isinstance(item, (Future, asyncio.Future)):
            if is_cancelled:
                item.cancel()
            else:
                futures.append(asyncio.wrap_future(item))
    if futures:
        await asyncio.gather(*futures, return_exceptions=True)


async def resolve(result: object) -> object:
    while True:
        if isinstance(result, Future):
            result = await asyncio.wrap_future(result)
        elif inspect.isawaitable(result):
            try:
                awaited, result = result, await result
            except Exception:
                await end_all(gathered_by(result), is_cancelled=False)
                raise
            if result is awaited:  # an awaitable that returns itself, like a connection pool
                return result
        elif isinstance(result, AsyncIterator) and is_lazy(result):
            return [item async for item in result]
        else:
            return collect(result)


def is_lazy(iterator: object) -> bool:
    """Whether an iterator holds deferred work. Files and database cursors do not."""
    return isinstance(iterator, (Generator, AsyncGenerator)) or not hasattr(iterator, "close")


def items_of(result: object) -> Iterable[object]:
    if isinstance(result, dict):
        return result.values()
    return result if isinstance(result, COLLECTIONS) else ()


def parts_in(result: object) -> list[object]:
    """The items that may be or contain work. Most items of a large result are neither."""
    return [item for item in items_of(result) if type(item) not in SCALARS]


def gathered_by(future: object) -> Iterable[object]:
    """The tasks of an `asyncio.gather`, which keep running after one of them has failed."""
    return getattr(future, "_children", ()) if isinstance(future, asyncio.Future) else ()


def unfinished_users(result: object, used: object) -> list[Any]:
    """Returns the unfinished iterators, coroutines and futures in `result` that refer to `used`."""
    return [
        item
        for item in reachable(result, parts_in)
        if isinstance(item, DEFERRED) and any(it is used for it in reachable(item, references_of))
    ]


def references_of(work: object) -> Iterable[object]:
    """The objects that deferred work can use when it runs. Work that has ended has none."""
    frame: Any
    match work:
        case GeneratorType(gi_frame=frame) | CoroutineType(cr_frame=frame):
            return frame.f_locals.values() if frame else ()
        case AsyncGeneratorType(ag_frame=frame):
            return frame.f_locals.values() if frame else ()
        case asyncio.Task():
            return [work.get_coro()]
        case asyncio.Future():
            return gathered_by(work)
        case FunctionType():
            return work.__closure__ or ()
        case map() | filter() | partial() | MethodType() | CellType():
            return gc.get_referents(work)
    return items_of(work)


def reachable(start: object, parts_of: Callable[[object], Iterable[object]]) -> Iterator[object]:
    """Yields `start` and its parts at any depth, each once. Omits numbers and strings."""
    pending, seen = [start], {}
    while pending:
        if not isinstance(item := pending.pop(), SCALARS) and id(item) not in seen:
            seen[id(item)] = item  # the reference keeps the id unique
            yield item
            pending += parts_of(item)


SCALARS: Final = (str, bytes, int, float, NoneType)
PLAIN: Final = (dict, list, tuple)
COLLECTIONS: Final = (list, tuple, set, frozenset, deque, ValuesView)
DEFERRED: Final = (GeneratorType, CoroutineType, AsyncGeneratorType, asyncio.Future, map, filter)
