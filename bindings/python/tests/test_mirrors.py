"""Mirrors on real nodes: reads, waits, errors, threads, forks and garbage collection."""

from __future__ import annotations

import asyncio
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, assert_type

import pytest
from helpers import count_objects, member_and_client, one, run_python

import libring
import libring.sync
from libring import Item, Value
from libring._native.mirrors import Cursor, MirrorHandle


def one_sync() -> libring.sync.Node:
    return libring.sync.open(memory=True, shards=1)


def reads(mirror: libring.Mirror | libring.sync.Mirror) -> list[Callable[[], object]]:
    return [
        lambda: mirror.get("key"),
        lambda: "key" in mirror,
        lambda: len(mirror),
        lambda: iter(mirror),
        lambda: mirror.revision,
        lambda: mirror.staleness,
    ]


async def assert_ended(mirror: libring.Mirror, kind: type[libring.RingError], text: str) -> None:
    for read in reads(mirror):
        with pytest.raises(kind, match=text):
            read()
    for wait in (mirror.refresh, mirror.changed):
        with pytest.raises(kind, match=text):
            await wait()


async def test_a_get_returns_what_the_partition_does() -> None:
    async with member_and_client() as (member, client):
        sizes = [0, 1, 1023, 1024, 1025, 300_000]
        values = {f"clé-{size}".encode(): bytes(n % 251 for n in range(size)) for size in sizes}
        values[b"\0\xff"] = b"binary"
        await member.partition("p").batch(values)
        for node in (member, client):
            partition = node.partition("p")
            async with partition.mirror() as mirror:
                assert len(mirror) == len(values)
                for key in [*values, b"absent"]:
                    expected = await partition.get(key)
                    forms: list[libring.Data] = [key, bytearray(key), memoryview(key)]
                    for form in forms:
                        found = assert_type(mirror.get(form), Value | None)
                        assert (found, type(found)) == (expected, type(expected))
                        assert hash(found) == hash(expected)
                        assert (form in mirror) == (key in values)
                assert mirror.get("clé-1") == await partition.get("clé-1")
                assert list(mirror) == await partition.scan().to_list()
                assert 0 <= mirror.staleness < 120


def test_a_usual_get_bypasses_cffi_and_leaks_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(MirrorHandle, "get")
    with one_sync() as node:
        node.partition("p").batch({"small": b"value", "large": bytes(5000)})
        mirror = node.partition("p").mirror()
        keys: list[libring.Data] = ["small", b"large", "absent"]
        blocks = sys.getallocatedblocks()
        for _ in range(10_000):
            assert [mirror.get(key) is None for key in keys] == [False, False, True]
        assert sys.getallocatedblocks() < blocks + 5000


async def test_a_scan_takes_the_ranges_of_a_partition() -> None:
    async with one() as node:
        partition = node.partition("p")
        await partition.batch({f"{group}/{n:03}": str(n) for group in "abc" for n in range(100)})
        mirror = await partition.mirror()
        ranges: list[dict[str, Any]] = [
            {},
            {"prefix": "b/"},
            {"prefix": "none"},
            {"start": "a/090", "end": "c/005"},
            {"end": bytearray(b"a/002")},
            {"prefix": "b/", "reverse": True, "limit": 70},
        ]
        for keys in ranges:
            assert mirror.scan(**keys).to_list() == await partition.scan(**keys).to_list()


async def test_a_mirror_has_only_its_range() -> None:
    async with one() as node:
        partition = node.partition("p")
        revision = await partition.batch({"a": "1", "b": "2", "c": "3"})
        for opening in (partition.mirror(prefix="b"), partition.mirror(start="b", end="c")):
            async with opening as mirror:
                for key in ("a", "c"):
                    with pytest.raises(libring.InvalidArgument, match="outside the mirrored range"):
                        mirror.get(key)
                assert list(mirror) == [Item(b"b", b"2", revision)]


async def test_a_refresh_brings_the_programs_own_write() -> None:
    async with member_and_client() as (_, client), client.partition("p").mirror() as mirror:
        for number in range(20):
            revision = await client.partition("p").put("key", str(number))
            await mirror.refresh()
            assert mirror.get("key") == (b"%d" % number, revision)
            assert mirror.revision == revision
        await client.partition("p").delete("key")
        await mirror.refresh()
        assert mirror.get("key") is None


async def test_an_iteration_sees_one_state_through_changes_and_a_close() -> None:
    async with one() as node:
        partition = node.partition("p")
        keys = [f"{n:03}" for n in range(200)]
        revision = await partition.batch(dict.fromkeys(keys, "old"))
        mirror = await partition.mirror()
        started, waiting = iter(mirror), mirror.scan()
        first = next(started)
        await partition.batch({**dict.fromkeys(keys, "new"), "150": None, "added": "new"})
        await mirror.refresh()
        assert {item.value for item in mirror} == {b"new"}
    expected = [Item(key.encode(), b"old", revision) for key in keys]
    assert [first, *started] == list(waiting) == expected
    assert started.revision == revision


def test_a_scan_releases_its_state_at_an_early_exit() -> None:
    with one_sync() as node:
        node.partition("p").batch({"a": "1", "b": "2"})
        mirror = node.partition("p").mirror()
        before = count_objects(Cursor)
        for _ in mirror:
            assert count_objects(Cursor) == before + 1
            break
        with mirror.scan() as closed:
            pass
        ended = mirror.scan()
        assert len(ended.to_list()) == 2
        assert (count_objects(Cursor), list(closed)) == (before, [])


async def test_changed_misses_no_change_and_repeats_none() -> None:
    async with one() as node, node.partition("p").mirror() as mirror:
        loaded = mirror.revision
        waiting = asyncio.create_task(mirror.changed())
        first = await node.partition("p").put("key", "1")
        assert await waiting == first

        second = await node.partition("p").put("key", "2")
        await mirror.refresh()
        assert await mirror.changed(loaded) == second
        assert await mirror.changed() == second
        for after in (None, second):
            with pytest.raises(libring.RingTimeout):
                await mirror.changed(after, timeout=0.02)


async def test_a_cancelled_wait_loses_no_change() -> None:
    async with one() as node, node.partition("p").mirror() as mirror:
        revision = await node.partition("p").put("key", "1")
        await mirror.refresh()
        waiting = asyncio.create_task(mirror.changed())
        await asyncio.sleep(0)  # the task submits its call, which succeeds at once
        assert waiting.cancel()
        await asyncio.wait([waiting])
        assert await mirror.changed() == revision


async def test_a_mirror_that_outgrows_its_limit_ends() -> None:
    async with one() as node:
        partition = node.partition("p")
        mirror = await partition.mirror(max_bytes=1000)
        waiting = asyncio.create_task(mirror.changed())
        await asyncio.sleep(0)
        await partition.put("key", bytes(1000))
        with pytest.raises(libring.MirrorTooLarge) as error:
            await waiting
        assert error.value.name == "RING_TOO_LARGE"
        await assert_ended(mirror, libring.MirrorTooLarge, "1000 bytes")
        with pytest.raises(libring.MirrorTooLarge, match="1000 bytes"):
            await partition.mirror(max_bytes=1000)


@pytest.mark.parametrize("closed", ["mirror", "node"])
async def test_a_close_ends_the_mirror_and_its_waits(closed: str) -> None:
    async with one() as node, node.partition("p").mirror() as mirror:
        waiting = asyncio.create_task(mirror.changed())
        await asyncio.sleep(0)
        if closed == "mirror":
            mirror.close()
        else:
            await node.close()
        with pytest.raises(libring.RingClosed):
            await waiting
        await assert_ended(mirror, libring.RingClosed, "the mirror or its node is closed")
    with pytest.raises(libring.RingClosed, match="closed"):
        await node.partition("p").mirror()


async def test_each_kind_of_block_closes_its_mirror() -> None:
    async with one() as node:
        partition = node.partition("p")
        async with partition.mirror() as first, await partition.mirror() as second:
            with await partition.mirror() as third:
                assert [len(mirror) for mirror in (first, second, third)] == [0, 0, 0]
        for mirror in (first, second, third):
            await assert_ended(mirror, libring.RingClosed, "closed")


def test_invalid_arguments_are_named() -> None:
    with one_sync() as node, node.partition("p").mirror() as mirror:
        open_mirror = node.partition("p").mirror
        cases: list[tuple[Callable[..., object], dict[str, object], type[Exception], str]] = [
            (open_mirror, {"prefix": "a", "end": "b"}, TypeError, "prefix"),
            (open_mirror, {"max_bytes": -1}, ValueError, "max_bytes"),
            (open_mirror, {"max_bytes": "1"}, TypeError, "max_bytes"),
            (open_mirror, {"max_staleness": 0}, ValueError, "max_staleness"),
            (open_mirror, {"max_staleness": 0.5}, libring.InvalidArgument, "1 s"),
            (mirror.get, {"key": 1}, TypeError, "key"),
            (mirror.get, {"key": "\ud800"}, ValueError, "key"),
            (mirror.scan, {"limit": 0}, ValueError, "limit"),
            (mirror.scan, {"prefix": "a", "start": "b"}, TypeError, "prefix"),
            (mirror.changed, {"after": -1}, ValueError, "after"),
        ]
        for call, arguments, kind, text in cases:
            with pytest.raises(kind, match=text):
                call(**arguments)


def test_the_blocking_api_waits_on_the_callers_thread() -> None:
    with one_sync() as node, ThreadPoolExecutor() as pool:
        partition = node.partition("p")
        with partition.mirror() as mirror:
            assert_type(mirror, libring.sync.Mirror)
            waiting = pool.submit(mirror.changed)
            revision = partition.put("key", "value")
            mirror.refresh()
            assert (mirror.get("key"), waiting.result()) == (Value(b"value", revision), revision)
            waiting = pool.submit(mirror.changed)
        assert isinstance(waiting.exception(), libring.RingClosed)


def test_a_signal_interrupts_a_blocking_wait() -> None:
    program = """
import signal, libring.sync
with libring.sync.open(memory=True, shards=1) as node, node.partition("p").mirror() as mirror:
    signal.signal(signal.SIGALRM, signal.default_int_handler)
    try:
        signal.setitimer(signal.ITIMER_REAL, 0.1)
        mirror.changed()
    except KeyboardInterrupt:
        print(node.partition("p").put("key", "value") == mirror.changed())
"""
    ended = run_python(program)
    assert (ended.stdout, ended.stderr) == ("True\n", "")


@pytest.mark.parametrize("closed", ["mirror", "node"])
def test_reads_on_threads_race_with_changes_and_a_close(closed: str) -> None:
    def read(key: libring.Data) -> None:
        with pytest.raises(libring.RingClosed):
            is_first = True
            while True:
                found = mirror.get(key)
                assert found and found.value == found.value[:1] * (found.value[0] * 300)
                assert len({item.revision for item in mirror}) == 1
                if is_first:
                    is_first = False
                    running.wait(60)

    def write(number: int) -> None:
        partition.batch(dict.fromkeys(["a", "b"], bytes([number]) * (number * 300)))

    keys: list[libring.Data] = ["a", b"b", bytearray(b"a")]
    running = threading.Barrier(len(keys) + 1)
    with ThreadPoolExecutor() as pool, one_sync() as node:
        partition = node.partition("p")
        write(1)
        mirror = partition.mirror()
        readers = [pool.submit(read, key) for key in keys]
        running.wait(60)
        for number in range(2, 20):
            write(number)
        (mirror if closed == "mirror" else node).close()
        for reader in readers:
            reader.result()


def test_a_forked_child_gets_a_typed_error_and_can_open_its_own_mirror() -> None:
    program = """
import gc, os, signal, libring.sync
with libring.sync.open(memory=True, shards=1) as node:
    partition = node.partition("p")
    partition.put("key", "parent")
    mirror = partition.mirror()
    scan = mirror.scan()
    if os.fork() == 0:
        signal.alarm(60)
        calls = [lambda: mirror.get("key"), lambda: len(mirror), lambda: mirror.staleness]
        calls += [mirror.scan, scan.to_list, mirror.refresh, mirror.changed, partition.mirror]
        for call in calls:
            try:
                call()
            except libring.RingForked as error:
                print("fork()" in str(error), end=" ")
        mirror.close()
        del calls, call, mirror, scan
        gc.collect()
        with libring.sync.open(memory=True, shards=1) as own:
            own.partition("p").put("key", "child")
            print(own.partition("p").mirror().get("key").text(), flush=True)
        os._exit(0)
    assert os.wait()[1] == 0
    mirror.refresh()
    print(mirror.get("key").text())
"""
    ended = run_python(program, warnings="ignore::DeprecationWarning")
    assert (ended.stdout, ended.stderr) == ("True " * 8 + "child\nparent\n", "")


def test_a_mirror_keeps_its_node_and_does_not_delay_the_exit() -> None:
    program = """
import gc, libring.sync
mirror = libring.sync.open(memory=True, shards=1).partition("p").mirror()
gc.collect()
mirror.refresh()
scan = mirror.scan()
print(len(mirror))
"""
    ended = run_python(program, warnings="ignore::ResourceWarning")
    assert (ended.stdout, ended.stderr, ended.returncode) == ("0\n", "", 0)
