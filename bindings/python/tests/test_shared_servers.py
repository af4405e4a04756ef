"""Shared members under real servers. `RING_LONG=1` selects the long plans.

`RING_TRIAL_COMMAND` replaces the servers by another one; see `shared_servers.trial.Plan.command`.
`pytest -s` shows the longest call of each trial.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import pytest
from shared_servers.checks import History
from shared_servers.trial import Fault, Plan, Trial

GUNICORN: Final = (
    "{python} -m gunicorn --config python:shared_servers.hooks --no-control-socket --timeout 120"
    " --bind 127.0.0.1:{port} --workers {workers} --max-requests {max_requests}"
    " shared_servers.wsgi:application"
)
# If a worker exits during a health check, uvicorn replaces no worker until that check times out.
UVICORN: Final = (
    "{python} -m uvicorn --lifespan on --no-access-log --timeout-worker-healthcheck 10"
    " --host 127.0.0.1 --port {port} --workers {workers} --limit-max-requests {max_requests}"
    " shared_servers.asgi:application"
)
SERVERS: Final = {"gunicorn": GUNICORN, "preload": f"{GUNICORN} --preload", "uvicorn": UVICORN}
FAULTS: Final[list[Fault]] = ["kill", "stop", "recycle", "reload"]


def short_plans(command: str) -> Iterator[tuple[str, Plan]]:
    yield "one", Plan(command, 1, FAULTS, workers=2, shards=2, forks=True)
    yield "three", Plan(command, 3, FAULTS[:2], workers=2, shards=2, is_traffic_even=False)


def long_plans(command: str) -> Iterator[tuple[str, Plan]]:
    yield "one", Plan(command, 1, FAULTS * 2)
    yield "three", Plan(command, 3, FAULTS * 2)
    yield "one-forks", Plan(command, 1, ["kill"] * 3, forks=True, audit_delay=11)
    yield "three-forks", Plan(command, 3, ["kill"] * 3, forks=True, audit_delay=11)
    yield "three-uneven", Plan(command, 3, ["kill", "kill", *FAULTS], is_traffic_even=False)
    yield "three-late", Plan(command, 3, FAULTS, start_gap=30)


def select_plans() -> dict[str, Plan]:
    other = os.environ.get("RING_TRIAL_COMMAND")
    plans = long_plans if os.environ.get("RING_LONG") else short_plans
    return {
        f"{server}-{name}": plan
        for server, command in ({"other": other} if other else SERVERS).items()
        for name, plan in plans(command)
    }


PLANS: Final = select_plans()


@pytest.mark.parametrize("name", PLANS)
def test_surviving_workers_do_not_notice_takeovers(name: str, tmp_path: Path) -> None:
    history = Trial(PLANS[name], tmp_path).run()
    longest = history.longest_call()
    print(
        f"\n{name}: {len(PLANS[name].faults)} faults, {len(history.of('host'))} hosts,"
        f" {len(history.of('call'))} calls; the longest took {longest['seconds']:.2f} s"
        f" ({longest['name']})"
    )
    assert history.violations() == []
    assert history.of("turned"), "the load has not used a lock"


def correct_history() -> History:
    """Process 1 makes two steps. Process 2 is killed during a step, and after it has run a job."""
    events: list[dict[str, object]] = [{"event": "opened"}, {"event": "opened", "pid": 2}]
    events += [{"event": "began", "pid": 2, "step": 3}, {"event": "ran", "pid": 2, "step": 1}]
    for step in (1, 2):
        fields = {"step": step, "value": step, "token": step, "lock": "turn", "found": True}
        kinds = ("began", "counted", "turned", "added", "ran", "stored", "mirrored")
        events += [{"event": kind, **fields} for kind in kinds]
    events += [{"event": "auditing"}, {"event": "audited", "keys": 2, "holds": True}]
    return History([{"pid": 1, **it} for it in events], {2}, 3, {"turn": 2}, [1, 2], {1, 2})


@pytest.mark.parametrize(
    ("damage", "violation"),
    [
        (lambda it: it.events.append({"event": "failed"}), "a call failed"),
        (lambda it: it.events.remove(it.of("mirrored")[0]), "a request did not end"),
        (lambda it: it.of("counted")[1].update(value=1), "increments were lost: several"),
        (lambda it: setattr(it, "count", 1), "increments were lost: one"),
        (lambda it: setattr(it, "count", 4), "increments were repeated"),
        (lambda it: it.of("turned")[1].update(value=1), "a lock had two holders"),
        (lambda it: it.of("turned")[1].update(token=1), "a lock had two holders"),
        (lambda it: it.turns.update(turn=1), "a write under a lock was lost"),
        (lambda it: it.jobs.remove(2), "jobs were lost"),
        (lambda it: it.jobs.append(2), "jobs were added twice"),
        (lambda it: it.events.remove(it.of("ran")[-1]), "jobs did not run"),
        (lambda it: it.events.append(it.of("ran")[-1]), "a job ran again"),
        (lambda it: it.keys.remove(2), "keys were lost"),
        (lambda it: it.of("audited")[0].update(keys=1), "a mirror lacks some"),
        (lambda it: it.of("mirrored")[0].update(found=False), "a mirror lacks its"),
        (lambda it: it.of("audited")[0].update(holds=False), "a lease was lost"),
        (lambda it: it.events.pop(), "processes were not audited"),
    ],
)
def test_each_check_can_fail(damage: Callable[[History], object], violation: str) -> None:
    history = correct_history()
    assert history.violations() == []
    damage(history)
    [found] = history.violations()
    assert found.startswith(violation)
