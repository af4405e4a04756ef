//! The calls that an application submits to a node, and their replies and errors.

mod finalize;
mod keys;
mod kv;
mod topic;

pub use finalize::NotFinalized;
pub use keys::{KeyRead, WrittenKeys};
pub use kv::{KeyAction, put_action};
pub use topic::{AHEAD_RUN_TIME, ClaimRequest, Claimed, Delivery, Source, TopicAction};

pub use crate::shard::topic::options::GivenOptions;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use bytes::Bytes;

use crate::disk::{DirectoryLost, DiskFull};
use crate::format;
use crate::ids::{CursorId, GroupId, MemberId, RequestId, Revision, Token};
use crate::shard::backup::command::BackupStep;
use crate::shard::command::{Change, Changed, Expect, Page, PartitionInfo, WatchLimit};
use crate::shard::expiries::Expiries;
use crate::shard::kv::command::{KeyCommand, KeyError};
use crate::shard::kv::query::{BudgetUse, Lifetime};
use crate::shard::semaphore::command::{SemaphoreAnswer, SemaphoreOutcome, Want};
use crate::shard::topic::command::{Ending, ProcOp, TopicOutcome};
use crate::shard::topic::id::LogId;
use crate::shard::topic::job::command::JobCommand;
use crate::shard::topic::job::query::JobQuery;
use crate::shard::topic::query::{TopicAnswer, TopicQuery};
use crate::shard::transaction::command::{Op, OpenTransactions, TransactionOutcome};
use crate::time::Instant;
use crate::wire::message::MemberStatus;

/// An application's call. Names are UTF-8.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Call {
    /// The time by which the call must complete.
    pub deadline: Instant,
    /// The partition.
    pub partition: String,
    /// The operation to perform.
    pub action: Action,
}

/// The operation that a call performs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Sets a key that does not expire. Returns `Reply::Written`. [`put_action`] takes an expiry.
    Put {
        /// The key.
        key: Bytes,
        /// Its value.
        value: Bytes,
    },
    /// Removes a key. Returns `Reply::Deleted`.
    Delete {
        /// The key.
        key: Bytes,
    },
    /// Sets or removes a key if it matches `expect`. Returns `Reply::Compared`.
    CompareAndSet {
        /// The key.
        key: Bytes,
        /// The expected value or revision.
        expect: Expect<Bytes>,
        /// The new value. `None` removes the key.
        value: Option<Bytes>,
    },
    /// Applies several changes atomically. Returns `Reply::Written`.
    Batch {
        /// The changes.
        changes: Vec<Change<Bytes>>,
    },
    /// Reads a key. Returns `Reply::Value`, or `Reply::Local` for a local read.
    Get {
        /// The key.
        key: Bytes,
        /// The consistency level of the read.
        consistency: Consistency,
    },
    /// Reads a range of keys. Returns `Reply::Page`. `ScanNext` continues a page that has `more`
    /// set.
    Scan {
        /// First key (inclusive).
        from: Bytes,
        /// End of the range (exclusive). `None` means unbounded.
        to: Option<Bytes>,
        /// Whether to scan in descending key order.
        reverse: bool,
        /// Maximum number of keys in the page.
        limit: u32,
        /// The consistency level of the read.
        consistency: Consistency,
    },
    /// Reads the next page of a scan of this partition, from the same snapshot. Returns
    /// `Reply::Page`.
    ScanNext {
        /// The cursor from the previous page.
        cursor: CursorId,
        /// Maximum number of keys in the page.
        limit: u32,
    },
    /// Closes a scan early. Returns an empty `Reply::Page`.
    ScanClose {
        /// The cursor from the previous page.
        cursor: CursorId,
    },
    /// Waits for changes to a range of keys after a revision. Returns `Reply::Changes` as soon as
    /// there is a change. The reply is empty if nothing changes for a few seconds. Returns
    /// `Reply::Compacted` if the requested changes are no longer retained.
    Watch {
        /// First key (inclusive).
        from: Bytes,
        /// End of the range (exclusive). `None` means unbounded.
        to: Option<Bytes>,
        /// The revision from the previous reply. With `None` the call returns immediately, with
        /// only the current revision.
        after: Option<Revision>,
        /// How many changes one reply may have, and whether the call waits for them.
        limit: WatchLimit,
    },
    /// Reads the partition's statistics. Returns `Reply::Info`.
    Info,
    /// An operation on a semaphore, a lock or an election.
    Semaphore(SemaphoreAction),
    /// An operation on transactions. The call's partition is ignored.
    Transaction(TransactionAction),
    /// An operation on a topic or a proc.
    Topic(TopicAction),
    /// One operation of a backup, requested by a [`Taker`](crate::backup::Taker). The call's
    /// partition is ignored.
    Backup {
        /// The shard.
        shard: GroupId,
        /// Identifies one attempt of one backup.
        id: u64,
        /// The operation on the shard.
        action: BackupAction,
    },
    /// Reads a member's status. Returns `Reply::Status`. The call's partition is ignored.
    Status {
        /// The member; it may be this one.
        member: MemberId,
    },
    /// Requests that a member leave the cluster. Its replicas move to other members, and then the
    /// leaving member emits `Event::Left`. Returns `Reply::Status` as soon as the member has
    /// received the request. If the member is down, the registry decides instead, and the status
    /// has only `member`, `name` and `stays`. The call's partition is ignored.
    Leave {
        /// The member; it may be this one.
        member: MemberId,
        /// Leave even if that requires declaring unreachable members dead. Without this flag, such
        /// a request is refused.
        force: bool,
    },
    /// Reads the replication factor, which is the target number of replicas per shard. Returns
    /// `Reply::Replication`. The call's partition is ignored.
    Replication,
    /// Sets the replication factor. Returns `Reply::Replication` once the setting is durable;
    /// replicas move afterwards. The call's partition is ignored.
    SetReplication {
        /// The number of replicas per shard, 1 to 9.
        replicas: u32,
    },
    /// A write with an expiry, an increment, or a query about keys or partitions.
    Key(KeyAction),
}

/// An operation on a semaphore, a lock or an election. The call's `partition` field holds its name.
/// A name that begins with `{partition}` is stored in the shard of that partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SemaphoreAction {
    /// Creates a semaphore. The outcome is `Created` or `Exists`.
    Create {
        /// The number of permits, at least 1.
        permits: u32,
    },
    /// Reads the counters and holders. Returns `Reply::SemaphoreAnswer`.
    Read,
    /// Acquires a permit, a lock or leadership. Returns `Reply::Held`, or `Reply::Semaphore` with
    /// `Taken` if the lease could not be granted in time.
    Acquire {
        /// The name of the holder. A second call with the same holder gets the same lease.
        holder: Bytes,
        /// The kind of lease to acquire.
        want: Want,
        /// The duration of the lease unless it is renewed.
        lease: Duration,
        /// The maximum time to wait in the queue, bounded by the call's deadline. Zero does not
        /// wait.
        wait: Duration,
        /// Whether this node renews the lease until it is released.
        keep: bool,
        /// A value attached to the lease, which other nodes can read.
        value: Bytes,
    },
    /// Renews a lease, counting from now. Returns `Reply::Held`.
    Renew {
        /// The holder of the lease.
        holder: Bytes,
        /// The lease's fencing token.
        token: Token,
        /// The new duration. Renewal never shortens a lease.
        lease: Duration,
    },
    /// Releases a lease.
    Release {
        /// The holder of the lease.
        holder: Bytes,
        /// The lease's fencing token. `None` releases any lease of the holder.
        token: Option<Token>,
    },
    /// Releases every lease that this node renews, and expires its ephemeral keys. A node does this
    /// before it closes, so that waiters need not wait for its leases to expire. The call's
    /// partition is ignored.
    ReleaseAll,
    /// Removes a semaphore.
    Destroy,
    /// Changes the number of permits of a semaphore. The outcome is `Resized`.
    Resize {
        /// The new number of permits, at least 1.
        permits: u32,
        /// First creates the semaphore with this number of permits if it does not exist.
        create: Option<u32>,
    },
    /// Returns the leader of an election as soon as the leader differs from `known`. Returns the
    /// unchanged leader after a few seconds without a change.
    Leader {
        /// The token of the last known leader. `Some(None)` means that there was no leader, and
        /// `None` that the caller has no information yet.
        known: Option<Option<Token>>,
    },
    /// Lists the semaphores, locks and elections with the most waiters in one shard. The call's
    /// partition is ignored.
    Busiest {
        /// The shard.
        shard: GroupId,
    },
    /// Ends an `Acquire` call with `Interrupted` and undoes its effect, even if that call has
    /// already returned. The lease is kept if another call of the same holder also relies on it.
    /// Returns `Released` immediately. The call's partition is ignored.
    Cancel(RequestId),
    /// Lists one page of the semaphores, locks and elections in a shard that have holders or
    /// waiters. The call's partition is ignored.
    InUse {
        /// The shard.
        shard: GroupId,
        /// The first name (inclusive), at most 256 bytes.
        from: Bytes,
    },
}

/// An operation on transactions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TransactionAction {
    /// Applies all changes or none. Returns `Reply::Committed` or `Reply::Conflict`. A transaction
    /// on topics can also return `Reply::Appended`, or `Reply::Topic` with a refusal.
    Commit {
        /// Conditions and changes, in any shards.
        ops: Vec<Op<Bytes>>,
    },
    /// Lists the open transactions of a shard. Returns `Reply::Transactions`.
    Open {
        /// The shard.
        shard: GroupId,
    },
}

/// A backup's operation on one shard.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum BackupAction {
    /// Performs one step of the backup. Returns `Reply::Step`.
    Step(BackupStep),
    /// Reads the next part of the snapshot. Returns `Reply::Pairs`.
    Read {
        /// The last key that the caller has received, without the shard's key prefix.
        after: Bytes,
    },
}

/// A failed condition of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Conflict {
    /// The index of the condition among the transaction's operations, from 0.
    pub op: u32,
    /// The partition. For the release of a lease, this is the semaphore's name.
    pub partition: String,
    /// The key of the condition. For a range, this is the first key. For the release of a lease, it
    /// is the holder's name.
    pub key: Bytes,
    /// If the condition is an increment, the reason why it is not possible.
    pub increment: Option<KeyError>,
    /// Whether the condition stands for a read of the transaction, so that running the transaction
    /// again may succeed. Core does not see the reads, and leaves this false.
    pub is_stale_read: bool,
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, partition) = (self.key.escape_ascii(), &self.partition);
        if let Some(error) = self.increment {
            return write!(f, "increment of \"{key}\" in \"{partition}\": {error}");
        }
        write!(f, "conflict at \"{key}\" in \"{partition}\": ")?;
        f.write_str(if self.is_stale_read {
            "another writer changed it after the transaction read it. Nothing changed: run the \
             transaction again"
        } else {
            "it differs from what the transaction read or expected. Nothing changed: read the key \
             again"
        })
    }
}

impl core::error::Error for Conflict {}

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before it began.
    #[default]
    Linearizable,
    /// The read returns the applied state of one replica, which may be stale.
    Local,
}

/// The result of a successful call.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The result of a put or a batch.
    Written {
        /// The revision of the change.
        revision: Revision,
    },
    /// The result of a delete.
    Deleted {
        /// Whether the key existed.
        existed: bool,
        /// The revision of the change.
        revision: Revision,
    },
    /// The result of a compare-and-set.
    Compared {
        /// Whether the comparison succeeded and the change was applied.
        swapped: bool,
        /// The key's current revision, or 0 if the key does not exist.
        revision: Revision,
    },
    /// The result of a linearizable get: the value and its revision, if the key exists.
    Value(Option<(Bytes, Revision)>),
    /// The result of a local get.
    Local {
        /// The value and its revision, or `None` if the key does not exist.
        found: Option<(Bytes, Revision)>,
        /// The staleness bound: the read sees every write that was acknowledged longer ago than
        /// this. `None` if the replica has not reached its leader since it started, or if a
        /// prepared but undecided transaction writes the key.
        age: Option<Duration>,
    },
    /// One page of a scan.
    Page {
        /// The keys.
        page: Page,
        /// The cursor for the next page, if there is one.
        cursor: Option<CursorId>,
        /// The staleness bound, as in `Local`. Set only on the first page of a local scan.
        age: Option<Duration>,
        /// When the keys expire. `None` if none does, or if the member does not report it.
        expiries: Option<Box<Expiries>>,
    },
    /// The result of a watch: changes in commit order. A revision is never split across replies.
    Changes {
        /// The changes.
        changes: Vec<Changed>,
        /// All changes up to this revision have been reported.
        upto: Revision,
        /// When the written keys expire, as in `Page`.
        expiries: Option<Box<Expiries>>,
    },
    /// The result of a watch if some of the requested changes have been dropped from the history.
    /// Read the data again, and watch from the revision of that read.
    Compacted {
        /// The first revision that is still in the history.
        first: Revision,
    },
    /// Statistics and placement of a partition.
    Info {
        /// The statistics.
        info: PartitionInfo,
        /// The members that hold replicas, or will once the current move has ended.
        replicas: Vec<MemberId>,
        /// The members whose replicas vote now.
        voters: Vec<MemberId>,
        /// The leader, if known.
        leader: Option<MemberId>,
    },
    /// The status of a member.
    Status(Box<MemberStatus>),
    /// The caller holds the lease.
    Held {
        /// A fencing token, greater than the token of any earlier holder.
        token: Token,
        /// The lease is guaranteed until this time, unless it is renewed.
        until: Instant,
    },
    /// Any other outcome of a semaphore command. A write or a transaction with an expiry returns
    /// `NotHeld` if the lease of the node's ephemeral keys has ended, and `Full` if the shard has
    /// too many expiring keys.
    Semaphore(SemaphoreOutcome),
    /// The result of a semaphore query.
    SemaphoreAnswer(Box<SemaphoreAnswer>),
    /// The transaction committed.
    Committed,
    /// The transaction aborted because a condition failed. Nothing changed.
    Conflict(Box<Conflict>),
    /// The transactions that are open in a shard.
    Transactions(Box<OpenTransactions>),
    /// The outcome of one step of a transaction or of a backup.
    Step(TransactionOutcome),
    /// Topic records were appended by a step of a transaction. Only the node's internal calls
    /// receive this reply.
    Placed {
        /// The wall-clock time of the step's Raft entry, in milliseconds since 1970.
        wall_ms: u64,
        /// The id of the first record of each `Append`.
        ids: Vec<LogId>,
    },
    /// The transaction committed and appended topic records. Holds the id of the first record of
    /// each `Append`.
    Appended(Vec<LogId>),
    /// The outcome of a write to a topic, or the reason why a topic or a proc refused a call.
    Topic(TopicOutcome),
    /// The result of a query about a topic or a proc.
    TopicAnswer(Box<TopicAnswer>),
    /// No record became available in time for a claim.
    Unclaimed,
    /// Part of a backup's snapshot.
    Pairs {
        /// The encoded keys, without the shard's key prefix, and their values.
        pairs: Bytes,
        /// Whether more pairs follow.
        more: bool,
    },
    /// The number of replicas that was read or set.
    Replication(u32),
    /// The result of an increment.
    Incremented {
        /// The key's new value.
        value: i64,
        /// The revision of the change.
        revision: Revision,
    },
    /// The remaining lifetime of a key, or `None` if the key does not exist.
    Ttl(Option<Lifetime>),
    /// The value and revision of each requested key, in the order of the call.
    Values(Vec<Option<(Bytes, Revision)>>),
    /// One page of keys or partition names. A page may be short or empty even if more pages follow.
    Names {
        /// The keys or names.
        names: Vec<Bytes>,
        /// The `from` of the next page, or `None` at the end.
        next: Option<Bytes>,
    },
    /// The shard refused an increment, or a call on values that are too large. Nothing changed.
    KeyRefused(KeyError),
    /// The records that a `TopicAction::ClaimWith` has claimed.
    Delivered(Box<Delivery>),
    /// The result of a `KeyAction::GetExpiring`.
    Expiring {
        /// As in `Values`.
        values: Vec<Option<(Bytes, Revision)>>,
        /// When the keys expire. The time that their clocks leave a key is a lower bound, if it is
        /// counted from the submission of the call, and the clocks are the leader's and complete.
        expiries: Box<Expiries>,
        /// The positions of the evictable keys, in ascending order.
        evictable: Vec<u64>,
        /// The use of the partition's budget, if it has one and the call has no keys.
        budget: Option<Box<BudgetUse>>,
    },
}

impl Reply {
    /// The claim that this reply hands to the caller, if any.
    #[must_use]
    pub fn claimed(&self) -> Option<&Claimed> {
        if let Self::Delivered(delivery) = self { Some(&delivery.claimed) } else { None }
    }

    /// Whether this reply reports a committed transaction.
    #[must_use]
    pub fn is_committed(&self) -> bool {
        matches!(self, Self::Committed | Self::Appended(_))
    }
}

/// The error of a call that was accepted but did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Failure {
    /// The deadline passed. The call did not take effect and never will.
    Deadline,
    /// The response was lost or did not arrive before the deadline. The call may have taken effect,
    /// or may still do so.
    OutcomeUnknown,
    /// The scan's snapshot is gone, because its replica failed or the scan was idle for too long.
    /// Continue with a new scan from the last key seen.
    Interrupted,
    /// Some members still run an older release that does not support this call, or the upgrade has
    /// not been finalized. The call did not take effect.
    Older,
    /// Another transaction kept a key locked for too long. The call did not take effect.
    Locked,
    /// The shard rejected the call as malformed. The cause is another version of libring, or a
    /// damaged message.
    Malformed,
    /// The node halted or was closed. The call can have taken effect only if `maybe` is set.
    Closed {
        /// True if the call was a write that had been sent.
        maybe: bool,
    },
    /// The write would add data to a shard whose members lack disk space. It did not take effect.
    DiskFull(Box<DiskFull>),
    /// The write would add data to a shard whose members have lost files of their data directories.
    /// It did not take effect, and retries fail until an operator has acted.
    DirectoryLost(Box<DirectoryLost>),
}

impl Failure {
    /// The failure of a write that a leader has refused with `Message::DiskFull`.
    pub(crate) fn of_refusal(full: Box<DiskFull>) -> Self {
        full.lost_directory().map_or(Self::DiskFull(full), |lost| Self::DirectoryLost(lost.into()))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Deadline => "timed out; the call had no effect",
            Self::OutcomeUnknown => "no answer: the call may have taken effect",
            Self::Interrupted => {
                "the scan's snapshot is gone: scan again from the last key seen (either the \
                 serving replica was lost, or the scan exceeded a limit: `cursors` on the members, \
                 or `cursor_ttl` on the members or this node)"
            }
            Self::Older => {
                "the cluster's data format lacks this call: upgrade or remove any members of an \
                 older release, and then run `ring upgrade finalize 12`, or call \
                 `finalize_upgrade(12)`"
            }
            Self::Locked => {
                "a transaction keeps a key locked; the call had no effect: try again, and see \
                 in `ring status` which shard the transaction waits for"
            }
            Self::DiskFull(full) => return write!(f, "{full}; the call had no effect"),
            Self::DirectoryLost(lost) => return write!(f, "{lost}; the call had no effect"),
            Self::Malformed => "the shard refused the command as malformed",
            Self::Closed { maybe: true } => "the node closed: the call may have taken effect",
            Self::Closed { maybe: false } => "the node closed; the call had no effect",
        })
    }
}

impl core::error::Error for Failure {}

impl Action {
    /// The cluster version that a node must know before it routes this action. In a cluster at an
    /// older version, some members could not decode the action.
    #[must_use]
    pub(crate) fn since(&self) -> u8 {
        let own = match self {
            // These need no entry of a current format, so that a member without a majority can
            // still be read, diagnosed and closed.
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
            | Self::Leave { .. }
            | Self::Semaphore(SemaphoreAction::ReleaseAll | SemaphoreAction::Cancel(_))
            | Self::Topic(TopicAction::Cancel(_) | TopicAction::Close) => return format::BASE,
            Self::Transaction(TransactionAction::Commit { ops }) => {
                // An evictable put needs no format, because it can be sent as a plain one.
                let others = ops.iter().filter(|op| !matches!(op, Op::PutWith { .. }));
                others.map(Op::since).fold(format::BASE, u8::max)
            }
            Self::Topic(action) => action.since(),
            Self::Semaphore(SemaphoreAction::Resize { .. }) => format::RESIZES,
            Self::Key(KeyAction::Write(command @ KeyCommand::Expire { .. })) => command.since(),
            Self::Key(_)
            | Self::Semaphore(_)
            | Self::Transaction(_)
            | Self::Backup { .. }
            | Self::SetReplication { .. } => format::BASE,
        };
        own.max(format::AUTOMATIC)
    }

    /// Whether the action changes state, so that a lost response leaves its outcome unknown.
    #[must_use]
    pub fn is_write(&self) -> bool {
        match self {
            Self::Put { .. }
            | Self::Delete { .. }
            | Self::CompareAndSet { .. }
            | Self::Batch { .. }
            | Self::SetReplication { .. } => true,
            Self::Key(action) => matches!(action, KeyAction::Write(_)),
            Self::Backup { action, .. } => matches!(action, BackupAction::Step(_)),
            Self::Transaction(action) => matches!(action, TransactionAction::Commit { .. }),
            Self::Topic(action) => {
                matches!(
                    action,
                    TopicAction::Write(_)
                        | TopicAction::Proc { .. }
                        | TopicAction::Fail { .. }
                        | TopicAction::Extend { .. }
                        | TopicAction::Job { .. }
                )
            }
            Self::Semaphore(action) => match action {
                SemaphoreAction::Read
                | SemaphoreAction::Leader { .. }
                | SemaphoreAction::Busiest { .. } | SemaphoreAction::InUse { .. }
                | SemaphoreAction::Cancel(_)
                // If the caller gets no reply, it holds no lease, because the node releases any
                // lease that was granted.
                | SemaphoreAction::Acquire { .. } => false,
                SemaphoreAction::Create { .. }
                | SemaphoreAction::Renew { .. }
                | SemaphoreAction::Release { .. }
                | SemaphoreAction::ReleaseAll
                | SemaphoreAction::Resize { .. }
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

    /// Whether the action can acquire something that other nodes wait for: a lease, or a claim on
    /// topic records.
    #[must_use]
    pub fn may_hold(&self) -> bool {
        if let Self::Key(KeyAction::Write(command)) = self {
            return command.is_ephemeral();
        }
        if let Self::Transaction(TransactionAction::Commit { ops }) = self {
            return ops.iter().any(|op| op.ephemeral_in().is_some());
        }
        matches!(
            self,
            Self::Semaphore(SemaphoreAction::Acquire { .. })
                | Self::Topic(TopicAction::ClaimWith { .. } | TopicAction::Proc { .. })
        )
    }

    /// Whether the action releases a resource that the node would otherwise hold indefinitely, or
    /// counts a worker. The node accepts such calls even when `limits.calls` is reached, up to
    /// twice that limit.
    #[must_use]
    pub fn frees(&self) -> bool {
        matches!(
            self,
            Self::Semaphore(SemaphoreAction::Release { .. } | SemaphoreAction::Cancel(_))
                | Self::Topic(
                    TopicAction::Cancel(_)
                        | TopicAction::Job { command: JobCommand::Defer { delay: 0, .. }, .. }
                        | TopicAction::Ask {
                            query: TopicQuery::Job {
                                query: JobQuery::WorkerStarted | JobQuery::WorkerStopped,
                                ..
                            },
                            ..
                        }
                        | TopicAction::Proc {
                            op: ProcOp::Return { .. }
                                | ProcOp::End { ending: Ending::Return, .. }
                                | ProcOp::Destroy,
                            ..
                        }
                )
        )
    }

    /// The size of the action's keys and values, in bytes.
    #[must_use]
    pub fn weight(&self) -> usize {
        let len = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
        match self {
            Self::Put { key, value } => key.len() + value.len(),
            Self::Semaphore(SemaphoreAction::Acquire { holder, value, .. }) => {
                holder.len() + value.len()
            }
            Self::Transaction(TransactionAction::Commit { ops }) => {
                ops.iter().map(Op::weight).sum()
            }
            Self::Topic(action) => action.weight(),
            Self::Key(action) => action.weight(),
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
