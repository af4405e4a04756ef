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

/// What core asks of the store thread. Tasks are carried out strictly in the order in which they were handed out:
/// a read that follows an apply sees it.
#[derive(Clone, Debug, PartialEq)]
pub enum StoreTask {
    /// Makes an empty state for a group of which the store has none yet. Not answered.
    Create {
        /// The group.
        group: GroupId,
        /// Its first membership.
        membership: Membership,
    },
    /// Forgets a group's state, for ever; snapshots of it that are being sent or received too. Answered with
    /// [`StoreDone::Dropped`], also when there is none.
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
    /// Asks a question. Answered with [`StoreDone::Read`], perhaps after tasks that came later.
    Read {
        /// Names the question.
        read: ReadId,
        /// The group.
        group: GroupId,
        /// The node whose response budget it uses. `None`: this node, which has none.
        peer: Option<MemberId>,
        /// The question.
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
        /// As there.
        peer: MemberId,
    },
    /// Answers a [`StoreDone::Unfinished`]: takes the next step of long work.
    Step,
    /// Forgets a scan's snapshot. Not answered.
    CloseCursor {
        /// The cursor.
        cursor: CursorId,
    },
    /// A question that waits for a change is answered now, with what there is: nothing. Answered with
    /// [`StoreDone::Read`], unless it was before.
    CloseWatch {
        /// The question.
        read: ReadId,
        /// The group it was asked of.
        group: GroupId,
    },
    /// A read stops waiting for a lock. Nothing happens if it was answered before.
    CloseLocked {
        /// The question.
        read: ReadId,
        /// The group it was asked of.
        group: GroupId,
        /// Whether it is answered with [`StoreDone::Read`] all the same, with what may be stale.
        /// Expired keys are never shown: the read goes on waiting for their removal.
        answers: bool,
    },
    /// Makes everything applied so far durable. Answered with [`StoreDone::Persisted`], perhaps long after tasks
    /// that came later.
    Persist,
    /// Reads a chunk of a group's state; chunk 0 opens the snapshot `id` (and forgets any other of this id), the
    /// next one after the last answered moves on, the last answered may be asked for again. Answered with
    /// [`StoreDone::Loaded`]; a chunk that the snapshot cannot give (it is closed, gave way to others, or is at
    /// another place) is answered with chunk 0 of a new one.
    Load {
        /// The group.
        group: GroupId,
        /// Names the snapshot.
        id: SnapshotId,
        /// Number of the chunk, from 0.
        chunk: u64,
    },
    /// Forgets a snapshot opened by `Load`. Not answered.
    CloseSnapshot {
        /// The snapshot.
        id: SnapshotId,
    },
    /// Writes a chunk of a received snapshot under a new epoch; chunk 0 begins anew and drops what an earlier,
    /// unfinished installation wrote. The last chunk makes it current together with its applied index; once all of that
    /// is durable, which may be long after tasks that came later, it is answered with [`StoreDone::Installed`] (as is a
    /// chunk of it that comes again after that). Until then nothing is applied to the group, and what is read of it is
    /// what it was. Other chunks are answered with [`StoreDone::Staged`].
    Install {
        /// The group.
        group: GroupId,
        /// Names the snapshot.
        id: SnapshotId,
        /// Number of the chunk, from 0.
        chunk: u64,
        /// As `Loaded` gave it on the sender.
        data: Bytes,
        /// True on the last chunk.
        last: bool,
    },
}

/// What the store thread answers.
#[derive(Clone, Debug, PartialEq)]
pub enum StoreDone {
    /// A group's state is forgotten; nothing that was asked for before concerns the group any more.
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
        /// For each entry of the task in order, the outcomes of its items; empty when not asked for.
        outcomes: Vec<Vec<ItemOutcome>>,
        /// Hash over the group's whole history; equal on all replicas that have applied the same index.
        digest: u64,
        /// The shard time of the last entry.
        stamp: u64,
        /// What the group's leader acts on.
        news: News,
    },
    /// A question was answered.
    Read {
        /// The question.
        read: ReadId,
        /// The answer.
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
    /// Asks for a [`StoreTask::Sent`] when the responses so far have left for a peer, or are lost.
    /// At most one is open for each peer.
    AwaitSent {
        /// The peer.
        peer: MemberId,
    },
    /// Asks for a [`StoreTask::Step`]. At most one is open.
    Unfinished,
    /// A question waits for a transaction's lock, or for the removal of expired keys. It is
    /// answered after that, unless it is closed or its group is dropped before.
    Locked {
        /// The question.
        read: ReadId,
    },
    /// The store is durable up to these applied indexes.
    Persisted {
        /// Every group with its applied index and the term and membership there.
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
        /// Where the snapshot stands.
        state: Box<StoreState>,
    },
    /// A chunk of a snapshot was written aside; or `chunk` was not the one expected, and `next` is.
    Staged {
        /// The group.
        group: GroupId,
        /// The snapshot.
        id: SnapshotId,
        /// The chunk wanted next.
        next: u64,
    },
    /// A snapshot was installed, durably.
    Installed {
        /// Where the group stands now.
        state: Box<StoreState>,
        /// The snapshot.
        id: SnapshotId,
    },
    /// A snapshot's bytes made no sense, or it is not newer than what is here; nothing changed, and the next chunk
    /// wanted is 0.
    InstallRefused {
        /// The group.
        group: GroupId,
        /// The snapshot.
        id: SnapshotId,
        /// What was wrong.
        problem: String,
    },
    /// The store failed, or an entry cannot be applied by this version; nothing more is done after this.
    Failed {
        /// What happened.
        problem: String,
    },
}

/// What the leader of a group learns from what was applied. Every replica is told, so that a new leader knows it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct News {
    /// The greatest version of the group's entries.
    pub version: u8,
    /// The shard time at which something ends next: an entry must come then.
    pub due: Option<u64>,
    /// Expired keys remain: the next entry should come at once.
    pub is_expiring: bool,
    /// What transactions need.
    pub transactions: TransactionNews,
    /// A topic whose ids are ahead of the leader's wall clock, and by how many milliseconds.
    pub topic_ahead: Option<Box<(Bytes, u64)>>,
    /// Its procs, for metrics.
    pub procs: ProcCounts,
}
