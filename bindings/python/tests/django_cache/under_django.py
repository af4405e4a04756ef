"""The cache and the sessions. They configure Django, so they run in a process of their own."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path
from typing import Any

import django
import pytest
from django.conf import settings
from django.contrib.sessions.backends.base import UpdateError
from django.core.cache import caches
from django.core.exceptions import ImproperlyConfigured
from django.http import HttpRequest, HttpResponse
from django.test import Client, RequestFactory, override_settings
from django.urls import path
from django.views.debug import ExceptionReporter
from django.views.decorators.cache import cache_page
from failover import CALLS, three_members
from helpers import find_ports

import libring.sync
from libring._adapters import close_clients
from libring.django.cache import RingCache
from libring.django.sessions import SessionStore
from libring.limits import RingStorage
from libring.sync import Partition

BACKEND = "libring.django.cache.RingCache"
OPTIONS: dict[str, Any] = {"memory": True, "shards": 1}
LIFETIME = 10_000  # seconds

settings.configure(
    ALLOWED_HOSTS=["testserver"],
    CACHES={"default": {"BACKEND": BACKEND, "OPTIONS": OPTIONS}},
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


@pytest.fixture
def cache() -> RingCache:
    cache = caches["default"]
    assert isinstance(cache, RingCache)
    cache.clear()
    return cache


@pytest.fixture
def stored(cache: RingCache) -> Partition:
    return cache.node.partition("django-cache")


@pytest.fixture(scope="module", autouse=True)
def nodes() -> Iterator[None]:
    yield
    close_clients()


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
        ("redis://cache", OPTIONS, "LOCATION is a partition's name"),
        ("", {**OPTIONS, "MAX_ENTRIES": 9}, "MAX_ENTRIES: it never evicts"),
        ("", {**OPTIONS, "db": 1}, "no option 'db'"),
        ("", {"data": "ring-data"}, "set `shared` and `data`"),
        ("", {"node": "ring"}, "node: expected a libring.sync.Node"),
    ],
)
def test_wrong_settings(location: str, options: dict[str, Any], message: str) -> None:
    with pytest.raises(ImproperlyConfigured, match=message):
        RingCache(location, {"OPTIONS": options}).get("key")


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
    cache: RingCache, monkeypatch: pytest.MonkeyPatch, user: str, is_during_the_save: bool
) -> None:
    session = log_in()
    late = SessionStore(session.session_key)
    late["user"] = user
    key = session.cache_key
    cache.touch(key, LIFETIME / 2)
    if is_during_the_save:
        interleave(monkeypatch, "compare_and_set", session.flush)
    else:
        session.flush()
    with pytest.raises(UpdateError):
        asyncio.run(late.asave())
    assert key not in cache


def test_a_touch_keeps_a_concurrent_change(
    cache: RingCache, monkeypatch: pytest.MonkeyPatch
) -> None:
    session = log_in()
    late = SessionStore(session.session_key)
    assert late["user"] == "ada"
    cache.touch(session.cache_key, LIFETIME / 2)
    session["cart"] = ["fig"]
    interleave(monkeypatch, "compare_and_set", session.save)
    late.save()
    assert SessionStore(session.session_key)["cart"] == ["fig"]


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


def log_in() -> SessionStore:
    session = SessionStore()
    session["user"] = "ada"
    session.save()
    return session


def browser_of(session: SessionStore) -> Client:
    assert session.session_key
    browser = Client(raise_request_exception=False)
    browser.cookies["sessionid"] = session.session_key
    return browser


def caches_on(node: libring.sync.Node) -> dict[str, Any]:
    return {"default": {"BACKEND": BACKEND, "OPTIONS": {"node": node}}}


def seconds_left(partition: Partition, key: str) -> float | None:
    ttl = partition.ttl(key)
    assert ttl is not None
    return ttl.left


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
