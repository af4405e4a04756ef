"""A few seeds of the comparison with Redis. `.ci/run servers` runs this file."""

from __future__ import annotations

import asyncio
from pathlib import Path

from celery_comparison.comparison import run_seeds


def test_each_pool_runs_its_tasks_as_on_redis(tmp_path: Path) -> None:
    outcomes = asyncio.run(run_seeds(range(8), 4, tmp_path))
    assert [it.plan.seed for it in outcomes if it.violations] == []
