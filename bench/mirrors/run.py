"""Measures one get at a time from a mirror and from Redis on loopback, in Python and in Node.js.

Each system reads the same 1,000 keys with values of 64 bytes, in turn. The systems of a language
alternate, and ratios are taken within a round. A mirror belongs to a client of one member. The
client-side cache of redis-py is warm, and the run fails if a measured get misses it.

Not measured: writes, the delay until a change is visible, a network, pipelining. A get from Redis
without a cache returns the current value, whereas the cache and a mirror may lag.
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import subprocess
import sys
import time
from collections.abc import Callable
from importlib.metadata import version
from pathlib import Path
from statistics import median
from typing import Final, TypeAlias

import libring.sync
import redis
from redis.cache import CacheConfig

sys.path.append(str(Path(__file__).resolve().parents[1]))

from redis_server import HOST, free_port, redis_server  # noqa: E402

Times: TypeAlias = dict[str, list[float]]
"""For each system, the nanoseconds of a get in each round."""

KEYS: Final = [f"key-{number:04}" for number in range(1000)]
VALUE: Final = b"x" * 64


def measure(get: Callable[[str], object], seconds: float) -> float:
    """Returns the nanoseconds of a get, including the loop around it."""
    count = 0
    begin = time.perf_counter()
    while (elapsed := time.perf_counter() - begin) < seconds:
        for key in KEYS:
            if get(key) is None:
                raise SystemExit(f"{key} is missing")
        count += len(KEYS)
    return elapsed * 1e9 / count


def measure_python(address: str, port: int, rounds: int, seconds: float) -> Times:
    with (
        libring.sync.open(client=True, join=address) as node,
        node.partition("bench").mirror() as mirror,
        node.partition("bench").mirror(max_staleness=30) as bounded,
        redis.Redis(HOST, port) as plain,
        redis.Redis(HOST, port, protocol=3, cache_config=CacheConfig()) as cached,
    ):
        systems: dict[str, Callable[[str], object]] = {
            "mirror": mirror.get,
            "mirror with a maximum staleness": bounded.get,
            "redis-py": plain.get,
            "redis-py, client-side cache": cached.get,
        }
        for get in systems.values():
            measure(get, seconds)  # warms up, and fills the cache
        names = list(systems)
        times: Times = {name: [] for name in names}
        for number in range(rounds):
            for turn in range(len(names)):
                name = names[(number + turn) % len(names)]
                served = plain.info("stats")["keyspace_hits"]
                times[name].append(measure(systems[name], seconds))
                has_reached_redis = plain.info("stats")["keyspace_hits"] > served
                assert has_reached_redis == (name == "redis-py"), name
        return times


def measure_node(address: str, port: int, rounds: int, seconds: float) -> tuple[str, Times]:
    """Also returns the versions of Node.js and ioredis."""
    spec = {"address": address, "port": port, "rounds": rounds, "seconds": seconds, "keys": KEYS}
    command = ["node", str(Path(__file__).with_name("gets.js")), json.dumps(spec)]
    result = json.loads(subprocess.check_output(command))
    return result["versions"], result["times"]


def report(versions: str, times: Times) -> None:
    print(f"\n{versions}\n")
    print("| system | ns per get | min | max | / mirror |\n|---|---|---|---|---|")
    for name, own in times.items():
        ratio = median(ns / base for ns, base in zip(own, times["mirror"], strict=True))
        print(f"| {name} | {median(own):,.0f} | {min(own):,.0f} | {max(own):,.0f} | {ratio:.1f} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=9, help="measurements of each system")
    parser.add_argument("--seconds", type=float, default=1, help="the length of a measurement")
    args = parser.parse_args()
    if args.rounds < 1 or args.seconds < 0.01:
        parser.error("--rounds must be at least 1, and --seconds at least 0.01")
    load = os.getloadavg()[0]
    address = f"{HOST}:{free_port()}"
    with (
        libring.sync.open(memory=True, shards=1, listen=address) as member,
        redis_server("--save", "") as port,
        redis.Redis(HOST, port) as client,
    ):
        member.partition("bench").batch(dict.fromkeys(KEYS, VALUE))
        client.mset(dict.fromkeys(KEYS, VALUE))
        print(
            f"Redis {client.info('server')['redis_version']}, {os.cpu_count()} cores, load average"
            f" {load:.2f} before the run, medians of {args.rounds} rounds"
        )
        versions = (
            f"Python {platform.python_version()}, redis-py {version('redis')} with hiredis"
            f" {version('hiredis')}"
        )
        report(versions, measure_python(address, port, args.rounds, args.seconds))
        report(*measure_node(address, port, args.rounds, args.seconds))


if __name__ == "__main__":
    main()
