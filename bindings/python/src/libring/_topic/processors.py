"""Processors: handlers that claim (reserve) records automatically.

A handler's output is committed atomically with the ack of its input. A processor reads each source
topic through a *proc* (durable consumer). A *run* is one call of the handler. A *shared* processor
handles many records of a topic at once, in any order.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Awaitable, Callable, Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final, NamedTuple

from libring._errors import Cancelled, Fenced, NoProc, RingClosed, RingError
from libring._native.values import to_text
from libring._request.handlers import logger
from libring._ring import lib
from libring._topic.claim_queue import ClaimQueue
from libring._topic.procs import (
    GIVE_BACK_TIME,
    LONG_WAIT,
    PASSING,
    Claim,
    Link,
    Proc,
    ProcInfo,
    claim_op,
    on_claim,
)
from libring._topic.runners import FailedInProcess, Runner, delay_of
from libring._topic.runs import run


class Plan(NamedTuple):
    """The validated options of a processor."""

    to: list[str]
    records: int
    """The maximum number of records in a claim."""
    is_shared: bool
    max_run_time: float | None
    """The longest time in seconds that a run's claim is kept open. None disables extensions."""


class Processor:
    """A handler running on this node. `await` starts it; `async with` also stops it.

    `procs` are its procs, in the order of `source`, once it has started.
    """

    def __init__(
        self,
        link: Link,
        make_procs: Callable[[], Awaitable[list[ProcInfo]]],
        plan: Plan,
        runners: list[Runner],
    ) -> None:
        self._link = link
        self._make_procs = make_procs
        self._plan = plan
        self._runners = runners
        # Each claim loop, with the claim that it is processing.
        self._loops: dict[asyncio.Task[Any], Claim | None] = {}
        # The acks that a shared processor is sending in the background, at most one per claim loop.
        self._acks: dict[asyncio.Task[None], Claim] = {}
        self._queue: ClaimQueue | None = None
        self._timeouts: dict[str, float] = {}  # the `reclaim_timeout` of each proc; 0: none
        self._ahead = 0  # the number of claims that the node may prefetch
        self._is_started = False
        self._stop = asyncio.Event()
        self._error: RingError | None = None
        self.procs: list[Proc] = []

    def __await__(self) -> Generator[Any, Any, Processor]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Processor:
        if self._is_started:
            return self
        self._is_started = True
        try:
            # Start one runner now, to check that the handler can be loaded. The claim loops start
            # the other runners in parallel.
            await self._runners[0].start()
            infos = await self._make_procs()
            self._queue = queue = ClaimQueue(self._link, self._give_back)
        except BaseException:
            self._is_started = False
            for runner in self._runners:
                runner.close()
            raise
        self.procs = [Proc(self._link, info.topic, info.name, None) for info in infos]
        self._timeouts = {info.name: info.reclaim_timeout or 0 for info in infos}
        self._link.node.core.consumers[id(self)] = self
        has_own = not self._plan.is_shared and len(self._runners) == len(self.procs)
        for at, runner in enumerate(self._runners):
            self._spawn(queue, [self.procs[at]] if has_own else self.procs, runner)
        return self

    async def __aexit__(self, error: object, *_: object) -> None:
        if error is not None:
            self.abandon()
        await self.stop()

    async def stop(self) -> None:
        """Stops claiming records and waits for all runs and their acks. The procs remain."""
        self._must_be_here()
        self._stop_claiming()
        await self.ended()

    async def ended(self) -> RingError | None:
        """Waits until the processor has stopped. Returns the error if one caused the stop."""
        self._must_be_here()
        if self._loops:
            await asyncio.wait(list(self._loops))
        if self._acks:
            await asyncio.wait(list(self._acks))
        return self._error

    def abandon(self) -> None:
        """Stops immediately: cancels running handlers and releases their claims."""
        self._must_be_here()
        self._stop_claiming()
        for task, claim in [*self._loops.items(), *self._acks.items()]:
            if claim is not None:
                task.cancel()
                self._give_back(claim)

    def _must_be_here(self) -> None:
        """Raises in a child of fork(), where the processor's tasks never run."""
        if (core := self._link.node.core).loop is None:
            raise core.misplaced()

    def _give_back(self, claim: Claim) -> None:
        self._link.tell(on_claim(lib.RING_OP_GIVE_BACK, claim.token, GIVE_BACK_TIME))

    def _stop_claiming(self) -> None:
        self._stop.set()
        queue, self._queue = self._queue, None
        if queue is not None:
            for loop, claim in self._loops.items():
                if claim is None:
                    loop.cancel()
            queue.close()

    def _spawn(self, queue: ClaimQueue, procs: list[Proc], runner: Runner) -> None:
        def end(_: object) -> None:
            self._stop_claiming()  # for a task that was cancelled from outside
            runner.close()

        loop = self._link.node.core.spawn(self._serve(queue, procs, runner))
        loop.add_done_callback(end)
        self._loops[loop] = None

    async def _serve(self, queue: ClaimQueue, procs: list[Proc], runner: Runner) -> None:
        loop, ack = asyncio.current_task(), None
        assert loop is not None
        op = claim_op(procs, lib.RING_SKIP_DISABLED, self._plan.records, LONG_WAIT, None)
        while not self._stop.is_set():
            try:
                await runner.start()  # before claiming, so that startup costs no claim time
                op.c.ahead = self._ahead
                if claim := await queue.claim(op):
                    self._loops[loop] = claim
                    if (bodies := await self._run(claim, runner)) is not None:
                        ack = await self._finish(claim, bodies, ack)
            except PASSING:
                await self._pause(PAUSE_FIRST)
            except RingError as error:
                logger.warning("the processor of %s stops: %s", procs[0].name, error)
                self._error = self._error or error
                self._stop_claiming()
            except (RuntimeError, OSError):
                logger.exception("the processor of %s cannot start a process", procs[0].name)
                await self._pause(PAUSE_MAX)
            finally:
                self._loops[loop] = None

    async def _run(self, claim: Claim, runner: Runner) -> list[bytes] | None:
        """Returns the handler's output. On failure, ends the claim and returns None."""
        if claim.left == 0:
            await self._end(claim.give_back)
            return None
        begun = time.monotonic()
        try:
            try:
                return await run(claim, runner, self._plan.max_run_time, self._timeouts[claim.proc])
            finally:
                is_quick = self._plan.is_shared and time.monotonic() - begun < AHEAD_RUN_TIME
                self._ahead = len(self._runners) if is_quick else 0
        except Exception as error:
            await self._fail(claim, error)
            return None

    async def _finish(
        self, claim: Claim, bodies: list[bytes], previous: asyncio.Task[None] | None
    ) -> asyncio.Task[None] | None:
        """Acks a claim.

        A shared processor first waits for the loop's `previous` ack, and then sends this ack in the
        background.
        """
        if not self._plan.is_shared:
            await self._ack(claim, bodies)
            return None
        if previous is not None and not previous.done():
            with self._released_in_time(claim):
                await asyncio.wait([previous])
        ack = asyncio.create_task(self._ack(claim, bodies))
        self._acks[ack] = claim
        ack.add_done_callback(self._acks.pop)
        return ack

    async def _fail(self, claim: Claim, error: Exception) -> None:
        text = "the processor of %s failed at %s"
        logger.error(text, claim.proc, claim.logs[0].id, exc_info=error)
        delay = delay_of(error)
        if delay is None and not claim._has_backoff:
            # Keep the claim during the backoff, so that other nodes do not exhaust `max_reclaims`.
            pause, left = min(PAUSE_FIRST * 2 ** min(claim.reclaims, 32), PAUSE_MAX), claim.left
            await self._pause(pause if left is None else min(pause, left))
        cause = error.summary if isinstance(error, FailedInProcess) else error
        await self._end(lambda: claim.reclaim(delay=delay, error=cause))

    async def _end(self, call: Callable[[], Awaitable[object]]) -> None:
        with suppress(RingError):  # any error here means that the claim or the node has ended
            await self._insist(call)

    async def _ack(self, claim: Claim, bodies: list[bytes]) -> None:
        try:
            await self._commit(claim, bodies)
        except Exception as error:  # for example, the output is too large
            await self._fail(claim, error)

    async def _commit(self, claim: Claim, bodies: list[bytes]) -> None:
        logs = [(topic, body) for topic in self._plan.to for body in bodies]
        attempts = 0

        async def attempt() -> None:
            nonlocal attempts
            attempts += 1
            ids = await claim.ack_commit(logs)
            if logs and not ids and attempts == 1:  # a retry may return no ids after a success
                text = "the processor of %s discards its output for %s, which was already acked"
                hint = ": append the output in the transaction that acks"
                logger.warning(text + hint, claim.proc, claim.logs[0].id)

        try:
            with self._released_in_time(claim):
                await self._insist(attempt)
        except (Fenced, NoProc, RingClosed, Cancelled, *PASSING) as error:
            # The handler has succeeded, so a failed ack is not reported or counted as a handler
            # failure.
            text = "the processor of %s could not ack %s, which may be handled again: %s"
            logger.warning(text, claim.proc, claim.logs[0].id, error)
            if isinstance(error, PASSING):
                self._give_back(claim)

    @contextmanager
    def _released_in_time(self, claim: Claim) -> Iterator[None]:
        """Releases the claim before it times out, unless the `with` block has ended by then.

        An outage of the output topic's shard then does not count as a failure of the records. If
        the ack and the release race, whichever is applied first wins.
        """
        timer = None
        if (left := claim.left) is not None:
            timer = asyncio.get_running_loop().call_later(left * 0.75, self._give_back, claim)
        try:
            yield
        finally:
            if timer is not None:
                timer.cancel()

    async def _insist(self, call: Callable[[], Awaitable[object]]) -> None:
        """Repeats a call on a claim until it has a clear outcome, or the processor stops."""
        while True:
            try:
                await call()
                return
            except PASSING:
                if self._stop.is_set():
                    raise
            await self._pause(PAUSE_FIRST)

    async def _pause(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._stop.wait()


def to_topics(topics: str | Iterable[str], name: str) -> list[str]:
    """Validates topic names. An invalid output name would otherwise fail every record."""
    listed = [topics] if isinstance(topics, str) else list(topics)
    for topic in listed:
        if not TOPIC.fullmatch(to_text(topic, name)):
            raise ValueError(f"{name}: {topic!r} is not a name of letters, digits, _, -, . and :")
    if len(set(listed)) < len(listed):
        raise ValueError(f"{name}: it names a topic twice")
    return listed


TOPIC: Final = re.compile(rb"(\{[^}]+\})?[\w.:-]+")
# The first and the maximum exponential backoff after a failure, in seconds.
PAUSE_FIRST: Final = 0.02
PAUSE_MAX: Final = 2.56
# The node prefetches claims only while handler runs take less than this number of seconds.
AHEAD_RUN_TIME: Final = 0.05
