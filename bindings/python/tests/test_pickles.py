"""Pickles of the previous release load, since a program may have stored them."""

import pickle
from pathlib import Path

from libring import Job, JobCounts, LogId, ProcInfo, QueueStatus, Retention, TopicInfo


def test_the_pickles_of_0_7_0_load() -> None:
    stored = pickle.loads((Path(__file__).parent / "0.7.0.pickle").read_bytes())
    job, queue, proc, topic, record = stored
    assert [*map(type, stored[:4])] == [Job, QueueStatus, ProcInfo, TopicInfo]
    assert job == Job(LogId(5, 7), "data", key="k", ref="r", parent=LogId(1, 2))
    assert not job.cancelled
    assert (queue.name, queue.counts, queue.bytes) == ("q", JobCounts(0, 1, 0, 0, 0, 0), 6)
    assert (proc.name, proc.shared, proc.lag, proc.max_pending) == ("p", True, 1, 9)
    assert (topic.length, topic.scheduled) == (1, 0)
    assert topic.retention == Retention(None, None, 3, 60, finished=True)
    assert (record.body, record.headers.text("name")) == (b"body", "value")
