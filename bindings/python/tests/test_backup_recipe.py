"""The example `backups.py`. A job that the test adds stands in for the night."""

from __future__ import annotations

import asyncio
import runpy
import sys
from pathlib import Path
from typing import Any

import pytest
from helpers import find_ports, one

import libring

EXAMPLE = str(Path(__file__).parent.parent / "examples/backups.py")
Backups = runpy.run_path(EXAMPLE)["Backups"]


async def run_once(node: libring.Node, outcome: str = "completed") -> None:
    queue: libring.Queue[None] = node.queue("backups")
    await queue.configure(keep_completed=3600)
    job = await queue.wait(await queue.add(None), timeout=60)
    assert job is not None and job.state == outcome, job


def files_of(directory: Path) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in sorted(directory.iterdir())}


async def test_only_the_newest_backups_are_kept(tmp_path: Path) -> None:
    async with one() as node, (backups := Backups(node, tmp_path, keep=2)).running():
        assert [schedule.name for schedule in await backups.queue.schedules()] == ["nightly"]
        backups.directory.mkdir()
        (backups.directory / "before-upgrade.ring").write_text("an operator's file")
        (backups.directory / "unchecked.part").touch()
        for key in "abc":
            await node.partition("p").put(key, "")
            await run_once(node)
    *kept, other = files_of(backups.directory)
    assert other == "before-upgrade.ring"
    assert [(await libring.check_backup(backups.directory / it)).keys for it in kept] == [2, 3]


async def test_a_restored_cluster_runs_the_job_and_removes_no_earlier_file(tmp_path: Path) -> None:
    async with one() as node, (old := Backups(node, tmp_path, keep=2)).running():
        await run_once(node)
        await run_once(node)
    good = files_of(old.directory)
    await libring.restore(old.directory / min(good), data=tmp_path / "data")

    async with libring.open(data=tmp_path / "data") as node:
        new = Backups(node, tmp_path, keep=2)
        assert (await new.queue.status()).counts.waiting == 1, "the job that took the backup"
        async with new.running():
            await run_once(node)
            await run_once(node)
    assert (files_of(old.directory), len(files_of(new.directory))) == (good, 2)


async def test_a_damaged_backup_displaces_no_good_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    check = libring.check_backup

    async def damage_and_check(file: Path) -> Any:
        await asyncio.to_thread(lambda: file.write_bytes(file.read_bytes()[:-1]))
        return await check(file)

    async with one() as node, (backups := Backups(node, tmp_path, keep=1)).running():
        await run_once(node)
        good = files_of(backups.directory)
        monkeypatch.setattr(libring, "check_backup", damage_and_check)
        await backups.queue.configure(attempts=1)
        await run_once(node, "dead")
        assert files_of(backups.directory).items() > good.items()

        monkeypatch.undo()
        await run_once(node)
    assert len(files_of(backups.directory)) == 1


async def test_the_program_backs_up_a_cluster_with_a_secret(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    address = f"127.0.0.1:{find_ports(1)}"
    (tmp_path / "secret").write_text("correct horse battery\n")
    monkeypatch.setenv("RING_CLUSTER", "shop")
    monkeypatch.setenv("RING_SECRET_FILE", str(tmp_path / "secret"))
    async with one(listen=address, cluster="shop", secret="correct horse battery") as node:
        program = await asyncio.create_subprocess_exec(sys.executable, EXAMPLE, tmp_path, address)
        try:
            await run_once(node)
        finally:
            program.kill()
            await program.wait()
        assert len(files_of(tmp_path / f"{node.cluster_id():x}")) == 1
