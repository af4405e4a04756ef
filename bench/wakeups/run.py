"""Counts the thread wakeups of one call, through each interface.

| case | the caller | the other processes |
|---|---|---|
| put | puts 256 bytes, on a shared member | the host |
| miss | gets an absent key for the first time, on a shared member | the host |
| request | sends 64 bytes, as a client | a member in memory, whose handler echoes them |
| put-three | puts 256 bytes, as a client | three members |
| idle | shares a member, and has stopped its puts | the host |
| idle-three | has exited after its puts | three members |

Node.js runs the three members, and the caller's interface runs the other processes. A wakeup is
a time slice in /proc/PID/task/*/schedstat, so a preemption counts too: use a quiet machine. Wakeups
and CPU time are summed over all threads of all processes. Each measurement has new processes, with
their data in TMPDIR, and follows a warm-up of the same length. A figure is the median of the
rounds. With --base, the builds alternate, and ratios are taken within a round.

Each interface is a program with the arguments ROLE PLACE CALLERS. It takes the secret, if any, from
RING_SECRET, and prints a line once its node is open. For each number on its standard input, a
caller makes that many calls, and prints their seconds. A program exits at the end of its input.

The default build is the checkout: target/release, bindings/node, and the package of this Python.
Any other is a folder with lib/libring.so, lib/wakeups (the Rust program), include/, a built
bindings/node/, and a virtual environment python/. Interfaces that a build lacks are skipped.

Not measured: a network, the kernel's threads, and threads that exit during a measurement.
"""

from __future__ import annotations

import argparse
import os
import secrets
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import mean, median
from typing import Final, TypeAlias

sys.path.append(str(Path(__file__).resolve().parents[1]))

from redis_server import HOST, free_port  # noqa: E402

Command: TypeAlias = Sequence[str | Path]
Build: TypeAlias = dict[str, Command]
"""The program of each interface."""

HERE: Final = Path(__file__).resolve().parent
INTERFACES: Final = ("rust", "c", "node", "asyncio", "sync")
CALL_CASES: Final = ("put", "miss", "request", "put-three")
IDLE_CASES: Final = ("idle", "idle-three")
IDLE_WARM_UP_CALLS: Final = 100
SETTLE_SECONDS: Final = 3


@dataclass(frozen=True)
class Sample:
    """The cost of one call, or of one idle second."""

    micros: float
    cpu_micros: float
    wakeups_by_thread: dict[str, float]

    @property
    def wakeups(self) -> float:
        return sum(self.wakeups_by_thread.values())


@dataclass(frozen=True)
class Program:
    role: str
    process: subprocess.Popen[str]

    def read_line(self) -> str:
        assert self.process.stdout is not None
        if line := self.process.stdout.readline():
            return str(line)
        raise SystemExit(f"{self.process.args!r} has exited with {self.process.wait()}")

    def call(self, count: int) -> float:
        """Returns the seconds of all calls."""
        print(count, file=self.process.stdin, flush=True)
        return float(self.read_line())

    def stop(self) -> None:
        self.process.kill()
        self.process.communicate()


def find_build(root: Path | None, c_program: Path) -> Build:
    """Compiles the C program for the build in `root`, by default the checkout."""
    if root is None:
        root = HERE.parents[1]
        lib, python = root / "target/release", Path(sys.executable)
    else:
        root = root.resolve()
        lib, python = root / "lib", root / "python/bin/python"
    build: Build = {}
    if (lib / "wakeups").exists():
        build["rust"] = [lib / "wakeups"]
    if (lib / "libring.so").exists():
        flags = ["-O2", "-pthread", f"-I{root}/include", f"-L{lib}", f"-Wl,-rpath,{lib}"]
        subprocess.check_call(["cc", *flags, HERE / "calls.c", "-o", c_program, "-lring"])
        build["c"] = [c_program]
    if (root / "bindings/node").exists():
        build["node"] = ["node", HERE / "calls.js", root / "bindings/node"]
    if python.exists():
        build |= {api: [python, HERE / "calls.py", api] for api in ("asyncio", "sync")}
    return build


def supports(build: Build, case: str, interface: str) -> bool:
    return interface in build and ("node" in build or not case.endswith("three"))


@contextmanager
def start_case(
    build: Build, case: str, interface: str, args: argparse.Namespace
) -> Iterator[tuple[Program, list[Program]]]:
    """Yields the caller and the other processes, once their nodes are open."""
    environment = os.environ | {"RING_SECRET": secrets.token_hex(32) if args.tls else ""}

    def start(command: Command, role: str, place: str, *more: str) -> Program:
        words = [*command, role, place, str(args.callers), *more]
        pipe = subprocess.PIPE
        process = subprocess.Popen(words, stdin=pipe, stdout=pipe, text=True, env=environment)
        stack.callback((program := Program(role, process)).stop)
        return program

    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        if case.endswith("three"):
            members = {name: f"{HOST}:{free_port()}" for name in "abc"}
            pairs = [f"{name}={address}" for name, address in members.items()]
            servers = [start(build["node"], "member", f"{folder}/{it}", *pairs) for it in members]
            role, place = "client-put", members["a"]
        elif case == "request":
            role, place = "client-request", f"{HOST}:{free_port()}"
            servers = [start(build[interface], "responder", place)]
        else:
            role, place = "shared-miss" if case == "miss" else "shared-put", f"{folder}/data"
            servers = [start(build[interface], "host", place)]
        for server in servers:
            server.read_line()
        caller = start(build[interface], role, place)
        caller.read_line()
        yield caller, servers
        # Killed together, because the survivors would warn of the lost majority.
        for program in (caller, *servers):
            program.process.kill()


def read_threads(programs: list[Program]) -> dict[Path, tuple[str, int, int]]:
    """Returns the name, the nanoseconds of CPU time and the wakeups of each thread."""
    threads = {}
    for program in programs:
        if program.process.poll() is not None:
            raise SystemExit(f"{program.process.args!r} has exited")
        for task in Path(f"/proc/{program.process.pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):
                nanos, _, wakeups = map(int, (task / "schedstat").read_text().split())
                name = f"{program.role} {(task / 'comm').read_text().strip()}"
                threads[task] = (name, nanos, wakeups)
    return threads


def measure(build: Build, case: str, interface: str, args: argparse.Namespace) -> Sample:
    with start_case(build, case, interface, args) as (caller, servers):
        programs = servers if case == "idle-three" else [caller, *servers]
        if case in IDLE_CASES:
            caller.call(IDLE_WARM_UP_CALLS)
            if caller not in programs:
                caller.process.kill()
            time.sleep(SETTLE_SECONDS)
            before = read_threads(programs)
            time.sleep(args.idle_seconds)
            seconds = units = args.idle_seconds
        else:
            caller.call(args.calls)
            before = read_threads(programs)
            seconds, units = caller.call(args.calls), args.calls
        after = read_threads(programs)
    cpu_nanos, by_thread = 0, Counter[str]()
    for task, (name, nanos, wakeups) in after.items():
        _, nanos_before, wakeups_before = before.get(task, (name, 0, 0))
        cpu_nanos += nanos - nanos_before
        by_thread[name] += wakeups - wakeups_before
    shares = {name: count / units for name, count in by_thread.items()}
    return Sample(seconds * 1e6 / units, cpu_nanos / 1e3 / units, shares)


def cells_of(samples: list[Sample], case: str, with_threads: bool) -> list[str]:
    cells = [f"{median(it.wakeups for it in samples):,.2f}"]
    if case in CALL_CASES:
        cells.append(f"{median(it.micros for it in samples):,.1f}")
    cells.append(f"{median(it.cpu_micros for it in samples):,.1f}")
    if with_threads:
        names = sorted({name for it in samples for name in it.wakeups_by_thread})
        means = {name: mean(it.wakeups_by_thread.get(name, 0) for it in samples) for name in names}
        cells.append("; ".join(f"{name} {it:.2f}" for name, it in means.items() if it >= 0.01))
    return cells


def report_case(builds: list[Build], case: str, interface: str, args: argparse.Namespace) -> None:
    """Prints a row. `builds` has the build under test, and then the base, if any."""
    samples: list[list[Sample]] = [[] for _ in builds]
    turns = [it for it in zip(builds, samples, strict=True) if supports(it[0], case, interface)]
    for _ in range(args.rounds):
        for build, own in turns:
            own.append(measure(build, case, interface, args))
        turns.reverse()
    cells = cells_of(samples[0], case, args.threads)
    if args.base and samples[1]:
        ratios = (
            base.micros / own.micros if case in CALL_CASES else own.wakeups / base.wakeups
            for own, base in zip(*samples, strict=True)
        )
        cells += [*cells_of(samples[1], case, args.threads), f"{median(ratios):.2f}"]
    print(f"| {' | '.join([case, interface, *cells])} |", flush=True)


def report(builds: list[Build], cases: Sequence[str], args: argparse.Namespace) -> None:
    """Prints a table of either CALL_CASES or IDLE_CASES."""
    if not (selected := [case for case in cases if case in args.cases]):
        return
    if cases == CALL_CASES:
        columns, ratio = ["wakeups per call", "µs per call", "CPU µs per call"], "rate / base"
    else:
        columns, ratio = ["wakeups/s", "CPU µs/s"], "wakeups / base"
    if args.threads:
        columns.append("mean wakeups by thread")
    if args.base:
        columns += [*(f"base: {it}" for it in columns), ratio]
    print(f"\n| case | interface | {' | '.join(columns)} |\n{'|---' * (len(columns) + 2)}|")
    for case in selected:
        for interface in ["node"] if case == "idle-three" else args.interfaces:
            if supports(builds[0], case, interface):
                report_case(builds, case, interface, args)
            else:
                print(f"| {case} | {interface} | not built |")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add, cases = parser.add_argument, CALL_CASES + IDLE_CASES
    add("--build", type=Path, metavar="DIR", help="the build to measure; default: the checkout")
    add("--base", type=Path, metavar="DIR", help="a build to compare with")
    add("--interfaces", nargs="+", choices=INTERFACES, default=INTERFACES)
    add("--cases", nargs="+", choices=cases, default=cases)
    add("--tls", action="store_true", help="gives all nodes a secret")
    add("--threads", action="store_true", help="adds the wakeups of each thread")
    add("--callers", type=int, default=1, help="calls in flight; c and sync use threads")
    add("--calls", type=int, help="calls of a measurement; default: 3,000, or 30,000 if concurrent")
    add("--rounds", type=int, default=3, help="measurements of each case")
    add("--idle-seconds", type=int, default=5, help="the length of an idle measurement")
    args = parser.parse_args()
    if args.calls is None:
        args.calls = 3000 if args.callers == 1 else 30_000
    if min(args.callers, args.calls, args.rounds, args.idle_seconds) < 1:
        parser.error("--callers, --calls, --rounds and --idle-seconds must be at least 1")
    for root in (args.build, args.base):
        if root and not root.is_dir():
            parser.error(f"{root} is not a folder")
    return args


def main() -> None:
    args = parse_arguments()
    print(
        f"{os.cpu_count()} cores, load average {os.getloadavg()[0]:.2f} before the run,"
        f" {args.callers} in flight, {'with' if args.tls else 'without'} TLS,"
        f" medians of {args.rounds} rounds"
    )
    with tempfile.TemporaryDirectory() as folder:
        builds = [find_build(args.build, Path(folder, "calls"))]
        if args.base:
            builds.append(find_build(args.base, Path(folder, "base-calls")))
        report(builds, CALL_CASES, args)
        report(builds, IDLE_CASES, args)


if __name__ == "__main__":
    main()
