"""Backups, restores and recoveries."""

from __future__ import annotations

import asyncio
import os
import signal
from pathlib import Path
from typing import Any

import pytest
from helpers import member_and_client, one

import libring
import libring.sync
from libring import BackupListing, BackupSummary, Merged, Progress, Size


async def save(file: Path) -> BackupSummary:
    """Creates a backup with each kind of data."""
    async with one() as node, node.semaphore("jobs", 2):
        await node.partition("users").put("ada", "countess")
        await node.topic("words").commit("hello")
        await node.topic("words").proc("shout").create()
        return await node.backup(file)


async def test_a_backup_reports_its_contents(tmp_path: Path) -> None:
    summary = await save(file := tmp_path / "saved")
    assert summary.bytes == file.stat().st_size
    reports: list[Progress] = []
    assert await libring.list_backup(file, progress=reports.append) == BackupListing(
        summary, {"users": Size(1, 11)}, {"jobs": 2}, {"words": Size(1, 5)}, {"shout": "words"}
    )
    assert reports[0].bytes > 0


async def test_a_restore_changes_the_number_of_shards(tmp_path: Path) -> None:
    file, data = tmp_path / "saved", tmp_path / "new"
    await save(file)
    for shards in (0, 65537):
        with pytest.raises(ValueError, match="shards"):
            await libring.restore(file, data=data, shards=shards)
    await libring.restore(file, data=data, shards=7)
    async with libring.open(data=data) as node:
        assert (await node.backup(file)).shards == 7
        assert (await node.partition("users").info()).keys == 1


async def test_a_restored_cluster_has_large_numbers_and_can_be_recovered(tmp_path: Path) -> None:
    file, data, third = tmp_path / "saved", tmp_path / "new", tmp_path / "third"
    await save(file)
    await libring.restore(file, data=data, name="a", cluster="second", replication=5)
    async with libring.open(data=data, name="a", cluster="second") as node:
        assert await node.replication() == 5
        assert await node.partition("users").put("ada", "again") > 2**50
        async with node.semaphore("jobs") as lease:
            assert lease.token > 2**50
        with pytest.raises(libring.RingBusy):
            await libring.recover([data], data=third)
    with pytest.raises(libring.Conflict):
        await libring.recover([data, data], data=third)
    found = await libring.recover([data], data=third)
    assert (found.cluster, len(found.shards), found.shards[0].source) == ("second", 4, str(data))


async def test_a_merge_writes_only_absent_keys(tmp_path: Path) -> None:
    async with one() as node:
        users, file = node.partition("users"), tmp_path / "saved"
        await users.batch({"ada": "old", "alan": "old", "grace": "old"})
        await users.put("online", "old", while_up=True)
        await node.backup(file)
        await users.clear()
        await users.batch({"ada": "new", "bob": "new"})

        reports: list[Progress] = []
        merged = await users.restore_merging(file, progress=reports.append)
        assert merged == Merged(written=2, kept=1, skipped=1) and reports
        stored = {item.key: item.text() async for item in users.scan()}
        assert stored == {b"ada": "new", b"alan": "old", b"bob": "new", b"grace": "old"}
        assert await users.restore_merging(file) == Merged(written=0, kept=3, skipped=1)


async def test_bad_files_and_arguments_raise_the_right_exceptions(tmp_path: Path) -> None:
    (file := tmp_path / "letter").write_text("a letter that somebody wants to keep")
    descriptors = os.listdir("/dev/fd")
    with pytest.raises(libring.BadBackup):
        await libring.check_backup(file)
    with pytest.raises(ValueError, match="dirs"):
        await libring.recover([], data=file)
    assert len(os.listdir("/dev/fd")) <= len(descriptors)
    wrong: Any = 7
    async with one() as node:
        with pytest.raises(libring.Exists):
            await node.backup(file)
        for name, call in {
            "file": libring.check_backup(wrong),
            "progress": node.backup(file, progress=wrong),
            "dirs": libring.recover(str(tmp_path), data=file),
            "nmae": libring.restore(file, data=file, nmae="a"),  # type: ignore[call-arg]
            "source": node.partition("users").restore_merging(file, source=wrong),
            "replace": node.partition("users").restore(file, replace=wrong),
        }.items():
            with pytest.raises(TypeError, match=name):
                await call


async def test_a_cancel_an_exception_and_a_close_end_a_stuck_backup(tmp_path: Path) -> None:
    file, begun = tmp_path / "never", asyncio.Event()
    async with member_and_client() as (member, client):
        await member.close()

        async def start() -> asyncio.Task[BackupSummary]:
            assert os.listdir(tmp_path) == []
            begun.clear()
            task = asyncio.create_task(client.backup(file, progress=lambda _: begun.set()))
            await begun.wait()
            assert os.listdir(tmp_path) == ["never.part"]
            return task

        with pytest.raises(ZeroDivisionError):
            await client.backup(file, progress=lambda _: 1 / 0)
        (task := await start()).cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        task = await start()
    assert os.listdir(tmp_path) == []
    with pytest.raises(libring.Cancelled):
        await task
    with pytest.raises(libring.RingClosed):
        await client.backup(file)


def test_the_sync_api_has_the_same_calls(tmp_path: Path) -> None:
    file, data = tmp_path / "saved", tmp_path / "new"
    with libring.sync.open(memory=True, shards=4) as node:
        node.partition("users").put("ada", "countess")
        node.set_replication(5)
        assert node.replication() == 5
        with pytest.raises(KeyboardInterrupt):
            node.backup(file, progress=lambda _: signal.default_int_handler(signal.SIGINT, None))
        assert "saved.part" not in os.listdir(tmp_path)
        summary = node.backup(file)
        assert node.partition("copy").restore(file, source="users") == 1
        assert node.partition("merged").restore_merging(file, source="users") == Merged(1, 0, 0)
    assert libring.sync.check_backup(file) == libring.sync.list_backup(file).summary == summary
    assert libring.sync.restore(file, data=data) == summary
    libring.sync.open(data=data).close()
    assert libring.sync.recover([data], data=tmp_path / "third").shards[0].missing == "nothing"
