//! What an application asks of a node, and how that ends.

mod topic;

pub use topic::{ClaimWish, Claimed, GivenOptions, Source, TopicAction};

// Paths of releases 0.1.0 and 0.2.0.
#[doc(hidden)]
pub use crate::error::Refused;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use bytes::Bytes;

use crate::ids::{CursorId, GroupId, MemberId, RequestId, Revision, Token};
use crate::shard::backup::command::BackupStep;
use crate::shard::command::{Change, Changed, Expect, Page, PartitionInfo};
use crate::shard::semaphore::command::{SemaphoreAnswer, SemaphoreOutcome, Want};
use crate::shard::topic::command::{ProcOp, TopicOutcome};
use crate::shard::topic::id::LogId;
use crate::shard::topic::query::TopicAnswer;
use crate::shard::transaction::command::{Op, OpenTransactions, TransactionOutcome};
use crate::time::Instant;
use crate::wire::message::MemberStatus;

/// An application's call. Names are UTF-8.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Call {
    /// When the caller wants an answer at the latest.
    pub deadline: Instant,
    /// The partition.
    pub partition: String,
    /// What to do with it.
    pub action: Action,
}

/// What a call does.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Set a key. Answered with `Reply::Written`.
    Put {
        /// The key.
        key: Bytes,
        /// Its value.
        value: Bytes,
    },
    /// Remove a key. Answered with `Reply::Deleted`.
    Delete {
        /// The key.
        key: Bytes,
    },
    /// Set or remove a key if it is as expected. Answered with `Reply::Compared`.
    CompareAndSet {
        /// The key.
        key: Bytes,
        /// What it must be.
        expect: Expect<Bytes>,
        /// The new value; none removes.
        value: Option<Bytes>,
    },
    /// Several changes at once. Answered with `Reply::Written`.
    Batch {
        /// The changes.
        changes: Vec<Change<Bytes>>,
    },
    /// The value of a key. Answered with `Reply::Value`, or with `Reply::Local`.
    Get {
        /// The key.
        key: Bytes,
        /// How fresh.
        consistency: Consistency,
    },
    /// A range of keys. Answered with `Reply::Page`; a page with `more` is continued by `ScanNext`.
    Scan {
        /// First key (inclusive).
        from: Bytes,
        /// End (exclusive); none: to the end.
        to: Option<Bytes>,
        /// Backwards.
        reverse: bool,
        /// Most keys on the page.
        limit: u32,
        /// How fresh.
        consistency: Consistency,
    },
    /// The next page of a scan of this partition, from the same snapshot. Answered with
    /// `Reply::Page`.
    ScanNext {
        /// As the page before said.
        cursor: CursorId,
        /// Most keys on the page.
        limit: u32,
    },
    /// A scan is not continued. Answered with an empty `Reply::Page`.
    ScanClose {
        /// As the page before said.
        cursor: CursorId,
    },
    /// What changes in a range of keys after a revision. Answered with `Reply::Changes` as soon as
    /// there is something, or with an empty one after some seconds without, or with
    /// `Reply::Compacted`.
    Watch {
        /// First key (inclusive).
        from: Bytes,
        /// End (exclusive); none: to the end.
        to: Option<Bytes>,
        /// As the last answer said; none: at once, with nothing but the present revision.
        after: Option<Revision>,
        /// Most changes in one answer. 0 counts as 1, and marks the first call of a watch.
        limit: u32,
    },
    /// Numbers about the partition. Answered with `Reply::Info`.
    Info,
    /// Set a key that ends. Answered with `Reply::Written`.
    #[doc(alias("PutWithTtl", "PutEphemeral"))]
    PutLiving {
        /// The key.
        key: Bytes,
        /// Its value.
        value: Bytes,
        /// How long it lives, if it is not written again.
        life: KeyLife,
    },
    /// Something about a semaphore, a lock or an election.
    Semaphore(SemaphoreAction),
    /// Something about transactions (the call's partition is ignored).
    Transaction(TransactionAction),
    /// Something about a topic or a proc.
    Topic(TopicAction),
    /// A call that a [`Taker`](crate::backup::Taker) asks for (the call's partition is ignored).
    Backup {
        /// The shard.
        shard: GroupId,
        /// Names one try of one backup.
        id: u64,
        /// What it is to do.
        action: BackupAction,
    },
    /// What a member says of itself (the call's partition is ignored). Answered with
    /// `Reply::Status`.
    Status {
        /// The member; it may be this one.
        member: MemberId,
    },
    /// Tells a member to leave the cluster (the call's partition is ignored): what it holds moves
    /// elsewhere, then it tells its world `Event::Left`. Answered with `Reply::Status` as soon as
    /// it knows.
    Leave {
        /// The member; it may be this one.
        member: MemberId,
        /// Also where that needs members to be given up that are away: without, such a leave is
        /// refused.
        force: bool,
    },
    /// How many replicas each shard is to have (the call's partition is ignored). Answered with
    /// `Reply::Replication`.
    Replication,
    /// Sets that number (the call's partition is ignored). Answered with `Reply::Replication` when
    /// it is durable; replicas move afterwards.
    SetReplication {
        /// 1 to 9.
        replicas: u32,
    },
}

/// What is asked of a semaphore, a lock or an election: the call's partition is its name. A name
/// that begins with `{partition}` lives in the shard of that partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SemaphoreAction {
    /// Makes a semaphore with so many permits. Answered with `Created` or `Exists`.
    Create {
        /// At least one.
        permits: u32,
    },
    /// Numbers and holders. Answered with `Reply::SemaphoreAnswer`.
    Read,
    /// Asks for a permit, a lock or a leadership. Answered with `Reply::Held`, or
    /// `Reply::Semaphore` with `Taken` when nothing was free in time.
    Acquire {
        /// The holder. A call that repeats the name gets the same lease.
        holder: Bytes,
        /// What for.
        want: Want,
        /// How long it may be held without being renewed.
        lease: Duration,
        /// How long it waits for its turn, at most until the call's deadline; zero: not at all.
        wait: Duration,
        /// Whether this node renews the lease until it is released.
        keep: bool,
        /// What others may read about it.
        value: Bytes,
    },
    /// Makes a lease last from now on. Answered with `Reply::Held`.
    Renew {
        /// Who holds it.
        holder: Bytes,
        /// Its token.
        token: Token,
        /// How long it shall last, if it did not last longer before: a lease is never made shorter.
        lease: Duration,
    },
    /// Gives something back.
    Release {
        /// Who holds it.
        holder: Bytes,
        /// Its token; none: whatever the holder has.
        token: Option<Token>,
    },
    /// Gives back everything that this node keeps, and ends its living keys: it is about to close,
    /// and nobody should have to wait for its leases to end. The call's partition is ignored.
    ReleaseAll,
    /// Removes a semaphore.
    Destroy,
    /// Who leads, as soon as that is another than is known, or after some seconds.
    Leader {
        /// The leader that is known, if there was one; none: nothing is known yet.
        known: Option<Option<Token>>,
    },
    /// The names for which most wait, of one shard: the call's partition is ignored.
    Busiest {
        /// The shard.
        shard: GroupId,
    },
    /// Ends an `Acquire` call with `Interrupted`, and undoes what it did, even if it was answered.
    /// A lease that another call of the holder has stays. Answered at once with `Released`. The
    /// call's partition is ignored.
    Cancel(RequestId),
}

/// What is asked about transactions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TransactionAction {
    /// Makes all changes or none. Answered with `Reply::Committed` or `Reply::Conflict`; with
    /// topics also with `Reply::Appended`, or with `Reply::Topic` and a refusal.
    Commit {
        /// Conditions and changes, in any shards.
        ops: Vec<Op<Bytes>>,
    },
    /// The transactions that are open in a shard. Answered with `Reply::Transactions`.
    Open {
        /// The shard.
        shard: GroupId,
    },
}

/// What a backup asks of one shard.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum BackupAction {
    /// Answered with `Reply::Step`.
    Step(BackupStep),
    /// More of the snapshot. Answered with `Reply::Pairs`.
    Read {
        /// The last suffix that the caller has.
        after: Bytes,
    },
}

/// A condition of a transaction that does not hold.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Conflict {
    /// Its place among the transaction's operations, from 0.
    pub op: u32,
    /// The partition, or the semaphore of a release.
    pub partition: String,
    /// The key, the first key of a range, or the holder of a release.
    pub key: Bytes,
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "conflict at \"{}\" in \"{}\": it is not as the transaction has read or expected it. \
             Nothing changed: read it again",
            self.key.escape_ascii(),
            self.partition
        )
    }
}

impl core::error::Error for Conflict {}

/// How long a key lives.
#[doc(alias("TTL", "ephemeral"))]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum KeyLife {
    /// At least this long, and little longer.
    For(Duration),
    /// As long as this node: when it is closed, dead or cut off from the others for ten seconds,
    /// the key ends.
    WithNode,
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Consistency {
    /// It sees every write that was acknowledged before the read began.
    #[default]
    Linearizable,
    /// It may be stale: what the replica asked has applied.
    Local,
}

/// A call that was done.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// Put or batch.
    Written {
        /// The revision of the change.
        revision: Revision,
    },
    /// Delete.
    Deleted {
        /// Whether the key existed.
        existed: bool,
        /// The revision of the change.
        revision: Revision,
    },
    /// Compare-and-set.
    Compared {
        /// Whether it took place.
        swapped: bool,
        /// The key's revision now; 0: no such key.
        revision: Revision,
    },
    /// Get.
    Value(Option<(Bytes, Revision)>),
    /// Get of what a replica has.
    Local {
        /// The value and its revision; none: no such key.
        found: Option<(Bytes, Revision)>,
        /// How stale it can be: every write that was acknowledged longer than this ago is seen.
        /// None: the replica does not know, because it has not reached its leader since it was
        /// started, or because a transaction in doubt writes the key.
        age: Option<Duration>,
    },
    /// Scan.
    Page {
        /// The keys.
        page: Page,
        /// How to go on, if there is more.
        cursor: Option<CursorId>,
        /// On the first page of what a replica has: how stale the scan can be, as of `Local`.
        age: Option<Duration>,
    },
    /// Watch: changes in the order in which they were committed; a revision is told as a whole.
    Changes {
        /// The changes.
        changes: Vec<Changed>,
        /// Everything up to this revision is told.
        upto: Revision,
    },
    /// Watch: some of the changes are forgotten. Read the data, and watch after what was read.
    Compacted {
        /// The first revision that is not.
        first: Revision,
    },
    /// Info.
    Info {
        /// The numbers.
        info: PartitionInfo,
        /// The members that hold replicas.
        replicas: Vec<MemberId>,
        /// The leader, as far as known.
        leader: Option<MemberId>,
    },
    /// Status.
    Status(Box<MemberStatus>),
    /// The caller holds it.
    Held {
        /// A fencing token: greater than that of any holder before.
        token: Token,
        /// Until then it may be relied on, if it is not renewed.
        until: Instant,
    },
    /// What else became of a command about a semaphore.
    Semaphore(SemaphoreOutcome),
    /// What was found about a semaphore.
    SemaphoreAnswer(Box<SemaphoreAnswer>),
    /// A transaction has made all its changes.
    Committed,
    /// A transaction has made none.
    Conflict(Box<Conflict>),
    /// The transactions that are open in a shard.
    Transactions(Box<OpenTransactions>),
    /// What became of one step of a transaction or of a backup.
    Step(TransactionOutcome),
    /// A step that adds logs has succeeded. Only the node's own calls get it.
    Placed {
        /// The wall clock of its entry.
        wall_ms: u64,
        /// The id of the first log of each `Append`.
        ids: Vec<LogId>,
    },
    /// A transaction with logs has made all its changes: the id of the first log of each `Append`.
    Appended(Vec<LogId>),
    /// What became of a write to a topic, or why a topic or a proc has refused any call.
    Topic(TopicOutcome),
    /// What was found about a topic or a proc.
    TopicAnswer(Box<TopicAnswer>),
    /// The caller holds these logs; none: there were none to claim in time.
    Claimed(Option<Box<Claimed>>),
    /// Part of a backup's snapshot.
    Pairs {
        /// Suffixes with their values.
        pairs: Bytes,
        /// Whether others follow.
        more: bool,
    },
    /// The number of replicas that was read or set.
    Replication(u32),
}

impl Reply {
    /// Whether it says that a transaction has made all its changes.
    #[must_use]
    pub fn is_committed(&self) -> bool {
        matches!(self, Self::Committed | Self::Appended(_))
    }
}

/// A call that was accepted and not done.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Failure {
    /// The deadline came first. It certainly did not happen and never will.
    Deadline,
    /// The answer was lost, or did not come before the deadline: it may have happened, or may
    /// still.
    OutcomeUnknown,
    /// The scan's snapshot is gone (its replica died, or it idled too long): go on with a new scan
    /// from the last key seen.
    Interrupted,
    /// Some members still run an older release, which does not know such calls. It did not happen.
    Older,
    /// Another transaction kept a key locked for too long. It did not happen.
    Locked,
    /// The shard refused it as malformed: another version of libring, or a damaged message.
    Malformed,
    /// The node halted or was closed. It may have happened only if `maybe`.
    Closed {
        /// True if the call was a write that had been sent.
        maybe: bool,
    },
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Deadline => "timed out; it did not happen",
            Self::OutcomeUnknown => "no answer: it may or may not have happened",
            Self::Interrupted => {
                "the scan's snapshot is gone: scan again from the last key seen (its replica was \
                 lost, or the scan exceeded the limit cursors of the members, or cursor_ttl of the \
                 members or of this node)"
            }
            Self::Older => {
                "the cluster still has members of an older release, which cannot do this: upgrade or remove them"
            }
            Self::Locked => {
                "a transaction keeps a key locked; it did not happen: try again, and see in \
                 `ring status` which shard the transaction waits for"
            }
            Self::Malformed => "the shard refused the command as malformed",
            Self::Closed { maybe: true } => "the node closed: it may or may not have happened",
            Self::Closed { maybe: false } => "the node closed; it did not happen",
        })
    }
}

impl core::error::Error for Failure {}

impl Action {
    /// The version of entries that it needs: with an older one some members would not understand
    /// it.
    #[must_use]
    pub(crate) fn since(&self) -> u8 {
        match self {
            // Without them nothing is held.
            Self::Semaphore(SemaphoreAction::ReleaseAll | SemaphoreAction::Cancel(_))
            | Self::Topic(TopicAction::Cancel(_) | TopicAction::Close) => 1,
            Self::PutLiving { .. } | Self::Semaphore(_) => 2,
            Self::Transaction(TransactionAction::Commit { ops })
                if ops.iter().any(|op| matches!(op, Op::Topic { .. })) =>
            {
                4
            }
            Self::Transaction(_) => 3,
            Self::Topic(_) => 4,
            Self::Backup { .. } | Self::SetReplication { .. } => 5,
            Self::Put { .. }
            | Self::Delete { .. }
            | Self::CompareAndSet { .. }
            | Self::Batch { .. }
            | Self::Get { .. }
            | Self::Scan { .. }
            | Self::ScanNext { .. }
            | Self::ScanClose { .. }
            | Self::Watch { .. }
            | Self::Info
            | Self::Replication
            | Self::Status { .. }
            | Self::Leave { .. } => 1,
        }
    }

    /// Whether it changes something: an answer that is lost leaves its outcome unknown.
    #[must_use]
    pub fn is_write(&self) -> bool {
        match self {
            Self::Put { .. }
            | Self::Delete { .. }
            | Self::CompareAndSet { .. }
            | Self::Batch { .. }
            | Self::SetReplication { .. }
            | Self::PutLiving { .. } => true,
            Self::Backup { action, .. } => matches!(action, BackupAction::Step(_)),
            Self::Transaction(action) => matches!(action, TransactionAction::Commit { .. }),
            Self::Topic(action) => {
                matches!(action, TopicAction::Write(_) | TopicAction::Proc { .. })
            }
            Self::Semaphore(action) => match action {
                SemaphoreAction::Read
                | SemaphoreAction::Leader { .. }
                | SemaphoreAction::Busiest { .. }
                | SemaphoreAction::Cancel(_)
                // A caller without an answer holds nothing: what came of it is given back.
                | SemaphoreAction::Acquire { .. } => false,
                SemaphoreAction::Create { .. }
                | SemaphoreAction::Renew { .. }
                | SemaphoreAction::Release { .. }
                | SemaphoreAction::ReleaseAll
                | SemaphoreAction::Destroy => true,
            },
            Self::Get { .. }
            | Self::Scan { .. }
            | Self::ScanNext { .. }
            | Self::ScanClose { .. }
            | Self::Watch { .. }
            | Self::Info
            | Self::Replication
            | Self::Status { .. }
            | Self::Leave { .. } => false,
        }
    }

    /// Whether a node may hold something by it that others wait for.
    #[must_use]
    pub fn may_hold(&self) -> bool {
        matches!(
            self,
            Self::PutLiving { life: KeyLife::WithNode, .. }
                | Self::Semaphore(SemaphoreAction::Acquire { .. })
                | Self::Topic(
                    TopicAction::Claim(_)
                        | TopicAction::ClaimWith { .. }
                        | TopicAction::Proc { .. }
                )
        )
    }

    /// Whether it ends what the node would otherwise keep for ever. Such calls have room
    /// of their own.
    #[must_use]
    pub fn frees(&self) -> bool {
        matches!(
            self,
            Self::Semaphore(SemaphoreAction::Release { .. } | SemaphoreAction::Cancel(_))
                | Self::Topic(
                    TopicAction::Cancel(_)
                        | TopicAction::Proc { op: ProcOp::Return { .. } | ProcOp::Destroy, .. }
                )
        )
    }

    /// Bytes of keys and values in it.
    #[must_use]
    pub fn weight(&self) -> usize {
        let len = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
        match self {
            Self::Put { key, value } | Self::PutLiving { key, value, life: _ } => {
                key.len() + value.len()
            }
            Self::Semaphore(SemaphoreAction::Acquire { holder, value, .. }) => {
                holder.len() + value.len()
            }
            Self::Transaction(TransactionAction::Commit { ops }) => {
                ops.iter().map(Op::weight).sum()
            }
            Self::Topic(action) => action.weight(),
            Self::Delete { key } | Self::Get { key, .. } => key.len(),
            Self::CompareAndSet { key, expect, value } => {
                let expected = match expect {
                    Expect::Value(expected) => len(expected),
                    Expect::Revision(_) => 0,
                };
                key.len() + expected + len(value)
            }
            Self::Batch { changes } => {
                changes.iter().map(|change| change.key.len() + len(&change.value)).sum()
            }
            Self::Scan { from, to, .. } | Self::Watch { from, to, .. } => from.len() + len(to),
            Self::ScanNext { .. }
            | Self::ScanClose { .. }
            | Self::Info
            | Self::Backup { .. }
            | Self::Semaphore(_)
            | Self::Transaction(TransactionAction::Open { .. })
            | Self::Replication
            | Self::SetReplication { .. }
            | Self::Status { .. }
            | Self::Leave { .. } => 0,
        }
    }
}
