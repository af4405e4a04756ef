"""Blocking versions of the backup calls that need no node."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Unpack

from libring._backups import (
    BackupListing,
    BackupSummary,
    NewMember,
    Recovered,
    check_job,
    list_job,
    recover_job,
    restore_job,
)
from libring._native.backups import OnProgress, Path


def check_backup(file: Path, *, progress: OnProgress = None) -> BackupSummary:
    """Checks every byte of a backup."""
    return check_job(file).wait(progress)


def list_backup(file: Path, *, progress: OnProgress = None) -> BackupListing:
    """Checks a backup and lists its contents."""
    return list_job(file).wait(progress)


def restore(
    file: Path,
    *,
    shards: int | None = None,
    progress: OnProgress = None,
    **member: Unpack[NewMember],
) -> BackupSummary:
    """Bootstraps a one-member cluster from a backup. See `libring.restore`."""
    return restore_job(file, shards, member).wait(progress)


def recover(
    dirs: Iterable[Path], *, progress: OnProgress = None, **member: Unpack[NewMember]
) -> Recovered:
    """Bootstraps a cluster from the directories of stopped members. See `libring.recover`."""
    return recover_job(dirs, member).wait(progress)
