"""What can go wrong: one exception for each status of libring, all of them a `RingError`."""

from __future__ import annotations

from typing import Final

from libring._ring import ffi, lib


class RingError(Exception):
    """A call failed.

    `code` is the status, as `ring.h` numbers it, and `name` its name there ("RING_TIMEOUT").
    `outcome_unknown` says that what was asked for may have happened, or may still happen. Where it
    is false, nothing happened.
    """

    outcome_unknown: bool = False

    def __init__(self, text: str = "", *, code: int = 0) -> None:
        super().__init__(text)
        self.code = code

    @property
    def name(self) -> str:
        return status_name(self.code)


class RingTimeout(RingError, TimeoutError):
    """The time was up. Nothing happened."""


class RingBusy(RingError):
    """A limit is reached, which the message names: try again later."""


class RingClosed(RingError):
    """The node is closed, or closed before the operation began."""


class RingForked(RingClosed):
    """The node belongs to the parent process: open another one in this process."""


class RingHalted(RingError):
    """The node met something that it must not go on with, and does nothing more."""


class RingPanicked(RingHalted):
    """The node met a defect of libring, and does nothing more."""

    outcome_unknown = True


class Cancelled(RingError):
    """Somebody cancelled the operation, or the node was closed. Nothing happened."""


class InvalidArgument(RingError, ValueError):
    """libring cannot use an argument: it is too large, say."""


class Misuse(RingError):
    """The call is not allowed now, as is a second answer to a request."""


class NotLeader(RingError):
    """The member does not lead the shard."""


class Conflict(RingError):
    """What is there does not fit.

    The route has a handler, the key another owner, or the semaphore another number of permits.
    A transaction names the key that is not as it was read or expected; of a range, its first key.
    """

    partition: str | None = None
    key: bytes | None = None


class Locked(RingError):
    """A transaction kept a key locked for too long: try again later. Nothing happened."""


class NotFound(RingError, LookupError):
    """There is no such semaphore, or it was removed while the caller waited."""


class Taken(RingTimeout):
    """Others held it for as long as the caller would wait. The caller holds nothing."""


class NotHeld(RingError):
    """The holder has nothing there: it was released before, or its lease had ended."""


class Fenced(NotHeld):
    """The lease had ended, and another holder has had its turn since; or the claim has ended."""


class LeaseLost(NotHeld):
    """A lease was lost before the block that ran under it had ended."""


class NoTopic(NotFound):
    """No log was ever committed to the topic."""


class NoProc(NotFound):
    """There is no such proc, or the subscription has ended."""


class NameTaken(RingError):
    """A proc of another topic has this name."""


class Disabled(RingError):
    """The proc is disabled: resume it."""


class Acked(RingError):
    """The claim was acked before. Nothing happened this time."""


class NoClaim(RingError):
    """The proc has never given this claim."""


class Collected(RingError):
    """Logs were removed before a range or a tail got to them."""


class Denied(RingError):
    """The client's certificate does not give the right that the call needs."""


class BadBackup(RingError):
    """The file is no backup, or it is cut off or damaged."""


class Exists(RingError):
    """The file, directory or partition holds something that would be lost. Nothing happened."""


class OldCluster(RingError):
    """The cluster still has members of an older release, which cannot do this."""


class OutcomeUnknown(RingError):
    """A write or a request may have happened, or may still happen."""

    outcome_unknown = True


class SystemRefused(RingError, OSError):
    """The system refused a file, a socket, a thread or a disk."""


class NoHandler(RingError):
    """The member that was asked has no handler for the route."""


class StreamBroken(RingError):
    """A stream's other end, its request or its connection is gone."""


class Unsupported(RingError):
    """This kind of member does not do that."""


class Interrupted(RingError):
    """A scan lost its snapshot. Scan again from `key` on; with `reverse`, up to `key`."""

    def __init__(self, text: str = "", *, code: int = 0, key: bytes = b"") -> None:
        super().__init__(text, code=code)
        self.key = key


class Compacted(RingError):
    """A watch asked for changes that are forgotten: those before revision `first`.

    Scan the partition, and watch on after the scan's revision.
    """

    def __init__(self, text: str = "", *, code: int = 0, first: int = 0) -> None:
        super().__init__(text, code=code)
        self.first = first


class HandlerError(RingError):
    """An answer that is an error. A handler raises it, and its caller gets it.

    Unlike that of other errors, `code` is the handler's own: a number from 0 on. 0 stands for an
    exception that a handler let pass.
    """

    def __init__(self, code: int, text: str = "") -> None:
        if type(code) is not int:
            raise TypeError(f"code: a number is wanted, not {type(code).__name__}")
        if not 0 <= code <= 0xFFFFFFFF:
            raise ValueError(f"code: {code} is not between 0 and 4,294,967,295")
        super().__init__(text, code=code)
        self.text = text

    @property
    def name(self) -> str:
        return "RING_HANDLER_ERROR"

    def __str__(self) -> str:
        return f"{self.text} (code {self.code})"

    def __reduce__(self) -> tuple[type[HandlerError], tuple[int, str]]:
        return type(self), (self.code, self.text)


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
    lib.RING_HALTED: RingHalted,
    lib.RING_NO_HANDLER: NoHandler,
    lib.RING_RESET: StreamBroken,
    lib.RING_UNSUPPORTED: Unsupported,
    lib.RING_NOT_FOUND: NotFound,
    lib.RING_TAKEN: Taken,
    lib.RING_NOT_HELD: NotHeld,
    lib.RING_FENCED: Fenced,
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
    lib.RING_INTERRUPTED: Interrupted,
}


def status_name(status: int) -> str:
    """A status as `ring.h` calls it."""
    name: bytes = ffi.string(lib.ring_status_name(status))
    return name.decode()


def error_of(status: int, text: bytes | str = b"") -> RingError:
    """The exception for a status that carries nothing but a text."""
    said = text if isinstance(text, str) else text.decode(errors="replace")
    kind = CLASSES.get(status, RingError)
    return kind(said or kind.__doc__ or status_name(status), code=status)
