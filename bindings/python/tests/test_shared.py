"""Shared members: the option, takeovers, forks and simulations."""

from __future__ import annotations

import asyncio
import os
import textwrap
from pathlib import Path
from socket import socket
from typing import Any, assert_type

import pytest
from helpers import find_ports, one, run_python, until

import libring
from libring import InvalidArgument, sync
from libring.simulation import Sim, simulate


async def test_another_node_takes_over_and_keeps_its_lease(tmp_path: Path) -> None:
    first = await libring.open(data=tmp_path, shared=True, shards=1, name="a")
    async with first, libring.open(data=tmp_path, shared=True, shards=1, name="a") as second:
        assert (assert_type(first.is_host, bool), second.is_host) == (True, False)
        assert [member.name for member in second.members()] == ["a"]
        assert second.name.endswith(f":{os.getpid()}")
        await first.partition("visits").increment("home", 1)
        async with second.lock("turn"):
            await first.close()
            assert await second.partition("visits").increment("home", 1) == 2
        assert (first.is_host, second.is_host) == (False, True)
    async with one() as ordinary:
        assert not ordinary.is_host


def test_a_script_is_a_client_beside_a_host_and_hosts_alone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    script = """
import libring.sync
with libring.sync.open(data="ring-data", shared=True) as node:
    print(node.partition("visits").increment("home", 1), node.is_host)
"""
    with sync.open(data="ring-data", shared=True, shards=1) as node:
        assert assert_type(node.is_host, bool)
        beside = run_python(script)
    alone = run_python(script)
    assert (beside.stdout + alone.stdout, beside.stderr + alone.stderr) == ("1 False\n2 True\n", "")


def test_a_client_follows_takeovers_and_never_hosts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    first = sync.open(shared=True, shards=1)
    with sync.open(shared=True, client=True) as client:
        first.close()
        with pytest.raises(libring.RingError, match="no process hosts"):
            sync.open(shared=True, client=True)
        with sync.open(shared=True, shards=1) as second:
            assert client.partition("visits").increment("home", 1) == 1
            assert (client.is_host, second.is_host) == (False, True)


@pytest.mark.parametrize("stream", [0, 1, 2])
def test_a_terminal_on_any_stream_makes_a_host_hand_over(stream: int, tmp_path: Path) -> None:
    script = f"""
import os, subprocess, sys, time, libring.sync
service = '''
import sys, time, libring.sync
with libring.sync.open(data=sys.argv[1], shared=True) as node:
    while not node.is_host:
        time.sleep(0.02)
'''
os.dup2(os.openpty()[1], {stream})
with libring.sync.open(data={str(tmp_path)!r}, shared=True, shards=1) as node:
    assert node.is_host
    command = [sys.executable, "-c", service, {str(tmp_path)!r}]
    subprocess.run(command, input="", capture_output=True, check=True, timeout=30)
    assert node.partition("visits").increment("home", 1) == 1
"""
    assert run_python(script).returncode == 0


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"memory": True}, "shared: conflicts with `memory`: the next host"),
        (
            {"transport": libring.Transport(lambda _: socket())},
            "shared: conflicts with `transport`",
        ),
        ({"leave_on_close": 1}, "leave_on_close: .*shared"),
        ({"listen": "127.0.0.1:0"}, "shared: needs a fixed port"),
    ],
)
def test_a_conflicting_option_is_refused_with_the_reason(
    options: dict[str, Any], reason: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(InvalidArgument, match=reason):
        sync.open(shared=True, **options)
    assert list(tmp_path.iterdir()) == []


def test_a_request_handler_is_refused_with_the_reason(tmp_path: Path) -> None:
    with sync.open(data=tmp_path, shared=True, shards=1) as node:
        for route in ("greet", {"cmd": "add"}):
            with pytest.raises(InvalidArgument, match="shared"):
                node.handle(route, lambda _: "")
            assert not node.unhandle(route)
        with pytest.raises(InvalidArgument, match="shared"):
            node.handle_rest(lambda _: "")


@pytest.fixture(params=["socket", "port"])
def prelude(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    """The start of a program that hosts."""
    options = {"data": str(tmp_path), "shared": True, "shards": 1, "timeout": 60}
    if request.param == "port":
        options["listen"] = f"127.0.0.1:{find_ports(1)}"
    return textwrap.dedent(f"""
        import logging, os, signal, sys
        import libring.sync

        ring = libring.sync.ProcessNode(**{options!r}, log_level=logging.ERROR)
        def visit():
            print(ring.partition("visits").increment("home", 1), ring.is_host, flush=True)
        visit()
    """)


def test_the_exit_of_a_child_does_not_disturb_its_hosting_parent(prelude: str) -> None:
    program = """
        inherited, lease = ring.open(), ring.lock("turn").acquire()
        member = ring.members()[0].id
        boot = ring.status(member)["boot"]
        for opens in (False, True):
            if os.fork() == 0:
                try:
                    inherited.is_host
                except libring.RingForked:
                    if opens:
                        visit()
                    sys.exit()
                sys.exit("the parent's node has worked in a child")
            assert os.wait()[1] == 0
            visit()
        assert ring.status(member)["boot"] == boot and lease.release()
    """
    ended = run_python(prelude + textwrap.dedent(program), warnings="ignore::DeprecationWarning")
    assert (ended.stdout, ended.stderr) == ("1 True\n2 True\n3 False\n4 True\n", "")


@pytest.mark.parametrize("end", ["sys.exit()", "os.kill(os.getpid(), signal.SIGKILL)"])
def test_the_child_of_a_host_is_a_client_that_takes_over(prelude: str, end: str) -> None:
    program = f"""
        child_is_open, parent_has_ended = os.pipe(), os.pipe()
        if os.fork():
            os.read(child_is_open[0], 1)
            {end}
        os.close(parent_has_ended[1])
        with ring.lock("turn"):
            visit()
            os.write(child_is_open[1], b".")
            os.read(parent_has_ended[0], 1)
            visit()
    """
    ended = run_python(prelude + textwrap.dedent(program), warnings="ignore::DeprecationWarning")
    assert (ended.stdout, ended.stderr) == ("1 True\n2 False\n3 True\n", "")


def test_takeovers_and_a_crash_in_a_simulation() -> None:
    async def scenario(sim: Sim) -> None:
        counts: list[int] = []

        async def machine() -> None:
            host = await libring.open(shared=True, shards=1)
            for _ in range(3):
                successor = await libring.open(shared=True, shards=1)
                assert host.is_host and not successor.is_host
                increment = successor.partition("visits").increment("home", 1)
                counts.append((await asyncio.gather(host.close(), increment))[1])
                host = successor
                await until(lambda: host.is_host)  # noqa: B023
            await asyncio.Event().wait()

        sim.host("web", machine)
        await until(lambda: len(counts) == 3)
        sim.restart("web")
        await until(lambda: len(counts) == 6)
        assert counts == [1, 2, 3, 4, 5, 6]
        with pytest.raises(TypeError, match="shared: not an option of a cluster"):
            sim.cluster(1, shared=True)

    simulate(scenario, seeds=3)


@pytest.mark.skipif(not Path("/proc/self/fd").exists(), reason="needs /proc")
def test_a_forked_child_keeps_only_the_applications_files(tmp_path: Path) -> None:
    # With few descriptors, the store closes tables, and reads open them again.
    script = f"""
import os, pathlib, resource, libring.sync
resource.setrlimit(resource.RLIMIT_NOFILE, (128, 128))
data = pathlib.Path({str(tmp_path)!r})

def held():
    links = {{int(it.name): os.path.realpath(it) for it in pathlib.Path("/proc/self/fd").iterdir()}}
    return {{fd for fd, path in links.items() if str(data) in path or "memfd:libring" in path}}

def write(number):
    with libring.sync.open(data=data, shared=True, shards=1) as node:
        node.partition("pages").put(str(number), os.urandom(1 << 20))

for number in range(24):
    write(number)
node = libring.sync.open(data=data, shared=True)
pages = node.partition("pages")
assert all(pages.get(str(number)) for number in range(24))
tables = list((data / "store" / "tables").iterdir())
assert len(tables) > 16, "the store could keep all tables open"
own = {{os.open(path, os.O_RDONLY) for path in (data, data / "LOCK", *tables[:20])}}
assert len(held() - own) > 8

def is_clean():
    if not (child := os.fork()):
        os._exit(held() != own or "memfd:libring" in open("/proc/self/maps").read())
    return os.waitpid(child, 0)[1] == 0

# A fork may coincide with a brief open, such as that of HOST.
assert any(is_clean() for _ in range(50))
assert pages.get("0") and pages.put("new", "page")
node.close()
"""
    done = run_python(script)
    assert done.returncode == 0, done.stderr
