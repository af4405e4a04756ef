//! The steps of transactions, as encoded in the Raft log and on the wire. Frozen since entry
//! version 3. Times are nanoseconds of shard time.
//!
//! A *participant* is the part of a transaction that falls in one shard. In a multi-shard
//! transaction, one shard is the *deciding shard*, which records the commit. All other shards
//! prepare first.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::bounded;
use crate::extensions::Extensions;
use crate::format;
use crate::ids::{GroupId, Revision, SessionId, Token};
use crate::shard::command::Expect;
use crate::shard::kv::command::{Expiry, KeyError};
use crate::shard::topic::command::{TopicError, TopicOp, name_since};
use crate::shard::topic::job::command::NewJob;

/// One operation of a transaction. All conditions are checked before any change is applied, and
/// changes are applied in order. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Op<B> {
    /// A condition on a key.
    Expect {
        /// The partition.
        partition: B,
        /// The key.
        key: B,
        /// The expected state of the key.
        expect: Expect<B>,
    },
    /// A condition that a range is unchanged since a scan. A put after the scan is detected because
    /// the key's revision exceeds `revision`. A delete is detected because the range has fewer than
    /// `keys` keys.
    ExpectRange {
        /// The partition.
        partition: B,
        /// The first key of the range (inclusive).
        from: B,
        /// The end of the range (exclusive); `None` if the range is unbounded.
        to: Option<B>,
        /// The number of keys that the scan returned.
        keys: u32,
        /// The greatest revision among the keys that the scan returned.
        revision: Revision,
    },
    /// Sets a key.
    Put {
        /// The partition.
        partition: B,
        /// The key.
        key: B,
        /// The new value.
        value: B,
    },
    /// Removes a key.
    Delete {
        /// The partition.
        partition: B,
        /// The key.
        key: B,
    },
    /// Releases a permit, a lock or leadership. The operation is also a condition, which fails
    /// unless `holder` holds the lease with this token.
    Release {
        /// The semaphore, lock or election.
        name: B,
        /// The holder of the lease.
        holder: B,
        /// The holder's token.
        token: Token,
    },
    /// Appends records or changes a proc. Since version 4.
    Topic {
        /// The topic.
        topic: B,
        /// The operation on the topic.
        op: TopicOp<B>,
    },
    /// Sets a key and its expiry. A TTL counts from the entry that applies the change. Since
    /// version 6.
    PutWith {
        /// The partition.
        partition: B,
        /// The key.
        key: B,
        /// The new value.
        value: B,
        /// When the key expires.
        expiry: Expiry,
    },
    /// Adds to a decimal 64-bit integer, and keeps the key's expiry. An absent key counts as 0. The
    /// operation sees the transaction's earlier changes. It is also a condition, which fails unless
    /// the sum is within the bounds. Since version 7.
    Increment {
        /// The partition.
        partition: B,
        /// The key.
        key: B,
        /// The amount to add.
        by: i64,
        /// The lowest sum allowed.
        min: Option<i64>,
        /// The highest sum allowed.
        max: Option<i64>,
    },
    /// A condition that `holder` holds the lease with this token. Since version 7.
    ExpectHeld {
        /// The semaphore, lock or election.
        name: B,
        /// The holder of the lease.
        holder: B,
        /// The holder's token.
        token: Token,
    },
    /// As `Increment`, with an expiry for a key that the operation creates. Since version 11.
    IncrementWith {
        /// The partition.
        partition: B,
        /// The key.
        key: B,
        /// The amount to add.
        by: i64,
        /// The lowest sum allowed.
        min: Option<i64>,
        /// The highest sum allowed.
        max: Option<i64>,
        /// When a new key expires.
        expiry: Expiry,
        /// The tagged fields: none yet.
        extensions: Extensions,
    },
    /// Changes only the expiry of a key, and does nothing if the key is absent. The operation sees
    /// the transaction's earlier changes. Since version 12.
    Expire {
        /// The partition.
        partition: B,
        /// The key.
        key: B,
        /// A TTL, a time or `Never`.
        expiry: Expiry,
        /// The tagged fields: none yet.
        extensions: Extensions,
    },
}

impl<B> Op<B> {
    /// The operation that changes only a key's expiry.
    #[must_use]
    pub fn expire((partition, key): (B, B), expiry: Expiry) -> Self {
        Self::Expire { partition, key, expiry, extensions: Extensions::default() }
    }

    /// The simplest form of increment that gives a new key this expiry.
    #[must_use]
    pub fn increment(
        (partition, key): (B, B),
        by: i64,
        (min, max): (Option<i64>, Option<i64>),
        expiry: Expiry,
    ) -> Self {
        if matches!(expiry, Expiry::Never | Expiry::Keep) {
            return Self::Increment { partition, key, by, min, max };
        }
        let extensions = Extensions::default();
        Self::IncrementWith { partition, key, by, min, max, expiry, extensions }
    }

    /// Whether the operation is an increment of either form.
    #[must_use]
    pub fn is_increment(&self) -> bool {
        matches!(self, Self::Increment { .. } | Self::IncrementWith { .. })
    }

    /// Returns the number of records that the operation appends or schedules.
    #[must_use]
    pub fn logs(&self) -> usize {
        if let Self::Topic { op: TopicOp::Append { bodies, .. }, .. } = self {
            bodies.len()
        } else if let Self::Topic { op: TopicOp::Publish { records, .. }, .. } = self {
            records.bodies.len()
        } else if let Self::Topic { op: TopicOp::Add { jobs, .. }, .. } = self {
            jobs.len()
        } else {
            0
        }
    }

    /// Returns the partition of an ephemeral key that is not yet bound to a lease.
    pub(crate) fn ephemeral_in(&self) -> Option<&B> {
        let (Self::PutWith { partition, expiry: Expiry::WhileUp, .. }
        | Self::IncrementWith { partition, expiry: Expiry::WhileUp, .. }) = self
        else {
            return None;
        };
        Some(partition)
    }

    /// Whether the operation appends or schedules records.
    #[must_use]
    pub fn is_append(&self) -> bool {
        matches!(
            self,
            Self::Topic {
                op: TopicOp::Append { .. } | TopicOp::Publish { .. } | TopicOp::Add { .. },
                ..
            }
        )
    }
}

impl<B: AsRef<[u8]>> Op<B> {
    /// Returns the entry version that introduced this operation.
    #[must_use]
    pub fn since(&self) -> u8 {
        match self {
            Self::Expect { .. }
            | Self::ExpectRange { .. }
            | Self::Put { .. }
            | Self::Delete { .. }
            | Self::Release { .. } => format::TRANSACTIONS,
            Self::Topic { topic, op } => op.since().max(name_since(topic.as_ref())),
            Self::PutWith { expiry, .. } => expiry.since(),
            Self::Increment { .. } => format::TRANSACTION_INCREMENTS,
            Self::ExpectHeld { .. } => format::EXPECT_HELD,
            Self::IncrementWith { extensions, .. } => {
                extensions.since(&[]).max(format::EXPIRING_INCREMENTS)
            }
            Self::Expire { extensions, .. } => extensions.since(&[]).max(format::CHANGES_EXPIRIES),
        }
    }

    /// Returns the operation's target as a pair. For a key, the pair is (partition, key). For a
    /// range, it is (partition, first key). For a lease, it is (semaphore, holder). For a topic
    /// operation, both values are the name that determines the operation's shard.
    #[must_use]
    pub fn subject(&self) -> (&B, &B) {
        match self {
            Self::Expect { partition, key, .. }
            | Self::ExpectRange { partition, from: key, .. }
            | Self::Put { partition, key, .. }
            | Self::PutWith { partition, key, .. }
            | Self::Increment { partition, key, .. }
            | Self::IncrementWith { partition, key, .. }
            | Self::Expire { partition, key, .. }
            | Self::Delete { partition, key } => (partition, key),
            Self::Release { name, holder, .. } | Self::ExpectHeld { name, holder, .. } => {
                (name, holder)
            }
            Self::Topic { op: TopicOp::Register(name) | TopicOp::Unregister(name), .. }
            | Self::Topic { topic: name, .. } => (name, name),
        }
    }

    /// Returns the total size of the operation's names, keys and values in bytes.
    #[must_use]
    pub fn weight(&self) -> usize {
        let (name, key) = self.subject();
        let rest = match self {
            Self::Expect { expect: Expect::Value(rest), .. }
            | Self::ExpectRange { to: rest, .. } => rest.as_ref(),
            Self::Put { value, .. } | Self::PutWith { value, .. } => Some(value),
            Self::Topic { topic, op: TopicOp::Append { bodies, .. } } => {
                return bodies.iter().chain([topic]).map(|body| body.as_ref().len() + 1).sum();
            }
            Self::Topic { topic, op: TopicOp::Publish { records, .. } } => {
                return topic.as_ref().len() + records.weight();
            }
            Self::Topic { topic, op: TopicOp::Add { jobs, .. } } => {
                return topic.as_ref().len() + jobs.iter().map(NewJob::weight).sum::<usize>();
            }
            Self::Topic { op: TopicOp::Proc { name, .. }, .. } => Some(name),
            Self::Expect { .. }
            | Self::Delete { .. }
            | Self::Release { .. }
            | Self::Increment { .. }
            | Self::IncrementWith { .. }
            | Self::Expire { .. }
            | Self::ExpectHeld { .. }
            | Self::Topic { .. } => None,
        };
        name.as_ref().len() + key.as_ref().len() + rest.map_or(0, |rest| rest.as_ref().len())
    }
}

/// Uniquely identifies one attempt of a multi-shard transaction.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct TxnId {
    /// The deciding shard.
    pub group: GroupId,
    /// The caller's session in the deciding shard.
    pub session: SessionId,
    /// Increases with each attempt that the caller starts.
    pub number: u64,
}

impl fmt::Display for TxnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.group.0, self.session.0, self.number)
    }
}

/// One step of a transaction in one shard. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TransactionCommand<B> {
    /// A whole transaction within one shard. Answered with `Committed`, `Conflict`, `Locked` or
    /// `Refused`.
    Transact {
        /// The transaction's operations.
        #[serde(deserialize_with = "bounded::list::<OPS_MAX, _, _>")]
        ops: Vec<Op<B>>,
    },
    /// Proves that the shard can commit entries. Answered with `Here`.
    Probe,
    /// Checks a participant's conditions and locks its keys. Answered with `Prepared`, `Conflict`,
    /// `Locked` or `Refused`.
    Prepare {
        /// The transaction.
        txn: TxnId,
        /// How long the shard waits for the decision before it sends `Inquire` to the deciding
        /// shard.
        patience: u64,
        /// The operations in this shard.
        #[serde(deserialize_with = "bounded::list::<OPS_MAX, _, _>")]
        ops: Vec<Op<B>>,
    },
    /// Applies the deciding shard's own operations, and thereby commits the transaction. Answered
    /// with `Committed`. After `Conflict`, `Locked` or `Aborted`, this attempt never commits.
    Decide {
        /// The transaction.
        txn: TxnId,
        /// The transaction's other shards, all of which have prepared.
        #[serde(deserialize_with = "bounded::list::<OPS_MAX, _, _>")]
        others: Vec<GroupId>,
        /// The operations in this shard.
        #[serde(deserialize_with = "bounded::list::<OPS_MAX, _, _>")]
        ops: Vec<Op<B>>,
    },
    /// Commits or aborts a prepared participant, and releases its locks. Answered with `Done`, even
    /// if nothing is prepared.
    Resolve {
        /// The transaction.
        txn: TxnId,
        /// Whether the transaction committed.
        commits: bool,
    },
    /// Asks the deciding shard for the decision, and aborts the transaction if it has not
    /// committed. Answered with `Committed` or `Aborted`.
    Inquire {
        /// The transaction.
        txn: TxnId,
    },
    /// Removes the decisions of transactions whose participants have all been resolved. Answered
    /// with `Done`.
    Forget {
        /// The transactions.
        #[serde(deserialize_with = "bounded::list::<OPS_MAX, _, _>")]
        txns: Vec<TxnId>,
    },
    /// Lets a blocked scan proceed by temporarily rejecting each `Prepare` that writes to the
    /// partition. Answered with `Done`.
    Reserve {
        /// The partition.
        partition: B,
        /// The duration of the reservation, at most [`RESERVED_MAX`].
        time: u64,
    },
}

/// The result of a transaction step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TransactionOutcome {
    /// The transaction has committed.
    Committed,
    /// The participant is prepared.
    Prepared,
    /// A condition does not hold. Nothing changed.
    Conflict {
        /// The index, among the participant's operations, of the first condition that does not
        /// hold.
        op: u32,
    },
    /// The step conflicts with a lock or a reservation, a backup is blocking transactions, or the
    /// shard has reached a limit. Nothing changed.
    Locked,
    /// This attempt has not committed and never will.
    Aborted,
    /// The shard can commit entries.
    Here {
        /// The session that carried the probe.
        session: SessionId,
    },
    /// The step was applied.
    Done,
    /// An operation on a topic or a proc was refused. Nothing changed. Since version 4.
    Refused(TopicError),
    /// The lease of an ephemeral key has ended. Nothing changed. Since version 6.
    LeaseEnded,
    /// The shard would have too many expiring keys. Nothing changed. Since version 6.
    Full,
    /// An increment is not possible. Nothing changed. Since version 7.
    NotIncremented {
        /// The index of the increment among the participant's operations.
        op: u32,
        /// The cause.
        error: KeyError,
    },
    /// The values whose expiries the participant changes are too large. Nothing changed. Since
    /// version 12.
    TooLarge,
}

/// The transactions that are open in one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OpenTransactions {
    /// The shard.
    pub shard: GroupId,
    /// The number of participants that wait for their decision.
    pub prepared: u32,
    /// The number of commit decisions that the shard keeps until the other shards have applied
    /// them.
    pub decided: u32,
    /// The oldest prepared participants, oldest first.
    #[serde(deserialize_with = "bounded::list::<SHOWN_MAX, _, _>")]
    pub in_doubt: Vec<InDoubt>,
    /// The locked keys that have blocked the most commands, in descending order.
    #[serde(deserialize_with = "bounded::list::<SHOWN_MAX, _, _>")]
    pub locked: Vec<LockedKey>,
}

/// A prepared participant that waits for its decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InDoubt {
    /// The transaction. Its id names the shard that decides.
    pub txn: TxnId,
    /// The nanoseconds since the participant was prepared, as of the shard's last entry.
    pub age: u64,
}

/// A key that a prepared participant has locked, or the first key of a locked range.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LockedKey {
    /// The partition.
    pub partition: Bytes,
    /// The key.
    pub key: Bytes,
    /// The transaction.
    pub txn: TxnId,
    /// The number of commands that the lock has blocked.
    pub turned_away: u32,
}

/// The maximum number of operations in a transaction.
pub const OPS_MAX: usize = 4096;
/// The maximum total number of keys in the ranges that a transaction reads.
pub const RANGE_KEYS_MAX: usize = 4096;
/// The maximum number of participants, and of locked keys, in one `OpenTransactions`.
pub const SHOWN_MAX: usize = 16;
/// The maximum `patience` of a `Prepare`.
pub const PREPARE_TIMEOUT_MAX: u64 = 10_000_000_000;
/// The age at which a prepared participant counts as stuck: plain writes to its keys then fail at
/// once.
pub const STUCK: u64 = 4_000_000_000;
/// The maximum duration of a partition's reservation. A key's reservation always has this duration.
pub const RESERVED_MAX: u64 = 1_000_000_000;
