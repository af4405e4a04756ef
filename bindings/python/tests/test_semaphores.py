"""Semaphores, locks and elections: holding, waiting and lost leases."""

from __future__ import annotations

import asyncio
import gc
import time
import weakref
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from unittest.mock import ANY

import pytest
from helpers import member_and_client, one

import libring
from libring import (
    Conflict,
    Fenced,
    InvalidArgument,
    Leader,
    LeaseLost,
    NotFound,
    NotHeld,
    RingClosed,
    Taken,
    sync,
)
from libring.simulation import Sim, simulate


async def until_read(
    place: libring.Semaphore | libring.Lock | libring.Election, **numbers: int
) -> None:
    """Polls until the holder and waiter counts match."""
    while True:
        found = await place.read()
        if found is not None and found._asdict() | numbers == found._asdict():
            return


async def take_away(node: libring.Node, name: str, lease: libring.Lease) -> None:
    """Releases another node's lease. That node notices at its next renewal."""
    assert await node.semaphore(name).release(lease.holder, lease.token)


async def test_permits_are_limited_and_pass_to_waiters() -> None:
    async with member_and_client() as (member, client):
        jobs = member.semaphore("jobs", 2)
        first = await jobs.acquire()
        second = await client.semaphore("jobs", 2).acquire()
        assert first.is_held and 5 < second.left < 10
        assert await jobs.try_acquire() is None
        with pytest.raises(Taken):
            await member.semaphore("jobs", wait=0.1).acquire()
        waits = asyncio.create_task(client.semaphore("jobs").acquire())
        await until_read(jobs, permits=2, active=2, waiting=1)
        found = await jobs.read()
        assert found is not None
        assert {holder.name for holder in found.holders} == {first.holder, second.holder}
        [contended] = await client.contended()
        assert (contended.name, contended.kind, contended.waiting) == ("jobs", "semaphore", 1)
        assert await first.release()
        third = await waits
        assert third.token > second.token > first.token
        assert not first.is_held
        assert not await first.release()


async def test_a_block_releases_its_lease() -> None:
    async with one() as node:
        jobs = node.semaphore("jobs", 1)
        async with jobs as lease:
            assert lease.is_held and lease.holder.startswith("one/")
            assert await jobs.try_acquire() is None
        with pytest.raises(KeyError):
            async with jobs:
                raise KeyError("a mistake in the block")
        async with jobs as lease:
            await lease.release()  # an early release is allowed
        lease = await jobs.acquire()
        async with lease:
            pass
        with pytest.raises(LeaseLost):
            async with lease:
                pytest.fail("a block must not run under an ended lease")
        await until_read(jobs, active=0)


async def test_several_tasks_use_one_object() -> None:
    async with one() as node:
        jobs = node.semaphore("jobs", 3)
        running, most, tokens = 0, 0, set()
        is_full = asyncio.Event()

        async def work() -> None:
            nonlocal running, most
            async with jobs as lease:
                tokens.add(lease.token)
                running += 1
                most = max(most, running)
                if running == 3:
                    is_full.set()
                await is_full.wait()
                await node.partition("users").get("ada")
                running -= 1

        await asyncio.gather(*(work() for _ in range(50)))
        assert (most, len(tokens)) == (3, 50)


async def test_a_generator_releases_its_own_lease_in_any_task() -> None:
    async with one() as node:
        jobs = node.semaphore("jobs", 3)

        async def hold() -> AsyncGenerator[libring.Lease, None]:
            async with jobs as lease:
                yield lease

        generators = [hold() for _ in range(3)]
        leases = [await anext(generator) for generator in generators]
        await generators[0].aclose()
        await until_read(jobs, active=2)
        assert [lease.is_held for lease in leases] == [False, True, True]
        await asyncio.ensure_future(generators[1].aclose())  # as asyncio does for a dropped one
        await until_read(jobs, active=1)
        assert [lease.is_held for lease in leases] == [False, False, True]
        await generators[2].aclose()


def test_a_generator_releases_its_own_lease_on_any_thread() -> None:
    with sync.open(memory=True, shards=1) as node, ThreadPoolExecutor(1) as pool:
        jobs = node.semaphore("jobs", 3)

        def hold() -> Iterator[sync.Lease]:
            with jobs as lease:
                yield lease

        generators = [hold() for _ in range(3)]
        leases = [next(generator) for generator in generators]
        list(generators[0])
        assert [lease.is_held for lease in leases] == [False, True, True]
        pool.submit(list, generators[1]).result()
        assert [lease.is_held for lease in leases] == [False, False, True]
        list(generators[2])


def test_an_exit_stack_releases_no_lease_of_another_block() -> None:
    with sync.open(memory=True, shards=1) as node, ThreadPoolExecutor(1) as pool:
        jobs, stack = node.semaphore("jobs", 2), ExitStack()
        only = stack.enter_context(jobs)
        pool.submit(stack.close).result()
        assert not only.is_held

        with jobs as outer:
            inner = stack.enter_context(jobs)
            stack.close()
            assert outer.is_held and not inner.is_held

            inner = stack.enter_context(jobs)
            with pytest.raises(RuntimeError, match="nothing was released"):
                pool.submit(stack.close).result()
            assert outer.is_held and inner.is_held


async def test_a_block_is_cancelled_when_its_lease_is_lost() -> None:
    async with member_and_client() as (member, client):
        events = client.events()
        was_cancelled = False
        with pytest.raises(LeaseLost):
            async with client.lock("door", lease=3) as lease:
                try:
                    # The cancellation may arrive before `take_away` returns.
                    await take_away(member, "door", lease)
                    await asyncio.Event().wait()
                except asyncio.CancelledError:
                    was_cancelled = True
                    assert not lease.is_held
                    raise
        assert was_cancelled
        task = asyncio.current_task()
        assert task is not None and task.cancelling() == 0, "the task continues unaffected"
        await lease.lost()
        async for event in events:
            if event.kind == "lease_lost":
                assert (event.name, event.holder, event.token) == (
                    "door",
                    lease.holder,
                    lease.token,
                )
                break


async def test_the_outcome_of_a_block_depends_on_how_it_handles_a_lost_lease() -> None:
    async with member_and_client() as (member, client):

        async def lose(end: Callable[[], object]) -> None:
            async with client.lock("door", lease=3) as lease:
                await take_away(member, "door", lease)
                try:
                    await asyncio.Event().wait()
                finally:
                    end()

        def fail() -> None:
            raise KeyError("while it cleaned up")

        with pytest.raises(KeyError):
            await lose(fail)
        with pytest.raises(LeaseLost):
            async with client.lock("door", lease=3) as lease:
                await take_away(member, "door", lease)
                try:
                    await lease.lost()
                    await asyncio.Event().wait()
                except asyncio.CancelledError:
                    pass  # the block still fails if it ignores the cancellation

        # If another caller also cancels the task, the task stays cancelled.
        losing = asyncio.create_task(lose(lambda: losing.cancel()))
        with pytest.raises(asyncio.CancelledError):
            await losing


async def test_a_timeout_ends_a_block_and_releases_its_lease() -> None:
    async with one() as node:
        door = node.lock("door")
        with pytest.raises(TimeoutError) as ended:
            async with asyncio.timeout(0.1), door:
                await asyncio.Event().wait()
        assert not isinstance(ended.value, libring.RingError)
        async with door:
            with pytest.raises(TimeoutError) as ended:
                async with asyncio.timeout(0.1), door:
                    pytest.fail("it is taken")
            assert not isinstance(ended.value, libring.RingError)
            await until_read(door, active=1, waiting=0)


async def test_a_cancelled_waiter_leaves_the_queue() -> None:
    async with member_and_client() as (_, client):
        door = client.lock("door")
        lease = await door.acquire()
        tasks = [asyncio.create_task(door.acquire()) for _ in range(20)]
        await until_read(door, active=1, waiting=20)
        for task in tasks:
            task.cancel()
        await until_read(door, active=1, waiting=0)
        # Also cancel around the time of the grant. The cancelled waiter must either get the lease
        # or leave the lock free.
        for at in range(100):
            gives_up, waits = (asyncio.create_task(door.acquire()) for _ in range(2))
            releasing = asyncio.create_task(lease.release())
            for _ in range(at):
                await asyncio.sleep(0)
            gives_up.cancel()
            [given] = await asyncio.gather(gives_up, return_exceptions=True)
            if isinstance(given, libring.Lease):
                await given.release()
            await releasing
            lease = await waits
        await lease.release()
        assert not client.core.leases


@pytest.mark.parametrize(
    "acquire",
    [
        lambda node, name: node.lock(name).try_acquire(),
        lambda node, name: node.lock(name).shared().acquire(),
        lambda node, name: node.semaphore(name, 1).acquire(),
        lambda node, name: node.election(name).elect("me"),
    ],
)
async def test_a_dropped_lease_stays_held_until_its_node_closes(
    acquire: Callable[[libring.Node, str], Awaitable[libring.Lease]],
) -> None:
    async with member_and_client() as (member, client):
        with pytest.warns(RuntimeWarning, match='"door" was dropped, and stays held'):
            holder = (await acquire(client, "door")).holder
            gc.collect()
        await (await acquire(client, "later")).release()
        found = await client.lock("door").read()
        assert found is not None and [it.name for it in found.holders] == [holder]

        await client.close()
        await (await acquire(member, "door")).release()


def test_a_dropped_lease_keeps_its_node_until_it_is_lost() -> None:
    async def scenario(sim: Sim) -> None:
        join = sim.cluster(1, shards=1)
        async with libring.open(client=True, join=join) as other:
            node = await libring.open(client=True, join=join, name="dropped")
            reference = weakref.ref(node)
            with pytest.warns(RuntimeWarning, match='"door" was dropped'):
                holder = (await node.lock("door", lease=3).acquire()).holder
                del node
                gc.collect()
            await asyncio.sleep(60)
            assert await other.lock("door").try_acquire() is None

            assert await other.lock("door").release(holder)
            await asyncio.sleep(60)
            gc.collect()
            assert reference() is None

    simulate(scenario, seeds=1)


async def test_a_named_holder() -> None:
    async with member_and_client() as (member, client):
        jobs, same = member.semaphore("jobs", 1, lease=5), client.semaphore("jobs", 1, lease=5)
        with pytest.raises(ValueError, match="holder: the name is empty"):
            await jobs.acquire_as("")
        token, left = await jobs.acquire_as("me")
        assert 4 < left < 5
        assert (await same.acquire_as(b"me")).token == token
        assert (await same.renew("me", token)).token == token
        with pytest.raises(NotHeld):
            await jobs.renew("me", token + 99)
        assert await same.release("me", token)
        assert not await jobs.release("me", token)
        assert (await jobs.acquire_as("you")).token > token
        with pytest.raises(Fenced):
            await jobs.release("me", token)


async def test_named_holders_of_a_lock_try_and_are_released_without_a_token() -> None:
    async with member_and_client() as (member, client):
        door, same = member.lock("door", lease=60), client.lock("door", lease=60)
        token, _ = await door.shared().acquire_as("ada")
        assert await same.shared().try_acquire_as("bob") is not None
        assert await same.try_acquire_as("eve") is None
        assert (await same.renew("ada", token)).token == token
        assert await same.release("ada", token) and await door.release("bob")
        assert not await door.release("bob")
        writer = await same.try_acquire_as("eve")
        assert writer is not None and writer.token > token
        assert await door.shared().try_acquire_as("ada") is None


async def test_a_name_has_only_one_kind_and_the_error_reports_which() -> None:
    async with one() as node:
        await node.semaphore("jobs", 2).create()
        await node.semaphore("jobs", 2).create()
        with pytest.raises(Conflict, match="2"):
            await node.semaphore("jobs", 3).create()
        with pytest.raises(Conflict, match="semaphore"):
            await node.lock("jobs").acquire()
        with pytest.raises(NotFound):
            await node.semaphore("unknown").acquire()
        assert await node.semaphore("unknown").read() is None
        lease = await node.semaphore("one", 1).acquire()
        waits = asyncio.create_task(node.semaphore("one", 1).acquire())
        await until_read(node.semaphore("one"), waiting=1)
        await node.semaphore("one").destroy()
        with pytest.raises(NotFound):
            await waits
        with pytest.raises(NotFound):
            await node.semaphore("one").destroy()
        await lease.release()


async def test_a_wrong_argument_is_named() -> None:
    async with one() as node:
        jobs = node.semaphore("jobs", 1)
        wrong: list[tuple[type[Exception], str, Callable[[], Awaitable[object] | object]]] = [
            (ValueError, "name: 0 bytes", lambda: node.lock("")),
            (TypeError, "name: .*int", lambda: node.lock(7)),  # type: ignore[arg-type]
            (ValueError, "permits: 0", lambda: node.semaphore("jobs", 0)),
            (ValueError, "lease: -1", lambda: node.lock("door", lease=-1)),
            (TypeError, "wait: .*str", lambda: node.lock("door", wait="1")),  # type: ignore[arg-type]
            (TypeError, "create: ", lambda: node.semaphore("jobs").create()),
            (InvalidArgument, "lease", lambda: node.lock("door", lease=0.01).acquire()),
            (InvalidArgument, "lease", lambda: node.lock("door", lease=1e6).acquire()),
            (InvalidArgument, "holder", lambda: jobs.acquire_as("x" * (100 << 10))),
            (InvalidArgument, "value", lambda: node.election("boss").elect(bytes(1 << 20))),
            (TypeError, "value: .*int", lambda: node.election("boss").elect(7)),  # type: ignore[arg-type]
            (TypeError, "holder: .*None", lambda: jobs.acquire_as(None)),  # type: ignore[arg-type]
            (ValueError, "token: 0", lambda: jobs.renew("me", 0)),
        ]
        for error, text, call in wrong:
            with pytest.raises(error, match=text):
                result = call()
                assert isinstance(result, Awaitable), text
                await result
        assert not node.core.leases


async def test_observers_see_the_current_leader() -> None:
    async with member_and_client() as (member, client):
        boss = member.election("boss")
        observer = client.election("boss").observe()
        assert await anext(observer) is None
        async with boss.elect("one") as lease:
            assert await anext(observer) == Leader(b"one", lease.token)
            second = asyncio.ensure_future(client.election("boss").elect(b"two"))
            await until_read(boss, waiting=1)
            found = await boss.read()
            assert found is not None and found.holders[0].value == "one"
        leader = await anext(observer) or await anext(observer)  # briefly no leader
        assert leader == Leader(b"two", (await second).token)
        with pytest.raises(Taken):
            await member.election("boss", wait=0.1).elect("three")
        observer.close()
        assert [leader async for leader in observer] == []


async def test_a_closed_node_holds_and_awaits_nothing() -> None:
    async with member_and_client() as (member, client):
        by_hand = await client.lock("a", lease=600).acquire()
        under = asyncio.Event()

        async def run() -> None:
            async with client.lock("b", lease=600):
                under.set()
                await asyncio.Event().wait()

        runs = asyncio.create_task(run())
        await under.wait()
        stands = asyncio.ensure_future(member.election("boss").elect())
        await stands
        awaits = asyncio.ensure_future(client.election("boss").elect())
        await until_read(member.election("boss"), waiting=1)
        observer = client.election("boss").observe()
        assert await anext(observer)
        begin = time.monotonic()

        await client.close()

        assert not by_hand.is_held
        await by_hand.lost()
        with pytest.raises(LeaseLost):
            await runs
        with pytest.raises(RingClosed):
            await awaits
        with pytest.raises(libring.RingError):
            await anext(observer)
        with pytest.raises(RingClosed):
            await client.lock("c").acquire()
        for name in "ab":
            await (await member.lock(name).acquire()).release()
        assert time.monotonic() - begin < 10, "no call waited for a lease to expire"


async def test_waiting_for_the_loss_ends_with_the_lease() -> None:
    async with one() as node:
        lease = await node.lock("door").acquire()
        waits = asyncio.create_task(lease.lost())
        await asyncio.sleep(0)
        assert not waits.done()
        await lease.release()
        await waits


async def test_keys_expire_after_their_ttl_or_with_their_node() -> None:
    async with member_and_client() as (member, client):
        services = member.partition("services")
        async with services.watch() as watch:
            begin = time.monotonic()
            await services.put("a", "1", ttl=0.5)
            assert (await anext(watch)).value == b"1"
            assert (await anext(watch)).value is None
            assert 0.5 <= time.monotonic() - begin < 5
            await client.partition("services").put("web", "here", while_up=True)
            assert (await anext(watch)).value == b"here"
            await client.close()
            assert (await anext(watch)).value is None
        with pytest.raises(TypeError, match="ttl.*while_up"):
            await services.put("a", "1", ttl=1, while_up=True)
        with pytest.raises(ValueError, match="ttl: 0"):
            await services.put("a", "1", ttl=0)
        with pytest.raises(InvalidArgument, match="years"):
            await services.put("a", "1", ttl=1e9)


@pytest.mark.parametrize("data", [b"\xff\x00\n", "é".encode()])
async def test_a_holder_has_the_exact_bytes_of_its_name_and_value(data: bytes) -> None:
    async with one() as node, node.election("leader").elect(data):
        await node.lock("door").acquire_as(data)
        election, lock = await node.election("leader").read(), await node.lock("door").read()
        assert election is not None and lock is not None
        [leader], [holder] = election.holders, lock.holders
        assert (leader.value_bytes, holder.name_bytes, holder.value_bytes) == (data, data, b"")
        assert leader.value == holder.name == data.decode(errors="replace")


async def test_a_resize_admits_waiters_and_takes_no_permit_away() -> None:
    async with one() as node:
        old = node.semaphore("exports", 1, wait=600)
        first, waiter = await old.acquire(), asyncio.create_task(old.acquire())
        await until_read(old, waiting=1)
        assert await node.semaphore("exports").resize(2) == 1
        second = await waiter

        new = node.semaphore("exports", 2)
        assert await new.resize(1) == 2
        assert await new.read() == ("exports", "semaphore", 1, 2, 0, ANY)
        assert await first.release() and await new.try_acquire() is None
        assert await second.release()
        async with new:
            assert await old.try_acquire() is None


def test_a_resize_needs_a_semaphore_or_the_number_of_its_handle() -> None:
    with sync.open(memory=True, shards=1) as node:
        with pytest.raises(NotFound):
            node.semaphore("exports").resize(2)
        assert node.semaphore("exports", 3).resize(2) == 3
        node.semaphore("exports", 3).create()
        with pytest.raises(Conflict, match="resize"):
            node.semaphore("exports", 4).create()
        with node.lock("lock"), pytest.raises(Conflict):
            node.semaphore("lock").resize(2)
        for wrong in (0, 2**32):
            with pytest.raises(ValueError, match="^permits: "):
                node.semaphore("exports").resize(wrong)
        assert node.semaphore("exports").resize(2) == 2
