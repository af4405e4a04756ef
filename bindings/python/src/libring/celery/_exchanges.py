"""The bindings of exchanges, and the topics that carry their broadcasts.

A durable queue is bound in the exchange's key, and a publisher adds a job to it. A *listener* is a
temporary queue, such as that of remote control, of a reply or of events. It exists only in its
connection, and filters the exchange's topic. So a killed process leaves nothing behind.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

from libring import NoTopic, TopicInfo
from libring._adapters import attempts
from libring.celery._deduplication import Attempt
from libring.celery._messages import topic_name
from libring.celery._publishing import current_transaction
from libring.sync import Node, Topic


class Binding(NamedTuple):
    queue: str
    pattern: str
    """A regular expression for the whole routing key."""

    def matches(self, routing_key: str) -> bool:
        return re.fullmatch(self.pattern, routing_key) is not None


class Routes(NamedTuple):
    """The value of an exchange's key."""

    bindings: tuple[Binding, ...] = ()
    has_listeners: bool = False
    """Whether it has ever had one. Other exchanges write nothing to their topics."""

    def queues(self, routing_key: str) -> set[str]:
        return {binding.queue for binding in self.bindings if binding.matches(routing_key)}


class Exchange:
    def __init__(self, node: Node, prefix: str, name: str) -> None:
        self._node = node
        self._key = prefix + name
        self.topic: Final[Topic] = node.topic(topic_name(prefix, name))

    def routes(self) -> Routes:
        return self._read()[0]

    def bind(self, binding: Binding) -> None:
        self._change(lambda it: it._replace(bindings=tuple(sorted({*it.bindings, binding}))))

    def unbind(self, is_removed: Callable[[Binding], bool]) -> None:
        def remove(routes: Routes) -> Routes:
            return routes._replace(bindings=tuple(b for b in routes.bindings if not is_removed(b)))

        self._change(remove)

    def listen(self, is_fanout: bool) -> None:
        """Prepares for a listener, which may be busy for as long as a task runs."""
        age = FANOUT_RETENTION_AGE if is_fanout else RETENTION_AGE
        rule = (info := self._info()) and info.retention
        if not rule or (rule.age, rule.bytes) == FORMER_RETENTION:
            self.topic.retain(age=age, bytes=RETENTION_BYTES)
        self._change(lambda routes: routes._replace(has_listeners=True))

    def end(self) -> str:
        """The offset after which the next broadcasts will follow."""
        return str(info.last) if (info := self._info()) and info.length else ">"

    def broadcast(self, body: str, routing_key: str, attempt: Attempt) -> None:
        headers = {ROUTING_KEY: routing_key}
        if (transaction := current_transaction(self._node)) is None:
            key, window = attempt.key, attempt.window
            self.topic.commit(body, headers=headers, dedupe=key, dedupe_window=window)
        else:
            transaction.append(self.topic.name, body, headers=headers)

    def _info(self) -> TopicInfo | None:
        with suppress(NoTopic):
            return self.topic.info()
        return None

    def _read(self) -> tuple[Routes, int]:
        if (found := self._node.partition(PARTITION).get(self._key)) is None:
            return Routes(), 0
        bindings, has_listeners = found.json()
        return Routes(tuple(Binding(*it) for it in bindings), has_listeners), found.revision

    def _change(self, change: Callable[[Routes], Routes]) -> None:
        partition = self._node.partition(PARTITION)
        for _ in attempts(self._node, f"a change of the exchange {self._key!r}"):
            before, revision = self._read()
            if (after := change(before)) == before:
                return
            value = None if after == Routes() else json.dumps(after)
            if partition.compare_and_set(self._key, value, revision=revision):
                return


PARTITION: Final = "celery-exchanges"
ROUTING_KEY: Final = "routing_key"  # the header of a record
RETENTION_BYTES: Final = 64 << 20
# In seconds. A fanout exchange has commands and tasks, and the others have events and replies.
FANOUT_RETENTION_AGE: Final = 7 * 24 * 3600
RETENTION_AGE: Final = 3600
# The rule that 0.8.0 has stored. Any other one is the operator's.
FORMER_RETENTION: Final = (60, RETENTION_BYTES)
