//! The calls on expiring keys, counters and many keys.

use alloc::vec::Vec;

use bytes::Bytes;

use super::Action;
use crate::ids::GroupId;
use crate::shard::command::Expect;
use crate::shard::kv::command::{Expiry, KeyCommand};

/// An operation on the keys of the call's partition, or a listing of partitions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum KeyAction {
    /// A write with an expiry, an increment, or a change of an expiry. Returns the `Reply` variant
    /// that corresponds to the command's outcome, such as `Reply::Incremented`.
    Write(KeyCommand<Bytes>),
    /// Reads a key's remaining lifetime. Returns `Reply::Ttl`.
    Ttl {
        /// The key.
        key: Bytes,
    },
    /// Reads up to 4,096 keys atomically. Returns `Reply::Values`, or `Reply::KeyRefused` if the
    /// values total more than 12 MiB.
    GetMany {
        /// The keys.
        keys: Vec<Bytes>,
    },
    /// As `GetMany`, from the leader. Returns `Reply::Expiring` in place of `Reply::Values`.
    GetExpiring {
        /// The keys. Without any, the call reads only the shard's clocks.
        keys: Vec<Bytes>,
    },
    /// Lists the first keys of a range, without their values. Returns `Reply::Names`.
    Keys {
        /// First key (inclusive), or the `next` of the previous page.
        from: Bytes,
        /// End of the range (exclusive). `None` means unbounded.
        to: Option<Bytes>,
        /// Maximum number of keys in the page.
        limit: u32,
    },
    /// Lists the non-empty partitions of a shard. The call's `partition` field is a prefix that the
    /// names must have, and may be empty. Returns `Reply::Names`.
    Partitions {
        /// The shard.
        shard: GroupId,
        /// Empty for the first page. Otherwise the `next` of the previous page, or the result of
        /// [`position_after`](crate::shard::kv::query::position_after).
        from: Bytes,
        /// Maximum number of names in the page.
        limit: u32,
    },
}

impl KeyAction {
    /// The size of the action's keys and values, in bytes.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Self::Write(command) => {
                let expected = match command {
                    KeyCommand::CompareAndSet { expect: Expect::Value(Some(value)), .. } => {
                        value.len()
                    }
                    KeyCommand::CompareAndSet { .. }
                    | KeyCommand::Put { .. }
                    | KeyCommand::Batch { .. }
                    | KeyCommand::Increment { .. }
                    | KeyCommand::Expire { .. } => 0,
                };
                let writes = command.writes();
                let sizes = writes.map(|(key, value, _)| key.len() + value.map_or(0, Bytes::len));
                expected + sizes.sum::<usize>()
            }
            Self::Ttl { key } | Self::Partitions { from: key, .. } => key.len(),
            Self::GetMany { keys } | Self::GetExpiring { keys } => {
                keys.iter().map(Bytes::len).sum()
            }
            Self::Keys { from, to, .. } => from.len() + to.as_ref().map_or(0, Bytes::len),
        }
    }
}

/// Returns the simplest form of put that has this expiry.
#[doc(alias("PutWithTtl", "PutEphemeral"))]
#[must_use]
pub fn put_action(key: Bytes, value: Bytes, expiry: Expiry) -> Action {
    match expiry {
        Expiry::Never => Action::Put { key, value },
        Expiry::After(_)
        | Expiry::WhileUp
        | Expiry::Keep
        | Expiry::At(_)
        | Expiry::Lease(_)
        | Expiry::Evictable(_) => {
            Action::Key(KeyAction::Write(KeyCommand::Put { key, value, expiry }))
        }
    }
}
