//! The tasks that the node sends to the store thread, and their results.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::allowance::SpaceNews;
use super::command::{Answer, ItemOutcome, Query};
use super::expiries::StoredExpiries;
use super::hashing::HashProgress;
use super::topic::ProcCounts;
use super::topic::job::JobNews;
use super::transaction::TransactionNews;
use crate::ids::{CursorId, GroupId, LogIndex, MemberId, ReadId, ReplicaId, SnapshotId};
use crate::raft::SpoolTask;
use crate::raft::message::{Entry, Membership};
use crate::store::{StoreError, StoreState};

/// A request from the node to the store thread. Tasks run strictly in the order in which they were
/// emitted, so a read that follows an `Apply` sees the applied entries.
#[derive(Clone, Debug, PartialEq)]
pub enum StoreTask {
    /// Creates an empty state for a group that the store does not have yet. Not answered.
    Create {
        /// The group.
        group: GroupId,
        /// The group's initial Raft membership.
        membership: Membership,
    },
    /// Permanently deletes a group's state, including snapshots that are being sent or received.
    /// Answered with [`StoreDone::Dropped`], even if the group has no state.
    Drop {
        /// The group.
        group: GroupId,
    },
    /// Applies committed entries, which must directly follow the last applied entry. Answered with
    /// [`StoreDone::Applied`].
    Apply {
        /// The group.
        group: GroupId,
        /// The entries.
        entries: Vec<Entry>,
        /// Whether to report the outcomes, which is needed when this member leads the group.
        answers: bool,
    },
    /// Runs a query. Answered with [`StoreDone::Read`], possibly after later tasks.
    Read {
        /// Identifies the read.
        read: ReadId,
        /// The group.
        group: GroupId,
        /// The node that sent the read. Each peer has a *response budget*: a limit on the size of
        /// its unsent responses. `None` is the local node, which has no budget.
        peer: Option<MemberId>,
        /// The query.
        query: Query,
        /// This member's wall clock in milliseconds since 1970. The read waits for the removal of
        /// the keys that expire by this time. 0 for a read that may be stale.
        wall_ms: u64,
        /// The current shard time. 0 on a follower, and for a read that may be stale.
        stamp: u64,
    },
    /// Cancels a read. Answered with [`StoreDone::Cancelled`] if the read is still deferred.
    /// Nothing happens otherwise.
    CancelRead {
        /// The read.
        read: ReadId,
        /// The queried group.
        group: GroupId,
    },
    /// Confirms that all responses covered by a [`StoreDone::AwaitSent`] were sent or lost.
    Sent {
        /// The peer that `AwaitSent` named.
        peer: MemberId,
    },
    /// Runs the next step of a long operation, as a [`StoreDone::Unfinished`] requested.
    Step,
    /// Releases a scan's snapshot. Not answered.
    CloseCursor {
        /// The cursor.
        cursor: CursorId,
    },
    /// Ends a long poll with a response that reports no change. Answered with [`StoreDone::Read`],
    /// unless the read was already answered. A poll for records that other nodes are about to take
    /// is answered after later tasks.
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
        /// Whether to answer the read with [`StoreDone::Read`] in spite of the lock, with possibly
        /// stale data. If false, the read is dropped. Expired keys are never returned: even with
        /// this flag, the read waits for their removal.
        answers: bool,
    },
    /// Makes everything applied so far durable. Answered with [`StoreDone::Persisted`], possibly
    /// long after later tasks.
    Persist,
    /// Reads a chunk of a group's state. Answered with [`StoreDone::Loaded`].
    ///
    /// Chunk 0 opens the snapshot `id`, replacing any other snapshot with that id. A later request
    /// may ask for the most recent chunk again, or for the next chunk. If it asks for any other
    /// chunk, or the snapshot was closed or evicted, the result is chunk 0 of a new snapshot.
    Load {
        /// The group.
        group: GroupId,
        /// Identifies the snapshot.
        id: SnapshotId,
        /// The number of the chunk, counted from 0.
        chunk: u64,
    },
    /// Releases a snapshot opened by `Load`. Not answered.
    CloseSnapshot {
        /// The snapshot.
        id: SnapshotId,
    },
    /// Writes a chunk of a received snapshot under a new *epoch*, a key prefix that reads do not
    /// use yet. Chunk 0 restarts the installation and discards any unfinished installation. Every
    /// chunk but the last is answered with [`StoreDone::Staged`].
    ///
    /// The last chunk makes the snapshot and its applied index current. It is answered with
    /// [`StoreDone::Installed`] once both are durable, possibly long after later tasks. Until then,
    /// no entry may be applied to the group, and reads see the group's old state. A duplicate chunk
    /// that arrives afterwards is also answered with `Installed`.
    Install {
        /// The group.
        group: GroupId,
        /// Identifies the snapshot.
        id: SnapshotId,
        /// The number of the chunk, counted from 0.
        chunk: u64,
        /// The bytes from the sender's `Loaded`.
        data: Bytes,
        /// Whether this is the last chunk.
        last: bool,
    },
    /// Deletes the chunks of an unfinished installation, if any. There is no response.
    DiscardSnapshot {
        /// The group.
        group: GroupId,
    },
    /// Answers further long polls for records that no node has taken, as a
    /// [`StoreDone::PollsHeld`] requested.
    WakePolls,
    /// Measures the wait behind the earlier tasks. The result is [`StoreDone::Probed`].
    Probe,
    /// Changes or reads a leader's spool. Only a node with spools enabled emits this task.
    Spool {
        /// The group.
        group: GroupId,
        /// The operation.
        task: SpoolTask,
    },
    /// Gives up the states that a [`Flaw`] overlaps, with a [`StoreDone::Damaged`] for each.
    Contain {
        /// The groups that may be given up. A flaw that overlaps any other stays.
        groups: Vec<GroupId>,
    },
    /// Gives up a group's state, with a [`StoreDone::Damaged`] unless it is damaged already.
    MarkDamaged {
        /// The group.
        group: GroupId,
    },
    /// Hashes further rows of a pinned state. The result is [`StoreDone::Hashed`].
    Hash {
        /// The group.
        group: GroupId,
        /// The index of the `Item::Verify`.
        index: LogIndex,
    },
    /// Releases a state that was pinned at or before an index. There is no result.
    Unpin {
        /// The group.
        group: GroupId,
        /// The index of the `Item::Verify`.
        index: LogIndex,
    },
}

/// A result from the store thread.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "`Applied` is the usual result, and is released")]
pub enum StoreDone {
    /// A group's state was deleted. The group's earlier tasks produce no further results.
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
        /// A hash of all applied entries and their effects. It is equal on all replicas that have
        /// applied the same index.
        digest: u64,
        /// The shard time (the shard's replicated clock) of the last entry.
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
        /// When the keys of the response expire, if the response reports that.
        expiries: Option<Box<StoredExpiries>>,
    },
    /// A read waits for room in its peer's response budget, or takes several steps. It will be
    /// answered or cancelled.
    Deferred {
        /// The read.
        read: ReadId,
    },
    /// A read will not be answered. Its caller may ask again.
    Cancelled {
        /// The read.
        read: ReadId,
    },
    /// Asks the node to issue a [`StoreTask::Sent`] once all earlier responses to a peer have been
    /// sent or lost. At most one such request is outstanding per peer.
    AwaitSent {
        /// The peer.
        peer: MemberId,
    },
    /// Requests a [`StoreTask::Step`]. At most one is outstanding.
    Unfinished,
    /// A read waits for a transaction's lock, or for the removal of expired keys. The read is
    /// answered when the wait ends, unless `CloseLocked` drops it or its group is dropped first.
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
        /// The number of the chunk, counted from 0.
        chunk: u64,
        /// The chunk's bytes.
        data: Bytes,
        /// Whether this is the last chunk.
        last: bool,
        /// The applied state that the snapshot captures.
        state: Box<StoreState>,
    },
    /// A snapshot chunk was written under the new epoch, or was ignored because it was not the
    /// expected one.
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
        /// The failure.
        error: StoreError,
    },
    /// Requests a [`StoreTask::WakePolls`] at the next heartbeat. At most one is outstanding.
    PollsHeld,
    /// The store has reached a [`StoreTask::Probe`].
    Probed,
    /// The result of [`SpoolTask::Append`].
    Spooled {
        /// The group.
        group: GroupId,
        /// The approximate size of its state, or 0 if the store has no estimate.
        shard_bytes: u64,
    },
    /// The result of [`SpoolTask::Read`].
    SpoolRead {
        /// The group.
        group: GroupId,
        /// The replica that needs the blocks.
        replica: ReplicaId,
        /// The blocks, in order; none if the spool is damaged.
        blocks: Vec<Vec<Entry>>,
    },
    /// The flaws of the store have changed to these.
    Flaws(Vec<Flaw>),
    /// A group has lost its state. Until a snapshot is installed, its entries and reads have no
    /// results, including those that are pending.
    Damaged {
        /// The group.
        group: GroupId,
    },
    /// A read has met damage.
    ReadFailed {
        /// The read.
        read: ReadId,
        /// A description of the damage.
        problem: String,
    },
    /// A [`StoreTask::Load`] has met damage.
    LoadFailed {
        /// The snapshot.
        id: SnapshotId,
    },
    /// A state was pinned for a comparison, or a [`StoreTask::Hash`] is done.
    Hashed {
        /// The group.
        group: GroupId,
        /// The index of the `Item::Verify`.
        index: LogIndex,
        /// How far its rows are hashed.
        progress: HashProgress,
    },
}

/// A [`Finding`](crate::store::Finding) that has no hole yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Flaw {
    /// The groups that would lose their states to the hole.
    pub groups: Vec<GroupId>,
    /// Whether a read, a merge or an incoming snapshot waits for the repair.
    pub is_blocking: bool,
    /// The groups whose snapshots are refused until this flaw has a hole.
    pub holds_up: Vec<GroupId>,
    /// The approximate size of those states.
    pub bytes: u64,
}

/// Sums over the partitions that have evictable keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub struct BudgetTotals {
    /// Their budgets, in bytes.
    pub max_bytes: u64,
    /// What their evictable keys count towards these budgets, in bytes.
    pub bytes: u64,
    /// The number of their evictable keys.
    pub keys: u64,
}

/// Information from applying entries, for the group's leader to act on. Every replica receives it,
/// so that a newly elected leader already has it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct News {
    /// The greatest entry version among the group's applied entries.
    pub version: u8,
    /// The shard time of the next expiry or timeout. The leader must propose an entry then.
    pub due: Option<u64>,
    /// The wall-clock time, in milliseconds since 1970, at which the next scheduled record is due
    /// or the next key expires by the wall clock. The leader must propose an entry then.
    pub schedule_due: Option<u64>,
    /// Whether anything has expired but is not yet removed: keys, consumers' claims on records, or
    /// deduplication keys. If so, the next entry should follow at once. The same holds while keys
    /// await their eviction, or TTLs the first entry of a new leader.
    pub is_expiring: bool,
    /// The number of keys that were evicted since the replica's state was loaded.
    pub evictions: u64,
    /// The budgets of the group's partitions, for metrics.
    pub budgets: BudgetTotals,
    /// The statistics of transactions, and the tasks needed to resolve prepared ones.
    pub transactions: TransactionNews,
    /// A topic whose record timestamps are ahead of the leader's wall clock, and the difference in
    /// milliseconds.
    pub topic_ahead: Option<Box<(Bytes, u64)>>,
    /// Statistics of the group's procs, for metrics.
    pub procs: ProcCounts,
    /// The number of topics that count towards the limit of the shard.
    pub topics: u32,
    /// The work that the group's queues need.
    pub jobs: JobNews,
    /// What the entries have meant for the disk.
    pub space: SpaceNews,
}
