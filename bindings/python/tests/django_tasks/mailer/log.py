"""Log handlers that use the database, or fail."""

import logging

from django.db import connection


class DatabaseLog(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        with connection.cursor() as cursor:
            cursor.execute("CREATE TABLE IF NOT EXISTS log (line)")
            cursor.execute("INSERT INTO log VALUES (%s)", [self.format(record)])


class BrokenLog(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        raise OSError("the log is broken")
