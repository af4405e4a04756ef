"""The threads of the guide's WSGI application share one attempt to open a node."""

from __future__ import annotations

import asyncio
import time
from typing import Any

import pytest
from test_docs import WEB_SERVERS

import libring
from libring.simulation import Sim, simulate


def test_threads_fail_together_and_a_later_call_tries_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def scenario(sim: Sim) -> None:
        monkeypatch.setenv("RING_CONNECT", ",".join(sim.cluster(1, shards=1)))
        application: dict[str, Any] = {}
        exec(WEB_SERVERS["wsgi"].replace("@atexit.register", ""), application)
        sim.crash("m1")
        begun = time.monotonic()
        calls = [asyncio.to_thread(application["get_node"]) for _ in range(4)]
        errors = await asyncio.gather(*calls, return_exceptions=True)
        assert all(isinstance(error, libring.RingError) for error in errors)
        assert time.monotonic() - begun < 20  # virtual time; each attempt takes 10 s

        sim.restart("m1")
        await asyncio.to_thread(application["get_node"])
        await asyncio.to_thread(application["close_node"])

    simulate(scenario, seeds=1, threads=True)
