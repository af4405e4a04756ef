//! The table of status codes. `ring_status_name` reads it, and `make header` generates the tables
//! of the Node.js and Python packages from it.

use super::status::*;

/// One status code.
pub(crate) struct Status {
    pub(crate) code: ring_status_t,
    /// The name of its constant, NUL-terminated.
    pub(crate) symbol: &'static str,
    /// Its exception in Python, unless that is the base class or needs more than a message.
    #[allow(dead_code, reason = "only the generator, in `tests/header.rs`, reads it")]
    pub(crate) python: Option<&'static str>,
}

macro_rules! statuses {
    ($($code:ident $($python:ident)?,)+) => {
        &[$(Status {
            code: $code,
            symbol: concat!(stringify!($code), "\0"),
            python: [$(stringify!($python))?].first().copied(),
        }),+]
    };
}

pub(crate) const STATUSES: &[Status] = statuses![
    RING_OK,
    RING_AGAIN RingBusy,
    RING_CLOSED RingClosed,
    RING_CANCELLED Cancelled,
    RING_TIMEOUT RingTimeout,
    RING_INVALID InvalidArgument,
    RING_MISUSE Misuse,
    RING_NOT_LEADER NotLeader,
    RING_CONFLICT Conflict,
    RING_OUTCOME_UNKNOWN OutcomeUnknown,
    RING_IO SystemRefused,
    RING_FORKED RingForked,
    RING_PANICKED RingPanicked,
    RING_TOO_SMALL,
    RING_NOT_FOUND NotFound,
    RING_HALTED RingHalted,
    RING_INTERRUPTED Interrupted,
    RING_HANDLER_ERROR,
    RING_NO_HANDLER NoHandler,
    RING_COMPACTED,
    RING_RESET StreamBroken,
    RING_UNSUPPORTED Unsupported,
    RING_TAKEN Taken,
    RING_FENCED Fenced,
    RING_NOT_HELD NotHeld,
    RING_OLD_CLUSTER OldCluster,
    RING_LOCKED Locked,
    RING_NO_TOPIC NoTopic,
    RING_NO_PROC NoProc,
    RING_NAME_TAKEN NameTaken,
    RING_DISABLED Disabled,
    RING_ACKED Acked,
    RING_NO_CLAIM NoClaim,
    RING_COLLECTED Collected,
    RING_DENIED Denied,
    RING_BAD_BACKUP BadBackup,
    RING_EXISTS Exists,
    RING_DELETED Deleted,
    RING_IN_USE InUse,
    RING_WRONG_KIND WrongKind,
    RING_NOT_INTEGER NotInteger,
    RING_OVERFLOW Overflow,
    RING_TOO_LARGE TooLarge,
    RING_OUT_OF_BOUNDS OutOfBounds,
    RING_DISK_FULL DiskFull,
    RING_RUNNING Running,
    RING_HAS_WORKERS HasWorkers,
    RING_DIRECTORY_LOST DirectoryLost,
];
