"""A scheduler for `celery beat` that may run on every machine.

Select it with `beat_scheduler = "libring.celery.beat:Scheduler"`.

Limits: the node's threads renew the lease, so a sender that hangs in the application's own code,
such as a signal handler, is not replaced.
"""

from __future__ import annotations

import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from celery import beat, schedules
from celery.exceptions import ImproperlyConfigured
from celery.utils.log import get_logger
from kombu.exceptions import OperationalError

import libring
from libring._adapters import TRANSIENT
from libring.celery._last_runs import LastRun, LastRuns, register
from libring.celery._messages import escape
from libring.celery._publishing import publishing_in
from libring.celery._transport import Transport
from libring.sync import Lease, Node

__all__ = ["Scheduler"]


class Scheduler(beat.Scheduler):
    """Sends the tasks of `beat_schedule` while it holds the application's lock, or else stands by.

    A task and the time of its run commit in one transaction, which requires the lease. So no
    failover repeats or skips an occurrence. The broker must be libring.
    """

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self._started_at = time.time()
        self._registered: set[str] = set()
        self._lease: Lease | None = None
        self._runs: LastRuns | None = None  # None unless the entries agree with the cluster
        self._cleanup_at: float | None = None
        super().__init__(*arguments, **options)

    @property
    def info(self) -> str:
        """A line of the banner."""
        return f"    . lock and partition -> {self._name}"

    def setup_schedule(self) -> None:
        """Reads the settings. Raises `ImproperlyConfigured` if the broker is not libring."""
        if not isinstance(self.connection.transport, Transport):
            raise ImproperlyConfigured(
                f"libring: beat_scheduler: the broker is {self.connection.as_uri()}, but this"
                " scheduler commits its tasks to libring; set broker_url to a libring:// URL,"
                " or use another scheduler"
            )
        self.merge_inplace(self.app.conf.beat_schedule)
        self.install_default_entries(self.schedule)  # last, because a merge would remove them

    def tick(self, *arguments: Any, **options: Any) -> float:
        """Sends at most one task. Returns the seconds until the next call."""
        try:
            node: Node = self.connection.transport.node
            self._register_entries(node)
            if (lease := self._hold_lock(node)) is not None:
                if self._runs is None:
                    self._runs = self._load_runs(node, lease)
                self._clean_up(self._runs)
                pause: float = super().tick(*arguments, **options)
                if self._runs is not None:
                    return pause
        except RETRIED as error:
            self._on_failure(error)
        return float(min(POLL_INTERVAL, self.max_interval))

    def is_due(self, entry: Any) -> Any:
        """Whether to send the entry now, and the seconds until its next check."""
        is_due, pause = super().is_due(entry)
        return schedules.schedstate(is_due, 0 if is_due and self._backlog_start(entry) else pause)

    def reserve(self, entry: Any) -> Any:
        """Advances the entry by one occurrence, in memory."""
        advanced = super().reserve(entry)
        advanced.last_run_at = self._backlog_start(entry) or advanced.last_run_at
        return advanced

    def apply_async(
        self, entry: Any, producer: Any = None, advance: bool = True, **options: Any
    ) -> Any:
        """Commits the entry's task with its run. Returns None if a later tick must try again."""
        if (runs := self._runs) is None:
            raise beat.SchedulingError(f"{entry.name} is not sent: this scheduler stands by")
        entry = self.reserve(entry) if advance else entry
        name, run = str(entry.name), self._run_of(self.schedule[entry.name])
        try:
            transaction = runs.node.transaction()
            with publishing_in(runs.node, transaction):
                result = super().apply_async(entry, producer, advance=False, **options)
            runs.commit(name, run, transaction)
        except (beat.SchedulingError, libring.RingError) as error:
            cause = error.__context__ if isinstance(error, beat.SchedulingError) else error
            if isinstance(cause, RETRIED):
                self._retry_later(entry, cause)
                return None
            try:  # as in Celery, a task that can never be sent uses up its occurrence
                runs.commit(name, run)
            except libring.RingError as failure:
                self._retry_later(entry, failure)
            raise
        return result

    def close(self) -> None:
        """Releases the lock, so that another scheduler takes over without waiting for the lease."""
        self._release_lock()
        super().close()

    # The lock

    def _hold_lock(self, node: Node) -> Lease | None:
        if self._lease is not None and not self._lease.is_held:
            logger.warning("beat: lost the lock %r, and stands by", self._name)
            self._release_lock()
        if self._lease is None:
            # It does not queue, because a suspended waiter would be granted the lock.
            lock = node.lock(self._name, lease=LEASE)
            if lock.read() is None and (lease := lock.try_acquire()) is not None:
                self._lease, self._cleanup_at = lease, time.monotonic() + CLEANUP_DELAY
                logger.info("beat: holds the lock %r, and sends the tasks", self._name)
        return self._lease

    def _release_lock(self) -> None:
        lease, self._lease, self._runs = self._lease, None, None
        if lease is not None:
            with suppress(libring.RingError):  # the lease then expires
                lease.release()

    # The last runs

    def _register_entries(self, node: Node) -> None:
        """A new entry counts from now on, even if the present sender does not have it."""
        entries = self.schedule.values()
        new = {str(it.name): self._run_of(it) for it in entries if it.name not in self._registered}
        if new:
            register(node, self._name, new)
            self._registered, self._runs = set(self.schedule), None

    def _load_runs(self, node: Node, lease: Lease) -> LastRuns:
        runs = LastRuns(node, self._name, lease)
        for entry in self.schedule.values():
            run, now = runs.get(str(entry.name)), entry.default_now()
            is_crontab = isinstance(entry.schedule, schedules.crontab)
            if run is None or (is_crontab and run.zone != self._zone):
                logger.warning("beat: %s restarts: it has no last run in this zone", entry.name)
                runs.commit(str(entry.name), run := LastRun(now, 0, self._zone))
            entry.last_run_at, entry.total_run_count = in_zone_of(now, run.at), run.total
        self.populate_heap()
        return runs

    def _clean_up(self, runs: LastRuns) -> None:
        """Forgets removed entries, once a rolling deployment is unlikely to bring them back."""
        if self._cleanup_at is not None and time.monotonic() >= self._cleanup_at:
            runs.retain(set(map(str, self.schedule)))
            self._cleanup_at = None

    def _run_of(self, entry: Any) -> LastRun:
        return LastRun(entry.last_run_at, entry.total_run_count, self._zone)

    def _backlog_start(self, entry: Any) -> datetime | None:
        """When the entry fell due, if a failover has also delayed its next occurrence.

        Celery counts from the present, which would skip that one. Only an interval can be so short.
        A longer delay, or one from before the start of this scheduler, is an outage.
        """
        schedule = entry.schedule
        if type(schedule) is not schedules.schedule:  # a subclass has its own rule
            return None
        now = schedule.maybe_make_aware(schedule.now())
        elapsed = now - schedule.maybe_make_aware(entry.last_run_at).astimezone(UTC)
        delay: timedelta = elapsed - schedule.run_every
        delay_max = timedelta(seconds=min(FAILOVER_MAX, time.time() - self._started_at))
        if not schedule.run_every <= delay <= delay_max:
            return None
        return in_zone_of(now, now.astimezone(UTC) - delay)

    # Failures

    def _retry_later(self, entry: Any, error: BaseException) -> None:
        # Of the due entries the first is sent first, so one that keeps failing must go last.
        self.schedule[entry.name] = self.schedule.pop(entry.name)
        self._on_failure(error)

    def _on_failure(self, error: BaseException) -> None:
        """Only the cluster knows whether a commit took effect, so the next tick reads it again."""
        logger.warning("beat: will try again after %s: %s", type(error).__name__, error)
        self._runs = None
        if isinstance(error, libring.NotHeld):
            self._release_lock()

    # Settings

    @property
    def _name(self) -> str:
        prefix = self.app.conf.broker_transport_options.get("global_keyprefix", "")
        return f"celery-beat.{escape(prefix + (self.app.main or '__main__'))}"

    @property
    def _zone(self) -> str:
        return str(self.app.conf.timezone or ("UTC" if self.app.conf.enable_utc else "local"))


def in_zone_of(now: datetime, moment: datetime) -> datetime:
    """A stored time has only an offset, but schedules need the zone's rules for summer time."""
    return moment.astimezone(now.tzinfo) if now.tzinfo and moment.tzinfo else moment


logger: Final = get_logger("celery.beat")
# The errors that leave an occurrence due.
RETRIED: Final = (
    *TRANSIENT,
    libring.Cancelled,
    libring.Conflict,
    libring.NotHeld,
    libring.RingClosed,
    OperationalError,
)
# In seconds.
LEASE: Final = 5
POLL_INTERVAL: Final = 1
FAILOVER_MAX: Final = 30
CLEANUP_DELAY: Final = 3600
