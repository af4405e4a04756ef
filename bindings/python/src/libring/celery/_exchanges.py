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

from libring._adapters import attempts
from libring._errors import NoTopic
from libring.celery._messages import Envelope, encode, topic_name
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

    def listen(self) -> str:
        """Prepares for a listener. Returns the offset after which its messages will follow."""
        info = None
        with suppress(NoTopic):
            info = self.topic.info()
        if info is None or info.retention is None:
            self.topic.retain(age=RETENTION_AGE, bytes=RETENTION_BYTES)
        self._change(lambda routes: routes._replace(has_listeners=True))
        return str(info.last) if info and info.length else ">"

    def broadcast(self, envelope: Envelope, routing_key: str) -> None:
        body, headers = encode(envelope), {ROUTING_KEY: routing_key}
        if (transaction := current_transaction(self._node)) is None:
            self.topic.commit(body, headers=headers)
        else:
            transaction.append(self.topic.name, body, headers=headers)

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
RETENTION_AGE: Final = 60  # seconds
RETENTION_BYTES: Final = 64 << 20
