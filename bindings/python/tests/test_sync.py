"""The synchronous API, used from one thread and from several."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator

import pytest
from helpers import find_ports

import libring
from libring import HandlerError, LeaseLost, Taken, sync
from libring.sync import Request, Response


@pytest.fixture
def node() -> Iterator[sync.Node]:
    with sync.open(memory=True, shards=4) as node:
        yield node


def test_a_partition(node: sync.Node) -> None:
    users = node.partition("users")
    revision = users.put("ada", "countess")
    assert users.get("ada") == (b"countess", revision)
    assert users.get_local("ada").value == (b"countess", revision)
    assert users.compare_and_set("ada", "programmer", revision=revision).swapped
    later = users.batch([("bob", "builder"), ("ada", None)])
    scan = users.scan()
    assert list(scan) == [(b"bob", b"builder", later)]
    assert scan.revision == later
    assert users.info().keys == 1
    with users.watch(after=revision) as watch:
        assert next(watch).value == b"programmer"
    assert list(watch) == []
    assert users.delete("bob")


def test_requests_and_streams(node: sync.Node) -> None:
    @node.handle("upper")
    def upper(request: Request) -> Response:
        return Response(request.text().upper(), request.headers)

    @node.handle("stream")
    def stream(request: Request) -> None:
        text = request.stream("text")
        for chunk in text:
            text.write(chunk.upper())
        text.finish()

    @node.handle("size")
    def size(request: Request) -> int:
        return len(request.read())

    @node.handle("count")
    def count(request: Request) -> Iterator[bytes]:
        return (b"%d " % number for number in range(request.json()))

    @node.handle({"cmd": "fail"})
    def fail(request: Request) -> None:
        raise HandlerError(7, "as asked")

    response = node.request("ada", "upper", "hello", headers={"h": "v"})
    assert (response.text(), response.headers) == ("HELLO", {"h": b"v"})
    assert node.request_to(node.whoami(), "upper", "x").text() == "X"
    assert node.partition("users").request("upper", "x").text() == "X"
    pending = node.start_request("ada", "stream", streams={"text": "both"})
    text = pending.stream("text")
    text.write("one ")
    text.finish("two")
    assert text.read() == b"ONE TWO"
    assert pending.response().body == b""
    assert node.request("ada", "size", (b"x" * 1000 for _ in range(1000))).json() == 1_000_000
    assert node.request("ada", "count", 3).read() == b"0 1 2 "
    assert b"".join(node.request("ada", "count", 3)) == b"0 1 2 "
    with pytest.raises(HandlerError, match="as asked"):
        node.request("ada", "any", {"cmd": "fail"})
    assert node.unhandle("upper")


def test_the_ring_and_the_cluster(node: sync.Node) -> None:
    me = node.whoami()
    assert (node.owner("ada"), node.owners("ada", 3), node.is_mine("ada")) == (me, [me], True)
    assert node.next("ada", skip=[me]) is None
    assert node.slot("ada") == libring.slot(b"ada")
    assert [member.id for member in node.members()] == [me]
    assert node.status()["member"] == me
    assert "ring_" in node.metrics()
    assert next(iter(node.events())).kind
    with pytest.raises(libring.Conflict):
        node.replica("ada")


def test_several_threads_use_one_node(node: sync.Node) -> None:
    users = node.partition("users")
    node.handle("echo", lambda request: request.body)
    failures: list[Exception] = []

    def use(name: int) -> None:
        try:
            for at in range(200):
                value = b"%d" % at
                users.put(f"{name}", value)
                found = users.get(f"{name}")
                assert found is not None and found.value == value
                if at % 20 == 0:
                    assert node.request("k", "echo", value).body == value
        except Exception as error:
            failures.append(error)

    threads = [threading.Thread(target=use, args=(name,)) for name in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not failures


def test_a_closed_node(node: sync.Node) -> None:
    users = node.partition("users")
    watch = users.watch()
    watch.ready()
    ended = threading.Event()

    def follow() -> None:
        with pytest.raises(libring.RingError):
            next(watch)
        ended.set()

    threading.Thread(target=follow).start()
    node.close()
    node.close()
    assert ended.wait(60)
    with pytest.raises(libring.RingClosed):
        users.get("ada")
    with pytest.raises(libring.RingClosed):
        node.request("k", "route")


def test_a_call_ends_at_its_timeout(node: sync.Node) -> None:
    node.handle("never", lambda request: request.cancelled())
    begin = time.monotonic()
    with pytest.raises(libring.RingError):
        node.request("k", "never", timeout=0.2)
    assert time.monotonic() - begin < 5


def test_semaphores_and_locks(node: sync.Node) -> None:
    jobs = node.semaphore("jobs", 1, wait=0.1)
    jobs.create()
    with jobs as lease:
        assert lease.is_held and 5 < lease.left < 10 and lease.name == "jobs"
        assert jobs.try_acquire() is None
        with pytest.raises(Taken), jobs:
            pytest.fail("it is taken")
        found = jobs.read()
        assert found is not None and [one.name for one in found.holders] == [lease.holder]
    assert not lease.is_held
    with pytest.raises(KeyError), jobs:
        raise KeyError("a mistake in the block")
    token, _ = jobs.acquire_as("me")
    assert jobs.renew("me", token).token == token
    assert jobs.release("me", token) and not jobs.release("me", token)
    jobs.destroy()
    assert jobs.read() is None
    door = node.lock("door")
    assert door.try_acquire_as("me") is not None and door.try_acquire_as("you") is None
    assert door.release("me")
    with door.shared(), door.shared():
        assert door.try_acquire() is None
    taken = door.try_acquire()
    assert taken is not None
    with taken:
        assert node.contended() == []
    with pytest.raises(LeaseLost), taken:
        pytest.fail("a block must not run under an ended lease")


def test_elections(node: sync.Node) -> None:
    boss = node.election("boss")
    observer = boss.observe()
    assert next(observer) is None
    with boss.elect("here") as lease:
        assert next(observer) == (b"here", lease.token)
        found = boss.read()
        assert found is not None and found.kind == "election"
    observer.close()
    assert list(observer) == []


def test_threads_take_turns(node: sync.Node) -> None:
    door = node.lock("door")
    inside, most = 0, 0

    def work() -> None:
        nonlocal inside, most
        for _ in range(20):
            with door:
                inside += 1
                most = max(most, inside)
                node.partition("users").get("ada")
                inside -= 1

    threads = [threading.Thread(target=work) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert (inside, most) == (0, 1)


def test_a_block_reports_a_lost_lease_when_it_exits() -> None:
    address = f"127.0.0.1:{find_ports(1)}"
    with (
        sync.open(memory=True, shards=4, listen=address) as member,
        sync.open(client=True, join=address) as client,
    ):
        went_on = False
        with pytest.raises(LeaseLost), client.lock("door", lease=6) as lease:
            assert member.semaphore("door").release(lease.holder, lease.token)
            lease.lost()
            assert not lease.is_held
            went_on = True
        assert went_on

        # `lease.lost` returns when another thread releases the lease or closes the node.
        ends: tuple[Callable[[sync.Lease], object], ...] = (
            lambda lease: lease.release(),
            lambda _: client.close(),
        )
        for end in ends:
            lease = client.lock("door").acquire()
            waits = threading.Thread(target=lease.lost)
            waits.start()
            end(lease)
            waits.join()
            assert not lease.is_held
