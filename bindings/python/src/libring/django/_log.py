"""Moves a worker's log output off the event loop, where Django forbids its ORM."""

from __future__ import annotations

import asyncio
import logging
import os
from contextvars import Context
from queue import SimpleQueue
from threading import Thread
from typing import Final

from django.db import connections

from libring._native.reports import guarded, logger


class LogThread:
    """Runs the filters and handlers of the logger `libring` on a thread, until `close`."""

    def __init__(self) -> None:
        self._pid = os.getpid()
        self._records: SimpleQueue[logging.LogRecord | None] = SimpleQueue()
        self._has_dropped = False
        self._thread = Thread(
            target=Context().run, args=[self._write], name="libring-log", daemon=True
        )
        self._thread.start()
        logger.logger.filters.insert(0, self._divert)

    def close(self) -> None:
        logger.logger.removeFilter(self._divert)
        self._records.put(None)
        self._thread.join(FLUSH_TIMEOUT)

    def _divert(self, record: logging.LogRecord) -> bool:
        # Forked and simulated processes share the filter, but not the thread.
        if asyncio._get_running_loop() is None or os.getpid() != self._pid:
            return True
        if self._records.qsize() < RECORDS_MAX:
            self._records.put(record)
        else:
            self._has_dropped = True
        return False

    def _write(self) -> None:
        while record := self._records.get():
            with guarded("logging"):
                logger.logger.handle(record)
            if self._has_dropped and self._records.qsize() < RECORDS_MAX // 2:
                self._has_dropped = False
                logger.warning("log records were dropped, because a log handler is too slow")
            if self._records.empty():
                close_connections()  # the database may end an idle connection
        close_connections()


def close_connections() -> None:
    """Closes the calling thread's database connections."""
    with guarded("closing a database connection"):
        connections.close_all()


RECORDS_MAX: Final = 10_000
# Seconds. With the default `--stop-timeout`, a stop stays within the 10 s that Docker allows.
FLUSH_TIMEOUT: Final = 1.5
