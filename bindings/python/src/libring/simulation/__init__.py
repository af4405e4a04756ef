"""Runs an application, unchanged, on simulated hosts: real nodes on one thread, in virtual time,
with faults, and with a seed that replays the run.

    async def scenario(sim: Sim) -> None:
        join = sim.cluster(3)
        sim.host("a", lambda: worker(join))
        await sim.chaos(600)

    def test_worker() -> None:
        simulate(scenario, seeds=20)

A *host* is a machine with a name, a disk and at most one process. The *scenario* runs on a host of
its own, which has no faults. Hosts share the global variables of the test's process, and a restart
does not reset those.

Import this module before the application, so that the global locks that it creates, and the clocks
that it imports, are simulated.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Iterable
from datetime import datetime
from typing import Any, TypeAlias, TypeVar, Unpack

from libring._native.values import Duration, to_count, to_flag, to_nanos, to_nanos_or_zero
from libring._options import NodeOptions, Options
from libring._ring import lib
from libring.simulation import _clocks, _descriptors, _ids, _order, _pools, _signals, _waits
from libring.simulation._process import chosen_host, current_process
from libring.simulation._report import LastRunLog
from libring.simulation._run import Features, Run
from libring.simulation._runners import replay_command
from libring.simulation._series import Series, SimulationError, view
from libring.simulation._threads import relayed_library

__all__ = ["Sim", "SimulationError", "simulate"]

T = TypeVar("T")
Hosts: TypeAlias = str | Iterable[str]


class Sim:
    """A scenario's handle to its run. Times are virtual seconds.

    Where a fault takes the name of a host, that of a zone stands for all of the zone's hosts.
    """

    def __init__(self, run: Run) -> None:
        self._run = run
        self.seed = run.seed

    def cluster(self, count: int, /, **options: Unpack[Options]) -> list[str]:
        """Starts a cluster on the hosts `m1`, `m2` and so on, and returns their addresses.

        `options` are those of `libring.open`, apart from the ones that differ between members.
        """
        if own := sorted(OWN_OPTIONS.intersection(options)):
            raise TypeError(f"{own[0]}: not an option of a cluster; open such members in hosts")
        given = NodeOptions(options)
        self._run.call(lib.ring_sim_cluster, to_count(count, "count", most=2**32 - 1), given.c)
        return [f"m{number}:7000" for number in range(1, count + 1)]

    def host(self, name: str, main: Callable[[], Awaitable[object]]) -> None:
        """Adds a host that runs `main()`, now and after each restart.

        When `main` returns, the process exits. If it raises, the run fails.
        """
        check_function(main, "main")
        self._run.add_host(name, main)

    def zone(self, name: str, hosts: Hosts) -> None:
        """Puts hosts into a zone, which `chaos` sometimes hits as a whole.

        The members of `cluster` take it as their `zone` when they start, after the next `await`.
        """
        for host in to_names(hosts):
            self._run.call(lib.ring_sim_zone, view(name), view(host))

    def crash(self, host: str) -> None:
        """Ends a host's process. Its peers see closed connections.

        No `finally` block of a task runs. Those of threads do, but cannot reach the cluster.
        """
        self._run.fault(lib.RING_FAULT_CRASH, host)

    def power_cut(self, host: str) -> None:
        """As `crash`, but the peers see only silence."""
        self._run.fault(lib.RING_FAULT_POWER_CUT, host)

    def restart(self, host: str) -> None:
        """Starts a host's program again, on the same disk. A running process crashes first."""
        self._run.fault(lib.RING_FAULT_RESTART, host)

    def pause(self, host: str, time: Duration) -> None:
        """Gives a host no turn for this time. Its clocks run, and its input queues up."""
        self._run.fault(lib.RING_FAULT_PAUSE, host, nanos=to_nanos_or_zero(time, "time"))

    def stall(self, host: str, time: Duration) -> None:
        """Blocks a host's event loop and threads for this time, while its nodes run on."""
        self._run.fault(lib.RING_FAULT_STALL, host, nanos=to_nanos_or_zero(time, "time"))

    def step_clock(self, host: str, seconds: float) -> None:
        """Moves a host's wall clock forwards, or with a negative number backwards.

        Members outvote one wrong clock, so step all of them to move a cluster's time.
        """
        self._run.fault(lib.RING_FAULT_STEP_CLOCK, host, nanos=round(seconds * 1e9))

    def partition(self, left: Hosts, right: Hosts, *, one_way: bool = False) -> None:
        """Cuts the links between two sets of hosts, or with `one_way` only from left to right."""
        kind = lib.RING_FAULT_ONE_WAY if one_way else lib.RING_FAULT_PARTITION
        self._run.fault(kind, " ".join(to_names(left)), " ".join(to_names(right)))

    def heal(self) -> None:
        """Ends all partitions."""
        self._run.fault(lib.RING_FAULT_HEAL)

    def lose_responses(self, host: str, probability: float) -> None:
        """Makes successful writes of a host's nodes raise `OutcomeUnknown` with this probability.

        This covers keys, transactions, records and added jobs. The host may be "scenario". A
        probability of 0 ends the fault, and `chaos` never uses it.
        """
        if isinstance(probability, bool) or not isinstance(probability, int | float):
            raise TypeError(f"probability: expected a number, not {type(probability).__name__}")
        self._run.call(lib.ring_sim_lose_responses, view(host), probability)

    async def chaos(self, time: Duration) -> None:
        """Draws faults from the seed for this time, with lengths from 10 ms to 60 s.

        Afterwards all links are healed, and all hosts that have not exited run. A host with a
        member in memory does not crash. Cancelling the call ends the faults early.
        """
        nanos = to_nanos_or_zero(time, "time")
        self._run.fault(lib.RING_FAULT_CHAOS, nanos=nanos)
        try:
            await asyncio.sleep(nanos / 1e9)
        except asyncio.CancelledError:
            self._run.fault(lib.RING_FAULT_CHAOS)
            raise

    async def on(self, host: str, work: Callable[[], Awaitable[T]]) -> T:
        """Runs `work()`. The nodes that it opens suffer the host's faults, but `work` does not."""
        check_function(work, "work")
        with self._run.entered(host):
            token = chosen_host.set(host)
        try:
            return await work()
        finally:
            chosen_host.reset(token)

    async def outside(self, work: Callable[[], Awaitable[T]]) -> T:
        """Runs `work()` on a real event loop, where it may do I/O. Virtual time stands still."""
        check_function(work, "work")
        done: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._run.outside_work.append((work, done))
        return await done

    def note(self, text: str) -> None:
        """Adds a text to the digest and to the timeline."""
        self._run.call(lib.ring_sim_note, view(text))

    def random(self) -> float:
        """Draws a number in [0, 1) from the seed. The module `random` is seeded too."""
        return self._run.random.random()

    def now(self) -> float:
        """The seconds since the start of the run."""
        return self._run.now / 1e9

    def digest(self) -> int:
        """A hash of the turns, packets, faults and notes so far, equal in all runs of a seed."""
        return self._run.call(lib.ring_sim_digest)


def simulate(
    scenario: Callable[[Sim], Awaitable[object]],
    *,
    seeds: int = 1,
    seed: int | None = None,
    start: datetime | None = None,
    limit: Duration | None = None,
    threads: bool = False,
    entropy: bool = False,
    dates: bool = False,
) -> None:
    """Runs the scenario for the seeds from 1 to `seeds`, or only for `seed`.

    The variables RING_SEEDS and RING_SEED override these. The first seed runs twice, and so does
    one that fails. `start` is the wall clock at the start of a run, by default 2026-01-01 UTC. A
    run fails at the virtual time `limit`, by default a day.

    With `threads`, the threads that hosts start are simulated, as `libring.sync` requires, and each
    process has its own `os.getpid()`. With `entropy`, `os.urandom`, `uuid.uuid4` and `secrets`
    repeat with the seed. With `dates`, `datetime.now` is virtual; this needs `libring[simulation]`.

    Raises `SimulationError` if the scenario or a host raises, if a node halts, or if two runs of a
    seed differ.
    """
    __tracebackhide__ = True
    check_function(scenario, "scenario")
    if asyncio._get_running_loop() or current_process():
        raise RuntimeError("a simulation has its own event loops: call it from a plain function")
    if start is not None and (not isinstance(start, datetime) or start.utcoffset() is None):
        raise TypeError("start: expected a datetime with a time zone")
    settings: dict[str, Any] = {
        "seeds": to_count(seeds, "seeds", least=1, most=2**32 - 1),
        "seed": 0 if seed is None else to_count(seed, "seed", least=1),
        "start_ms": 0 if start is None else max(1, round(start.timestamp() * 1000)),
        "limit_ns": to_nanos(limit, "limit"),
    }
    features = Features(
        to_flag(threads, "threads"), to_flag(entropy, "entropy"), to_flag(dates, "dates")
    )
    series = Series(settings, replay_command(), usual_causes(features))
    with series, relayed_library(), LastRunLog() as log:
        while (number := series.next_seed()) is not None:
            log.begin_run()
            Run(series, number, features).perform(lambda run: scenario(Sim(run)))


def usual_causes(features: Features) -> str:
    """What may break a replay, apart from what is simulated. Further lines are advice."""
    causes = [text for name, text in CAUSES if name is None or not getattr(features, name)]
    return ", ".join(causes) + ("" if features.entropy else ENTROPY_ADVICE)


def check_function(value: object, name: str) -> None:
    if inspect.iscoroutine(value):
        value.close()
        raise TypeError(f"{name}: expected a function, not its result: write `lambda: ...`")
    if not callable(value):
        raise TypeError(f"{name}: expected a function, not {type(value).__name__}")


def to_names(hosts: Hosts) -> list[str]:
    return [hosts] if isinstance(hosts, str) else list(hosts)


OWN_OPTIONS = frozenset(
    [
        "name",
        "members",
        "join",
        "shared",
        "listen",
        "advertise",
        "data",
        "memory",
        "client",
        "zone",
        "transport",
        "log",
        "log_level",
    ]
)
CAUSES = (
    ("threads", "threads (pass `threads=True`)"),
    ("entropy", "`uuid`, `secrets` and `os.urandom` (pass `entropy=True`)"),
    ("dates", "`datetime.now` (install `libring[simulation]`, and pass `dates=True`)"),
    (None, "functions imported from `time` before `libring.simulation`"),
    (None, "the order of a set of objects"),
    (None, "rows that an earlier run has left in a database"),
)
ENTROPY_ADVICE = "\nPass `entropy=True` to `simulate` to seed `uuid4`, `secrets` and `os.urandom`."

_waits.install()  # first, because it keeps the real `time.monotonic`
_clocks.install()
_ids.install()
_signals.install()
_descriptors.install()
_pools.install()
_order.install()
