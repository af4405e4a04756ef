"""Nightly backups without an operator: python backups.py DIRECTORY ADDRESS...

Reads RING_CLUSTER, and RING_SECRET or RING_SECRET_FILE, as the command `ring` does.
"""

import asyncio
import fcntl
import logging
import os
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from datetime import UTC, datetime
from pathlib import Path

import libring


class Backups:
    """Keeps the newest `keep` backups of this cluster in a directory of its own under `root`."""

    def __init__(self, node: libring.Node, root: Path, keep: int = 7) -> None:
        if keep < 1:
            raise ValueError(f"keep: {keep}; at least one backup must stay")
        self.node, self.keep = node, keep
        self.queue: libring.Queue[None] = node.queue("backups")
        # A restored cluster contains this job too, and runs it at once. It has a new id, so it
        # never removes the files from which it may have to be restored again.
        self.directory = root / f"{node.cluster_id():x}"

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        await self.node.wait_until_ready()
        await self.queue.configure(attempts=5, backoff=(60, 1800))
        await self.queue.schedule("nightly", None, cron="0 3 * * *")
        async with self.queue.work(self._take, concurrency=1):
            yield

    async def _take(self, job: libring.Job[None]) -> None:
        # `root` must exist. If it lies inside a volume, a missing mount is therefore an error.
        await asyncio.to_thread(self.directory.mkdir, mode=0o700, exist_ok=True)
        # With one name for all attempts, each replaces what a killed worker has left.
        unchecked = self.directory / "unchecked"
        with locked(self.directory):
            await self.node.backup(unchecked)
            summary = await libring.check_backup(unchecked)
            begun = datetime.fromtimestamp(summary.begun_ms / 1000, UTC)
            await asyncio.to_thread(self._rotate, unchecked, f"{begun:%Y%m%dT%H%M%S.%fZ}.ring")

    def _rotate(self, checked: Path, name: str) -> None:
        newest = checked.rename(self.directory / name)
        # The new name is durable before any file is removed.
        for directory in (self.directory, self.directory.parent):
            descriptor = os.open(directory, os.O_RDONLY)
            try:
                os.fsync(descriptor)
            finally:
                os.close(descriptor)
        # The new file stays even if the clock was set back.
        others = sorted(set(self.directory.glob("[0-9]*Z.ring")) - {newest}, reverse=True)
        for file in others[self.keep - 1 :]:
            file.unlink(missing_ok=True)


@contextmanager
def locked(directory: Path) -> Iterator[None]:
    """Fails while a worker that has lost its claim still writes there. The queue then retries."""
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    finally:
        os.close(descriptor)


async def main(root: Path, addresses: list[str]) -> None:
    options: libring.Options = {"cluster": os.environ.get("RING_CLUSTER") or "ring"}
    if secret := os.environ.get("RING_SECRET"):
        options["secret"] = secret
    elif file := os.environ.get("RING_SECRET_FILE"):
        options["secret"] = await asyncio.to_thread(Path(file).read_bytes)
    options["client"], options["join"] = True, addresses
    async with libring.open(**options) as node, Backups(node, root).running():
        await asyncio.Event().wait()


if __name__ == "__main__":
    if len(sys.argv) < 3 or not Path(sys.argv[1]).is_dir():
        sys.exit("usage: python backups.py DIRECTORY ADDRESS...; the directory must exist")
    logging.basicConfig()
    asyncio.run(main(Path(sys.argv[1]), sys.argv[2:]))
