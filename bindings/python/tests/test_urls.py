"""The URL that names a node for all adapters."""

from __future__ import annotations

import traceback
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from secrets import token_hex
from typing import Any
from urllib.parse import urlsplit

import pytest
from celery import Celery
from celery.exceptions import ImproperlyConfigured
from helpers import find_ports

import libring.celery
from libring._adapters import select_node
from libring._url import is_url, parse_url, redact_url
from libring.channels import RingChannelLayer
from libring.limits import RingStorage

SHARED = {"data": "/var/ring", "shared": True}


@pytest.mark.parametrize(
    ("url", "options"),
    [
        ("libring:///var/ring", SHARED),
        (" libring:///var/ring\r\n", SHARED),
        ("libring:///my%20ring+1/a@b", {**SHARED, "data": "/my ring+1/a@b"}),
        ("libring://a:1, b.c:2,[::1]:3/", {"join": ["a:1", "b.c:2", "[::1]:3"]}),
        ("libring://:a+b%2F=@a:1", {"secret": "a+b/=", "join": ["a:1"]}),
        ("libring://:s@/var/ring?", {**SHARED, "secret": "s"}),
        ("libring://:a:b,c&d=@?memory=True", {"memory": True, "secret": "a:b,c&d="}),
        ("libring://:a&accept_secret=b%2F@/var/ring", dict(SHARED, secret="a", accept_secret="b/")),
        ("libring://:a&accept_secret=@/var/ring", dict(SHARED, secret="a", accept_secret="")),
        ("libring://:a%26accept_secret=b@/var/ring", dict(SHARED, secret="a&accept_secret=b")),
        (
            "libring:///var/ring?join=a:1,b:2&expect=3&timeout=2.5&client=0&name=7",
            SHARED | dict(join=["a:1", "b:2"], expect=3, timeout=2.5, client=False, name="7"),
        ),
        (
            "libring://?limits.cache_bytes=0&limits.cursor_ttl=.5&members.a=a:1&tags.x=y",
            dict(limits=dict(cache_bytes=0, cursor_ttl=0.5), members={"a": "a:1"}, tags={"x": "y"}),
        ),
    ],
)
def test_a_url_gives_the_options_of_open(url: str, options: dict[str, Any]) -> None:
    assert parse_url(url) == options


def test_members_keep_their_order_and_counts_are_whole() -> None:
    options = parse_url("libring://?members.b=b:1&members.a=a:1&shards=2&timeout=2")
    assert repr(options) == "{'members': {'b': 'b:1', 'a': 'a:1'}, 'shards': 2, 'timeout': 2.0}"


def test_a_malformed_url_is_not_taken_for_a_name() -> None:
    assert all(map(is_url, ['"libring:///r"', "\ufefflibring:///r", "libring:/r", "libring://"]))
    assert not any(map(is_url, ["libring", "libring:cache", "redis://a:1", "", "\udcff", None]))


def test_an_odd_directory_needs_percent_encoding_only_while_it_is_new(tmp_path: Path) -> None:
    plain = f"libring://{tmp_path}/~/a&b,?shards=1&cluster=$C"
    with pytest.raises(ValueError, match="percent-encode"):
        select_node({"url": plain})
    with select_node({"url": f"libring://{tmp_path}/%7E/a%26b%2C?shards=1&cluster=%24C"}) as node:
        node.partition("p").put("k", "v")
    with select_node({"url": plain}) as node:
        assert node.partition("p").get("k") is not None


def test_the_query_takes_every_option_that_is_text() -> None:
    others = {"data", "transport", "log", "limits", "members", "tags", "secret", "accept_secret"}
    with pytest.raises(ValueError, match="is unknown") as raised:
        parse_url("libring://a:1?db=2")
    _, _, names = str(raised.value).partition("tags.NAME, ")
    assert set(names.split(", ")) == libring.Options.__annotations__.keys() - others


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("redis://localhost:6379", "expected libring:///absolute/directory, or libring://HOST"),
        ("libring://ring-data", "expected libring:///absolute/directory"),
        ("libring://a:4701/0", "without a database number"),
        ("libring:///var/ring/2?timeout=1", "remove the database number"),
        ("libring:///", "the directory is missing"),
        ("libring://a:1;libring://b:2", "it has a #, a ;"),
        ("libring://a:1?db=2", "option 'db' is unknown"),
        ("libring://a:1?insecure", "option number 1 is not written as NAME=VALUE"),
        ("libring://a:1?timeout=5s", "option 'timeout': expected a number of seconds"),
        ("libring://a:1?insecure=yes", "option 'insecure': expected true or false"),
        ("libring:///var/ring&timeout=3", "one \\? begins the options"),
        ("libring:///var/ring,", "ends with a comma"),
        ("libring:///var/ring\u200b", "invisible character"),
        ("libring:///~/ring", "`~` that no shell has expanded"),
        ("libring:///var/ring?cluster=$CLUSTER", "option 'cluster' includes a variable"),
        ("'libring:///var/ring'", "remove the quotes"),
        ("libring:///var/ring\udcff", "not UTF-8"),
        ("libring://a:1?join=b:2", "option 'join' is already set"),
        ("libring://:a&accept_secret=b&accept_secret=c@a:1", "'accept_secret' is already set"),
    ],
)
def test_a_mistake_is_named(url: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        parse_url(url)


@pytest.mark.parametrize(
    "form",
    [
        "libring://:{}@a:1",
        "libring://:{}@/r",
        "libring://:s&accept_secret={}@a:1",
        "libring://a:1?secret={}",
        "libring://:s@a:1?accept_secret={}",
    ],
)
@pytest.mark.parametrize("middle", ["", "/", "?", "#", "@", "@/", "&", "&x", ";", ":", "%ff", ","])
@pytest.mark.parametrize("rest", ["", "=", "&db=1"])
def test_no_secret_reaches_an_error_or_a_display(form: str, middle: str, rest: str) -> None:
    url = form.format(f"hidden{middle}hidden{rest}")
    assert "hidden" not in redact_url(url)
    try:
        options = parse_url(url)
        assert options.get("accept_secret", options["secret"]).count("hidden") == 2
        assert "hidden" not in urlsplit(url)._replace(netloc="").geturl()
    except ValueError as error:
        assert "hidden" not in "".join(traceback.format_exception_only(error))
        assert error.__cause__ is None


@pytest.mark.parametrize("url", ["libring://hidden@a:1", "libring://user:hidden@a:1"])
def test_a_secret_in_a_place_that_others_do_not_mask_is_refused(url: str) -> None:
    with pytest.raises(ValueError, match="^URL: a secret is written as libring://:SECRET@"):
        parse_url(url)


@pytest.mark.parametrize("name", ["secret", "accept_secret"])
def test_every_adapter_refuses_a_secret_in_the_query(name: str) -> None:
    url = f"libring://?memory=true&{name}=hidden"
    app = Celery(broker=url, backend=url, set_as_current=False)
    uses: list[Callable[[], object]] = [
        lambda: app.connection().connect(),
        lambda: app.backend.node,
        lambda: RingChannelLayer([url]).node,
        lambda: RingStorage(url),
    ]
    for use in uses:
        with pytest.raises(Exception, match=f"'{name}' is refused .* libring://:SECRET@") as raised:
            use()
        assert "hidden" not in str(raised.value)


def test_a_client_connects_with_the_accepted_secret_of_its_url() -> None:
    old, new, address = token_hex(32), token_hex(32), f"127.0.0.1:{find_ports(1)}"
    member = libring.sync.open(memory=True, shards=1, listen=address, secret=old, accept_secret=new)
    with member, select_node({"url": f"libring://:{new}&accept_secret={old}@{address}"}) as client:
        assert client.partition("p").get("k") is None


@pytest.mark.parametrize("password", ["hidden", "hidden&accept_secret=hidden", "hidden,hidden:"])
def test_celery_shows_no_secret(password: str) -> None:
    url = f"libring://:{password}@a:1,b:2"
    app = Celery(broker=url, backend=url, set_as_current=False)
    connection = app.connection().clone()
    stats = {name: it for name, it in connection.info().items() if name != "password"}
    shown = [connection, connection.host, stats, app.backend.as_uri(), app.backend.__reduce__()]
    assert "hidden" not in repr(shown) and "a:1,b:2" in repr(connection)
    assert "hidden" not in app.bugreport()
    assert connection.as_uri(include_password=True) == url


def test_celery_names_the_setting_with_the_mistake() -> None:
    app = Celery(broker="libring://ring-data", backend="libring://a:1/0", set_as_current=False)
    with pytest.raises(ImproperlyConfigured, match="broker_url: URL: expected"):
        app.connection().connect()
    with pytest.raises(ImproperlyConfigured, match="result_backend: URL: expected"):
        app.AsyncResult("id").ready()


def test_equal_settings_share_one_node(tmp_path: Path) -> None:
    url = f"libring://{tmp_path}/ring/?timeout=30&shards=1"
    options = {"shared": True, "data": tmp_path / "ring", "timeout": timedelta(seconds=30)}
    app = Celery(broker=url, backend=url, set_as_current=False)
    with select_node({**options, "shards": 1}) as handle:
        assert isinstance(handle, libring.sync.ProcessNode)
        adapters = [app.backend, app.connection().transport, RingChannelLayer([url])]
        assert {it.node for it in (*adapters, RingStorage(url))} == {handle.open()}


def test_an_option_is_given_once() -> None:
    with pytest.raises(ValueError, match="timeout: it is set both in the URL and beside it"):
        select_node({"url": "libring://a:1?timeout=1", "timeout": 2})
