"""The calls of conform.py for backups and the replica count."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING, Final

import libring

if TYPE_CHECKING:
    from conform import Args, Pairs

# The Python name of each call.
BACKUP_CALLS: Final = {
    "backup": "node.backup",
    "check_backup": "libring.check_backup",
    "list_backup": "libring.list_backup",
    "restore": "libring.restore",
    "restore_partition": "partition.restore",
    "restore_merging": "partition.restore_merging",
    "recover": "libring.recover",
    "replication": "node.replication",
    "set_replication": "node.set_replication",
    "finalize_upgrade": "node.finalize_upgrade",
    "wait_until_ready": "node.wait_until_ready",
    "verdict": "node.verdict",
}


async def backup_call(call: str, node: libring.Node, args: Args) -> Pairs:
    file, data, name = args.text("file"), args.text("data"), args.text("name")
    match call:
        case "backup":
            summary = await node.backup(file)
        case "check_backup":
            summary = await libring.check_backup(file)
        case "list_backup":
            summary = (await libring.list_backup(file)).summary
        case "restore":
            summary = await libring.restore(file, data=data, name=name)
        case "restore_partition":
            into, source = node.partition(args.text("in")), args.text("source")
            return [("keys", await into.restore(file, source=source, replace=args.has("replace")))]
        case "restore_merging":
            into, source = node.partition(args.text("in")), args.text("source")
            return asdict(await into.restore_merging(file, source=source)).items()
        case "recover":
            found = await libring.recover(args.all("dir"), data=data, name=name)
            return [("missing", shard.missing) for shard in found.shards]
        case "replication":
            return [("replicas", await node.replication())]
        case "finalize_upgrade":
            await node.finalize_upgrade(int(args.text("format")))
            return []
        case "wait_until_ready":
            await node.wait_until_ready(timeout=args.seconds("wait_ms"))
            return []
        case "verdict":
            verdict = await node.verdict(timeout=args.seconds("wait_ms"))
            return [("level", verdict.level), ("problems", len(verdict.problems))]
        case _:
            await node.set_replication(int(args.text("replicas")))
            return []
    return [("checksum", summary.checksum)]
