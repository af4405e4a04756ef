"""The verdict on a cluster."""

from __future__ import annotations

import asyncio
import json
import subprocess
from pathlib import Path

import pytest
from helpers import find_built, find_ports

import libring
from libring import sync
from libring.simulation import Sim, simulate


def test_the_verdict_follows_the_members_that_stop() -> None:
    async def scenario(sim: Sim) -> None:
        async with libring.open(client=True, join=sim.cluster(3, shards=1)) as node:
            await asyncio.sleep(10)
            verdict = await node.verdict()
            summary = "healthy: 3 members, 1 shard, nothing on the move"
            assert verdict == libring.Verdict("healthy", summary, [], [])
            assert verdict

            sim.crash("m3")
            await asyncio.sleep(5)
            verdict = await node.verdict(timeout=2)
            assert (verdict.level, bool(verdict)) == ("at risk", False)
            assert verdict.problems[0].startswith("m3 is unreachable: no answer within 1.0s")

            for member in ["m2", "m1"]:
                sim.crash(member)
                verdict = await node.verdict()
                assert verdict.level == "not working"
                assert any("no majority" in problem for problem in verdict.problems)

    simulate(scenario, seeds=2)


def test_a_cancellation_or_a_close_ends_the_call() -> None:
    async def scenario(sim: Sim) -> None:
        node = await libring.open(client=True, join=sim.cluster(3, shards=1))
        sim.crash("m3")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(node.verdict(), 1)
        interrupted = asyncio.create_task(node.verdict())
        await asyncio.sleep(1)
        await node.close()
        with pytest.raises(libring.Cancelled):
            await interrupted
        with pytest.raises(libring.RingClosed):
            await node.verdict()

    simulate(scenario, seeds=1)


def test_a_blocking_shared_node_agrees_with_the_command(tmp_path: Path) -> None:
    with sync.open(data=tmp_path, shared=True, shards=1) as node:
        proc = node.topic("mails").proc("send")
        proc.create(timeout=60)
        proc.disable(timeout=60)
        verdict = node.verdict(timeout=60)
        ring = str(find_built("ring"))
        command = [ring, "status", "--json", "--timeout=30s", f"--data={tmp_path}"]
        status = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)

    assert verdict.level == "at risk"
    assert verdict == libring.Verdict(
        status["state"], status["summary"], status["problems"], status.get("notes", [])
    )


def test_the_permission_to_read_suffices(tmp_path: Path) -> None:
    keys, address = tmp_path / "keys", f"127.0.0.1:{find_ports(1)}"
    ring = str(find_built("ring"))
    command = [ring, "keys", "new", str(keys), "--member=a", "--client=x", "--right=read"]
    subprocess.run(command, capture_output=True, check=True)
    with (
        sync.open(memory=True, shards=1, name="a", listen=address, keys=keys / "members/a") as node,
        sync.open(client=True, join=address, keys=keys / "clients/x") as reader,
    ):
        proc = node.topic("mails").proc("send")
        proc.create(timeout=60)
        proc.disable(timeout=60)
        verdict = reader.verdict(timeout=60)
        assert (verdict.level, verdict) == ("at risk", node.verdict(timeout=60))
