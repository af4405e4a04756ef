"""The public API under chaos. `chaos judge` checks the journal of each run.

tests/src/bin/chaos in the checkout defines the journal, and has the same scenario in Rust.
RING_SEEDS sets the number of seeds.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import random
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any

from helpers import find_built

import libring
from libring.simulation import Sim, simulate

MEMBERS = {name: f"{name}:7000" for name in ["m1", "m2", "m3"]}
CLIENTS = ["a", "b"]
KEYS = 4
Result = list[list[int]]


class Run:
    """What the scenario and the hosts share."""

    def __init__(self, sim: Sim) -> None:
        self.sim = sim
        self.ids = itertools.count(1)
        self.journal: list[dict[str, Any]] = []
        self.is_calm = False
        self.is_ending = False
        self.restart: str | None = None
        self.idle: dict[str, Callable[[], bool]] = {}

    def record(self, event: str, **fields: object) -> None:
        self.journal.append({"at": round(self.sim.now() * 1000), "event": event, **fields})

    async def call(self, call: object, perform: Callable[[int], Awaitable[Result]]) -> bool:
        self.record("call", id=(id := next(self.ids)), call=call)
        try:
            self.record("ok", id=id, result=await perform(id))
            return True
        except libring.RingError as error:
            self.record("failed", id=id, is_unknown=error.outcome_unknown, error=str(error))
            return False


class Life:
    """What a program does while it has one node open."""

    def __init__(self, run: Run, node: libring.Node) -> None:
        self.run, self.node, self.id = run, node, next(run.ids)
        self.queue: libring.Queue[int | None] = node.queue("tasks")
        self.is_closing = False

    @property
    def is_active(self) -> bool:
        return not self.is_closing and not self.run.is_ending

    async def work(self, is_client: bool) -> None:
        steps: list[tuple[float, Callable[[], Awaitable[object]]]] = [
            (0.5, lambda: random.choice([self.put, self.get])(random.randrange(KEYS))),
            (2, lambda: self.append(random.randrange(KEYS), random.randrange(KEYS))),
            (2, self.watch),
            (2, self.hold_lease),
            (2, self.hold_by_name),
            (4, self.commit),
            (6, self.add_job),
        ]
        if is_client:
            steps += [(0.3, self.request), (0.2, self.process)]
        else:
            self.node.handle("work", self.handle)
            self.node.serve()
        async with asyncio.TaskGroup() as tasks:
            for pause, step in steps:
                tasks.create_task(self.repeat(pause, step))

    async def repeat(self, pause: float, step: Callable[[], Awaitable[object]]) -> None:
        while self.is_active:
            with suppress(libring.RingError, TimeoutError):
                await step()
            await asyncio.sleep(random.uniform(0, pause))

    async def put(self, key: int) -> bool:
        async def put(id: int) -> Result:
            return [[await self.node.partition("keys").put(str(key), str(id))]]

        return await self.run.call({"put": key}, put)

    async def get(self, key: int) -> bool:
        async def get(_: int) -> Result:
            found = await self.node.partition("keys").get(str(key))
            return [[int(found.value), found.revision]] if found else []

        return await self.run.call({"get": key}, get)

    async def append(self, *lists: int) -> bool:
        async def append(id: int) -> Result:
            async with self.node.transaction() as t:
                texts = [await t.get(f"list-{number}", "list") or b"" for number in lists]
                t.put(f"list-{lists[1]}", "list", texts[1] + b" %d" % id)
            return [[int(element) for element in text.split()] for text in texts]

        return await self.run.call({"append": lists}, append)

    async def watch(self) -> None:
        id = next(self.run.ids)
        async with asyncio.timeout(random.uniform(0, 40)):
            async for _, value, revision in self.node.partition("keys").watch():
                self.run.record("change", watch=id, revision=revision, value=int(value or 0))

    def record_held(self, id: int, name: str, held: libring.Lease | libring.Holding) -> None:
        left = int(held.left * 1000)
        self.run.record("held", id=id, life=self.id, name=name, token=held.token, left=left)

    async def hold_lease(self) -> None:
        """Holds the lock or the leadership. Some waits are cancelled."""
        lock = self.node.lock("lock", lease=10, wait=2)
        candidacy = self.node.election("election", lease=3, wait=2).elect("me")
        async with asyncio.timeout(random.random() if random.random() < 0.25 else None):
            lease = await (lock if random.random() < 0.5 else candidacy).acquire()
        id = next(self.run.ids)
        for _ in range(random.randint(1, 60)):
            self.record_held(id, lease.name, lease)
            await asyncio.sleep(0.04)
        self.run.record("released", id=id)
        await lease.release()

    async def hold_by_name(self) -> None:
        id, permit = next(self.run.ids), self.node.semaphore("permit", 1, lease=2, wait=3)
        self.record_held(id, "permit", held := await permit.acquire_as(str(id)))
        await asyncio.sleep(random.random())
        self.record_held(id, "permit", await permit.renew(str(id), held.token))
        if random.random() < 0.75:
            self.run.record("released", id=id)
            await permit.release(str(id), held.token)

    async def handle(self, request: libring.Request) -> None:
        self.run.record("handled", request=int(request.body))
        await asyncio.sleep(random.uniform(0, 0.3))

    async def request(self) -> None:
        async def send(id: int) -> Result:
            await self.node.request(str(id), "work", str(id), once=once)
            return []

        await self.run.call({"request": (once := random.random() < 0.5)}, send)

    async def commit(self) -> None:
        async def commit(id: int) -> Result:
            await self.node.topic("jobs").commit(str(id))
            return []

        await self.run.call("commit", commit)

    async def process(self) -> None:
        async with self.worker(), self.queue_worker():
            while self.is_active:
                await asyncio.sleep(0.2)

    def worker(self) -> Any:
        return self.node.processor(
            "work",
            self.run_job,
            source="jobs",
            to="done",
            shared=True,
            concurrency=2,
            max_run_time=3,
            max_reclaims=1000,
            reclaim_timeout=2,
            backoff=(1, 1),
        )

    async def run_job(self, batch: libring.Batch) -> str:
        """Some attempts fail, and some go on for a while after their run time."""
        id, job, luck = next(self.run.ids), int(batch.logs[0].body), random.randrange(20)
        self.run.record("run", id=id, life=self.id, job=job, charged=batch.reclaims)
        try:
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(5 if luck == 0 else luck / 50)
            await asyncio.sleep(3 if luck == 0 else 0)
            if luck == 1:
                raise libring.Retry(1)
            return str(job)
        finally:
            self.run.record("ran", id=id)

    async def add_job(self) -> None:
        key, is_delayed = random.choice([None, *range(KEYS)]), random.random() < 0.25
        options: dict[str, Any] = {
            "key": None if key is None else str(key),
            "delay": random.uniform(0, 5) if is_delayed else None,
        }

        async def add(id: int) -> Result:
            if random.random() < 0.5:
                return [[(await self.queue.add(id, **options)).seq]]
            t = self.node.transaction()
            t.add(self.queue, id, **options)
            return [[added.seq for added in await t.commit()]]

        await self.run.call({"add": {"key": key, "is_delayed": is_delayed}}, add)

    @asynccontextmanager
    async def queue_worker(self) -> AsyncIterator[None]:
        await self.queue.configure(attempts=None, backoff=(1, 1), stall_timeout=2)
        await self.queue.schedule("tick", None, every=8, overlap=True)
        async with self.queue.work(self.attempt, max_run_time=3, on_error=lambda *_: None):
            yield

    async def attempt(self, job: libring.Job[int | None]) -> None:
        """Some attempts postpone their job, some fail, and some outlast their run time."""
        claim, luck = int(job.token.split(".")[1]), random.randrange(20)
        occurrence = job.scheduled_at and int(job.scheduled_at.timestamp())
        details = {"call": job.data, "occurrence": occurrence, "charged": job.attempt - 1}
        self.run.record("attempt", claim=claim, seq=job.id.seq, **details)
        if luck >= 17:
            self.run.record("postponed", claim=claim)
            raise libring.Postpone(0.5)
        await asyncio.sleep(5 if luck == 0 else luck / 50)
        if luck <= 2:
            raise libring.Retry(0.5) if luck == 1 else RuntimeError("bad luck")
        self.run.record("finishing", claim=claim)
        if luck == 3:
            raise libring.PermanentError("very bad luck")
        async with self.node.transaction() as t:
            t.append("effects", [job.id.seq, claim])
            t.ack(job)

    async def finish_queue(self) -> None:
        """Runs the remaining jobs, and records the outcomes of all."""
        async with self.queue_worker(), asyncio.timeout(300):
            await self.queue.unschedule("tick")
            while any(job.state != "dead" for job in await self.queue.jobs().to_list()):
                await asyncio.sleep(0.5)
        dead = [job.id.seq async for job in self.queue.jobs()]
        effects = [record.json() async for record in self.node.topic("effects").range()]
        self.run.record("outcomes", effects=effects, dead=dead)


async def open_node(name: str) -> libring.Node:
    while True:
        with suppress(libring.RingTimeout):
            if name in MEMBERS:
                return await libring.open(
                    name=name, members=MEMBERS, shards=2, timeout=5, hold_requests=True
                )
            return await libring.open(client=True, join=list(MEMBERS.values()), timeout=5)


async def program(run: Run, host: str) -> None:
    while await live(run, host, node := await open_node(host)):
        pass
    gauges = {"ring_calls_open 0", "ring_requests_waiting 0"}
    run.idle[host] = lambda: gauges <= metrics
    metrics: set[str] = set()
    while True:
        metrics = set((await node.metrics()).splitlines())
        await asyncio.sleep(1)


async def live(run: Run, host: str, node: libring.Node) -> bool:
    """Returns whether the node was closed."""
    life, end = Life(run, node), run.sim.now() + random.uniform(0, 120)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(life.work(host in CLIENTS))
        if run.restart == host:
            await until("a member is not ready", node.readiness)
            run.restart = None
        while run.restart != host and (run.is_calm or run.sim.now() < end):
            if run.is_ending:
                return False
            await asyncio.sleep(0.1)
        life.is_closing = True
        run.record("closing", life=life.id)
        await node.close(timeout=None if run.is_calm else random.choice([0.02, None]))
    return True


async def until(problem: str, is_done: Callable[[], object]) -> None:
    for _ in range(600):
        if is_done():
            return
        await asyncio.sleep(0.1)
    raise AssertionError(f"{problem} after a minute")


async def observe(run: Run, node: libring.Node) -> None:
    async for leader in node.election("election").observe():
        if leader:
            run.record("observed", token=leader.token)


async def check_remains(run: Run) -> None:
    """Checks that no node renews or waits for anything, and records the final state."""
    async with await open_node("check") as node:
        await asyncio.sleep(10)
        for place in [node.lock("lock"), node.semaphore("permit"), node.election("election")]:
            info = await place.read()
            assert not info or not info.active + info.waiting, f"no program has this lease: {info}"
        life = Life(run, node)
        async with life.worker():
            await node.wait_for_procs("work", timeout=300)
        await life.finish_queue()
        for key in range(KEYS):
            assert await life.get(key) and await life.append(key, (key + 1) % KEYS)
        await until("a call is left in a node", lambda: all(idle() for idle in run.idle.values()))
        run.record("output", jobs=[int(job.body) async for job in node.topic("done").range()])


async def scenario(sim: Sim) -> None:
    run = Run(sim)
    for host in [*MEMBERS, *CLIENTS]:
        sim.host(host, partial(program, run, host))
    await asyncio.sleep(2)
    await sim.chaos(60)
    run.is_calm = True
    for client in CLIENTS * 2:  # these pauses outlast the wait for a lock, but not its lease
        await asyncio.sleep(4)
        sim.pause(client, 6)
    await asyncio.sleep(15)
    observer = asyncio.create_task(observe(run, await open_node("observer")))
    run.record("calm")
    for run.restart in MEMBERS:
        await until("a member has not restarted", lambda: run.restart is None)
        await asyncio.sleep(2)
    for client in CLIENTS:
        sim.stall(client, 8)
    await asyncio.sleep(12)
    run.is_ending = True
    await until("a call has not ended", lambda: len(run.idle) == 5)
    observer.cancel()
    await check_remains(run)
    command = [str(find_built("chaos")), "judge"]
    judged = subprocess.run(command, input=json.dumps(run.journal), text=True, capture_output=True)
    assert judged.returncode == 0, judged.stderr


def test_the_api_keeps_its_promises_under_chaos() -> None:
    simulate(scenario)
