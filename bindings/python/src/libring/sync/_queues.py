"""Job queues for programs without an event loop."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from datetime import tzinfo
from typing import Any, Generic, Literal, Self, TypeVar, overload

import libring
from libring._native.values import Data, Duration, Moment
from libring._queue.taken import HeldJob, to_failure
from libring._queue.takes import check_list, take
from libring._queue.workers import OnError
from libring._topic.procs import Failure
from libring.sync._blocking import background, now, waiting, wrapping
from libring.sync._topics import Linked, Work

T = TypeVar("T")


class Worker(Work):
    """A background handler of jobs. Leaving its `with` block stops it. See `libring.Worker`."""

    _inner: libring.Worker

    def set_concurrency(self, concurrency: int) -> None:
        """Changes the most handlers that run at once. See `libring.Worker.set_concurrency`."""

        async def change() -> None:
            self._inner.set_concurrency(concurrency)

        self._inner._must_be_here()
        background.run(change())


class TakenJob(HeldJob[T]):
    """A job from `Node.take`, which any thread may answer. See `libring.TakenJob`."""

    __slots__ = ()

    def complete(self, result: object = None) -> None:
        """Completes the job. See `libring.TakenJob.complete`."""
        now(self._complete(result))

    def fail(self, error: Failure) -> None:
        """Fails the attempt. See `libring.TakenJob.fail`."""
        now(self._hold.answer(*to_failure(error)))

    def release(self) -> None:
        """Returns the job to its queue. See `libring.TakenJob.release`."""
        now(self._release())


class QueueKey:
    """One key of a queue. See `libring.QueueKey`."""

    def __init__(self, key: libring.QueueKey) -> None:
        self._inner = key

    configure = waiting(libring.QueueKey.configure)
    pause = waiting(libring.QueueKey.pause)
    resume = waiting(libring.QueueKey.resume)
    reset = waiting(libring.QueueKey.reset)


class Listing(Generic[T]):
    """An iterator over jobs, children or keys. See `libring.Listing`."""

    def __init__(self, listing: libring.Listing[T]) -> None:
        self._inner = listing

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        try:
            return now(self._inner.__anext__())
        except StopAsyncIteration:
            raise StopIteration from None


class Queue(Generic[T]):
    """A queue of jobs with payloads of type `T`. See `libring.Queue`."""

    def __init__(self, queue: libring.Queue[T]) -> None:
        self._inner = queue
        self.name = queue.name

    def __repr__(self) -> str:
        return f"<libring.sync.Queue {self.name!r}>"

    retry = waiting(libring.Queue.retry)
    retry_dead = waiting(libring.Queue.retry_dead)
    remove = waiting(libring.Queue.remove)
    cancel = waiting(libring.Queue.cancel)
    children = wrapping(libring.Queue.children, Listing[libring.Child])
    configure = waiting(libring.Queue.configure)
    status = waiting(libring.Queue.status)
    pause = waiting(libring.Queue.pause)
    resume = waiting(libring.Queue.resume)
    clear = waiting(libring.Queue.clear)
    wait_until_done = waiting(libring.Queue.wait_until_done)
    destroy = waiting(libring.Queue.destroy)
    key = wrapping(libring.Queue.key, QueueKey)
    unschedule = waiting(libring.Queue.unschedule)

    # `waiting` cannot preserve the type `T`, so the other methods are written out.

    def add(
        self,
        data: T,
        *,
        key: Data | None = None,
        priority: int | None = None,
        delay: Duration | None = None,
        at: Moment | None = None,
        headers: Mapping[str, Data] | None = None,
        ref: Data | None = None,
        children: Iterable[T | libring.NewJob[T]] | None = None,
        dedupe: Data | None = None,
        dedupe_window: Duration | None = None,
        timeout: Duration | None = None,
    ) -> libring.LogId:
        """Adds a job, and returns its id. See `libring.Queue.add`."""
        call = self._inner.add(
            data,
            key=key,
            priority=priority,
            delay=delay,
            at=at,
            headers=headers,
            ref=ref,
            children=children,
            dedupe=dedupe,
            dedupe_window=dedupe_window,
            timeout=timeout,
        )
        return now(call)

    def add_many(
        self,
        jobs: Iterable[T | libring.NewJob[T]],
        *,
        dedupe: Data | None = None,
        dedupe_window: Duration | None = None,
        timeout: Duration | None = None,
    ) -> list[libring.LogId]:
        """Adds up to 1,000 jobs atomically. Each is a payload, or a `NewJob` with options."""
        add = self._inner.add_many
        return now(add(jobs, dedupe=dedupe, dedupe_window=dedupe_window, timeout=timeout))

    def work(
        self,
        handler: Callable[[libring.Job[T]], object],
        *,
        concurrency: int | None = None,
        max_run_time: Duration | Literal["never"] | None = None,
        on_error: OnError | None = None,
        processes: bool = False,
        restart_after: int | None = None,
        bridge: bool = False,
    ) -> Worker:
        """Starts to run `handler` on the queue's jobs. See `libring.Queue.work`."""
        worker = self._inner.work(
            handler,
            concurrency=concurrency,
            max_run_time=max_run_time,
            on_error=on_error,
            processes=processes,
            restart_after=restart_after,
            bridge=bridge,
        )
        return Worker(worker)

    def get(
        self,
        id: libring.LogId | str | None = None,
        *,
        ref: Data | None = None,
        timeout: Duration | None = None,
    ) -> libring.JobInfo[T] | None:
        """Returns a job, or None if it is unknown, removed or no longer kept."""
        return now(self._inner.get(id, ref=ref, timeout=timeout))

    def wait(
        self,
        id: libring.LogId | str | None = None,
        *,
        ref: Data | None = None,
        timeout: Duration | None = None,
    ) -> libring.JobInfo[T] | None:
        """Returns a job once it is completed or dead. See `libring.Queue.wait`."""
        return now(self._inner.wait(id, ref=ref, timeout=timeout))

    def jobs(
        self,
        *,
        state: libring.JobState | None = None,
        key: Data | None = None,
        timeout: Duration | None = None,
    ) -> Listing[libring.JobInfo[T]]:
        """Yields the jobs, or those in one state or with one key."""
        return Listing(self._inner.jobs(state=state, key=key, timeout=timeout))

    def keys(self, *, timeout: Duration | None = None) -> Listing[libring.KeyStatus]:
        """Yields the keys that have waiting, running or retrying jobs, overrides, or a pause."""
        return Listing(self._inner.keys(timeout=timeout))

    def schedule(
        self,
        name: str,
        data: T,
        *,
        cron: str | None = None,
        time_zone: str | tzinfo | None = None,
        every: Duration | None = None,
        key: Data | None = None,
        priority: int | None = None,
        overlap: bool = False,
        timeout: Duration | None = None,
    ) -> None:
        """Creates or replaces a schedule. See `libring.Queue.schedule`."""
        call = self._inner.schedule(
            name,
            data,
            cron=cron,
            time_zone=time_zone,
            every=every,
            key=key,
            priority=priority,
            overlap=overlap,
            timeout=timeout,
        )
        now(call)

    def schedules(self, *, timeout: Duration | None = None) -> list[libring.ScheduleStatus[T]]:
        """The queue's schedules, by name."""
        return now(self._inner.schedules(timeout=timeout))


class Queues:
    """The calls of a node that concern job queues."""

    _inner: Linked

    queues = waiting(Linked.queues)

    @overload
    def queue(self, name: str, *, proc: str | None = None, codec: None = None) -> Queue[Any]: ...
    @overload
    def queue(self, name: str, *, proc: str | None = None, codec: libring.Codec[T]) -> Queue[T]: ...
    def queue(
        self, name: str, *, proc: str | None = None, codec: libring.Codec[Any] | None = None
    ) -> Queue[Any]:
        """Returns a handle to a queue. See `libring.Node.queue`."""
        return Queue(self._inner.queue(name, proc=proc, codec=codec))

    def take(
        self, queues: Iterable[str | Queue[Any]], count: int = 1, *, wait: Duration | None = None
    ) -> list[TakenJob[Any]]:
        """Takes the most urgent jobs of several queues. See `libring.Node.take`."""
        inner = self._inner
        listed = inner._to_list(unwrap_queues(queues))
        return now(take(inner._link(), listed, count, wait, TakenJob))


def unwrap_queues(queues: Iterable[str | Queue[Any]]) -> list[str | libring.Queue[Any]]:
    check_list(queues)
    return [it._inner if isinstance(it, Queue) else it for it in queues]
