"""Processors: handlers that claim records automatically."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from typing import Final

from libring._errors import error_of
from libring._native.core import RawEvent
from libring._native.reports import logger
from libring._native.values import Arg, Op, to_text
from libring._ring import lib
from libring._topic.failures import Failed
from libring._topic.proc_options import ProcOptions, warn_of_offset
from libring._topic.procs import Claim, Link, Proc
from libring._topic.records import RunningBatch
from libring._topic.runners import Pool
from libring._topic.work import Work


class Processor(Work[Claim]):
    """A handler running on this node. `await` starts it; `async with` also stops it.

    `procs` are its procs, in the order of `source`, once it has started.
    """

    def __init__(
        self, link: Link, work: Op, sources: list[str], options: ProcOptions, pool: Pool
    ) -> None:
        super().__init__(link, work, pool, "a processor")
        self._sources = sources
        self._options = options
        self.procs: list[Proc] = []

    async def _check_started(self) -> None:
        for proc in self.procs if self._options.get("offset") else ():
            warn_of_offset(await proc.inspect(), self._options)

    def _on_working(self, data: bytes) -> None:
        names = zip(self._sources, json.loads(data), strict=True)
        self.procs = [Proc(self._link, topic, name, None) for topic, name in names]
        self._subject = f"the processor of {self.procs[0].name}"

    def _to_claim(self, offer: RawEvent) -> Claim:
        return Claim(self._link, offer.a, offer.b, offer.head + offer.data)

    def _to_input(self, claim: Claim) -> RunningBatch:
        return RunningBatch(list(claim.logs), claim.topic, claim.token, claim.reclaims)

    def _to_outcome(self, failed: Failed, error: BaseException) -> list[Arg]:
        return failed.to_args()

    def _report(self, claim: Claim, error: BaseException) -> None:
        text = "the processor of %s failed at %s"
        logger.error(text, claim.proc, claim.logs[0].id, exc_info=error)

    def _on_finished(self, claim: Claim, end: RawEvent) -> None:
        # After RING_ACKED, the library stops the processor with an error that `ended` returns.
        if end.status in (0, lib.RING_CANCELLED, lib.RING_ACKED):
            return
        error = error_of(end.status, end.data)
        if end.a:
            self._report(claim, error)
        else:
            text = "the processor of %s could not ack %s, which may be handled again: %s"
            logger.warning(text, claim.proc, claim.logs[0].id, error)


def to_topics(topics: str | Iterable[str], name: str) -> list[str]:
    """Validates topic names, so that an error can name its argument."""
    listed = [topics] if isinstance(topics, str) else list(topics)
    for topic in listed:
        if not TOPIC.fullmatch(to_text(topic, name)):
            raise ValueError(f"{name}: {topic!r} is not a name of letters, digits, _, -, . and :")
    if len(set(listed)) < len(listed):
        raise ValueError(f"{name}: it names a topic twice")
    return listed


TOPIC: Final = re.compile(rb"(\{[^}]+\})?[\w.:-]+")
