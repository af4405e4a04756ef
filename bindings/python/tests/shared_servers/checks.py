"""Judges a trial by its journal and by what the cluster stores at its end.

Only a call of a killed process may have an unknown outcome.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, TypeAlias

Event: TypeAlias = dict[str, Any]


@dataclass
class History:
    events: list[Event]
    killed: set[int]
    count: int
    """The stored counter."""
    turns: dict[str, int]
    """The stored value under each lock."""
    jobs: list[int]
    """The data of each job in the queue."""
    keys: set[int]
    """The keys of the mirrored partition."""

    def of(self, kind: str) -> list[Event]:
        return [event for event in self.events if event["event"] == kind]

    def steps(self, kind: str) -> set[int]:
        return {event["step"] for event in self.of(kind)}

    def violations(self) -> list[str]:
        checks = (check_calls, check_counter, check_locks, check_jobs, check_mirrors, check_leases)
        return [violation for check in checks for violation in check(self)]

    def longest_call(self) -> Event:
        """An open is left out, because it waits for other machines."""
        calls = [event for event in self.of("call") if event["name"] != "open"]
        return max(calls, key=lambda event: event["seconds"])


def check_calls(history: History) -> Iterator[str]:
    for event in history.of("failed"):
        yield f"a call failed: {event}"
    ended = history.steps("mirrored")
    for event in history.of("began"):
        if event["step"] not in ended and event["pid"] not in history.killed:
            yield f"a request did not end: {event}"


def check_counter(history: History) -> Iterator[str]:
    values = [event["value"] for event in history.of("counted")]
    if repeated := duplicates(values):
        yield f"increments were lost: several returned {repeated}"
    if history.count < max(values, default=0):
        yield f"increments were lost: one returned {max(values)}, and {history.count} is stored"
    if history.count > len(history.of("began")):
        yield f"increments were repeated: {len(history.of('began'))} gave {history.count}"


def check_locks(history: History) -> Iterator[str]:
    turns: defaultdict[str, list[Event]] = defaultdict(list)
    for event in history.of("turned"):
        turns[event["lock"]].append(event)
    for lock, events in turns.items():
        for first, second in pairwise(events):
            if first["value"] >= second["value"] or first["token"] >= second["token"]:
                yield f"a lock had two holders: {first}, {second}"
        if history.turns.get(lock, 0) < events[-1]["value"]:
            yield f"a write under a lock was lost: {events[-1]}"


def check_jobs(history: History) -> Iterator[str]:
    if lost := history.steps("added") - set(history.jobs):
        yield f"jobs were lost: {sorted(lost)}"
    if repeated := duplicates(history.jobs):
        yield f"jobs were added twice: {repeated}"
    if idle := history.steps("added") - history.steps("ran"):
        yield f"jobs did not run: {sorted(idle)}"
    last_runs: dict[int, Event] = {}
    for event in history.of("ran"):
        if (earlier := last_runs.get(event["step"])) and earlier["pid"] not in history.killed:
            yield f"a job ran again: {earlier}, {event}"
        last_runs[event["step"]] = event


def check_mirrors(history: History) -> Iterator[str]:
    if lost := history.steps("stored") - history.keys:
        yield f"keys were lost: {sorted(lost)}"
    stored = 0
    expected: dict[int, int] = {}  # by process: the keys that preceded its audit
    for event in history.events:
        stored += event["event"] == "stored"
        if event["event"] == "auditing":
            expected[event["pid"]] = stored
        elif event["event"] == "audited" and event["keys"] < expected[event["pid"]]:
            yield f"a mirror lacks some of {expected[event['pid']]} keys: {event}"
        elif event["event"] == "mirrored" and not event["found"]:
            yield f"a mirror lacks its process's write: {event}"


def check_leases(history: History) -> Iterator[str]:
    audits = history.of("audited")
    for event in audits:
        if not event["holds"]:
            yield f"a lease was lost: {event}"
    survivors = {event["pid"] for event in history.of("opened")} - history.killed
    if missing := survivors - {event["pid"] for event in audits}:
        yield f"processes were not audited: {sorted(missing)}"


def duplicates(values: list[int]) -> list[int]:
    return [value for value, count in Counter(values).items() if count > 1]
