"""The example `parts.py` under simulated faults, and on real processes that are killed.

RING_SEEDS sets the number of seeds.
"""

import asyncio
import runpy
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest
from helpers import find_built, find_ports, persist

import libring
from libring.simulation import Sim, simulate

EXAMPLE = str(Path(__file__).parent.parent / "examples/parts.py")
Billing = runpy.run_path(EXAMPLE)["Billing"]
Start = Callable[[list[str]], subprocess.Popen[bytes]]

PRICES = [part * part for part in range(100)]
CUSTOMERS = ["ada", "alan"]
# A worker that is stuck in each part from a given one, until its stdin closes.
WORKER = """
import asyncio, runpy, sys
import libring

async def main(example, stuck_from, *join):
    released = asyncio.create_task(asyncio.to_thread(sys.stdin.read))

    async def price(customer, part):
        if part >= int(stuck_from):
            print(part, flush=True)
            await asyncio.shield(released)
        return part * part

    async with libring.open(client=True, join=list(join)) as node:
        async with runpy.run_path(example)["Billing"](node, price).running():
            await asyncio.Event().wait()

asyncio.run(main(*sys.argv[1:]))
"""


async def check_charges(node: libring.Node, customers: list[str]) -> None:
    await node.queue("bills").wait_until_done()
    charges = [record.json() async for record in node.topic("charges").range()]
    charges.sort(key=lambda charge: charge["customer"])
    assert charges == [{"customer": name, "prices": PRICES} for name in customers]
    status = await node.queue("bills").status()
    assert status and status.counts == libring.JobCounts(completed=101 * len(customers))


async def scenario(sim: Sim) -> None:
    join = sim.cluster(3, shards=2)
    answered: set[tuple[str, str]] = set()

    async def price(_: str, part: int) -> int:
        await asyncio.sleep(4 * sim.random())
        if sim.random() < 0.02:
            raise ConnectionError("the meter does not respond")
        return PRICES[part]

    async def serve(host: str) -> None:
        async with libring.open(client=True, join=join) as node:
            billing = Billing(node, price)
            async with billing.running():
                # Each host requests each bill, and does so again after a restart.
                for name in CUSTOMERS:
                    assert await persist(partial(billing.bill, name, "2026-01")) == sum(PRICES)
                    answered.add((host, name))
                await asyncio.Event().wait()

    async def until_answered() -> None:
        while len(answered) < 2 * len(CUSTOMERS):
            await asyncio.sleep(1)

    for host in ("a", "b"):
        sim.host(host, partial(persist, partial(serve, host)))
        sim.lose_responses(host, 0.5)
    chaos = asyncio.create_task(sim.chaos(600))
    await until_answered()
    chaos.cancel()

    async def check() -> None:
        async with libring.open(client=True, join=join) as node:
            await check_charges(node, CUSTOMERS)

    await persist(check)


def test_each_bill_is_charged_once_under_faults() -> None:
    simulate(scenario, seeds=1, limit=3600)


@pytest.fixture
def start() -> Iterator[Start]:
    """Starts processes that end with the test."""
    with ExitStack() as stack:

        def start(command: list[str]) -> subprocess.Popen[bytes]:
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        yield start


async def test_a_bill_is_charged_once_although_a_worker_and_the_leader_are_killed(
    start: Start, tmp_path: Path
) -> None:
    port = find_ports(3)
    addresses = {f"m{at}": f"127.0.0.1:{port + at}" for at in range(3)}
    serve = [str(find_built("ring")), "serve", "--shards=2"]
    serve += [f"--member={name}={address}" for name, address in addresses.items()]
    members = {it: start([*serve, f"--name={it}", f"--data={tmp_path / it}"]) for it in addresses}

    async def stuck_worker(part: int) -> subprocess.Popen[bytes]:
        worker = start([sys.executable, "-c", WORKER, EXAMPLE, str(part), *addresses.values()])
        assert worker.stdout is not None
        try:
            assert await asyncio.to_thread(worker.stdout.readline)
        except asyncio.CancelledError:
            worker.kill()  # ends the thread, for which the event loop would wait
            raise
        return worker

    async with libring.open(client=True, join=list(addresses.values())) as node:
        bills = node.queue("bills")
        await persist(
            lambda: bills.configure(stall_timeout=3, backoff=(0.1, 0.1), keep_completed=600)
        )
        total = asyncio.create_task(persist(partial(Billing(node, None).bill, "ada", "2026-01")))
        (await stuck_worker(30)).kill()

        survivor = await stuck_worker(70)
        leader = (await node.partition("bills").info()).leader  # a name determines its shard
        [name] = [member.name for member in node.members() if member.id == leader]
        assert survivor.stdin is not None and not total.done()
        members[name].kill()
        survivor.stdin.close()

        assert await total == sum(PRICES)
        await persist(partial(check_charges, node, ["ada"]))
        assert any(job.attempts for job in await bills.jobs().to_list()), "no part was lost"
