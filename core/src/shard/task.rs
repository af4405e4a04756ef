//! The tasks that core sends to the store thread, and their results.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::command::{Answer, ItemOutcome, Query};
use super::topic::ProcCounts;
use super::transaction::TransactionNews;
use crate::ids::{CursorId, GroupId, LogIndex, MemberId, ReadId, SnapshotId};
use crate::raft::message::{Entry, Membership};
use crate::store::StoreState;

/// A request from core to the store thread. Tasks run strictly in the order in which they were
/// emitted, so a read that follows an apply sees it.
#[derive(Clone, Debug, PartialEq)]
pub enum StoreTask {
    /// Creates an empty state for a group that the store does not have yet. Not answered.
    Create {
        /// The group.
        group: GroupId,
        /// Its first membership.
        membership: Membership,
    },
    /// Permanently deletes a group's state, including snapshots that are being sent or received.
    /// Answered with [`StoreDone::Dropped`], even if the group has no state.
    Drop {
        /// The group.
        group: GroupId,
    },
    /// Applies committed entries: contiguous, each once. Answered with [`StoreDone::Applied`].
    Apply {
        /// The group.
        group: GroupId,
        /// The entries.
        entries: Vec<Entry>,
        /// Whether the outcomes are wanted (this member leads the group).
        answers: bool,
    },
    /// Runs a query. Answered with [`StoreDone::Read`], possibly after later tasks.
    Read {
        /// Identifies the read.
        read: ReadId,
        /// The group.
        group: GroupId,
        /// The node whose response budget the read uses. `None` is the local node, which has no
        /// budget.
        peer: Option<MemberId>,
        /// The query.
        query: Query,
    },
    /// Answered with [`StoreDone::Cancelled`] if the read is still deferred. Nothing happens
    /// otherwise.
    CancelRead {
        /// The read.
        read: ReadId,
        /// Its group.
        group: GroupId,
    },
    /// Answers a [`StoreDone::AwaitSent`].
    Sent {
        /// The peer that `AwaitSent` named.
        peer: MemberId,
    },
    /// Answers a [`StoreDone::Unfinished`]: runs the next step of a long operation.
    Step,
    /// Releases a scan's snapshot. Not answered.
    CloseCursor {
        /// The cursor.
        cursor: CursorId,
    },
    /// Ends a long poll with a response that reports no change. Answered with [`StoreDone::Read`],
    /// unless the read was already answered.
    CloseWatch {
        /// The read.
        read: ReadId,
        /// The queried group.
        group: GroupId,
    },
    /// Stops a read from waiting for a lock. Does nothing if the read was already answered.
    CloseLocked {
        /// The read.
        read: ReadId,
        /// The queried group.
        group: GroupId,
        /// Whether to answer with [`StoreDone::Read`] anyway, with possibly stale data. Expired
        /// keys are never returned: the read still waits for their removal.
        answers: bool,
    },
    /// Makes everything applied so far durable. Answered with [`StoreDone::Persisted`], possibly
    /// long after later tasks.
    Persist,
    /// Reads a chunk of a group's state. Answered with [`StoreDone::Loaded`].
    ///
    /// Chunk 0 opens the snapshot `id`, replacing any other with that id. A later request may name
    /// the last chunk returned or the one after it. If the snapshot is closed, evicted or at
    /// another position, the result is chunk 0 of a new snapshot.
    Load {
        /// The group.
        group: GroupId,
        /// Identifies the snapshot.
        id: SnapshotId,
        /// Number of the chunk, from 0.
        chunk: u64,
    },
    /// Releases a snapshot opened by `Load`. Not answered.
    CloseSnapshot {
        /// The snapshot.
        id: SnapshotId,
    },
    /// Writes a chunk of a received snapshot under a new epoch. Chunk 0 restarts the installation
    /// and discards any unfinished one. Every chunk but the last is answered with
    /// [`StoreDone::Staged`].
    ///
    /// The last chunk makes the snapshot and its applied index current. It is answered with
    /// [`StoreDone::Installed`] once they are durable, possibly long after later tasks. Until then,
    /// nothing may be applied to the group, and reads see its old state. A duplicate chunk that
    /// arrives afterwards is also answered with `Installed`.
    Install {
        /// The group.
        group: GroupId,
        /// Identifies the snapshot.
        id: SnapshotId,
        /// Number of the chunk, from 0.
        chunk: u64,
        /// The bytes from the sender's `Loaded`.
        data: Bytes,
        /// True on the last chunk.
        last: bool,
    },
}

/// A result from the store thread.
#[derive(Clone, Debug, PartialEq)]
pub enum StoreDone {
    /// A group's state was deleted. No later result belongs to an earlier task of this group.
    Dropped {
        /// The group.
        group: GroupId,
    },
    /// Entries were applied.
    Applied {
        /// The group.
        group: GroupId,
        /// The last index applied.
        index: LogIndex,
        /// The outcomes of the items of each entry, in order; empty if they were not requested.
        outcomes: Vec<Vec<ItemOutcome>>,
        /// Hash over the group's whole history; equal on all replicas that have applied the same
        /// index.
        digest: u64,
        /// The shard time of the last entry.
        stamp: u64,
        /// Information that the group's leader acts on.
        news: News,
    },
    /// A query was answered.
    Read {
        /// The read.
        read: ReadId,
        /// The response.
        answer: Answer,
    },
    /// A read waits for its budget, or takes several steps. It will be answered or cancelled.
    Deferred {
        /// The read.
        read: ReadId,
    },
    /// A read will not be answered. Its caller may ask again.
    Cancelled {
        /// The read.
        read: ReadId,
    },
    /// Requests a [`StoreTask::Sent`] once all responses to a peer so far have been sent or lost.
    /// At most one is outstanding per peer.
    AwaitSent {
        /// The peer.
        peer: MemberId,
    },
    /// Requests a [`StoreTask::Step`]. At most one is outstanding.
    Unfinished,
    /// A read waits for a transaction's lock, or for the removal of expired keys. It is answered
    /// afterwards, unless it is closed or its group is dropped first.
    Locked {
        /// The read.
        read: ReadId,
    },
    /// The store is durable up to these applied indexes.
    Persisted {
        /// The applied state of every group.
        groups: Vec<StoreState>,
    },
    /// A chunk of a snapshot was read.
    Loaded {
        /// The snapshot.
        id: SnapshotId,
        /// Number of the chunk.
        chunk: u64,
        /// Its bytes.
        data: Bytes,
        /// True on the last chunk.
        last: bool,
        /// The applied state that the snapshot captures.
        state: Box<StoreState>,
    },
    /// A snapshot chunk was staged, or was ignored because it was not the expected one.
    Staged {
        /// The group.
        group: GroupId,
        /// The snapshot.
        id: SnapshotId,
        /// The number of the next expected chunk.
        next: u64,
    },
    /// A snapshot was installed, durably.
    Installed {
        /// The group's new applied state.
        state: Box<StoreState>,
        /// The snapshot.
        id: SnapshotId,
    },
    /// A snapshot is invalid, or not newer than the local state. Nothing changed, and the next
    /// expected chunk is 0.
    InstallRefused {
        /// The group.
        group: GroupId,
        /// The snapshot.
        id: SnapshotId,
        /// The reason for the refusal.
        problem: String,
    },
    /// The store failed, or this release cannot apply an entry. The worker does nothing more.
    Failed {
        /// A description of the failure.
        problem: String,
    },
}

/// The effects of an apply that the group's leader acts on. Every replica receives them, so that a
/// new leader already has them.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct News {
    /// The greatest version of the group's entries.
    pub version: u8,
    /// The shard time of the next expiry or timeout. The leader must propose an entry then.
    pub due: Option<u64>,
    /// Whether expired keys remain, in which case the next entry should follow at once.
    pub is_expiring: bool,
    /// The resolver tasks and statistics of transactions.
    pub transactions: TransactionNews,
    /// A topic whose ids are ahead of the leader's wall clock, and by how many milliseconds.
    pub topic_ahead: Option<Box<(Bytes, u64)>>,
    /// Statistics of the group's procs, for metrics.
    pub procs: ProcCounts,
}
