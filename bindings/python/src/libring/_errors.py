"""Exceptions: one subclass of `RingError` for each status of libring."""

from __future__ import annotations

from typing import Final

from libring._ring import ffi, lib


class RingError(Exception):
    """A call failed. Check `outcome_unknown` before you repeat a write."""

    outcome_unknown: bool = False
    """Whether the operation may have taken effect, or still may. If False, it had no effect."""

    def __init__(self, text: str = "", *, code: int = 0) -> None:
        super().__init__(text)
        self.code = code
        """The status number in `ring.h`."""

    @property
    def name(self) -> str:
        """The name of the status in `ring.h`, such as "RING_TIMEOUT"."""
        return status_name(self.code)


class RingTimeout(RingError, TimeoutError):
    """The call timed out and had no effect."""


class RingBusy(RingError):
    """A limit, which the message names, was reached. Try again later."""


class RingClosed(RingError):
    """The node is closed, or closed before the operation began."""


class RingForked(RingClosed):
    """The node belongs to the parent process: open another one in this process."""


class RingHalted(RingError):
    """The node halted after an unrecoverable error."""


class RingPanicked(RingHalted):
    """The node halted because of a bug in libring."""

    outcome_unknown = True


class Cancelled(RingError):
    """The operation was cancelled, or the node was closed. It had no effect."""


class InvalidArgument(RingError, ValueError):
    """An argument is invalid, for example too large."""


class Misuse(RingError):
    """The call is not allowed in this state, for example a second response to a request."""


class NotLeader(RingError):
    """The member does not lead the shard."""


class Conflict(RingError):
    """The call conflicts with the current state.

    The route already has a handler, the key has another owner, or the semaphore has a different
    number of permits. For a transaction, `partition` and `key` name the key that differs from what
    was read or expected; for a range, its first key.
    """

    partition: str | None = None
    key: bytes | None = None


class Locked(RingError):
    """A transaction kept a key locked for too long. The call had no effect; try again later."""


class NotFound(RingError, LookupError):
    """There is no such semaphore, or it was removed while the caller waited."""


class Taken(RingTimeout):
    """The wait for other holders to release timed out. The caller holds nothing."""


class NotHeld(RingError):
    """The holder has no lease: it was released earlier, or it expired."""


class Fenced(NotHeld):
    """The lease expired and another holder has acquired it since, or the claim has ended."""


class LeaseLost(NotHeld):
    """The lease was lost before the block that ran under it finished."""


class NoTopic(NotFound):
    """No record was ever committed to the topic, or it was deleted."""


class NoProc(NotFound):
    """There is no such proc, or the subscription has ended."""


class NameTaken(RingError):
    """A proc of another topic has this name, or another job has this ref."""


class Disabled(RingError):
    """The proc is disabled: resume it."""


class Acked(RingError):
    """The claim was already acked. This call had no effect."""


class NoClaim(RingError):
    """The proc never issued this claim."""


class Collected(RingError):
    """Records were removed before a range or a tail reached them, or a proc started at them."""


class Deleted(RingError):
    """The topic was deleted while a tail followed it."""


class InUse(RingError):
    """The topic has procs or subscriptions: destroy them, or delete it with `force`."""


class WrongKind(RingError):
    """The options are for a shared proc and the proc is serial, or the reverse."""


class Running(RingError):
    """The job is running, and so cannot be removed; in a batch, it cannot be cancelled."""


class HasWorkers(RingError):
    """The topic has another shared proc, so each job would run twice: adopt it with `proc`."""


class NotInteger(RingError, ValueError):
    """The value to increment is not a decimal 64-bit integer. Nothing changed."""

    # Set by a transaction.
    partition: str | None = None
    key: bytes | None = None


class Overflow(RingError, OverflowError):
    """The sum does not fit in a signed 64-bit integer. Nothing changed."""

    # Set by a transaction.
    partition: str | None = None
    key: bytes | None = None


class OutOfBounds(RingError):
    """The sum of a transaction's increment is below `min` or above `max`. Nothing changed."""

    partition: str | None = None
    key: bytes | None = None


class DirectoryLost(RingError):
    """The write would add data, and files of the data directories were removed. Nothing changed."""


class DiskFull(RingError):
    """The write would add data, and a member's disk is full. Nothing changed."""


class TooLarge(RingError):
    """The values of `get_many` exceed one response, or a key and its value exceed `max_bytes`."""


class Denied(RingError):
    """The client's certificate lacks the permission that the call needs."""


class BadBackup(RingError):
    """The file is not a backup, or is truncated or corrupt."""


class Exists(RingError):
    """The target file, directory or partition holds data that would be lost. Nothing changed."""


class OldCluster(RingError):
    """The cluster still has members of an older release, which does not support this call."""


class OutcomeUnknown(RingError):
    """The write or request may have taken effect, or still may."""

    outcome_unknown = True


class SystemRefused(RingError, OSError):
    """The operating system refused an operation on a file, a socket, a thread or a disk."""


class NoHandler(RingError):
    """The target member has no handler for the route."""


class StreamBroken(RingError):
    """A stream's other end, its request or its connection is gone."""


class Unsupported(RingError):
    """This kind of node does not support the call."""


class Interrupted(RingError):
    """A scan lost its snapshot. Scan again from `key` on; with `reverse`, up to `key`."""

    def __init__(self, text: str = "", *, code: int = 0, key: bytes = b"") -> None:
        super().__init__(text, code=code)
        self.key = key
        """The key at which to resume: pass it as `start`, or as `end` in a reverse scan."""


class Compacted(RingError):
    """A watch requested changes before revision `first`, which are no longer available.

    Scan the partition, then watch from the scan's revision.
    """

    def __init__(self, text: str = "", *, code: int = 0, first: int = 0) -> None:
        super().__init__(text, code=code)
        self.first = first
        """Changes before this revision are no longer available."""


class MirrorStale(RingTimeout):
    """The mirror is staler than `max_staleness`. It serves again once it reaches its shard."""


class MirrorTooLarge(TooLarge):
    """The mirrored range has outgrown `max_bytes`. The mirror has ended."""


class MirrorReplaced(RingClosed):
    """Another cluster has replaced the mirror's cluster: open a new node and a new mirror."""


class HandlerError(RingError):
    """An error response. A handler raises it, and the caller receives it.

    Unlike in other errors, `code` is chosen by the handler and is non-negative. Code 0 is used for
    an exception that the handler did not catch.
    """

    kind: str | None = None
    """The `name` of the `RingError` that the handler did not catch, such as "RING_CONFLICT". It
    describes the handler's call, so it is no reason to repeat the request."""

    def __init__(self, code: int, text: str = "") -> None:
        if type(code) is not int:
            raise TypeError(f"code: expected a number, not {type(code).__name__}")
        if not 0 <= code <= 0xFFFFFFFF:
            raise ValueError(f"code: {code} is not between 0 and 4,294,967,295")
        super().__init__(text, code=code)
        self.text = text
        """The handler's message."""

    @property
    def name(self) -> str:
        """Always "RING_HANDLER_ERROR", whatever the handler's code."""
        return "RING_HANDLER_ERROR"

    def __str__(self) -> str:
        return f"{self.text} (code {self.code})"

    def __reduce__(self) -> tuple[type[HandlerError], tuple[int, str], dict[str, object]]:
        return type(self), (self.code, self.text), vars(self)


# `make header` writes this table.
CLASSES: Final[dict[int, type[RingError]]] = {
    lib.RING_AGAIN: RingBusy,
    lib.RING_CLOSED: RingClosed,
    lib.RING_CANCELLED: Cancelled,
    lib.RING_TIMEOUT: RingTimeout,
    lib.RING_INVALID: InvalidArgument,
    lib.RING_MISUSE: Misuse,
    lib.RING_NOT_LEADER: NotLeader,
    lib.RING_CONFLICT: Conflict,
    lib.RING_OUTCOME_UNKNOWN: OutcomeUnknown,
    lib.RING_IO: SystemRefused,
    lib.RING_FORKED: RingForked,
    lib.RING_PANICKED: RingPanicked,
    lib.RING_NOT_FOUND: NotFound,
    lib.RING_HALTED: RingHalted,
    lib.RING_INTERRUPTED: Interrupted,
    lib.RING_NO_HANDLER: NoHandler,
    lib.RING_RESET: StreamBroken,
    lib.RING_UNSUPPORTED: Unsupported,
    lib.RING_TAKEN: Taken,
    lib.RING_FENCED: Fenced,
    lib.RING_NOT_HELD: NotHeld,
    lib.RING_OLD_CLUSTER: OldCluster,
    lib.RING_LOCKED: Locked,
    lib.RING_NO_TOPIC: NoTopic,
    lib.RING_NO_PROC: NoProc,
    lib.RING_NAME_TAKEN: NameTaken,
    lib.RING_DISABLED: Disabled,
    lib.RING_ACKED: Acked,
    lib.RING_NO_CLAIM: NoClaim,
    lib.RING_COLLECTED: Collected,
    lib.RING_DENIED: Denied,
    lib.RING_BAD_BACKUP: BadBackup,
    lib.RING_EXISTS: Exists,
    lib.RING_DELETED: Deleted,
    lib.RING_IN_USE: InUse,
    lib.RING_WRONG_KIND: WrongKind,
    lib.RING_NOT_INTEGER: NotInteger,
    lib.RING_OVERFLOW: Overflow,
    lib.RING_TOO_LARGE: TooLarge,
    lib.RING_OUT_OF_BOUNDS: OutOfBounds,
    lib.RING_DISK_FULL: DiskFull,
    lib.RING_RUNNING: Running,
    lib.RING_HAS_WORKERS: HasWorkers,
    lib.RING_DIRECTORY_LOST: DirectoryLost,
}


def status_name(status: int) -> str:
    """Returns the name of a status in `ring.h`."""
    name: bytes = ffi.string(lib.ring_status_name(status))
    return name.decode()


def error_of(status: int, text: bytes | str = b"") -> RingError:
    """Returns the exception for a status that carries only a message."""
    message = text if isinstance(text, str) else text.decode(errors="replace")
    kind = CLASSES.get(status, RingError)
    return kind(message or kind.__doc__ or status_name(status), code=status)
