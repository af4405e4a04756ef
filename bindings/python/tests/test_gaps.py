"""A reader that starts at removed records fails with `Collected`."""

from __future__ import annotations

from collections.abc import Callable

import pytest

import libring
import libring.sync


def test_each_operation_that_starts_a_reader_refuses_a_gap() -> None:
    with libring.sync.open(memory=True) as node:
        topic = node.topic("orders")
        ids = [str(topic.commit("record")) for _ in range(10)]
        topic.gc(count=3)
        moved = topic.proc("moved")
        moved.create()

        starts: list[Callable[[], object]] = [
            lambda: list(topic.range(start=ids[3])),
            lambda: topic.subscribe(offset=ids[2]),
            lambda: topic.proc("created", offset=ids[2]).create(),
            lambda: topic.proc("claimed", offset=":2").claim(),
            lambda: moved.seek(ids[2]),
            lambda: node.processor("processor", lambda _: None, source="orders", offset=ids[2]),
        ]
        for start in starts:
            with pytest.raises(libring.Collected):
                start()
        assert [proc.name for proc in topic.procs()] == ["moved"]
        assert len(list(topic.range(start=":0"))) == 3
