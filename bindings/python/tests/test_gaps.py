"""A reader that starts at an id warns if it skips removed records."""

from __future__ import annotations

import logging

import libring.sync


def test_each_operation_that_starts_a_reader_warns_of_a_gap() -> None:
    lines: list[str] = []
    with libring.sync.open(
        memory=True, log=lambda _, line: lines.append(line), log_level=logging.WARNING
    ) as node:
        topic = node.topic("orders")
        ids = [str(topic.commit("record")) for _ in range(10)]
        topic.gc(count=3)

        assert len(list(topic.range(start=ids[3]))) == 3
        topic.subscribe(offset=ids[2]).cancel()
        topic.proc("created", offset=ids[2]).create()
        assert topic.proc("claimed", offset=":2").claim()
        moved = topic.proc("moved")
        moved.create()
        moved.seek(ids[2])
        node.processor("processor", lambda _: None, source="orders", offset=ids[2]).stop()

    gap = ' of topic "orders" skips the records :3 to :6,'
    procs = [f'proc "{name}"' for name in ("created", "claimed", "moved", "processor")]
    readers = [line.partition(gap)[0] for line in lines if gap in line]
    assert readers == ["a range", "a subscription", *procs]
