"""The cache and the sessions. They configure Django, so they run in a process of their own."""

from __future__ import annotations

import asyncio
import json
import pickle
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from functools import partial, partialmethod
from pathlib import Path
from typing import Any

import django
import pytest
import time_machine
from django.conf import settings
from django.contrib.sessions.backends import cache as cache_sessions
from django.contrib.sessions.backends import cached_db
from django.contrib.sessions.backends.base import SessionBase, UpdateError
from django.core import checks
from django.core.cache import caches
from django.core.cache.backends.base import BaseCache
from django.core.exceptions import ImproperlyConfigured
from django.db import connection
from django.http import HttpRequest, HttpResponse
from django.test import Client, RequestFactory, override_settings
from django.urls import path
from django.views.debug import ExceptionReporter
from django.views.decorators.cache import cache_page
from failover import CALLS, three_members
from helpers import find_ports, previous_format
from replaceable import replaceable

import libring.sync
from libring._adapters import close_clients
from libring.django.cache import RingCache
from libring.django.sessions import SessionStore
from libring.limits import RingStorage
from libring.simulation import Sim, simulate
from libring.sync import Partition

BACKEND = "libring.django.cache.RingCache"
OPTIONS: dict[str, Any] = {"memory": True, "shards": 1}
LIFETIME = 10_000  # seconds
BUDGET = 4096  # bytes, for four small entries

settings.configure(
    ALLOWED_HOSTS=["testserver"],
    CACHES={"default": {"BACKEND": BACKEND, "OPTIONS": OPTIONS}},
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    INSTALLED_APPS=["django.contrib.sessions"],
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="test",
    SESSION_COOKIE_AGE=LIFETIME,
    SESSION_ENGINE="libring.django.sessions",
    SESSION_SAVE_EVERY_REQUEST=True,
)
django.setup()


def me(request: HttpRequest) -> HttpResponse:
    return HttpResponse(request.session.get("user", "anonymous"))


urlpatterns = [path("", me)]


class RenamedStore(cache_sessions.SessionStore):
    cache_key_prefix = "visitor-"


class RenamedRingStore(SessionStore):
    cache_key_prefix = "member-"


ENGINES = [SessionStore, cache_sessions.SessionStore, RenamedStore, RenamedRingStore]


@pytest.fixture
def cache() -> RingCache:
    cache = caches["default"]
    assert isinstance(cache, RingCache)
    cache.clear()
    return cache


@pytest.fixture
def stored(cache: RingCache) -> Partition:
    return cache.node.partition("django-cache")


@pytest.fixture(params=[9, 11, 12])
def formatted(request: pytest.FixtureRequest) -> Iterator[Partition]:
    """The partition of the default cache, on a cluster of each format that a release can meet."""
    with previous_format():
        node = libring.sync.open(**OPTIONS)
    with node, override_settings(CACHES=caches_with({"node": node, "max_bytes": BUDGET})):
        if request.param > 9:
            node.finalize_upgrade(request.param)
        assert node.format == request.param
        yield node.partition("django-cache")


@pytest.fixture(scope="module", autouse=True)
def nodes() -> Iterator[None]:
    yield
    close_clients()


@pytest.fixture(scope="module", autouse=True)
def database() -> Iterator[None]:
    with connection.schema_editor() as editor:
        editor.create_model(cached_db.SessionStore.get_model_class())
    yield
    connection.connection.close()  # Django keeps a database in memory open


def test_values_keep_their_types(cache: RingCache) -> None:
    values = {"none": None, "bool": True, "int": -7, "big": 2**70, "text": "7", "bytes": b"7"}
    assert cache.set_many(values) == []
    assert repr(cache.get_many([*values, "absent"])) == repr(values)
    assert (cache.get("none", 1), cache.get("absent", 1), "none" in cache) == (None, 1, True)
    assert (cache.add("int", 1), cache.add("new", 1)) == (False, True)
    assert (cache.delete("new"), cache.delete("new")) == (True, False)


def test_timeouts(cache: RingCache, stored: Partition) -> None:
    cache.set("key", 1)
    assert seconds_left(stored, ":1:key") == pytest.approx(300, abs=100)
    assert cache.touch("key", None) and seconds_left(stored, ":1:key") is None
    assert cache.touch("key", 1e15) and cache.get("key") == 1
    assert cache.touch("key", 0) and not cache.touch("key")
    cache.set("key", 1, -1)
    cache.set_many({"many": 1}, 0)
    assert cache.add("added", 1, 0)
    assert stored.scan().to_list() == []


@pytest.mark.parametrize("never", [1e15, 10**400, float("inf"), "999999999999999"])
def test_a_far_timeout_is_clamped(cache: RingCache, never: Any) -> None:
    cache.set("set", 1, never)
    cache.set_many({"many": 1}, never)
    assert cache.add("added", 1, never) and cache.touch("set", never)
    assert len(cache.get_many(["set", "many", "added"])) == 3


def test_numeric_text_is_accepted(cache: RingCache, stored: Partition) -> None:
    text: Any = str(LIFETIME)
    cache.set("set", 1, text)
    cache.set_many({"many": 1, "touched": 1}, text)
    assert cache.add("added", 1, text) and cache.touch("touched", text.encode())
    for key in ("set", "many", "added", "touched"):
        assert seconds_left(stored, f":1:{key}") == pytest.approx(LIFETIME, abs=100)
    assert cache.incr("set", text) == LIFETIME + 1
    cache.set("set", 1, "0")
    assert "set" not in cache
    with pytest.raises(ValueError, match="timeout: expected a number of seconds"):
        cache.set("set", 1, "soon")


def test_a_value_that_is_too_large_is_not_cached(caplog: pytest.LogCaptureFixture) -> None:
    cache = RingCache("", {"OPTIONS": {**OPTIONS, "limits": {"value_bytes": 4096}}})
    large = bytes(4096)
    cache.set_many({"set": 1, "many": 1})
    cache.set("set", large)
    assert cache.set_many({"many": large, "small": 1}) == ["many"]
    assert not cache.add("added", large) and cache.get_or_set("added", large) == large
    assert cache.get_many(["set", "many", "added", "small"]) == {"small": 1}
    assert "exceed the limit of 4096 (limits.value_bytes)" in caplog.text


def test_the_budget_is_256_mib_unless_it_is_changed(
    cache: RingCache, monkeypatch: pytest.MonkeyPatch
) -> None:
    budgets: list[int | None] = []
    monkeypatch.setattr(Partition, "put", lambda it, *_, **__: budgets.append(it.max_bytes))
    for one in (cache, cache_with(max_bytes=BUDGET), cache_with(max_bytes=None)):
        one.set("key", 1)
    assert budgets == [256 << 20, BUDGET, None]


@pytest.mark.parametrize("is_async", [False, True])
def test_each_write_makes_an_entry_the_newest(stored: Partition, is_async: bool) -> None:
    cache = cache_with(max_bytes=BUDGET)

    def write(method: str, *arguments: object) -> str:
        result = getattr(cache, "a" * is_async + method)(*arguments)
        if is_async:
            asyncio.run(result)
        return "".join(item.key.decode()[3:] for item in stored.scan())

    assert write("set", "Z", 1, None) == "Z"
    assert write("set_many", dict.fromkeys("abcd", 1)) == "Zabcd"
    assert write("touch", "a") == write("incr", "b") == "Zabcd"
    assert write("set", "x", 1, 0) == "Zabcd"
    assert write("set", "e", 1) == "Zabde"
    assert write("add", "f", 1) == "Zabef"
    assert write("set_many", dict.fromkeys("ghij", 1)) == "Zghij"


def test_a_value_above_the_budget_is_not_cached(
    stored: Partition, caplog: pytest.LogCaptureFixture
) -> None:
    cache, large = cache_with(max_bytes=BUDGET), bytes(BUDGET)
    cache.set_many({"set": 1, "many": 1})
    cache.set("lasting", large, None)
    cache.set("set", large)
    assert cache.set_many({"many": large, "small": 1}) == ["many"]
    assert not cache.add("added", large)
    assert [item.key for item in stored.scan()] == [b":1:lasting", b":1:small"]
    assert caplog.text.count("a value was not cached") == 3


def test_a_touch_sets_the_expiry_in_every_format(formatted: Partition) -> None:
    cache = caches["default"]
    cache.set_many({"small": 1, "large": bytes(BUDGET)}, None)
    for key in ("small", "large"):
        assert cache.touch(key, LIFETIME) and (ttl := formatted.ttl(f":1:{key}"))
        assert ttl.left == pytest.approx(LIFETIME, abs=300)
        assert ttl.evictable == (key == "small" and formatted._node.format > 9)
        assert cache.touch(key, None) and formatted.ttl(f":1:{key}") == (None, False)
    assert cache.get_many(["small", "large"]) == {"small": 1, "large": bytes(BUDGET)}
    assert cache.touch("small", 0) and not cache.touch("small") and not cache.touch("small", None)


def test_an_extension_transfers_no_value_after_the_finalization(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with (
        previous_format(),
        libring.sync.open(**OPTIONS) as node,
        override_settings(CACHES=caches_on(node)),
    ):
        session, calls = log_in(), list[str]()
        caches["default"].set("page", 1)
        for name in ("get", "compare_and_set", "expire"):
            interleave(monkeypatch, name, partial(calls.append, name), is_once=False)
        for format, lifetime in ((11, 2 * LIFETIME), (12, 4 * LIFETIME)):
            node.finalize_upgrade(format)
            calls.clear()
            with override_settings(SESSION_COOKIE_AGE=lifetime):
                session.save()
            assert (ttl := node.partition("django-cache").ttl(f":1:{session.cache_key}"))
            assert ttl.left == pytest.approx(lifetime, abs=300) and not ttl.evictable
            assert caches["default"].touch("page")
            assert calls == (["get", "compare_and_set"] if format == 11 else ["expire"]) * 2


@pytest.fixture
def tight_disk(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """A function after which each write with an expiry is refused."""

    def refuse(method: Callable[..., object], *arguments: Any, **options: Any) -> object:
        if options.keys() & {"ttl", "expires_at"}:
            raise libring.DiskFull("the disk is full")
        return method(*arguments, **options)

    def begin() -> None:
        for name in ("put", "batch", "compare_and_set", "increment", "expire"):
            method = getattr(Partition, name)
            monkeypatch.setattr(Partition, name, partialmethod(partial(refuse, method)))

    return begin


@pytest.mark.parametrize("ignores_outages", [False, True])
def test_an_entry_that_a_tight_disk_refuses_leaves_no_stale_value(
    stored: Partition, tight_disk: Callable[[], None], ignores_outages: bool
) -> None:
    cache = cache_with(IGNORE_EXCEPTIONS=ignores_outages)
    cache.set_many(dict.fromkeys(["set", "many", "lock"], "old"))
    tight_disk()
    cache.set("set", "new")
    assert cache.set_many({"many": "new", "other": "new"}) == ["many", "other"]
    assert [cache.add("lock", "new"), cache.add("free", "new"), cache.touch("lock")] == [False] * 3
    assert cache.get_or_set("page", "computed") == "computed"
    assert [item.key for item in stored.scan()] == [b":1:lock"]


def test_a_tight_disk_loses_no_count_lock_or_session_silently(
    cache: RingCache, tight_disk: Callable[[], None]
) -> None:
    lasting, sessions = cache_with(max_bytes=None), [log_in(engine) for engine in ENGINES]
    cache.set("count", 1)
    for session in sessions:
        session["user"] = "alan"
    tight_disk()
    calls: list[Callable[[], object]] = [
        partial(cache.incr, "count"),
        partial(lasting.set, "count", 2),
        partial(lasting.set_many, {"count": 2}),
        partial(lasting.add, "lock", 2),
        partial(lasting.touch, "count"),
        *(partial(log_in, engine) for engine in ENGINES),
        *(session.save for session in sessions),
    ]
    for call in calls:
        with pytest.raises(libring.DiskFull):
            call()
    assert [cache.get(it.cache_key)["user"] for it in sessions] == ["ada"] * len(ENGINES)
    assert cache.get("count") == 1


def test_an_entry_may_fill_the_budget(stored: Partition) -> None:
    cache = cache_with(max_bytes=BUDGET, serializer=json)
    for excess in (0, 1):
        cache.set("key", "x" * (BUDGET - len(':1:key""') + excess))
        assert ("key" in cache) == (excess == 0)


@pytest.mark.parametrize("engine", [*ENGINES, cached_db.SessionStore])
@pytest.mark.parametrize("key_function", [None, lambda *parts: repr(parts)[::-1].replace(" ", "")])
def test_a_flood_evicts_no_session(
    stored: Partition, engine: type[SessionBase], key_function: object
) -> None:
    config = {"KEY_FUNCTION": key_function, "KEY_PREFIX": "shop", "VERSION": 7}
    with override_settings(CACHES=caches_with({**OPTIONS, "max_bytes": BUDGET}, **config)):
        cache = caches["default"]
        sessions: list[Any] = [log_in(engine) for _ in range(5)]
        sessions[0]["file"] = "x" * 2 * BUDGET
        sessions[0].save()
        if engine is not cached_db.SessionStore:  # another thread would have another database
            sessions[1]["cart"] = []
            asyncio.run(sessions[1].asave())
        cache.touch(sessions[2].cache_key, LIFETIME)
        cache.set_many({sessions[3].cache_key: {"user": "ada"}, "page": 1}, LIFETIME)

        flood(cache)
        assert stored.info().keys == len(sessions) + 4
        assert [cache.get(it.cache_key)["user"] for it in sessions] == ["ada"] * 5


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("cache_key", property(lambda it: it._get_or_create_session_key()[::-1])),
        ("cache_key_prefix", property(lambda _: "tenant-")),
        ("cache_key_prefix", ""),
    ],
)
def test_an_engine_without_a_known_prefix_turns_eviction_off_in_its_cache(
    cache: RingCache, monkeypatch: pytest.MonkeyPatch, name: str, value: object
) -> None:
    monkeypatch.setattr(RenamedStore, name, value)
    with override_settings(CACHES=caches_with({**OPTIONS, "max_bytes": BUDGET})):
        session = log_in(RenamedStore)
        flood(caches["default"])
        assert RenamedStore(session.session_key)["user"] == "ada"
        flood(RingCache("pages", {"OPTIONS": {**OPTIONS, "max_bytes": BUDGET}}))
        assert cache.node.partition("pages").info().keys == 4


def test_the_cache_and_sessions_work_before_and_after_a_finalization() -> None:
    with (
        previous_format(),
        libring.sync.open(**OPTIONS) as node,
        override_settings(CACHES=caches_with({"node": node, "max_bytes": BUDGET})),
    ):
        cache = caches["default"]
        assert isinstance(cache, RingCache)
        sessions = {engine: log_in(engine) for engine in ENGINES}
        old = {f"old-{number}": number for number in range(10)}
        cache.set_many(old)
        assert cache.add("count", 1) and cache.touch("count") and cache.incr("count") == 2

        cache.node.finalize_upgrade(11)
        cache.touch("count")
        flood(cache)
        assert cache.get_many([*old, "count"]) == old
        for engine, session in sessions.items():
            assert engine(session.session_key)["user"] == "ada"


@pytest.mark.parametrize("error", [-20 * 365 * 86_400, -90, 90, 20 * 365 * 86_400])
@pytest.mark.parametrize("tick", [True, False])
def test_the_clock_of_this_process_does_not_decide_a_lifetime(
    cache: RingCache, stored: Partition, error: int, tick: bool
) -> None:
    with time_machine.travel(time.time() + error, tick=tick):
        assert [cache.add("add", caller, 60) for caller in range(3)] == [True, False, False]
        cache.set("set", 1, 60)
        cache.set_many({"many": 1}, 60)
        cache.set("touch", 1, None)
        assert cache.touch("touch", 60) and cache.get_or_set("get_or_set", 1, 60) == 1
        cache.set("removed", 1, 0)
        sessions = [log_in(engine) for engine in ENGINES]
        for session in sessions:
            session["user"] = "alan"
            session.save()
    for key in ("add", "set", "many", "touch", "get_or_set"):
        assert seconds_left(stored, f":1:{key}") == pytest.approx(55, abs=6)
    for session in sessions:
        assert seconds_left(stored, f":1:{session.cache_key}") == pytest.approx(LIFETIME, abs=10)
    assert "removed" not in cache


@pytest.mark.parametrize("is_finalized", [False, True])
def test_a_timeout_passes_during_a_stop_in_every_format(is_finalized: bool) -> None:
    async def scenario(sim: Sim) -> None:
        join = "m1:7000"

        async def member() -> None:
            async with await libring.open(data="ring-data", listen=join, shards=1):
                await asyncio.Event().wait()

        def write() -> None:
            cache = RingCache("", {"OPTIONS": {"join": join}})
            if is_finalized:
                cache.node.finalize_upgrade(11)
            cache.set("short", 1, 60)
            cache.set("long", 2, 600)
            assert cache.node.format == (11 if is_finalized else 9)

        def read() -> dict[str, int]:
            return RingCache("", {"OPTIONS": {"join": join}}).get_many(["short", "long"])

        sim.host("m1", member)
        await asyncio.to_thread(write)
        sim.crash("m1")
        await asyncio.sleep(120)
        sim.restart("m1")
        assert await asyncio.to_thread(read) == {"long": 2}

    with previous_format():
        simulate(scenario, seeds=1, threads=True)


@pytest.mark.parametrize("is_open", [False, True])
def test_an_ignored_outage_delays_only_the_first_call(is_open: bool) -> None:
    async def scenario(sim: Sim) -> None:
        join = sim.cluster(1, shards=1)

        def new_cache() -> RingCache:  # as each of Django's threads has one
            return RingCache("", {"OPTIONS": {"join": join, "IGNORE_EXCEPTIONS": True}})

        def use() -> list[object]:
            cache = new_cache()
            cache.set("key", 2)
            cache.delete_many(["key"])
            cache.clear()
            return [
                [cache.get("key", 7), cache.get_or_set("key", 8), "key" in cache],
                [cache.add("new", 1), cache.incr("key"), cache.touch("key"), cache.delete("key")],
                [cache.get_many(["key"]), cache.set_many({"key": 3})],
            ]

        async with libring.open(client=True, join=join) as other:
            await other.partition("django-cache").put(":1:key", "1")
            if is_open:
                assert await asyncio.to_thread(new_cache().get, "key") == 1

            sim.crash("m1")
            begin = sim.now()
            for pause in (0, 0, 60):
                await asyncio.sleep(pause)
                results = await asyncio.to_thread(use)
                assert results == [[7, 8, False], [None] * 4, [{}, ["key"]]]
                assert sim.now() - begin == pytest.approx(10 + pause, abs=0.5)

            sim.restart("m1")
            await other.partition("django-cache").get(":1:key")
            await asyncio.sleep(2)
            assert await asyncio.to_thread(new_cache().get, "key") == 1

    simulate(scenario, threads=True)


def test_an_ignored_outage_hides_no_session_and_no_mistake(tmp_path: Path) -> None:
    address = f"127.0.0.1:{find_ports(1)}"
    with libring.sync.open(data=tmp_path, listen=address, shards=1) as member:
        with override_settings(CACHES=caches_on(member)):
            copied = log_in(cached_db.SessionStore).session_key
        client = libring.sync.open(client=True, join=address, timeout=0.1, open_timeout=60)

    with client, override_settings(CACHES=caches_with({"node": client, "IGNORE_EXCEPTIONS": True})):
        cache = caches["default"]
        assert cache.get("key") is None
        with pytest.raises(TypeError, match="pickle"):
            cache.set("key", (number for number in range(1)))
        with pytest.raises(ValueError, match="timeout: expected a number"):
            cache.add("key", 1, "soon")  # type: ignore[arg-type]
        for engine in ENGINES:
            with pytest.raises(libring.RingError):
                log_in(engine)
            with pytest.raises(libring.RingError):
                engine().delete("a-session-key")

        session = cached_db.SessionStore(copied)
        assert session["user"] == "ada"
        with pytest.raises(libring.RingError):
            session.flush()


def test_the_cache_and_the_sessions_continue_on_a_replaced_cluster() -> None:
    with replaceable() as cluster, override_settings(CACHES=caches_with({"url": cluster.url})):
        cache = caches["default"]
        assert isinstance(cache, RingCache) and cache.get_or_set("key", 1) == 1
        cluster.replace_for(cache.node)
        assert cache.get_or_set("key", 2) == 2
        for engine in ENGINES:
            assert engine(log_in(engine).session_key)["user"] == "ada"


def test_an_ignored_outage_ends_with_a_replaced_cluster() -> None:
    with replaceable() as cluster:
        cache = RingCache(f"{cluster.url}?timeout=2", {"OPTIONS": {"IGNORE_EXCEPTIONS": True}})
        cache.set("key", 1)
        cluster.member.close()
        assert cache.get("key") is None  # the outage begins
        cluster.replace()
        deadline = time.monotonic() + 60
        while not cache.add("key", 2):
            assert time.monotonic() < deadline
            time.sleep(0.01)


def test_only_outages_are_ignored(stored: Partition, monkeypatch: pytest.MonkeyPatch) -> None:
    cache = cache_with(IGNORE_EXCEPTIONS=True)
    cache.set("text", "one")
    stored.put(":1:broken", b"no pickle")
    with pytest.raises(ValueError, match="not found"):
        cache.incr("absent")
    with pytest.raises(libring.NotInteger):
        cache.incr("text")
    with pytest.raises(pickle.UnpicklingError):
        cache.get("broken")

    def refuse() -> None:
        raise libring.DiskFull("the disk is full")

    interleave(monkeypatch, "put", refuse)
    cache.set("new", 1)
    assert cache.get_many(["new", "text"]) == {"text": "one"}, "reads continue on a full disk"


def test_a_page_that_is_too_large_is_served(cache: RingCache) -> None:
    @cache_page(60)
    def view(request: HttpRequest) -> HttpResponse:
        return HttpResponse(bytes(9 << 20))

    for _ in range(2):
        assert len(view(RequestFactory().get("/")).content) == 9 << 20


def test_the_cache_loses_nothing_in_a_failover(tmp_path: Path) -> None:
    with three_members(tmp_path) as cluster:
        cache = RingCache("", {"OPTIONS": {"node": cluster.client}})
        cache.set("count", 0)

        def use(number: int) -> int:
            assert cache.add(f"key-{number}", number) and cache.touch(f"key-{number}")
            return cache.incr("count")

        assert sorted(cluster.fail_over(use)) == list(range(1, CALLS + 1))
        values = {f"key-{number}": number for number in range(CALLS)}
        assert cache.get_many(values) == values


def test_increments_are_atomic_and_keep_the_expiry(cache: RingCache, stored: Partition) -> None:
    cache.set("count", 0, LIFETIME)
    with ThreadPoolExecutor(8) as pool:
        assert sorted(pool.map(lambda _: cache.incr("count"), range(80))) == list(range(1, 81))

    async def increment() -> list[int]:
        return await asyncio.gather(*(cache.aincr("count") for _ in range(4)))

    assert sorted(asyncio.run(increment())) == [81, 82, 83, 84]
    assert seconds_left(stored, ":1:count") == pytest.approx(LIFETIME, abs=100)
    with pytest.raises(ValueError, match="not found"):
        cache.decr("absent")


def test_an_increment_does_not_restore_a_deleted_key(
    cache: RingCache, monkeypatch: pytest.MonkeyPatch
) -> None:
    cache.set("count", 5)
    interleave(monkeypatch, "increment", lambda: cache.delete("count"))
    cache.incr("count")
    assert "count" not in cache


def test_calls_with_many_keys_are_split(cache: RingCache) -> None:
    values = {f"key-{number}": number for number in range(4097)}
    cache.set_many(values)
    assert cache.get_many(values) == values
    cache.delete_many(values)
    assert cache.get_many(values) == {}


def test_calls_with_large_values_are_split(cache: RingCache) -> None:
    values = {name: bytes(4500_000) for name in "abc"}
    cache.set_many(values)
    assert cache.get_many(values) == values


def test_a_serializer_and_a_node(cache: RingCache) -> None:
    other = RingCache("other", {"OPTIONS": {"node": cache.node, "serializer": json}})
    other.set("key", {"a": 1})
    cache.clear()
    found = cache.node.partition("other").get(":1:key")
    assert found and found.json() == other.get("key") == {"a": 1}


def test_equal_options_share_a_node(cache: RingCache) -> None:
    assert RingCache("other", {"OPTIONS": dict(reversed(OPTIONS.items()))}).node is cache.node
    assert RingStorage(**OPTIONS).node is cache.node


@pytest.mark.parametrize(
    ("location", "options", "message"),
    [
        ("/var/ring", {}, "LOCATION is a partition's name"),
        ("libring://ring", {}, "LOCATION or OPTIONS: URL: expected"),
        ("libring:///ring", {"CLIENT_CLASS": ""}, "CLIENT_CLASS: an option for Redis"),
        ("libring:///ring", {"MAX_BYTES": 5000}, "MAX_BYTES: write 'max_bytes'"),
        ("redis://cache", OPTIONS, "LOCATION is a partition's name"),
        ("", {**OPTIONS, "MAX_ENTRIES": 9}, "MAX_ENTRIES: it evicts by size"),
        ("", {**OPTIONS, "max_bytes": 0}, "max_bytes: 0 is not between 1,024 and"),
        ("", {**OPTIONS, "max_bytes": "1GB"}, "max_bytes: expected int"),
        ("", {**OPTIONS, "IGNORE_EXCEPTIONS": "False"}, "IGNORE_EXCEPTIONS: expected True or"),
        ("", {**OPTIONS, "IGNORE_EXCEPTIONS": True, "db": 1}, "no option 'db'"),
        ("", {**OPTIONS, "db": 1}, "no option 'db'"),
        ("", {"data": "ring-data"}, "set `shared` and `data`"),
        ("", {"node": "ring"}, "node: expected a libring.sync.Node"),
    ],
)
def test_wrong_settings(location: str, options: dict[str, Any], message: str) -> None:
    with pytest.raises(ImproperlyConfigured, match=message):
        RingCache(location, {"OPTIONS": options}).get("key")


def alias(location: str = "", backend: str = BACKEND, **options: object) -> dict[str, Any]:
    return {"BACKEND": backend, "LOCATION": location, "OPTIONS": options}


class OwnCache(RingCache):
    pass


URL = "libring:///var/lib/shop/ring"


@pytest.mark.parametrize(
    ("one", "other", "remedy"),
    [
        (alias(URL), alias(URL), "'partition' in OPTIONS"),
        (alias(URL), {**alias(URL), "KEY_PREFIX": "other"}, "'partition' in OPTIONS"),
        (alias(URL), alias(URL, max_bytes=None), "'partition' in OPTIONS"),
        (alias(URL), alias(f"{URL}/../ring/?timeout=2"), "'partition' in OPTIONS"),
        (alias(URL), alias(URL, f"{__name__}.OwnCache"), "'partition' in OPTIONS"),
        (alias(URL, partition="django-cache"), alias(URL), "'partition' in OPTIONS"),
        (alias(URL, partition="django-cache"), alias(url=URL), "LOCATION"),
        (alias(data=Path("/var/lib/shop/ring"), shared=True), alias(URL), "LOCATION"),
        (alias(join=["a:1", "b:1"]), alias("libring://b:1,c:1"), "LOCATION"),
        (alias(members={"a": "a:1"}), alias(join="a:1"), "LOCATION"),
        (alias(join="localhost:1"), alias(f"{URL}?listen=127.0.0.1:1"), "LOCATION"),
        (alias(node=libring.sync.ProcessNode(client=True, join="a:1")), alias(join="a:1"), "LOC"),
        (alias(**OPTIONS), alias(**OPTIONS), "LOCATION"),
    ],
)
def test_aliases_do_not_share_a_partition_by_accident(one: Any, other: Any, remedy: str) -> None:
    message = f"'default' and 'sessions' share the partition 'django-cache'.* with {remedy}"
    with override_settings(CACHES={"default": one, "sessions": other}):
        for name in ("default", "sessions"):
            with pytest.raises(ImproperlyConfigured, match=message):
                caches[name]
        with pytest.raises(ImproperlyConfigured, match=message):
            checks.run_checks()


@pytest.mark.parametrize(
    ("one", "other"),
    [
        (alias(URL), alias(URL, partition="sessions", max_bytes=BUDGET)),
        (alias(URL), alias(f"{URL}-sessions", max_bytes=BUDGET)),
        (alias(f"{URL}?listen=127.0.0.1:0"), alias(f"{URL}-sessions?listen=127.0.0.1:0")),
        (alias(join="a:1"), alias(join="a:2")),
        (alias(URL), alias(backend="django.core.cache.backends.locmem.LocMemCache")),
        (alias(URL), alias(backend="absent.Cache")),
        (alias(URL), alias("libring://malformed")),
        (alias(URL, partition="one"), alias("one", url=URL, max_bytes=256 << 20)),
        (alias(URL, partition="one"), alias(URL, partition="one", max_bytes=None)),
    ],
)
def test_aliases_may_be_apart_or_share_on_purpose(one: Any, other: Any) -> None:
    with override_settings(CACHES={"default": one, "sessions": other}):
        assert isinstance(caches["default"], RingCache)


def test_aliases_of_one_partition_need_one_budget(cache: RingCache) -> None:
    small, large = alias("one", node=cache.node, max_bytes=BUDGET), alias("one", node=cache.node)
    with override_settings(CACHES={"default": alias(node=cache.node), "a": small, "b": large}):
        with pytest.raises(ImproperlyConfigured, match="'a' and 'b' .* different budgets"):
            caches["b"]
        assert caches["default"].add("key", 1)


@pytest.mark.parametrize("engine", ["libring.django.sessions", cache_sessions.__name__])
def test_refused_aliases_end_no_session(engine: str) -> None:
    with override_settings(SESSION_ENGINE=engine):
        browser = browser_of(log_in())
        with override_settings(CACHES={"default": alias(**OPTIONS), "pages": alias(**OPTIONS)}):
            response = browser.get("/")
            assert (response.status_code, len(response.cookies)) == (500, 0)

        # The changelog's step: the sessions keep the default partition, and so their data.
        upgraded = {"default": alias(**OPTIONS), "pages": alias("pages", **OPTIONS)}
        with override_settings(CACHES=upgraded):
            caches["pages"].clear()
            assert browser.get("/").content == b"ada"


def test_the_report_of_refused_aliases_omits_the_secret() -> None:
    entry = alias(join="a:1", secret="s3" * 8)
    with (
        override_settings(CACHES={"default": entry, "sessions": entry}),
        pytest.raises(ImproperlyConfigured) as raised,
    ):
        caches["default"]
    frames = raised.tb.tb_next  # the first one is this test's
    assert (
        "s3" * 8
        not in ExceptionReporter(None, raised.type, raised.value, frames).get_traceback_html()
    )
    assert entry["OPTIONS"]["secret"]


def test_an_error_report_omits_the_secret() -> None:
    with pytest.raises(ImproperlyConfigured) as raised:
        RingCache("", {"OPTIONS": {**OPTIONS, "secret": "s3" * 8, "unknown": 1}}).get("key")
    report = ExceptionReporter(None, raised.type, raised.value, raised.tb).get_traceback_html()
    assert "s3" * 8 not in report


def test_a_call_does_not_wait_for_a_cluster_to_form(tmp_path: Path) -> None:
    address = f"127.0.0.1:{find_ports(1)}"
    options = {"data": tmp_path, "shared": True, "listen": address, "join": address, "expect": 3}
    with pytest.raises(libring.RingTimeout, match="still opening"):
        RingCache("", {"OPTIONS": {**options, "timeout": 0.2}}).get("key")


def test_an_unchanged_session_is_written_after_a_tenth_of_its_lifetime(stored: Partition) -> None:
    session = log_in()
    key, browser = f":1:{session.cache_key}", browser_of(session)
    for left, is_written in [(0.95 * LIFETIME, False), (0.89 * LIFETIME, True), (2e4, True)]:
        assert (found := stored.get(key))
        revision = stored.put(key, found.value, expires_at=time.time() + left)
        assert browser.get("/").content == b"ada"
        assert (found := stored.get(key)) and (found.revision != revision) == is_written
        expected = LIFETIME if is_written else left
        assert seconds_left(stored, key) == pytest.approx(expected, abs=100)


def test_a_session_with_a_fixed_end_is_not_rewritten(stored: Partition) -> None:
    session = log_in()
    session.set_expiry(timedelta(hours=1))
    session.save()
    before = stored.scan().to_list()
    assert browser_of(session).get("/").content == b"ada"
    assert stored.scan().to_list() == before


@pytest.mark.parametrize("user", ["ada", "changed"])
@pytest.mark.parametrize("is_during_the_save", [False, True])
def test_a_late_save_does_not_undo_a_logout(
    formatted: Partition, monkeypatch: pytest.MonkeyPatch, user: str, is_during_the_save: bool
) -> None:
    cache, session = caches["default"], log_in()
    late = SessionStore(session.session_key)
    late["user"] = user
    key = session.cache_key
    cache.touch(key, LIFETIME / 2)
    if is_during_the_save:
        write = extension_of(formatted) if user == "ada" else "compare_and_set"
        interleave(monkeypatch, write, session.flush)
    else:
        session.flush()
    with pytest.raises(UpdateError):
        asyncio.run(late.asave())
    assert key not in cache


def test_a_touch_keeps_a_concurrent_change(
    formatted: Partition, monkeypatch: pytest.MonkeyPatch
) -> None:
    cache, session = caches["default"], log_in()
    late = SessionStore(session.session_key)
    assert late["user"] == "ada"
    cache.touch(session.cache_key, LIFETIME / 2)
    session["cart"] = ["fig"]
    interleave(monkeypatch, extension_of(formatted), session.save)
    late.save()
    assert SessionStore(session.session_key)["cart"] == ["fig"]


@pytest.mark.parametrize("expiry", [1000, timedelta(seconds=1000), 10 * LIFETIME])
@pytest.mark.parametrize("origin", ["loaded", "created", "changed", "cycled"])
@pytest.mark.parametrize("is_during_the_save", [False, True])
def test_an_unchanged_save_keeps_the_lifetime_of_data_that_it_has_not_seen(
    formatted: Partition,
    monkeypatch: pytest.MonkeyPatch,
    expiry: Any,
    origin: str,
    is_during_the_save: bool,
) -> None:
    late = log_in()
    if origin == "loaded":
        late = SessionStore(late.session_key)
        assert late["user"] == "ada"
    elif origin == "changed":
        late["cart"] = ["fig"]
        late.save()
    elif origin == "cycled":
        late.cycle_key()
    elevated = SessionStore(late.session_key)
    elevated["admin"] = True
    elevated.set_expiry(expiry)
    if is_during_the_save:
        caches["default"].touch(late.cache_key, LIFETIME / 2)
        interleave(monkeypatch, extension_of(formatted), elevated.save)
    else:
        elevated.save()

    for save in (late.save, lambda: asyncio.run(late.asave())):
        save()
        left = seconds_left(formatted, f":1:{late.cache_key}")
        assert left == pytest.approx(elevated.get_expiry_age(), abs=300)
    assert SessionStore(late.session_key)["admin"]


def test_an_unchanged_save_past_its_end_keeps_a_renewed_session(formatted: Partition) -> None:
    late = log_in()
    late.set_expiry(timedelta(hours=1))
    late.save()
    renewed = SessionStore(late.session_key)
    renewed.set_expiry(10 * LIFETIME)
    renewed.save()
    with time_machine.travel(time.time() + 7200):
        late.save()
    assert seconds_left(formatted, f":1:{late.cache_key}") == pytest.approx(10 * LIFETIME, abs=300)


def test_a_store_extends_its_session_after_the_extensions_of_others(formatted: Partition) -> None:
    session = log_in()
    for _ in range(2):
        caches["default"].touch(session.cache_key, LIFETIME / 2)
        session.save()
        left = seconds_left(formatted, f":1:{session.cache_key}")
        assert left == pytest.approx(LIFETIME, abs=300)


@pytest.mark.parametrize("lifetime", [10**15, str(LIFETIME)])
def test_a_session_may_have_a_far_or_textual_lifetime(stored: Partition, lifetime: Any) -> None:
    with override_settings(SESSION_COOKIE_AGE=lifetime):
        session = SessionStore(log_in().session_key)
        before = stored.scan().to_list()
        assert session["user"] == "ada"
        session.save()
    assert stored.scan().to_list() == before


@pytest.mark.parametrize("is_new", [False, True])
def test_a_session_that_is_too_large_is_an_error(cache: RingCache, is_new: bool) -> None:
    session = SessionStore() if is_new else log_in()
    session["file"] = bytes(9 << 20)
    with pytest.raises(libring.InvalidArgument, match="too large"):
        session.save()


def test_logins_and_logouts_hold_through_a_failover(tmp_path: Path) -> None:
    def use(number: int) -> Client:
        browser = browser_of(session := log_in())
        if number % 2:
            session.flush()
        return browser

    with three_members(tmp_path) as cluster, override_settings(CACHES=caches_on(cluster.client)):
        users = [browser.get("/").content for browser in cluster.fail_over(use)]
    assert users == [b"ada", b"anonymous"] * (CALLS // 2)


def test_invalid_sessions_are_empty(stored: Partition) -> None:
    session = log_in()
    stored.put(f":1:{session.cache_key}", b"no pickle")
    for key in (session.session_key, "unknown-key", "x" * 70_000):
        invalid = SessionStore(key)
        assert (invalid.get("user"), invalid.session_key) == (None, None)


def test_an_outage_is_an_error_and_keeps_the_cookie(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    address = f"127.0.0.1:{find_ports(1)}"
    with libring.sync.open(data=tmp_path, listen=address, shards=1) as member:
        with override_settings(CACHES=caches_on(member)):
            session = log_in()
        client = libring.sync.open(client=True, join=address, timeout=0.3, open_timeout=60)
    browser = browser_of(session)

    with client, override_settings(CACHES=caches_on(client)):
        loads: list[None] = []
        interleave(monkeypatch, "get", lambda: loads.append(None), is_once=False)
        monkeypatch.setattr("libring.django.sessions.OUTAGE_PAUSE", 60)
        response = browser.get("/")
        assert (response.status_code, len(response.cookies), len(loads)) == (500, 0, 1)
        with pytest.raises(libring.RingTimeout):
            asyncio.run(SessionStore(session.session_key).aload())

    with libring.sync.open(data=tmp_path) as member, override_settings(CACHES=caches_on(member)):
        assert browser.get("/").content == b"ada"


def test_sessions_work_on_the_cache_of_a_test() -> None:
    backend = "django.core.cache.backends.locmem.LocMemCache"
    with override_settings(CACHES={"default": {"BACKEND": backend}}):
        assert browser_of(log_in()).get("/").content == b"ada"


def log_in(engine: type[SessionBase] = SessionStore) -> Any:
    session = engine()
    session["user"] = "ada"
    session.save()
    return session


def browser_of(session: SessionStore) -> Client:
    assert session.session_key
    browser = Client(raise_request_exception=False)
    browser.cookies["sessionid"] = session.session_key
    return browser


def caches_on(node: libring.sync.Node) -> dict[str, Any]:
    return caches_with({"node": node})


def caches_with(options: dict[str, Any], **config: object) -> dict[str, Any]:
    return {"default": {"BACKEND": BACKEND, "OPTIONS": options, **config}}


def cache_with(**options: object) -> RingCache:
    """Another cache on the default one's partition."""
    return RingCache("", {"OPTIONS": {**OPTIONS, **options}})


def flood(cache: BaseCache) -> None:
    for number in range(20):
        cache.set(f"page-{number}", number)


def seconds_left(partition: Partition, key: str) -> float | None:
    ttl = partition.ttl(key)
    assert ttl is not None
    return ttl.left


def extension_of(partition: Partition) -> str:
    """The method that changes only a key's expiry in this cluster."""
    return "expire" if partition._node.format >= 12 else "compare_and_set"


def interleave(
    monkeypatch: pytest.MonkeyPatch, name: str, other: Callable[[], object], is_once: bool = True
) -> None:
    """Runs `other` just before a call of this method of a partition."""
    method = getattr(Partition, name)

    def call(*arguments: Any, **options: Any) -> Any:
        if is_once:
            monkeypatch.setattr(Partition, name, method)
        other()
        return method(*arguments, **options)

    monkeypatch.setattr(Partition, name, call)
