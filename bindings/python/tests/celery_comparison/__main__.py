"""Compares Celery on libring with Celery on Redis, for a range of seeds.

It needs `redis-server`, the package celery[redis], and a build of `ring`.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import tempfile
from pathlib import Path

from celery_comparison.comparison import run_seeds
from celery_comparison.plan import POOLS


def main() -> int:
    parser = argparse.ArgumentParser("python -m celery_comparison", description=__doc__)
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=100, help="the number of seeds")
    parser.add_argument("--parallel", type=int, default=4, help="the seeds that run at once")
    options = parser.parse_args()

    folder = Path(tempfile.mkdtemp(prefix="celery-comparison-"))
    seeds = range(options.first, options.first + options.seeds)
    outcomes = asyncio.run(run_seeds(seeds, options.parallel, folder))
    for pool in POOLS:
        passes = [not it.violations for it in outcomes if it.plan.pool == pool]
        print(f"{pool}: {sum(passes)} of {len(passes)} seeds pass")
    if failed := [it.plan.seed for it in outcomes if it.violations]:
        print("failed seeds:", *failed)
        return 1
    folder.rmdir()
    return 0


if __name__ == "__main__":
    sys.exit(main())
