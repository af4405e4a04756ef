//! The classes of errors that all languages share.

/// The class of an error, whichever type reports it.
///
/// Each kind is one status of the C library, and has its name unless it is documented otherwise:
/// `NotHeld` is `RING_NOT_HELD`. Unless a kind says otherwise, the call had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The call may have taken effect, or may still do so. A retry can apply it twice.
    OutcomeUnknown,
    /// A request's handler has run, and has returned an error.
    HandlerError,

    /// The deadline has passed, or a mirror is too stale.
    Timeout,
    /// A limit has been reached. In C, this is `RING_AGAIN`.
    Busy,
    /// The node is not ready yet, or not at present. In C, this is `RING_AGAIN`.
    NotReady,
    /// Another transaction has kept a key locked for too long.
    Locked,
    /// Another writer has changed what a transaction had read, so the transaction must run again.
    /// In C, this is `RING_CONFLICT`.
    Contention,
    /// The call would add data to a full disk.
    DiskFull,
    /// The wait for other holders of a semaphore or a lock has timed out.
    Taken,

    /// The node or the mirror is closed, or the member has left its cluster.
    Closed,
    /// The node has halted, because it cannot continue safely.
    Halted,
    /// The handle belongs to the parent of this process.
    Forked,
    /// The caller has cancelled the call.
    Cancelled,
    /// An argument or an option is invalid or too large.
    Invalid,
    /// The client's certificate lacks the permission.
    Denied,
    /// The cluster's data format lacks the call.
    OldCluster,
    /// A file, a socket or a disk has failed, or a data directory is damaged or in use.
    Io,
    /// The call would add data, but files of the members' data directories were removed.
    DirectoryLost,
    /// A condition of the call does not hold, such as a transaction's `expect`.
    Conflict,
    /// There is no such semaphore.
    NotFound,

    /// The value to increment is not a decimal 64-bit integer.
    NotInteger,
    /// The sum of an increment exceeds 64 bits.
    Overflow,
    /// The sum of an increment is outside its bounds.
    OutOfBounds,
    /// The requested values, an evictable write or a mirror exceed their size limit.
    TooLarge,
    /// A scan has lost its snapshot.
    Interrupted,
    /// The changes that a watch needs are no longer kept.
    Compacted,
    /// The request's route has no handler.
    NoHandler,
    /// The lease has expired, or was released.
    NotHeld,
    /// Another holder has taken over, the claim has ended, or its job was cancelled.
    Fenced,

    /// The topic has never had a record, or was deleted.
    NoTopic,
    /// There is no such proc, or the subscription has ended.
    NoProc,
    /// A job has this ref, or another proc has this name.
    NameTaken,
    /// The options suit a shared proc and this one is serial, or the reverse.
    WrongKind,
    /// The proc is disabled.
    Disabled,
    /// The claim was already acked.
    Acked,
    /// The proc never issued this claim.
    NoClaim,
    /// Records were removed before a read reached them.
    Collected,
    /// The topic of a tail was deleted.
    Deleted,
    /// The topic to delete has procs or subscriptions.
    InUse,
    /// The job to remove is running.
    Running,
    /// The queue's topic has another shared proc.
    HasWorkers,
}

impl ErrorKind {
    /// Whether the call had no effect, and its cause is transient. Repeating the call after a pause
    /// is then safe, and may succeed.
    #[must_use]
    pub fn is_retryable(self) -> bool {
        matches!(
            self,
            Self::Timeout
                | Self::Busy
                | Self::NotReady
                | Self::Locked
                | Self::Contention
                | Self::DiskFull
                | Self::Taken
        )
    }
}
