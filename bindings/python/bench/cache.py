"""Floods Django's cache from four workers that share a member, while their host is killed.

python bench/cache.py [--budgets 20] [--kills 10] [--value-bytes 100 100000]

For each size of value, it prints the peaks of the disk and of the host's memory in each fifth of
the run, and the times of the takeovers. It fails if a session or one of the newest entries is lost.
"""

from __future__ import annotations

import argparse
import ctypes
import hashlib
import multiprocessing
import random
import re
import statistics
import tempfile
import time
from collections.abc import Iterable
from contextlib import suppress
from importlib import import_module
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any, Final, NamedTuple

import django
import psutil  # type: ignore[import-untyped]
from django.conf import settings
from django.core.cache import cache

import libring.sync

MIB: Final = 1 << 20
BUDGET: Final = 256 * MIB  # the default
WORKERS: Final = 4
PARTS: Final = 5
ENGINES: Final = ("libring.django.sessions", "django.contrib.sessions.backends.cache")
NOISE: Final = random.Random(0).randbytes(16 * MIB)
SPAWN: Final = multiprocessing.get_context("spawn")


class Flood(NamedTuple):
    """What the processes of a run share. It has no lock, since any worker may be killed."""

    folder: Path
    value_bytes: int
    batches: ctypes.Array[ctypes.c_int64]
    """The number of batches that each worker has written."""
    is_over: ctypes.c_bool

    @property
    def counted_bytes(self) -> int:
        return max(1024, self.value_bytes)

    @property
    def batch_keys(self) -> int:
        return max(1, MIB // self.counted_bytes)

    def budgets_written(self) -> float:
        return int(sum(self.batches)) * self.batch_keys * self.counted_bytes / BUDGET

    def batch(self, worker: int, number: int) -> dict[str, bytes]:
        """Incompressible values under hashed keys, as `cache_page` has them."""
        entries = {}
        for index in range(self.batch_keys):
            digest = hashlib.md5(b"%d %d %d" % (worker, number, index)).hexdigest()
            start = int(digest[:8], 16) % (len(NOISE) - self.value_bytes)
            entries[digest] = NOISE[start : start + self.value_bytes]
        return entries

    def set_up_django(self, **options: bool) -> None:
        """The sessions share the partition of the flood."""
        node = {"data": self.folder / "data", "shared": True, "timeout": 120, **options}
        backend = {"BACKEND": "libring.django.cache.RingCache", "OPTIONS": node}
        settings.configure(SECRET_KEY="bench", CACHES={"default": {**backend, "TIMEOUT": 604_800}})
        django.setup()


class Sample(NamedTuple):
    """Sizes in bytes."""

    disk: int
    store: int
    memory: int


def work(flood: Flood, worker: int) -> None:
    """Writes batches, and after every eighth one a session."""
    flood.set_up_django()
    with open(flood.folder / "sessions", "a", buffering=1) as journal:
        while not flood.is_over.value:
            number = flood.batches[worker]
            assert cache.set_many(flood.batch(worker, number)) == []
            flood.batches[worker] += 1
            if number % 8 == 0:
                session = import_module(engine := ENGINES[number // 8 % 2]).SessionStore()
                session["engine"] = engine
                session.save()
                journal.write(f"{engine} {session.session_key}\n")


class Run:
    """Supervises the workers. Its own node never hosts."""

    def __init__(self, flood: Flood) -> None:
        self._flood = flood
        self._workers = [self._start(worker) for worker in range(WORKERS)]
        self._samples: list[list[Sample]] = [[] for _ in range(PARTS)]
        self._takeovers: list[float] = []
        self._older = [0] * WORKERS  # the batches before the last half of a budget

    def write(self, budgets: float, kills: int) -> None:
        try:
            while (written := self._flood.budgets_written()) < budgets:
                time.sleep(0.1)
                assert all(worker.is_alive() for worker in self._workers), "a worker has failed"
                if written == 0:
                    continue
                if written < budgets - 0.5:
                    self._older = list(self._flood.batches)
                self._samples[int(written / budgets * PARTS)].append(self._sample())
                if written / budgets * (kills + 1) > len(self._takeovers) + 1:
                    self._kill_host()
        finally:
            self._flood.is_over.value = True
            for worker in self._workers:
                worker.join()

    def check(self) -> None:
        flood, newest = self._flood, 0
        sessions = [line.split() for line in (flood.folder / "sessions").read_text().splitlines()]
        for engine, key in sessions:
            assert import_module(engine).SessionStore(key).get("engine") == engine, "a lost session"
        for worker in range(WORKERS):
            for number in range(self._older[worker], flood.batches[worker]):
                entries = flood.batch(worker, number)
                assert cache.get_many(entries) == entries, "a new entry is lost"
                newest += len(entries)
        keys = cache.node.partition("django-cache").info().keys
        # A killed worker may have stored a session that it has not recorded.
        assert (keys - len(sessions) - len(self._takeovers)) * flood.counted_bytes <= BUDGET
        print(
            f"  {keys:,} keys, with all {len(sessions)} sessions and the newest {newest:,} entries"
        )

    def report(self) -> None:
        for field in Sample._fields:
            peaks = (max((getattr(it, field) for it in part), default=0) for part in self._samples)
            print(f"  {field + ', MiB':12}", *(f"{peak // MIB:6}" for peak in peaks))
        if times := self._takeovers:
            print(f"  a takeover: median {statistics.median(times):.2f} s, most {max(times):.2f} s")

    def _start(self, worker: int) -> BaseProcess:
        process = SPAWN.Process(target=work, args=(self._flood, worker))
        process.start()
        return process

    def _find_host(self) -> int:
        text = (self._flood.folder / "data/HOST").read_text()
        pid = int(re.findall(r"^process .*?(\d+)$", text, re.MULTILINE)[0])
        return [worker.pid for worker in self._workers].index(pid)

    def _sample(self) -> Sample:
        data = self._flood.folder / "data"
        host = psutil.Process(self._workers[self._find_host()].pid)
        # The member keeps removed segments of its WAL open while it frees their blocks.
        removed = disk_bytes(Path(f"/proc/{host.pid}/fd").iterdir(), is_removed=True)
        disk, store = disk_bytes(data.rglob("*")) + removed, disk_bytes(data.glob("store/**/*"))
        return Sample(disk, store, host.memory_info().rss)

    def _kill_host(self) -> None:
        """Measures the time from the kill until a write of the cache's shard has succeeded."""
        cache.delete("probe")  # opens the node
        host, begin = self._find_host(), time.perf_counter()
        self._workers[host].kill()
        self._workers[host].join()
        cache.delete("probe")
        self._takeovers.append(time.perf_counter() - begin)
        self._workers[host] = self._start(host)


def disk_bytes(files: Iterable[Path], is_removed: bool = False) -> int:
    total = 0
    for file in files:
        with suppress(FileNotFoundError):
            status = file.stat()
            total += status.st_blocks * 512 if (status.st_nlink == 0) == is_removed else 0
    return total


def measure(value_bytes: int, budgets: float, kills: int) -> None:
    """Runs in a process of its own, because Django's settings are set once."""
    with tempfile.TemporaryDirectory() as folder:
        batches: Any = SPAWN.RawArray(ctypes.c_int64, WORKERS)
        is_over: Any = SPAWN.RawValue(ctypes.c_bool)
        flood = Flood(Path(folder), value_bytes, batches, is_over)
        flood.set_up_django(client=True)
        run, begin = Run(flood), time.perf_counter()
        run.write(budgets, kills)
        seconds = time.perf_counter() - begin
        print(f"values of {value_bytes:,} bytes: {budgets:g} budgets in {seconds:.0f} s")
        run.report()
        with libring.sync.open(data=flood.folder / "data", shared=True), cache.node:
            run.check()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--budgets", type=float, default=20, help="multiples of 256 MiB to write")
    parser.add_argument("--kills", type=int, default=10, help="kills of the host in one run")
    parser.add_argument("--value-bytes", type=int, nargs="+", default=[100, 100_000])
    args = parser.parse_args()
    for value_bytes in args.value_bytes:
        process = SPAWN.Process(target=measure, args=(value_bytes, args.budgets, args.kills))
        process.start()
        process.join()
        if process.exitcode:
            raise SystemExit(1)


if __name__ == "__main__":
    main()
