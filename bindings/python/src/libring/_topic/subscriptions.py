"""Subscriptions: anonymous procs, used as iterators over claimed records."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import suppress
from typing import Any

from libring._errors import NoProc, RingError, error_of
from libring._native.values import Arg, to_count
from libring._ring import lib
from libring._topic.proc_options import ProcOptions, to_fields
from libring._topic.procs import (
    LONG_WAIT,
    RELEASE_TIMEOUT,
    Claim,
    Link,
    Proc,
    claim_op,
    new_op,
)


class Subscription:
    """An iterator over `Claim`s. Each claim is yielded once the previous claim has ended.

    The subscription starts on `await`, `async with` or the first claim. It ends when `cancel` is
    called, its block exits, its node closes, or the object is dropped.
    """

    _proc: Proc | None = None
    _is_over = False

    def __init__(self, link: Link, topic: str, count: int, options: ProcOptions) -> None:
        if options.get("dead_letter") is None and options.get("on_max_reclaims") is None:
            options["on_max_reclaims"] = "continue"
        self._link = link
        self._topic = topic
        self._count = to_count(count, "count", least=1)
        self._fields = to_fields(topic.encode(), b"", options)

    @property
    def proc(self) -> Proc:
        """The subscription's proc, which can be inspected, disabled or resumed."""
        if self._proc is None:
            text = f'the subscription to topic "{self._topic}" has not begun: await it'
            raise error_of(lib.RING_MISUSE, text)
        return self._proc

    def __await__(self) -> Generator[Any, Any, Subscription]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Subscription:
        if self._proc is None and not self._is_over:
            op = new_op(lib.RING_OP_SUBSCRIBE, None)
            op.procs([self._fields])
            name = (await self._link.obtain(op))[3].decode()
            self._adopt(Proc(self._link, self._topic, name, None))
        return self

    async def __aexit__(self, *_: object) -> None:
        with suppress(RingError):  # on failure, the subscription ends when its lease expires
            await self.cancel()

    def __aiter__(self) -> Subscription:
        return self

    async def __anext__(self) -> Claim:
        await self.__aenter__()
        while not self._is_over:
            op = claim_op([self.proc], lib.RING_SKIP_DISABLED, self._count, LONG_WAIT, None)
            op.args(Arg(lib.RING_ARG_SKIP_TRANSIENT, 1))
            try:
                if claim := self._link.to_claim(await self._link.obtain(op)):
                    return claim
            except RingError:
                if not self._is_over:
                    raise
        raise StopAsyncIteration

    async def cancel(self) -> None:
        """Deletes the subscription and waits for confirmation."""
        if proc := self._end():
            with suppress(NoProc):
                await proc.destroy()

    def abandon(self) -> None:
        """Deletes the subscription without waiting."""
        if proc := self._end():
            self._link.submit_detached(proc._new(lib.RING_OP_PROC_DESTROY, RELEASE_TIMEOUT))

    __del__ = abandon

    def _adopt(self, proc: Proc) -> None:
        if self._proc is None and not self._is_over:
            self._proc = proc
            self._link.node.core.consumers[id(self)] = self
        else:  # another task has started or cancelled the subscription meanwhile
            self._link.submit_detached(proc._new(lib.RING_OP_PROC_DESTROY, None))

    def _end(self) -> Proc | None:
        """Marks the subscription as ended. Returns the proc to delete, if any."""
        was_over, self._is_over = self._is_over, True
        return None if was_over else self._proc
