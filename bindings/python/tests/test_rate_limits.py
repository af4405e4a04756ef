"""The storages for the package `limits`."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from failover import CALLS, three_members
from helpers import find_ports
from limits import parse
from limits.aio import strategies as aio
from limits.errors import ConfigurationError, StorageError
from limits.storage import storage_from_string
from limits.strategies import STRATEGIES

import libring.sync
from libring.limits import AsyncRingStorage, RingStorage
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
    """The storage's clock, which stands still. The member keeps the real one."""
    clock = SimpleNamespace(now=float(int(time.time())))
    clock.time = lambda: clock.now
    monkeypatch.setattr("libring.limits.time", clock)
    return clock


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


def test_a_moving_window_forgets_each_hit(storage: RingStorage, clock: SimpleNamespace) -> None:
    start = clock.now
    for seconds, cost, is_admitted in [(0, 2, True), (2000, 1, True), (3599, 1, False)]:
        clock.now = start + seconds
        assert storage.acquire_entry("key", 3, HOUR, cost) == is_admitted
    clock.now = start + 3601
    assert storage.get_moving_window("key", 3, HOUR) == (start + 2000, 1)
    assert [storage.acquire_entry("key", 3, HOUR, cost) for cost in (3, 2)] == [False, True]


def test_a_sliding_window_weighs_the_previous_one(
    storage: RingStorage, clock: SimpleNamespace
) -> None:
    assert storage.acquire_sliding_window_entry("key", 8, HOUR, 8)
    clock.now += 1.25 * HOUR
    hits = [storage.acquire_sliding_window_entry("key", 8, HOUR) for _ in range(3)]
    assert hits == [True, True, False]
    assert storage.get_sliding_window("key", HOUR) == (8, 0.75 * HOUR, 2, 1.75 * HOUR)
    clock.now += 2 * HOUR
    assert storage.get_sliding_window("key", HOUR) == (0, 0, 0, 0)


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_a_hit_that_outlasts_its_window_is_counted(
    storage: RingStorage, clock: SimpleNamespace, monkeypatch: pytest.MonkeyPatch, strategy: str
) -> None:
    name = "increment" if strategy == "fixed-window" else "compare_and_set"
    write = getattr(Partition, name)

    def write_after_a_failover(*arguments: Any, **options: Any) -> Any:
        clock.now = time.time()
        return write(*arguments, **options)

    clock.now -= 3 * HOUR
    monkeypatch.setattr(Partition, name, write_after_a_failover)
    limiter = STRATEGIES[strategy](storage)
    assert [limiter.hit(parse("1/hour")) for _ in range(2)] == [True, False]


def test_keys_expire_and_a_reset_keeps_other_prefixes(storage: RingStorage, node: Node) -> None:
    other = RingStorage(node=node, key_prefix="other")
    other.incr("key", HOUR)
    for strategy in STRATEGIES.values():
        assert strategy(storage).hit(parse("1/hour"))
    partition = node.partition("limits")
    ttls = [partition.ttl(item.key) for item in partition.scan(prefix="LIMITS:")]
    assert [ttl and ttl.left and round(ttl.left / HOUR) for ttl in ttls] == [1, 1, 2]
    assert (storage.reset(), other.get("key")) == (3, 1)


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
        ("libring://ring-data", {"memory": True}, "the URI must end after ://"),
        ("libring://", {}, "set `shared` and `data`"),
        ("libring://", {"memory": True, "partition": 7}, "partition: "),
        ("async+libring://", {"memory": True, "db": 1}, "no option 'db'"),
        ("libring://", {"node": libring.sync.ProcessNode(), "timeout": 1}, "timeout: give either"),
    ],
)
def test_wrong_options(uri: str, options: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigurationError, match=message):
        storage_from_string(uri, **options)
