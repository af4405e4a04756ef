"""Runs `ring_worker` in a simulation. It needs a process in which Django is not imported yet."""

from libring.simulation import Sim, simulate  # isort: skip

import asyncio
import io
import os
import signal
from importlib import import_module

import django
from django.core.management import call_command


async def work() -> None:
    asyncio.get_running_loop().call_later(20, os.kill, os.getpid(), signal.SIGTERM)
    await asyncio.to_thread(call_command, "ring_worker", "default", stdout=io.StringIO())


async def scenario(sim: Sim) -> None:
    sim.cluster(1, shards=1)
    sim.host("worker", work)
    await asyncio.sleep(5)
    sim.restart("worker")
    results = [
        await tasks.repeat.aenqueue("a", 2),
        await tasks.return_a_set.aenqueue(),
        await tasks.hang.aenqueue(),  # outlasts the stop's timeout
    ]
    await asyncio.sleep(40)
    for result in results:
        await result.arefresh()
    assert [result.status for result in results] == ["SUCCESSFUL", "FAILED", "READY"]


os.environ["MAILER_JOIN"] = "m1:7000"
django.setup()
tasks = import_module("mailer.tasks")
simulate(scenario, seeds=2, threads=True)
print("passed")
