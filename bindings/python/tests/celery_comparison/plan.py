"""The settings, tasks, revocations and faults of a seed. Times are seconds from the start."""

from __future__ import annotations

from dataclasses import dataclass
from random import Random
from typing import Final, Literal, TypeAlias

FaultKind: TypeAlias = Literal["pause", "stall", "kill", "warm", "cold"]


@dataclass(frozen=True)
class Plan:
    seed: int
    pool: str
    prefetch_multiplier: int
    timezone: str
    is_shared: bool
    """Whether the workers share a member. Otherwise they are clients of `ring serve`."""
    queues: list[str]
    workers: list[Worker]
    stalls: list[Fault]
    """The pauses of the broker's server."""
    tasks: list[Task]
    revocations: list[Revocation]

    def __str__(self) -> str:
        late = sum(task.is_late for task in self.tasks)
        faults = self.stalls + [fault for worker in self.workers for fault in worker.faults]
        kinds = " ".join(fault.kind for fault in sorted(faults, key=lambda it: it.at))
        return (
            f"{self.pool} {'+'.join(str(worker.concurrency) for worker in self.workers)}"
            f" x{self.prefetch_multiplier}, {'shared' if self.is_shared else 'server'},"
            f" {len(self.queues)} queues, {len(self.tasks)} tasks ({late} late),"
            f" {kinds or 'no faults'}"
        )


@dataclass(frozen=True)
class Worker:
    """A worker, and those that replace it after its kills and shutdowns."""

    concurrency: int
    queues: list[str]
    faults: list[Fault]


@dataclass(frozen=True)
class Fault:
    at: float
    kind: FaultKind
    seconds: float
    """The length of a pause or stall, or the time until a replacement starts."""


@dataclass(frozen=True)
class Task:
    at: float
    queue: str
    priority: int
    is_late: bool
    seconds: float
    delay: float
    delay_form: Literal["countdown", "eta", "eta without a zone"]
    retries: list[float]
    """The countdown of each retry."""


@dataclass(frozen=True)
class Revocation:
    at: float
    task: int


def make_plan(seed: int) -> Plan:
    rng = Random(seed)
    pool = POOLS[seed % len(POOLS)]
    queues = ["a", "b", "c", "d"][: rng.choice([1, 2, 2, 3, 4])]
    is_shared = rng.random() < 0.35
    kinds = rng.choices(FAULT_KINDS, k=rng.choice([0, 1, 2, 3, 3, 4, 5]))
    if is_shared:  # a pause of the member's host is its stall
        kinds = ["pause" if kind == "stall" else kind for kind in kinds]
    faults = sorted((make_fault(rng, kind) for kind in kinds), key=lambda it: it.at)
    workers = make_workers(rng, pool, queues, [it for it in faults if it.kind != "stall"])
    tasks = make_tasks(rng, queues, sum(worker.concurrency for worker in workers))
    return Plan(
        seed=seed,
        pool=pool,
        prefetch_multiplier=rng.choice([1, 1, 2, 4]),
        timezone=rng.choice(["UTC", "UTC", "Asia/Tokyo", "America/Phoenix"]),
        is_shared=is_shared,
        queues=queues,
        workers=workers,
        stalls=[fault for fault in faults if fault.kind == "stall"],
        tasks=tasks,
        revocations=make_revocations(rng, tasks),
    )


def make_fault(rng: Random, kind: FaultKind) -> Fault:
    is_long = kind in ("pause", "stall") and rng.random() < 0.8
    seconds = STALL_TIMEOUT * (rng.uniform(0.9, 1.9) if is_long else rng.uniform(0.05, 0.3))
    return Fault(rng.uniform(0.3, 7), kind, seconds)


def make_workers(rng: Random, pool: str, queues: list[str], faults: list[Fault]) -> list[Worker]:
    """The first consumes all queues."""
    workers = []
    for number in range(rng.choice([1, 2, 2, 2, 3])):
        omitted = 1 if number and len(queues) > 2 and rng.random() < 0.4 else 0
        concurrency = 1 if pool == "solo" else rng.choice([1, 2, 2, 3])
        workers.append(Worker(concurrency, rng.sample(queues, len(queues) - omitted), []))
    for fault in faults:
        rng.choice(workers).faults.append(fault)
    return workers


def make_tasks(rng: Random, queues: list[str], slots: int) -> list[Task]:
    """A few bursts, each to one queue at one priority, and single tasks among them."""
    priorities = rng.sample(PRIORITIES, rng.choice([1, 2, 2, 3]))
    late_share = rng.choice([0, 0, 0.5, 0.5, 1])

    def place(at: float) -> tuple[float, str, int]:
        return at, rng.choice(queues), rng.choice(priorities)

    places = [place(rng.uniform(0, 0.2)) for _ in range(4)]
    places += [place(rng.uniform(0, 8)) for _ in range(rng.randint(8, 16))]
    size = rng.choice([8, 30, 30, 30])  # of a burst. The fewer the tasks, the longer they are
    for at in [0.25, *(rng.uniform(0.3, 1.5) for _ in range(rng.randint(1, 2)))]:
        places += [place(at)] * rng.randint(size * 2 // 3, size * 4 // 3)
    places.sort(key=lambda it: it[0])

    lengths = [rng.uniform(0, 2) if rng.random() < 0.95 else rng.uniform(6, 12) for _ in places]
    scale = slots * rng.choice([5, 8, 11, 15, 15]) / sum(lengths)
    return [
        Task(
            at=at,
            queue=queue,
            priority=priority,
            is_late=rng.random() < late_share,
            seconds=min(length * scale, 2.5),
            delay=make_delay(rng, at),
            delay_form=rng.choice(["countdown", "countdown", "eta", "eta without a zone"]),
            retries=rng.choices([0, 0.1, 1], k=rng.randint(1, 2)) if rng.random() < 0.07 else [],
        )
        for (at, queue, priority), length in zip(places, lengths, strict=True)
    ]


def make_delay(rng: Random, at: float) -> float:
    if at <= 0.2 and rng.random() < 0.4:
        return rng.uniform(10.5, 11.5)  # too long to wait in a worker from the start
    return rng.choices([0, rng.uniform(0.1, 4), DISTANT], [85, 12, 3])[0]


def make_revocations(rng: Random, tasks: list[Task]) -> list[Revocation]:
    """Most come while their tasks wait. Tasks with a delay or a retry are preferred."""
    numbers = [number for number, task in enumerate(tasks) if task.delay != DISTANT]
    weights = [4 if tasks[it].delay or tasks[it].retries else 1 for it in numbers]
    chosen = sorted(set(rng.choices(numbers, weights, k=rng.choice([0, 4, 8, 12]))))
    return [Revocation(max(0, tasks[it].at + rng.uniform(-0.3, 1.5)), it) for it in chosen]


POOLS: Final = ("prefork", "threads", "gevent", "solo")
FAULT_KINDS: Final[list[FaultKind]] = ["pause", "pause", "stall", "kill", "warm", "cold"]
PRIORITIES: Final = (0, 3, 6, 9)  # those that Redis distinguishes by default
# In seconds.
STALL_TIMEOUT: Final = 1.5
DISTANT: Final = 7200  # the delay of a task that must neither run nor hold up another
