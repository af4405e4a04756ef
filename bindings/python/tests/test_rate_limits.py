"""The storages for the package `limits`."""

from __future__ import annotations

import asyncio
import struct
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from failover import CALLS, three_members
from helpers import find_ports, previous_format
from limits import parse
from limits.aio import strategies as aio
from limits.errors import ConfigurationError, StorageError
from limits.storage import storage_from_string
from limits.strategies import STRATEGIES

import libring.sync
from libring.limits import AsyncRingStorage, RingStorage
from libring.simulation import Sim, simulate
from libring.sync import Node, Partition

HOUR = 3600


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with libring.sync.ProcessNode(memory=True, shards=1) as node:
        yield node


@pytest.fixture
def storage(node: Node) -> RingStorage:
    storage = RingStorage("libring://", node=node)
    storage.reset()
    return storage


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """The storage's clock, which is wrong by `error` seconds. The member keeps the right one."""
    clock = SimpleNamespace(error=0)
    clock.time = lambda: time.time() + clock.error
    monkeypatch.setattr("libring.limits.time", clock)
    return clock


def in_virtual_time(test: Callable[[RingStorage], None]) -> None:
    async def scenario(sim: Sim) -> None:
        def run() -> None:
            with libring.sync.open(memory=True, shards=1) as node:
                assert (storage := RingStorage(node=node)).check()  # waits for a leader
                test(storage)

        await asyncio.to_thread(run)

    simulate(scenario, threads=True)


def delay_writes(monkeypatch: pytest.MonkeyPatch, name: str, seconds: float) -> None:
    write = getattr(Partition, name)

    def write_late(*arguments: Any, **options: Any) -> Any:
        time.sleep(seconds)
        return write(*arguments, **options)

    monkeypatch.setattr(Partition, name, write_late)


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_concurrent_hits_reach_the_limit_exactly(storage: RingStorage, strategy: str) -> None:
    limiter, limit = STRATEGIES[strategy](storage), parse("30/hour")
    with ThreadPoolExecutor(6) as pool:
        assert sum(pool.map(lambda _: limiter.hit(limit, "ada"), range(45))) == 30
    reset, remaining = limiter.get_window_stats(limit, "ada")
    assert remaining == 0 and reset == pytest.approx(time.time() + HOUR, abs=200)
    assert not limiter.hit(limit, "bob", cost=31)
    limiter.clear(limit, "ada")
    assert limiter.hit(limit, "ada", cost=30) and not limiter.test(limit, "ada")


@pytest.mark.parametrize("strategy", aio.STRATEGIES)
async def test_the_asynchronous_storage(storage: RingStorage, node: Node, strategy: str) -> None:
    create: Callable[[AsyncRingStorage], aio.RateLimiter] = aio.STRATEGIES[strategy]
    limiter, limit = create(AsyncRingStorage(node=node)), parse("3/hour")
    assert await limiter.hit(limit, cost=2)
    assert (await limiter.get_window_stats(limit)).remaining == 1
    assert not await limiter.hit(limit, cost=2)
    await limiter.clear(limit)
    assert await limiter.test(limit, cost=3)


def test_a_moving_window_forgets_each_hit(clock: SimpleNamespace) -> None:
    def test(storage: RingStorage) -> None:
        start = time.time()
        for pause, cost, is_admitted in [(0, 2, True), (30, 1, True), (29.5, 1, False)]:
            time.sleep(pause)
            clock.error = -cost * HOUR
            assert storage.acquire_entry("key", 3, 60, cost) == is_admitted
        time.sleep(1)
        clock.error = HOUR
        oldest, count = storage.get_moving_window("key", 3, 60)
        assert (oldest - start - HOUR, count) == pytest.approx((30, 1), abs=0.2)
        assert [storage.acquire_entry("key", 3, 60, cost) for cost in (3, 2)] == [False, True]

    in_virtual_time(test)


def test_a_sliding_window_weighs_the_previous_one(clock: SimpleNamespace) -> None:
    def test(storage: RingStorage) -> None:
        clock.error = -HOUR
        assert storage.acquire_sliding_window_entry("key", 8, 60, 8)
        time.sleep(74)
        clock.error = HOUR
        hits = [storage.acquire_sliding_window_entry("key", 8, 60) for _ in range(3)]
        assert hits == [True, True, False]
        assert storage.get_sliding_window("key", 60) == pytest.approx((8, 46, 2, 106), abs=0.2)
        time.sleep(107)
        assert storage.get_sliding_window("key", 60) == (0, 0, 0, 0)

    in_virtual_time(test)


@pytest.mark.parametrize("strategy", STRATEGIES)
@pytest.mark.parametrize("errors", [[-2.5], [2.5], [-HOUR, 0, HOUR]])
def test_wrong_clocks_change_no_decision(
    clock: SimpleNamespace, strategy: str, errors: list[float]
) -> None:
    def test(storage: RingStorage) -> None:
        limiter, limit = STRATEGIES[strategy](storage), parse("5/second")
        admitted = {"right": 0, "wrong": 0}
        for error, _ in zip(cycle(errors), range(54)):
            for key in admitted:
                clock.error = error if key == "wrong" else 0
                admitted[key] += limiter.hit(limit, key)
            time.sleep(0.07)
        assert 15 <= admitted["wrong"] == admitted["right"] <= 25

    in_virtual_time(test)


def test_slow_writes_do_not_slow_a_moving_window_down(monkeypatch: pytest.MonkeyPatch) -> None:
    def test(storage: RingStorage) -> None:
        for _ in range(100):
            assert storage.acquire_entry("key", 25, 1)

    delay_writes(monkeypatch, "compare_and_set", 0.05)
    in_virtual_time(test)


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_a_hit_that_outlasts_its_window_is_counted(
    monkeypatch: pytest.MonkeyPatch, strategy: str
) -> None:
    def test(storage: RingStorage) -> None:
        limiter, limit = STRATEGIES[strategy](storage), parse("1/second")
        assert limiter.hit(limit) and limiter.get_window_stats(limit).remaining == 0

    delay_writes(monkeypatch, "increment" if strategy == "fixed-window" else "compare_and_set", 3)
    in_virtual_time(test)


def test_a_hit_between_the_reads_of_a_window_rejects_none(monkeypatch: pytest.MonkeyPatch) -> None:
    read_ttl = Partition.ttl

    def test(storage: RingStorage) -> None:
        def hit_and_read_ttl(partition: Partition, key: str) -> libring.Ttl | None:
            monkeypatch.setattr(Partition, "ttl", read_ttl)
            assert storage.acquire_entry("key", 3, 10)
            return read_ttl(partition, key)

        for cost in (2, 1):
            assert storage.acquire_entry("key", 3, 10, cost)
            time.sleep(6)
        monkeypatch.setattr(Partition, "ttl", hit_and_read_ttl)
        assert [storage.acquire_entry("key", 3, 10) for _ in range(2)] == [True, False]

    in_virtual_time(test)


def test_windows_keep_the_stored_form_of_0_7_0(storage: RingStorage, node: Node) -> None:
    partition, now = node.partition("limits"), time.time()
    hits = struct.pack("<dqdq", now - 2 * HOUR, 5, now - 600, 2)
    partition.put("LIMITS:fixed:key", "2", expires_at=now + 600)
    partition.put("LIMITS:moving:key", hits, expires_at=now - 600 + HOUR)
    counters = struct.pack("<dqq", now + 600, 0, 2)
    partition.put("LIMITS:sliding:key", counters, expires_at=now + 600 + HOUR)

    assert storage.incr("key", HOUR) == 3
    for acquire in (storage.acquire_entry, storage.acquire_sliding_window_entry):
        assert [acquire("key", 3, HOUR) for _ in range(2)] == [True, False]

    _, moving, sliding = partition.scan()
    times, costs = zip(*struct.iter_unpack("<dq", moving.value), strict=True)
    assert times == pytest.approx((now - 600, now, now), abs=200) and costs == (2, 1, 0)
    assert struct.unpack("<dqq", sliding.value) == (now + 600, 0, 3)


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_a_limit_holds_through_a_finalization_and_a_flood(strategy: str) -> None:
    with previous_format(), libring.sync.open(memory=True, shards=1) as node:
        limiter = STRATEGIES[strategy](RingStorage(node=node, partition="cache"))
        limit = parse("1/hour")
        assert limiter.hit(limit, "before")
        node.finalize_upgrade(11)
        assert limiter.hit(limit, "after")
        cache = node.partition("cache", max_bytes=4096)
        cache.batch({f"page-{number}": "" for number in range(20)}, ttl=HOUR)
        assert cache.info().keys == 2 + 4
        assert not limiter.hit(limit, "before") and not limiter.hit(limit, "after")


def test_keys_expire_and_a_reset_keeps_other_prefixes(storage: RingStorage, node: Node) -> None:
    for strategy in STRATEGIES.values():
        assert strategy(storage).hit(parse("1/hour"))
    partition = node.partition("limits")
    ttls = [partition.ttl(item.key) for item in partition.scan(prefix="LIMITS:")]
    assert [ttl and ttl.left and round(ttl.left / HOUR) for ttl in ttls] == [1, 1, 2]
    others = [RingStorage(node=node, key_prefix=prefix) for prefix in ("other", "LIMITS:api")]
    assert [other.incr("key", HOUR) for other in others] == [1, 1]
    assert storage.reset() == 3
    assert [other.reset() for other in others] == [1, 1]


@pytest.mark.parametrize("strategy", STRATEGIES)
@pytest.mark.parametrize("years", [1000, 10**30])
def test_a_far_window_is_clamped(storage: RingStorage, strategy: str, years: int) -> None:
    limiter, limit = STRATEGIES[strategy](storage), parse(f"2 per {years} years")
    assert [limiter.hit(limit) for _ in range(3)] == [True, True, False]
    assert limiter.get_window_stats(limit).reset_time > time.time() + 900 * 365 * 24 * HOUR


def test_numeric_text_is_accepted(storage: RingStorage) -> None:
    hour: Any = str(HOUR)
    two: Any = "2"
    assert storage.incr("key", hour, two) == 2
    assert storage.get_expiry("key") == pytest.approx(time.time() + HOUR, abs=200)
    assert storage.acquire_entry("key", two, hour, two)
    assert storage.get_moving_window("key", two, hour)[1] == 2
    assert storage.acquire_sliding_window_entry("key", two, hour, two)
    assert storage.get_sliding_window("key", hour)[2] == 2
    with pytest.raises(ValueError, match="expiry: expected a number of seconds"):
        storage.incr("key", hour + "h")


def test_limits_hold_through_a_failover(tmp_path: Path) -> None:
    with three_members(tmp_path) as cluster:
        limiters = [create(RingStorage(node=cluster.client)) for create in STRATEGIES.values()]
        limit = parse(f"{CALLS - 10}/hour")
        hits = cluster.fail_over(lambda _: [limiter.hit(limit) for limiter in limiters])
    assert [sum(admitted) for admitted in zip(*hits, strict=True)] == [CALLS - 10] * 3


def test_an_outage_is_an_error(storage: RingStorage) -> None:
    address = f"127.0.0.1:{find_ports(1)}"
    with libring.sync.open(memory=True, shards=1, listen=address):
        client = libring.sync.open(client=True, join=address, timeout=0.2, open_timeout=60)
    with client:
        assert storage.check() and not RingStorage(node=client).check()
        with pytest.raises(libring.RingError):
            RingStorage(node=client).incr("key", HOUR)
        with pytest.raises(StorageError):
            RingStorage(node=client, wrap_exceptions=True).acquire_entry("key", 1, HOUR)


@pytest.mark.parametrize(
    ("uri", "options", "message"),
    [
        ("libring://ring-data", {"memory": True}, "URL: expected libring:///absolute/directory"),
        ("libring://", {}, "set `shared` and `data`"),
        ("libring://", {"memory": True, "partition": 7}, "partition: "),
        ("async+libring://", {"memory": True, "db": 1}, "no option 'db'"),
        ("libring://", {"node": libring.sync.ProcessNode(), "timeout": 1}, "timeout: give either"),
    ],
)
def test_wrong_options(uri: str, options: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigurationError, match=message):
        storage_from_string(uri, **options)
