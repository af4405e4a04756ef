"""Long operations share their node's descriptor, and each keeps its own backpressure."""

from __future__ import annotations

import asyncio
import gc
import textwrap
import threading
import weakref
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from helpers import count_objects, one, run_python

import libring
import libring.sync
from libring._native.core import Feed
from libring.simulation import Sim, simulate

LIMITED = """
import asyncio, os, resource, libring, libring.sync
resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))
"""


def run_limited(program: str) -> None:
    """Runs a program under a hard limit of 1,024 descriptors."""
    ended = run_python(LIMITED + textwrap.dedent(program), warnings="ignore::DeprecationWarning")
    assert (ended.returncode, ended.stderr) == (0, "")


def test_10000_watches_run_while_one_is_not_read() -> None:
    run_limited("""
        async def main():
            async with libring.open(memory=True, shards=1, timeout=100) as node:
                inboxes = node.partition("inboxes")
                after = await inboxes.put("start", "")
                unread = inboxes.watch(after=after)
                watches = [inboxes.watch(prefix=f"{n}/", after=after) for n in range(10_000)]
                changes = asyncio.gather(*map(anext, watches))
                await inboxes.put("first page", "")
                for first in range(4):
                    await inboxes.batch({f"{n}/": str(n) for n in range(first, 10_000, 4)})
                assert [it.json() for it in await changes] == list(range(10_000))
                assert (await anext(unread)).key == b"first page"
                assert len({(await anext(unread)).key for _ in range(10_000)}) == 10_000

        asyncio.run(main())
    """)


def test_scans_tails_observers_claims_streams_and_events_take_no_descriptor() -> None:
    run_limited("""
        async def chunks():
            yield b"chunk"
            await asyncio.Event().wait()

        async def serve(request):
            return chunks()

        async def main():
            async with libring.open(memory=True, shards=1, timeout=100) as node:
                keys, topic, many = node.partition("keys"), node.topic("topic"), range(1100)
                await keys.batch({"a": "", "b": ""})
                node.handle("stream", serve)
                proc = topic.proc("proc", shared=True, max_pending=2000, reclaim_timeout=100)
                assert await proc.claim() is None
                claims = asyncio.gather(*(proc.claim(wait=100) for _ in many))
                events = [node.events() for _ in many]
                iterators = [keys.scan() for _ in many]
                iterators += [topic.tail("") for _ in many]
                iterators += [node.election("election").observe() for _ in many]
                responses = [await node.request("key", "stream") for _ in range(200)]
                iterators += map(aiter, responses)
                firsts = asyncio.gather(*map(anext, iterators))
                await topic.commit_all(["record" for _ in many])
                assert all(await claims)
                await firsts
                assert len(os.listdir("/dev/fd")) < 100

        asyncio.run(main())
    """)


def test_blocking_watches_take_no_descriptor_also_in_a_child_of_fork() -> None:
    run_limited("""
        def watch_many(node):
            keys = node.partition("keys")
            after = keys.put("start", "")
            watches = [keys.watch(after=after) for _ in range(2000)]
            keys.put("key", "")
            assert all(next(watch).key == b"key" for watch in watches)
            return watches

        with libring.sync.open(memory=True, shards=1) as node:
            watches = watch_many(node)
            if os.fork() == 0:
                try:
                    next(watches[0])
                except libring.RingForked:
                    del watches
                    watch_many(libring.sync.open(memory=True, shards=1))
                    os._exit(0)
                os._exit(1)
            assert os.wait()[1] == 0
            node.partition("keys").put("later", "")
            assert all(next(watch).key == b"later" for watch in watches)
    """)


def test_simulated_watches_take_no_descriptor() -> None:
    run_limited("""
        from libring.simulation import simulate

        async def scenario(sim):
            async with libring.open(client=True, join=sim.cluster(1, shards=1)) as node:
                keys = node.partition("keys")
                after = await keys.put("start", "")
                changes = asyncio.gather(*(anext(keys.watch(after=after)) for _ in range(1100)))
                await keys.put("key", "")
                assert {change.key for change in await changes} == {b"key"}

        simulate(scenario, seeds=1)
    """)


def test_a_watch_continues_after_more_abandoned_waits_than_may_be_pending() -> None:
    async def scenario(sim: Sim) -> None:
        async with one() as node, node.partition("keys").watch() as watch:
            for _ in range(70_000):
                step = watch.__anext__()
                step.send(None)
                with pytest.raises(asyncio.CancelledError):
                    step.throw(asyncio.CancelledError())
            await node.partition("keys").put("key", "")
            assert (await anext(watch)).key == b"key"

    simulate(scenario, seeds=1)


@pytest.mark.parametrize(
    "begin",
    [
        lambda node: node.partition("keys").watch(),
        lambda node: node.partition("keys").scan(),
        lambda node: node.topic("topic").tail(),
        lambda node: node.election("election").observe(),
    ],
    ids=["watch", "scan", "tail", "observer"],
)
def test_a_cancelled_task_keeps_no_iterator(
    begin: Callable[[libring.Node], AsyncIterator[object]],
) -> None:
    known: list[weakref.ref[object]] = []

    def remember(iterator: AsyncIterator[object]) -> AsyncIterator[object]:
        known.append(weakref.ref(iterator))
        return iterator

    async def read(node: libring.Node) -> None:
        async for _ in remember(begin(node)):
            pass

    async def scenario(sim: Sim) -> None:
        async with libring.open(client=True, join=sim.cluster(1, shards=1)) as node:
            task = asyncio.create_task(read(node))
            await asyncio.sleep(0)
            assert known[-1]() is not None
            task.cancel()
            await asyncio.wait([task])
            assert task.cancelled() and known[-1]() is None

    simulate(scenario, seeds=1)


async def test_a_watch_frees_its_queue_when_its_block_is_cancelled() -> None:
    is_ready = asyncio.Event()

    async def read(keys: libring.Partition) -> None:
        async with keys.watch() as watch:
            is_ready.set()
            await anext(watch)

    async with one() as node:
        gc.collect()
        before = count_objects(Feed)
        task = asyncio.create_task(read(node.partition("keys")))
        await is_ready.wait()
        assert count_objects(Feed) == before + 1
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled() and count_objects(Feed) == before


async def test_tasks_share_a_watch_although_one_of_them_is_cancelled() -> None:
    async with one() as node, node.partition("keys").watch() as watch:
        first, second, third = (asyncio.create_task(watch.__anext__()) for _ in range(3))
        await asyncio.sleep(0)
        second.cancel()
        await node.partition("keys").batch({"a": "", "b": ""})
        assert {(await first).key, (await third).key} == {b"a", b"b"}


async def test_a_wait_ends_with_its_iterator_or_its_node() -> None:
    async with one() as node:
        closed, other = node.partition("keys").watch(), node.partition("keys").watch()
        await asyncio.gather(closed.ready(), other.ready())
        first, second = (asyncio.create_task(it.__anext__()) for it in (closed, other))
        await asyncio.sleep(0)
        closed.close()
        with pytest.raises(StopAsyncIteration):
            await first
    with pytest.raises(libring.Cancelled):
        await second


def test_a_blocked_thread_holds_up_no_other_watch() -> None:
    with libring.sync.open(memory=True, shards=1) as node, ThreadPoolExecutor() as pool:
        keys = node.partition("keys")
        with keys.watch(prefix="idle") as idle, keys.watch() as busy:
            blocked = pool.submit(list, idle)
            keys.put("key", "")
            assert next(busy).key == b"key"
        assert blocked.result() == []


@pytest.mark.parametrize("kind", ["watch", "tail", "observer"])
def test_a_thread_that_wakes_during_a_close_sees_the_end(
    kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    is_waiting = threading.Event()
    wait, cancel = Feed.wait, Feed.cancel

    async def announce_and_wait(feed: Feed) -> None:
        is_waiting.set()
        await wait(feed)

    def cancel_and_let_the_reader_finish(feed: Feed) -> None:
        cancel(feed)
        blocked.exception()

    with libring.sync.open(memory=True, shards=1) as node, ThreadPoolExecutor() as pool:
        node.topic("idle").commit("record")
        iterators: dict[str, Callable[[], Any]] = {
            "watch": lambda: node.partition("idle").watch().__enter__(),
            "tail": node.topic("idle").tail,
            "observer": node.election("idle").observe,
        }
        iterator = iterators[kind]()
        monkeypatch.setattr(Feed, "wait", announce_and_wait)
        monkeypatch.setattr(Feed, "cancel", cancel_and_let_the_reader_finish)
        blocked = pool.submit(list, iterator)
        is_waiting.wait()
        iterator.close()
        assert blocked.exception() is None
