"""One node for each process, behind a handle that a module can create at its import."""

from __future__ import annotations

import asyncio
import atexit
import multiprocessing.util
import os
import threading
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, ClassVar, Final, Self, Unpack
from weakref import WeakSet

import libring
from libring._errors import error_of
from libring._native.forks import notice_fork, reset_after_fork
from libring._native.memory import private_bytes
from libring._native.reports import guarded, logger
from libring._native.simulated import simulated_process
from libring._native.values import Duration, to_nanos
from libring._node import TIMEOUT
from libring._options import NodeOptions, Options
from libring._ring import lib
from libring.sync import Node
from libring.sync._blocking import background
from libring.sync._servers import has_workers, is_master_before_fork, server


class ProcessNode(Node):
    """Stands for one node in each process: `ring = ProcessNode(data="ring-data", shared=True)`.

    It takes the options of `libring.open`, and has the calls of `Node`. The node opens at the first
    call in a process, including a child of `fork()`. It serves all threads, and closes at exit.
    A shared one with `listen` or `metrics` also opens when a worker of a web server has started.

    An object that a call returns, such as a partition, belongs to the calling process's node. So
    keep only the `ProcessNode` in a global variable, and call `ring.partition(name)` at each use.
    """

    _node_class: ClassVar[type[Node]] = Node

    def __init__(self, **options: Unpack[Options]) -> None:
        if isinstance(join := options.get("join"), Iterator):
            options["join"] = list(join)  # each open reads it
        NodeOptions(options)  # reports a wrong name or type now
        self._options = options
        self._hosting_pid: int | None = None
        """If set, other processes open the node with `client`: the children of that process."""
        if options.get("shared") and not server.is_serving:
            self._open_with_server()

    def __repr__(self) -> str:
        node = this_process().slot(self).node
        return f"<libring.sync.ProcessNode {'(not open)' if node is None else repr(node.name)}>"

    def __enter__(self) -> Self:
        self.open()
        return self

    def open(self) -> Node:
        """Returns this process's node, and first opens it if necessary.

        Concurrent calls share one attempt, with its timeout and its error. After a failure, the
        next call tries again. An interrupted call leaves the attempt running; `close` cancels it.
        """
        return self._open(None)

    def close(self, *, timeout: Duration | None = None) -> None:
        """Closes this process's node, or cancels its open. The next call opens a new one."""
        to_nanos(timeout)  # a wrong argument must leave the node in place
        this_process().slot(self).close(timeout)

    def readiness(self) -> libring.Health:
        """As `Node.readiness`. It reports "starting" while another thread opens the node."""
        return STARTING if this_process().slot(self).is_opening else super().readiness()

    def liveness(self) -> libring.Health:
        """As `Node.liveness`. It passes while another thread opens the node."""
        return libring.Health() if this_process().slot(self).is_opening else super().liveness()

    def verdict(self, *, timeout: Duration | None = None) -> libring.Verdict:
        """As `Node.verdict`. It is "not working" if the node does not open within `timeout`."""
        try:
            node = self._open(to_nanos(timeout) / 1e9 or TIMEOUT)
        except libring.RingTimeout as error:
            summary = "not working: this process's node has not opened"
            return libring.Verdict("not working", summary, [str(error)], [])
        return node.verdict(timeout=timeout)

    def _open_within_timeout(self) -> Node:
        """As `open`, but raises `RingTimeout` after `timeout`. The attempt then keeps running."""
        is_plain_client = self._options.get("client") and not self._options.get("shared")
        if is_plain_client or "open_timeout" in self._options:
            return self._open(None)  # the attempt has a timeout, whose error names the cause
        return self._open(to_nanos(self._options.get("timeout")) / 1e9 or TIMEOUT)

    def _open(self, wait: float | None) -> Node:
        slot = this_process().slot(self)
        if (node := slot.node) is not None:
            return node
        if process := simulated_process():
            process.require_thread("libring.sync needs real threads")
        slot.yields_to_workers |= bool(self._options.get("shared")) and is_master_before_fork()
        return background.run(slot.open(self._opening(), wait))

    def _opening(self) -> libring.Opening:
        options = self._options.copy()
        if self._hosting_pid not in (None, os.getpid()):
            options["client"] = True
        return libring.open(**options)

    def _open_with_server(self) -> None:
        """Peers and probes need a member with a port even while its machine gets no request."""
        has_port = self._options.get("listen") or self._options.get("metrics")
        if not has_port or self._options.get("client") or simulated_process():
            return
        if server.is_serving:
            background.run(this_process().slot(self).start(self._opening))
        else:
            awaiting_server.add(self)
            server.on_start(open_with_server, has_member=True)

    if not TYPE_CHECKING:  # a type checker would accept every name

        def __getattr__(self, name: str) -> object:
            """Gives the inherited methods the state of this process's node."""
            if name in ("name", "_node", "_calls", "_inner"):
                return getattr(self.open(), name)
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")


class Slot:
    """The node of one handle in one process. Only the background loop changes it."""

    def __init__(self, process: Process, handle: ProcessNode) -> None:
        self.node: Node | None = None
        self._process = process
        self._node_class = handle._node_class
        self.yields_to_workers = False
        """Whether this process is a master that has opened a shared node before its forks."""
        self._starting: asyncio.Task[None] | None = None
        self._opening: asyncio.Task[Node] | None = None
        self._closing: asyncio.Task[None] | None = None
        self._handover: asyncio.Task[None] | None = None
        self._retiring: set[asyncio.Task[None]] = set()

    @property
    def is_opening(self) -> bool:
        return self.node is None and is_running(self._opening)

    async def start(self, opening: Callable[[], libring.Opening]) -> None:
        """Opens the node in the background, until that succeeds or the node is closed."""
        if self.node is None and not is_running(self._starting):
            self._starting = asyncio.create_task(self._keep_opening(opening))

    async def _keep_opening(self, opening: Callable[[], libring.Opening]) -> None:
        pause = RETRY_PAUSE_FIRST
        while self.node is None and not self._process.is_exiting:
            try:
                await self.open(opening(), None)
            except Exception as error:
                if not self._process.is_exiting:
                    logger.error("the node did not open; next attempt in %g s: %s", pause, error)
                await asyncio.sleep(pause)
                pause = min(pause * 2, RETRY_PAUSE_MAX)

    async def open(self, opening: libring.Opening, wait: float | None) -> Node:
        while self._closing is not None and is_running(self._closing):
            await asyncio.wait([self._closing])  # the old node still has the port and the directory
        if self.node is not None:
            return self.node
        if self._process.is_exiting:
            raise error_of(lib.RING_CLOSED, "the process is exiting; the call had no effect")
        if self._opening is None or self._opening.done():
            self._opening = asyncio.create_task(self._open(opening))
        attempt = self._opening
        await asyncio.wait([attempt], timeout=wait)
        if not attempt.done():
            attempt.remove_done_callback(log_failure)  # that of an earlier call
            attempt.add_done_callback(log_failure)
            cause = "the node is still opening; its log output names what it waits for"
            raise error_of(lib.RING_TIMEOUT, f"open: {cause}; the call had no effect")
        if attempt.cancelled():
            raise error_of(lib.RING_CLOSED, "open: the node was closed before it was up")
        return attempt.result()

    async def _open(self, opening: libring.Opening) -> Node:
        before = private_bytes()
        self.node = self._node_class(await opening)
        self._process.opening_bytes += max(private_bytes() - before, 0)
        if self.yields_to_workers:
            self.yields_to_workers = False
            self._handover = asyncio.create_task(self._hand_over(self.node))
        return self.node

    async def _hand_over(self, node: Node) -> None:
        """Leaves the member to the workers, unless the master has work or leases of its own.

        A master would keep its options through a reload. That of uWSGI also runs no exit handler,
        and in a reload closes all descriptors, while the member's threads still run.
        """
        while not has_workers():
            await asyncio.sleep(FORK_INTERVAL)
        await asyncio.sleep(FORK_INTERVAL)  # for the forks of the other workers
        core = node._node.core
        has_work = core.tasks or core.consumers or node._node._handlers.has_any
        if self.node is node and not (has_work or core.leases):
            await self._join_close(EXIT_TIMEOUT)

    async def retire(self, node: Node) -> bool:
        """Makes room for a new client, unless another thread has. Calls in flight may time out."""
        if self.node is not node or is_running(self._closing):
            return False
        self.node = None
        self._retiring.add(closing := asyncio.create_task(node._node.close()))
        closing.add_done_callback(self._retiring.discard)
        return True

    def close(self, timeout: Duration | None) -> None:
        if self._opening or self._starting:  # otherwise the background loop may not exist
            background.finish(self._join_close(timeout))

    async def _join_close(self, timeout: Duration | None) -> None:
        if self._closing is None or self._closing.done():
            self._closing = asyncio.create_task(self._close(timeout))
        await asyncio.shield(self._closing)

    async def _close(self, timeout: Duration | None) -> None:
        if self._starting is not None:
            self._starting.cancel()
        if self._opening is not None and self._opening.cancel():
            await asyncio.wait([self._opening])
        try:
            if self.node is not None:
                # Running handlers may still use the handle, so it keeps the node until the end.
                await self.node._node.close(timeout=timeout)
            if self._retiring:
                await asyncio.wait(self._retiring, timeout=to_nanos(timeout) / 1e9 or None)
        finally:
            self.node = self._opening = None


class Process:
    """The slots of a real or a simulated process. They stay open even if a handle is dropped."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Forgets the parent's nodes, after a fork."""
        self.is_exiting = False
        self.opening_bytes = 0
        """How much the process has grown while its nodes opened, as by the start of a member."""
        self._slots: dict[ProcessNode, Slot] = {}

    def slot(self, handle: ProcessNode) -> Slot:
        return self._slots.get(handle) or self._slots.setdefault(handle, Slot(self, handle))

    def exit(self) -> None:
        """Closes the nodes, and keeps daemon threads from opening them again."""
        notice_fork()
        self.is_exiting = True
        for slot in reversed(self._slots.copy().values()):
            with guarded("closing a node"):
                slot.close(EXIT_TIMEOUT)

    def exit_with_multiprocessing(self) -> None:
        """A child of `multiprocessing` skips `atexit`, but runs that module's finalizers."""
        multiprocessing.util.Finalize(None, self._exit_after_threads, exitpriority=-100)

    def _exit_after_threads(self) -> None:
        def wait_and_exit() -> None:
            while threads := awaited_threads():
                threads[0].join()
            self.exit()

        # Older versions of Python run the finalizers before they end the pools of threads.
        if awaited_threads():
            threading.Thread(target=wait_and_exit, name="libring-exit", daemon=False).start()
        else:
            self.exit()


def this_process() -> Process:
    notice_fork()
    process = simulated_process()
    return real_process if process is None else process.own(real_process, Process)


def open_with_server() -> None:
    for handle in list(awaiting_server):
        handle._open_with_server()


def is_running(task: asyncio.Task[object] | None) -> bool:
    return task is not None and not task.done()


def log_failure(attempt: asyncio.Task[Node]) -> None:
    if not attempt.cancelled() and (error := attempt.exception()):
        logger.warning("the node did not open; the next call tries again: %s", error)


def awaited_threads() -> list[threading.Thread]:
    """The other threads for which the process's exit waits."""
    own = threading.main_thread(), threading.current_thread()
    return [it for it in threading.enumerate() if not it.daemon and it not in own and it.is_alive()]


STARTING: Final = libring.Health("starting", "this process's node is still opening")
# In seconds. Only daemon threads can still have calls in flight.
EXIT_TIMEOUT: Final = 5
FORK_INTERVAL: Final = 0.2  # seconds
RETRY_PAUSE_FIRST: Final = 0.25  # seconds
RETRY_PAUSE_MAX: Final = 30  # seconds

awaiting_server: Final[WeakSet[ProcessNode]] = WeakSet()
real_process: Final = Process()
reset_after_fork(real_process.reset)
atexit.register(real_process.exit)
multiprocessing.util.register_after_fork(real_process, Process.exit_with_multiprocessing)
if multiprocessing.parent_process() is not None:  # the child's own code imports this module
    real_process.exit_with_multiprocessing()
