"""Backups, and restoring or recovering a cluster."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Literal, Required, TypedDict, Unpack

from libring._native.backups import Job, OnProgress, Path, to_path
from libring._native.core import Core, RawEvent
from libring._native.values import to_count, to_known, to_text
from libring._ring import lib


class NewMember(TypedDict, total=False):
    """Describes the first member of the new cluster.

    Open the member with the same `data`, `name` and `cluster`.
    """

    data: Required[Path]
    """A new or empty directory."""
    name: str | None
    """By default "one"."""
    cluster: str | None
    """By default the name of the old cluster."""
    replication: int | None
    """Replicas of each shard; by default as in the old cluster."""


@dataclass(frozen=True, slots=True)
class BackupSummary:
    """The origin and size of a backup."""

    cluster: str
    shards: int
    replication: int
    begun_ms: int
    """Milliseconds since 1970."""
    bytes: int
    """The length of the file."""
    checksum: str
    """Sixteen hexadecimal digits."""
    partitions: int
    keys: int
    semaphores: int
    topics: int
    logs: int
    procs: int

    @property
    def records(self) -> int:
        """The same as `logs`."""
        return self.logs


@dataclass(frozen=True, slots=True)
class Merged:
    """What a merge has done with the keys of a backup's partition."""

    written: int
    """The keys that were absent."""
    kept: int
    """The keys that exist, and were left as they are."""
    skipped: int
    """The keys that have expired, were ephemeral, or do not fit into their budget."""


@dataclass(frozen=True, slots=True)
class Size:
    """The size of a partition or of a topic."""

    count: int
    """The number of keys or records."""
    bytes: int


@dataclass(frozen=True, slots=True)
class BackupListing:
    """The contents of a backup, by name."""

    summary: BackupSummary
    partitions: dict[str, Size]
    semaphores: dict[str, int]
    """Each semaphore's number of permits."""
    topics: dict[str, Size]
    procs: dict[str, str]
    """The topic of each proc."""


@dataclass(frozen=True, slots=True)
class RecoveryLoss:
    """Data of one shard that damage has made unreadable or uncertain."""

    kind: str
    """One of `keys`, `expiries`, `topic`, `queue`, `last_changes`, `proc_name`, `semaphore`,
    `deduplication` and `transaction`. Later releases may add kinds."""
    name: str | None
    """The partition, or the other thing's name. `None` for any whose name was lost with it."""
    start_hex: str
    """The first key of a range of `keys`, in hexadecimal."""
    end_hex: str | None
    """The exclusive end of that range. `None` at the end of the partition."""
    text: str
    """A description for a person."""


@dataclass(frozen=True, slots=True)
class RecoveredShard:
    """The result of a recovery for one shard."""

    shard: int
    source: str | None
    """The data directory with the shard's newest state. Absent if no directory has the shard."""
    index: int
    """The Raft log index of that state."""
    last_ms: int | None
    """When the entry at that index was written, in milliseconds since 1970, if still in the WAL."""
    missing: Literal["nothing", "last_writes", "all"]
    """The data that the shard may have lost."""
    dropped: list[str]
    """Undecided transactions whose prepared changes were dropped."""
    lost: list[RecoveryLoss] = field(default_factory=list)
    """What damage has cost, if no replica was sound. `missing` is then `last_writes`."""
    is_current: bool = False
    """Whether the state includes the last acknowledged write."""


@dataclass(frozen=True, slots=True)
class Recovered:
    """The result of a recovery."""

    cluster: str
    """The name of the new cluster."""
    shards: list[RecoveredShard]


async def check_backup(file: Path, *, progress: OnProgress = None) -> BackupSummary:
    """Checks every byte of a backup. Raises `BadBackup` if it is invalid."""
    return await check_job(file).run(progress)


async def list_backup(file: Path, *, progress: OnProgress = None) -> BackupListing:
    """Checks a backup and lists its contents."""
    return await list_job(file).run(progress)


async def restore(
    file: Path,
    *,
    shards: int | None = None,
    progress: OnProgress = None,
    **member: Unpack[NewMember],
) -> BackupSummary:
    """Bootstraps a one-member cluster from a backup, and returns the backup's summary.

    `shards` is 1 to 65536; by default as in the old cluster. The other keywords are those of
    `libring.NewMember`. Then open the member with the same `data`, `name` and `cluster`.
    """
    return await restore_job(file, shards, member).run(progress)


async def recover(
    dirs: Iterable[Path], *, progress: OnProgress = None, **member: Unpack[NewMember]
) -> Recovered:
    """As `restore`, from the data directories of stopped members, which are not modified."""
    return await recover_job(dirs, member).run(progress)


def backup_job(core: Core, file: Path) -> Job[BackupSummary]:
    return Job(read_summary, core, kind=lib.RING_BACKUP_TAKE, file=to_path(file, "file"))


def check_job(file: Path) -> Job[BackupSummary]:
    return Job(read_summary, kind=lib.RING_BACKUP_CHECK, file=to_path(file, "file"))


def list_job(file: Path) -> Job[BackupListing]:
    return Job(read_listing, kind=lib.RING_BACKUP_LIST, file=to_path(file, "file"))


def restore_job(file: Path, shards: int | None, member: NewMember) -> Job[BackupSummary]:
    fields = new_member(**member)
    fields["shards"] = 0 if shards is None else to_count(shards, "shards", 1, 65536)
    return Job(read_summary, kind=lib.RING_BACKUP_RESTORE, file=to_path(file, "file"), **fields)


def recover_job(dirs: Iterable[Path], member: NewMember) -> Job[Recovered]:
    if isinstance(dirs, (str, os.PathLike)):
        raise TypeError("dirs: expected a list of paths, not one path")
    paths = [to_path(one, "dirs") for one in dirs]
    return Job(read_recovered, kind=lib.RING_BACKUP_RECOVER, dirs=paths, **new_member(**member))


def partition_job(core: Core, name: str, file: Path, source: str | None, replace: bool) -> Job[int]:
    if not isinstance(replace, bool):
        raise TypeError(f"replace: expected bool, not {type(replace).__name__}")
    flags = lib.RING_REPLACE if replace else 0
    return Job(lambda end: end.a, core, flags=flags, **into_partition(name, file, source))


def merge_job(core: Core, name: str, file: Path, source: str | None) -> Job[Merged]:
    return Job(read_merged, core, flags=lib.RING_MERGE, **into_partition(name, file, source))


def into_partition(name: str, file: Path, source: str | None) -> dict[str, Any]:
    return {
        "kind": lib.RING_BACKUP_RESTORE_PARTITION,
        "file": to_path(file, "file"),
        "partition": name.encode(),
        "source": b"" if source is None else to_text(source, "source"),
    }


def new_member(
    *,
    data: Path,
    name: str | None = None,
    cluster: str | None = None,
    replication: int | None = None,
) -> dict[str, Any]:
    replicas = 0 if replication is None else to_count(replication, "replication", 1, 2**32 - 1)
    return {
        "data_dir": to_path(data, "data"),
        "name": b"" if name is None else to_text(name, "name"),
        "cluster": b"" if cluster is None else to_text(cluster, "cluster"),
        "replication": replicas,
    }


def read_summary(end: RawEvent) -> BackupSummary:
    return BackupSummary(**to_known(BackupSummary, json.loads(end.data)))


def read_merged(end: RawEvent) -> Merged:
    # `drain` splits the data at offset `a`, which here is a count of keys.
    return Merged(**to_known(Merged, json.loads(end.head + end.data)))


def read_listing(end: RawEvent) -> BackupListing:
    found = json.loads(end.data)
    return BackupListing(
        BackupSummary(**to_known(BackupSummary, found["summary"])),
        {one["name"]: Size(one["keys"], one["bytes"]) for one in found["partitions"]},
        {one["name"]: one["permits"] for one in found["semaphores"]},
        {one["name"]: Size(one["logs"], one["bytes"]) for one in found["topics"]},
        {one["name"]: one["topic"] for one in found["procs"]},
    )


def read_recovered(end: RawEvent) -> Recovered:
    found = json.loads(end.data)
    return Recovered(found["cluster"], [read_shard(one) for one in found["shards"]])


def read_shard(found: dict[str, Any]) -> RecoveredShard:
    fields = to_known(RecoveredShard, found)
    fields["lost"] = [RecoveryLoss(**to_known(RecoveryLoss, one)) for one in found.get("lost", [])]
    return RecoveredShard(**fields)
