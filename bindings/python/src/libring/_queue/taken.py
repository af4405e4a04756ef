"""Jobs that a program has taken, and their answers. An *answer* ends the claim on a job."""

from __future__ import annotations

from typing import Any, Final, TypeVar

from libring._errors import RingError, error_of
from libring._native.values import Arg, Op
from libring._queue.jobs import Job
from libring._queue.workers import to_outcome
from libring._ring import lib
from libring._topic.failures import failure_of
from libring._topic.procs import Failure, Link, finish_op, to_error_text
from libring._topic.reporters import LocalReporter, reporters

T = TypeVar("T")


class Hold:
    """The run of a taken job. The copies of a job share it, and dropping it releases the job."""

    __slots__ = ("link", "run", "token", "id", "queue", "is_answered")

    def __init__(self, link: Link, run: int, job: HeldJob[Any]) -> None:
        self.link = link
        self.run = run
        self.token, self.id, self.queue = job.token, job.id, job.queue
        self.is_answered = False
        reporters[id(self.token)] = LocalReporter(link.node.core.node, run)

    def __reduce__(self) -> str:
        raise TypeError("a taken job belongs to its process: pass on its `data` or its `token`")

    def __del__(self) -> None:
        if hasattr(self, "is_answered"):  # a signal may have interrupted the constructor
            reporters.pop(id(self.token), None)
            if not self.is_answered:
                self.link.submit_detached(finish_op(self.run, RELEASE))

    def to_op(self, *outcome: Arg) -> Op:
        if self.is_answered:
            raise error_of(lib.RING_MISUSE, "the job was already completed, failed or released")
        return finish_op(self.run, *outcome)

    def on_answered(self) -> None:
        self.is_answered = True
        reporters.pop(id(self.token), None)

    async def answer(self, *outcome: Arg) -> None:
        # After an interruption, the destructor releases the job unless the library has the answer.
        status, _, _, text, _ = await self.link.calls.perform(self.to_op(*outcome))
        self.on_answered()
        if error := self.to_error(status, text, outcome):
            raise error

    def to_error(self, status: int, text: bytes, outcome: tuple[Arg, ...]) -> RingError | None:
        """Converts the completion of an answer. A lost job needs no release."""
        if not status:
            return None
        label = f'job {self.id} of queue "{self.queue}"'
        if status not in (lib.RING_CANCELLED, lib.RING_FENCED):
            return error_of(status, label.encode() + b": " + text)
        if RELEASE in outcome:
            return None
        cause = "it was cancelled, or its claim has ended; the answer is ignored"
        return error_of(lib.RING_FENCED, f"{label}: {cause}")


class HeldJob(Job[T]):
    """What the taken jobs of both APIs share."""

    __slots__ = ("queue", "_hold")

    queue: str
    """The name of the job's queue."""
    _hold: Hold

    @property
    def is_held(self) -> bool:
        """Whether the program may still work on the job. This does not block.

        It is True while the claim cannot have timed out by the node's clock, and is not known to
        be ended or cancelled. After an outage it can become True again.
        """
        return lib.py_run_is_held(self._hold.link.node.core.node, self._hold.run) == 1

    @property
    def cancelled(self) -> bool:
        """The opposite of `is_held`, for code that also handles the jobs of a worker."""
        return not self.is_held

    async def _complete(self, result: object) -> None:
        if result is not None and not self._hold.is_answered:
            self.set_result(result)
        await self._hold.answer()

    async def _release(self) -> None:
        if not self._hold.is_answered:
            await self._hold.answer(RELEASE)


class TakenJob(HeldJob[T]):
    """A job from `Node.take`. The node extends its claim until the program answers it.

    Each answer waits through an outage. A job that is dropped without an answer is released.
    """

    __slots__ = ()

    async def complete(self, result: object = None) -> None:
        """Completes the job. A `result` other than None is passed to `set_result` first.

        Raises `Fenced` if the job was cancelled, or its claim has ended.
        """
        await self._complete(result)

    async def fail(self, error: Failure) -> None:
        """Fails the attempt, as a handler does that raises `error`, which may also be a text.

        So `libring.Retry`, `libring.Postpone` and `libring.PermanentError` choose what follows.
        Raises `Fenced` as `complete` does.
        """
        await self._hold.answer(*to_failure(error))

    async def release(self) -> None:
        """Returns the job to its queue, without counting an attempt.

        It does nothing if the job was answered, or its claim has ended.
        """
        await self._release()


def to_failure(error: Failure) -> list[Arg]:
    if isinstance(error, BaseException):
        return to_outcome(failure_of(error), error)
    return [Arg(lib.RING_ARG_ERROR, to_error_text(error).encode(errors="backslashreplace"))]


RELEASE: Final = Arg(lib.RING_ARG_RELEASE, 1)
