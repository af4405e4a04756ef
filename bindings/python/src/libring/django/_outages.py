"""Tracks which caches are unavailable, so that only their first calls wait for the timeout."""

from __future__ import annotations

from functools import partial
from typing import Final, TypeAlias

from libring._adapters import opened
from libring._clients import is_outdated
from libring._errors import OutcomeUnknown, RingError, RingTimeout
from libring._native.forks import notice_fork, reset_after_fork
from libring._native.green import start_thread
from libring._native.reports import logger
from libring._native.simulated import simulated_process
from libring.sync import Node

Place: TypeAlias = tuple[Node, str]
"""A node's handle and a partition. Django has a backend for each thread, and they share these."""


class Outages:
    """The unavailable partitions of one process.

    An outage lasts as long as its probe, a thread that retries a write. A probe waits in the node,
    so it notices a recovery at once, also without traffic, and it delays no request.
    """

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Forgets all outages, as after a fork, which their probes do not survive."""
        self._errors: dict[Place, RingError] = {}

    def __contains__(self, place: Place) -> bool:
        return place in self._errors

    def begin(self, place: Place, error: RingError) -> None:
        """Records that a call has timed out, and starts the probe if there is none."""
        if self._errors.setdefault(place, error) is not error:
            return
        try:
            start_thread(partial(self._probe, place))
        except RuntimeError:  # the process is exiting, or has too many threads
            del self._errors[place]
        logger.warning('the cache "%s" is skipped until it responds: %s', place[1], error)

    def _probe(self, place: Place) -> None:
        node, name = place
        try:
            while True:
                try:
                    node = opened(node)  # the handle would reopen a node that has been closed
                    # A shard may serve reads while its writes time out.
                    node.partition(name).delete(PROBE_KEY, timeout=PROBE_TIMEOUT)
                    return logger.info('the cache "%s" responds again', name)
                except TIMEOUTS:
                    if is_outdated(node):
                        node = place[0]
        except RingError:
            pass  # the next call fails with that error at once
        finally:
            self._errors.pop(place, None)


def outages() -> Outages:
    notice_fork()
    process = simulated_process()
    return real_outages if process is None else process.own(real_outages, Outages)


TIMEOUTS: Final = (RingTimeout, OutcomeUnknown)
PROBE_KEY: Final = b"\0probe"
PROBE_TIMEOUT: Final = 2  # seconds; closing the node waits for a probe in flight

real_outages: Final = Outages()
reset_after_fork(real_outages.reset)
