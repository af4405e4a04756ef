//! The steps of transactions, as they stand in the log and on the wire. Frozen with version 3 of
//! entries. Times are nanoseconds of shard time.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::bounded;
use crate::ids::{GroupId, Revision, SessionId, Token};
use crate::shard::command::Expect;
use crate::shard::topic::command::{TopicError, TopicOp};

/// One operation of a transaction. All conditions are checked before any change is made, and
/// changes are made in order. Variants are only added, at the end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Op<B> {
    /// A condition on a key.
    Expect {
        /// The partition.
        partition: B,
        /// The key.
        key: B,
        /// What it must be.
        expect: Expect<B>,
    },
    /// A condition on a range: it is as a scan has shown it. A put since then has left a later
    /// revision, and a delete has left fewer keys.
    ExpectRange {
        /// The partition.
        partition: B,
        /// First key (inclusive).
        from: B,
        /// End (exclusive); none: to the end.
        to: Option<B>,
        /// How many keys the scan showed.
        keys: u32,
        /// The greatest revision among them.
        revision: Revision,
    },
    /// Sets a key.
    Put {
        /// The partition.
        partition: B,
        /// The key.
        key: B,
        /// Its new value.
        value: B,
    },
    /// Removes a key.
    Delete {
        /// The partition.
        partition: B,
        /// The key.
        key: B,
    },
    /// Gives back a permit, a lock or a leadership. It is a condition too: the holder must have it.
    Release {
        /// The semaphore, lock or election.
        name: B,
        /// Its holder.
        holder: B,
        /// The holder's token.
        token: Token,
    },
    /// Adds logs, or changes a proc. Since version 4.
    Topic {
        /// The topic.
        topic: B,
        /// What happens to it.
        op: TopicOp<B>,
    },
}

impl<B> Op<B> {
    /// How many logs it adds.
    #[must_use]
    pub fn logs(&self) -> usize {
        if let Self::Topic { op: TopicOp::Append { bodies, .. }, .. } = self {
            bodies.len()
        } else {
            0
        }
    }

    /// Whether it adds logs.
    #[must_use]
    pub fn is_append(&self) -> bool {
        matches!(self, Self::Topic { op: TopicOp::Append { .. }, .. })
    }
}

impl<B: AsRef<[u8]>> Op<B> {
    /// What it is about: partition and key, partition and first key, or semaphore and holder. Of
    /// a topic both are the name by which its shard is found.
    #[must_use]
    pub fn subject(&self) -> (&B, &B) {
        match self {
            Self::Expect { partition, key, .. }
            | Self::ExpectRange { partition, from: key, .. }
            | Self::Put { partition, key, .. }
            | Self::Delete { partition, key } => (partition, key),
            Self::Release { name, holder, .. } => (name, holder),
            Self::Topic { op: TopicOp::Register(name) | TopicOp::Unregister(name), .. }
            | Self::Topic { topic: name, .. } => (name, name),
        }
    }

    /// Bytes of names, keys and values in it.
    #[must_use]
    pub fn weight(&self) -> usize {
        let (name, key) = self.subject();
        let rest = match self {
            Self::Expect { expect: Expect::Value(rest), .. }
            | Self::ExpectRange { to: rest, .. } => rest.as_ref(),
            Self::Put { value, .. } => Some(value),
            Self::Topic { topic, op: TopicOp::Append { bodies, .. } } => {
                return bodies.iter().chain([topic]).map(|body| body.as_ref().len() + 1).sum();
            }
            Self::Topic { op: TopicOp::Proc { name, .. }, .. } => Some(name),
            Self::Expect { .. }
            | Self::Delete { .. }
            | Self::Release { .. }
            | Self::Topic { .. } => None,
        };
        name.as_ref().len() + key.as_ref().len() + rest.map_or(0, |rest| rest.as_ref().len())
    }
}

/// Names one try of a transaction over several shards. No two tries share one.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct TxnId {
    /// The shard that decides.
    pub group: GroupId,
    /// The caller's session in that shard.
    pub session: SessionId,
    /// Rises with each try that the caller begins.
    pub number: u64,
}

impl fmt::Display for TxnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.group.0, self.session.0, self.number)
    }
}

/// One step of a transaction in one shard. Variants are only added, at the end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TransactionCommand<B> {
    /// A whole transaction within one shard. Answered with `Committed`, `Conflict` or `Locked`.
    Transact {
        /// Its operations.
        #[serde(deserialize_with = "bounded::list::<OPS_MAX, _, _>")]
        ops: Vec<Op<B>>,
    },
    /// Shows that the shard commits entries. Answered with `Here`.
    Probe,
    /// Checks a part and locks its keys. Answered with `Prepared`, `Conflict` or `Locked`.
    Prepare {
        /// The transaction.
        txn: TxnId,
        /// How long the shard waits before it inquires.
        patience: u64,
        /// The operations in this shard.
        #[serde(deserialize_with = "bounded::list::<OPS_MAX, _, _>")]
        ops: Vec<Op<B>>,
    },
    /// Carries out the deciding shard's own part, and thereby commits the transaction. Answered
    /// with `Committed`. After `Conflict`, `Locked` or `Aborted` this try never commits.
    Decide {
        /// The transaction.
        txn: TxnId,
        /// The other shards. All have prepared.
        #[serde(deserialize_with = "bounded::list::<OPS_MAX, _, _>")]
        others: Vec<GroupId>,
        /// The operations in this shard.
        #[serde(deserialize_with = "bounded::list::<OPS_MAX, _, _>")]
        ops: Vec<Op<B>>,
    },
    /// Carries out a prepared part or drops it, and frees its locks. Answered with `Done`, also
    /// when nothing is prepared.
    Resolve {
        /// The transaction.
        txn: TxnId,
        /// Whether it has committed.
        commits: bool,
    },
    /// Asks the deciding shard, and aborts a transaction that has not committed. Answered with
    /// `Committed` or `Aborted`.
    Inquire {
        /// The transaction.
        txn: TxnId,
    },
    /// Removes decisions that all their shards have carried out. Answered with `Done`.
    Forget {
        /// The transactions.
        #[serde(deserialize_with = "bounded::list::<OPS_MAX, _, _>")]
        txns: Vec<TxnId>,
    },
    /// Lets a scan have its turn: no part that changes the partition is prepared for a while.
    /// Answered with `Done`.
    Reserve {
        /// The partition.
        partition: B,
        /// For how long, [`RESERVED_MAX`] at most.
        time: u64,
    },
}

/// What became of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TransactionOutcome {
    /// The transaction has committed.
    Committed,
    /// The part is prepared.
    Prepared,
    /// A condition does not hold. Nothing changed.
    Conflict {
        /// The place of the first such operation in the part.
        op: u32,
    },
    /// A lock or a reservation is in the way, or the shard has no room. Nothing changed.
    Locked,
    /// This try has not committed and never will.
    Aborted,
    /// The shard commits entries.
    Here {
        /// The session in which it was asked.
        session: SessionId,
    },
    /// The step was carried out.
    Done,
    /// A topic or a proc says no. Nothing changed. Since version 4.
    Refused(TopicError),
}

/// The transactions that are open in one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OpenTransactions {
    /// The shard.
    pub shard: GroupId,
    /// Parts that wait for their decision.
    pub prepared: u32,
    /// Decisions that the shard keeps for other shards.
    pub decided: u32,
    /// The oldest prepared parts, the oldest first.
    #[serde(deserialize_with = "bounded::list::<SHOWN_MAX, _, _>")]
    pub in_doubt: Vec<InDoubt>,
    /// The locked keys that have turned most commands away, the busiest first.
    #[serde(deserialize_with = "bounded::list::<SHOWN_MAX, _, _>")]
    pub locked: Vec<LockedKey>,
}

/// A part that waits for its decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InDoubt {
    /// The transaction. Its id names the shard that decides.
    pub txn: TxnId,
    /// Nanoseconds since it was prepared, as of the shard's last entry.
    pub age: u64,
}

/// A key that a prepared part has locked, or the first key of such a range.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LockedKey {
    /// The partition.
    pub partition: Bytes,
    /// The key.
    pub key: Bytes,
    /// The transaction.
    pub txn: TxnId,
    /// How many commands the lock has turned away.
    pub turned_away: u32,
}

/// Most operations of a transaction.
pub const OPS_MAX: usize = 4096;
/// Most keys in all ranges that a transaction has read.
pub const RANGE_KEYS_MAX: usize = 4096;
/// Most parts and most keys that one shard shows.
pub const SHOWN_MAX: usize = 16;
/// The longest patience.
pub const PATIENCE_MAX: u64 = 10_000_000_000;
/// A part of this age is stuck: plain writes of its keys fail at once.
pub const STUCK: u64 = 4_000_000_000;
/// The longest reservation of a partition, and the length of a key's.
pub const RESERVED_MAX: u64 = 1_000_000_000;
