"""Times each feature through each interface, with a small and a large value.

One caller makes one call at a time, on a shared member that this process hosts. Each interface is a
program that prints a line for each call: its name, a tab, and its mean microseconds. A hit reads
one of 20 keys in turn, and a miss reads an absent key for the first time. A transaction reads and
writes one key. The interfaces alternate, and a figure is the median of the rounds.

The command's figures include the start of its process. Django's cache is also timed on a Redis with
its default settings, which does not sync its writes.

Not measured: concurrent callers, consumers and workers (see `bench topics` and `bench queues`).
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final, TypeAlias

import libring.sync

sys.path.append(str(Path(__file__).resolve().parents[1]))

from redis_server import HOST, redis_server  # noqa: E402

Interface: TypeAlias = Callable[[int, float], dict[str, float]]
"""Takes the size of a value and the seconds of a measurement, and returns each call's time."""

HERE: Final = Path(__file__).parent
SIZES: Final = (100, 62_000)
KEYS: Final = [f"k{number}" for number in range(20)]


def time_program(command: list[str | Path], size: int, seconds: float) -> dict[str, float]:
    output = subprocess.check_output([*command, str(size), str(seconds)], text=True)
    return {name: float(micros) for name, micros in (it.split("\t") for it in output.splitlines())}


def time_command(ring: list[str | Path], size: int, seconds: float) -> dict[str, float]:
    value = "x" * size
    calls = {
        "get, a miss": ["kv", "get", "k0", f"--partition=stored-{size}"],
        "scan of 20": ["kv", "scan", f"--partition=stored-{size}"],
        "put": ["kv", "put", "k0", value],
        "increment": ["kv", "increment", "count"],
        "lock and release": ["lock", "lock", "--", "true"],
        "commit of a record": ["topic", "commit", "topic", value],
        "add of a job": ["queue", "add", "queue", value],
    }
    times = {}
    for name, words in calls.items():
        began, count = time.perf_counter(), 0
        while time.perf_counter() - began < seconds:
            subprocess.run([*ring, *words], check=True, capture_output=True)
            count += 1
        times[name] = (time.perf_counter() - began) * 1e6 / count
    return times


def interfaces_of(built: Path, folder: str, data: str, redis: str) -> dict[str, Interface]:
    include, c_program = HERE.parent.parent / "include", Path(folder, "calls")
    linking = [f"-L{built}", f"-Wl,-rpath,{built}", "-lring"]
    subprocess.check_call(
        ["cc", "-O2", f"-I{include}", HERE / "calls.c", "-o", c_program, *linking]
    )
    node: list[str | Path] = ["node", HERE / "calls.js"]
    python: list[str | Path] = [sys.executable, HERE / "calls.py"]
    programs: dict[str, list[str | Path]] = {
        "Rust": [built / "features", data],
        "C": [c_program, data],
        "Node.js": [*node, "native", data],
        "asyncio": [*python, "asyncio", data],
        "Python, sync": [*python, "sync", data],
        "Keyv": [*node, "keyv", data],
        "express-session": [*node, "sessions", data],
        "Django": [*python, "django", data],
        "Django on Redis": [*python, "redis", redis],
    }
    interfaces: dict[str, Interface] = {k: partial(time_program, it) for k, it in programs.items()}
    return interfaces | {"command": partial(time_command, [built / "ring", "--data", data])}


def report(interfaces: dict[str, Interface], size: int, rounds: int, seconds: float) -> None:
    times: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for _ in range(rounds):
        for interface, run in interfaces.items():
            for call, micros in run(size, seconds).items():
                times[call][interface].append(micros)
    print(f"\n| µs, {size:,} bytes | {' | '.join(interfaces)} |\n{'|---' * (len(interfaces) + 1)}|")
    for call, row in times.items():
        medians = (median(row[name]) if name in row else None for name in interfaces)
        cells = ("" if it is None else f"{it:,.{int(it < 10)}f}" for it in medians)
        print(f"| {call} | {' | '.join(cells)} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("built", type=Path, help="the folder with ring, features and libring.so")
    parser.add_argument("--rounds", type=int, default=3, help="measurements of each call")
    parser.add_argument("--seconds", type=float, default=0.2, help="the length of a measurement")
    args = parser.parse_args()
    if args.rounds < 1 or args.seconds < 0.01:
        parser.error("--rounds must be at least 1, and --seconds at least 0.01")
    for size in SIZES:
        with (
            tempfile.TemporaryDirectory() as folder,
            redis_server() as port,
            libring.sync.open(data=(data := f"{folder}/data"), shared=True) as host,
        ):
            host.partition(f"stored-{size}").batch(dict.fromkeys(KEYS, b"x" * size))
            interfaces = interfaces_of(args.built.resolve(), folder, data, f"redis://{HOST}:{port}")
            report(interfaces, size, args.rounds, args.seconds)


if __name__ == "__main__":
    main()
