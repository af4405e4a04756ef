"""`ProcessNode`: one node for each process, from its first use to the process's exit."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import textwrap
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, assert_type

import pytest
from helpers import find_ports, run_python, until

import libring
from libring import sync
from libring.simulation import Sim, simulate


def test_it_opens_at_its_first_use_and_again_after_a_close(tmp_path: Path) -> None:
    ring = sync.ProcessNode(data=tmp_path / "data", shared=True, shards=1)
    ring.close()
    assert repr(ring) == "<libring.sync.ProcessNode (not open)>"
    assert not hasattr(ring, "absent") and not (tmp_path / "data").exists()
    with pytest.raises(AttributeError):
        ring.partiton("visits")  # type: ignore[attr-defined]

    assert assert_type(ring.partition("visits").increment("home", 1), int) == 1
    first = assert_type(ring.open(), sync.Node)
    with pytest.raises(ValueError, match="timeout"):
        ring.close(timeout=-1)
    assert ring.open() is first and ring.is_host and ring.name == first.name
    ring.close()
    with pytest.raises(libring.RingClosed):
        first.partition("visits").get("home")

    with ring as entered:
        assert assert_type(entered, sync.ProcessNode).partition("visits").increment("home", 1) == 2
        ring.queue("mails").add("ada")
        assert len(ring.topics()) == 1
    assert "not open" in repr(ring)


def test_a_wrong_option_is_reported_at_once() -> None:
    with pytest.raises(TypeError, match="no option 'shard'"):
        sync.ProcessNode(shard=True)  # type: ignore[call-arg]


def test_threads_get_the_same_node(tmp_path: Path) -> None:
    ring = sync.ProcessNode(data=tmp_path, shards=1)  # a second open would find the lock taken
    with ThreadPoolExecutor(8) as pool:
        assert len(set(pool.map(lambda _: ring.open(), range(8)))) == 1
    ring.close()


def test_threads_fail_together_and_a_later_call_tries_again() -> None:
    async def scenario(sim: Sim) -> None:
        ring = sync.ProcessNode(client=True, join=iter(sim.cluster(1, shards=1)))
        sim.crash("m1")
        begun = time.monotonic()
        calls = [asyncio.to_thread(ring.open) for _ in range(4)]
        errors = await asyncio.gather(*calls, return_exceptions=True)
        assert all(isinstance(error, libring.RingTimeout) for error in errors)
        assert time.monotonic() - begun < 20  # virtual time; each attempt takes 10 s

        sim.restart("m1")
        await asyncio.to_thread(ring.open)
        await asyncio.to_thread(ring.close)

    simulate(scenario, seeds=1, threads=True)


def test_each_simulated_process_has_its_own_node() -> None:
    ring = sync.ProcessNode(shared=True, shards=1)

    async def scenario(sim: Sim) -> None:
        counts: list[int] = []

        async def machine() -> None:
            counts.append(await asyncio.to_thread(lambda: ring.partition("p").increment("k", 1)))
            await asyncio.Event().wait()

        sim.host("a", machine)
        sim.host("b", machine)
        await until(lambda: len(counts) == 2)
        sim.restart("a")
        await until(lambda: len(counts) == 3)
        assert counts == [1, 1, 2]

    simulate(scenario, seeds=2, threads=True)


def without_peers(data: Path) -> dict[str, Any]:
    """The options of a member whose open never ends."""
    address = f"127.0.0.1:{find_ports(1)}"
    return {"data": str(data), "shared": True, "listen": address, "join": address, "expect": 3}


async def test_a_close_cancels_an_open_that_waits_for_peers(tmp_path: Path) -> None:
    ring = sync.ProcessNode(**without_peers(tmp_path))
    opening = asyncio.create_task(asyncio.to_thread(ring.open))
    await until((tmp_path / "HOST").exists)
    assert ring.readiness().reason == "starting" and ring.liveness()
    ring.close()
    with pytest.raises(libring.RingClosed, match="before it was up"):
        await opening
    assert "state stopped" in (tmp_path / "HOST").read_text()


def test_an_open_that_waits_for_peers_is_a_verdict(tmp_path: Path) -> None:
    ring = sync.ProcessNode(**without_peers(tmp_path))
    verdict = ring.verdict(timeout=0.1)
    ring.close()
    assert verdict.level == "not working" and "still opening" in verdict.problems[0]


def test_the_verdict_opens_the_node() -> None:
    ring = sync.ProcessNode(memory=True, shards=1)
    verdict = ring.verdict(timeout=60)
    ring.close()
    assert "1 member" in verdict.summary


def test_an_exit_does_not_wait_for_an_open(tmp_path: Path) -> None:
    ended = run_python(
        textwrap.dedent(f"""
            import contextlib, os, threading, time
            import libring.sync

            ring = libring.sync.ProcessNode(**{without_peers(tmp_path)!r}, log_level=50)
            def persist():
                while True:
                    with contextlib.suppress(libring.RingClosed):
                        ring.open()
            threading.Thread(target=persist, daemon=True).start()
            while not os.path.exists({str(tmp_path / "HOST")!r}):
                time.sleep(0.01)
        """)
    )
    assert (ended.returncode, ended.stderr) == (0, "")
    assert "state stopped" in (tmp_path / "HOST").read_text()


def test_it_does_not_open_again_after_the_close_at_exit(tmp_path: Path) -> None:
    ended = run_python(
        textwrap.dedent(f"""
            import atexit
            atexit.register(lambda: ring.open())  # runs last
            import libring.sync

            ring = libring.sync.ProcessNode(data={str(tmp_path)!r}, shared=True, shards=1)
            atexit.register(lambda: print(ring.partition("p").increment("k", 1)))
            ring.open()
        """)
    )
    assert ended.stdout == "1\n" and "RingClosed: the process is exiting" in ended.stderr


@pytest.fixture
def host(tmp_path: Path) -> Iterator[sync.Node]:
    with sync.open(data=tmp_path / "data", shared=True, shards=1) as node:
        yield node


# Only a clean close releases the lock within the hour.
EXITING = """
import multiprocessing, sys, threading
from concurrent.futures import ThreadPoolExecutor

def handle():
    import libring.sync
    return libring.sync.ProcessNode(data="data", shared=True)

def work():
    own = ring or handle()
    kept.append(own.lock("turn", lease=3600).acquire())
    own.partition("steps").put("main", "")
    if "threads" in sys.argv:
        kept.append(pool := ThreadPoolExecutor())
        pool.submit(int).result()
        threading.Thread(target=outlive, args=[own]).start()

def outlive(own):
    threading.main_thread().join()
    assert kept[0].is_held
    own.partition("steps").put("thread", "")

kept, ring = [], None if "late" in sys.argv else handle()
if __name__ == "__main__":
    if sys.argv[1] == "main":
        work()
    else:
        child = multiprocessing.get_context(sys.argv[1]).Process(target=work)
        child.start()
        child.join()
"""


@pytest.mark.parametrize(
    "case", ["main threads", "fork", "fork late", "fork threads", "forkserver", "spawn threads"]
)
def test_it_closes_at_exit_after_the_last_thread(
    case: str, host: sync.Node, tmp_path: Path
) -> None:
    (tmp_path / "exiting.py").write_text(EXITING)
    command = [sys.executable, "-W", "error", "exiting.py", *case.split()]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)
    assert (ended.returncode, ended.stderr) == (0, "")
    steps = [item.key for item in host.partition("steps").scan()]
    assert steps == ([b"main", b"thread"] if "threads" in case else [b"main"])
    assert host.lock("turn").read() is None
