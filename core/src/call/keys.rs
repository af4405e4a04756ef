//! The keys that a call reads or writes, as far as they take part in the program order: a read
//! follows its node's earlier writes of the same keys.

use alloc::vec::Vec;
use core::slice;

use bytes::Bytes;

use super::{Action, Consistency, KeyAction, TransactionAction};
use crate::key_hash::KeyHash;
use crate::shard::transaction::command::Op;

/// A linearizable read of single keys.
#[derive(Debug)]
pub enum KeyRead<'a, K> {
    /// A get.
    Value(&'a K),
    /// A read of a TTL.
    Ttl(&'a K),
    /// A get of many keys.
    Values(&'a [K]),
}

/// The hashes of the keys that a call may change. Beyond the first few keys it has the hashes of
/// their partitions instead, so that a large call is cheap to track.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct WrittenKeys {
    /// Apart from the others, so that a single write needs no allocation.
    first: Option<KeyHash>,
    others: Vec<KeyHash>,
}

impl<'a, K> KeyRead<'a, K> {
    /// The keys.
    #[must_use]
    pub fn keys(&self) -> &'a [K] {
        match *self {
            Self::Value(key) | Self::Ttl(key) => slice::from_ref(key),
            Self::Values(keys) => keys,
        }
    }
}

impl<'a> KeyRead<'a, Bytes> {
    /// The read that an action is, if any.
    #[must_use]
    pub fn of(action: &'a Action) -> Option<Self> {
        if let Action::Get { key, consistency: Consistency::Linearizable } = action {
            return Some(Self::Value(key));
        }
        let Action::Key(action) = action else { return None };
        match action {
            KeyAction::Ttl { key } => Some(Self::Ttl(key)),
            KeyAction::GetMany { keys } => Some(Self::Values(keys)),
            KeyAction::GetExpiring { .. }
            | KeyAction::Write(_)
            | KeyAction::Keys { .. }
            | KeyAction::Partitions { .. } => None,
        }
    }
}

impl WrittenKeys {
    /// The keys that a call on this partition may change.
    #[must_use]
    pub fn of(partition: &[u8], action: &Action) -> Self {
        match action {
            Action::Put { key, .. }
            | Action::Delete { key }
            | Action::CompareAndSet { key, .. } => {
                Self { first: Some(KeyHash::of(partition, key)), others: Vec::new() }
            }
            Action::Batch { changes } => {
                Self::of_names(&mut changes.iter().map(|change| (partition, &change.key)))
            }
            Action::Key(KeyAction::Write(command)) => {
                Self::of_names(&mut command.writes().map(|(key, ..)| (partition, key)))
            }
            Action::Transaction(TransactionAction::Commit { ops }) => {
                Self::of_names(&mut ops.iter().filter_map(written_by))
            }
            Action::Get { .. }
            | Action::Scan { .. }
            | Action::ScanNext { .. }
            | Action::ScanClose { .. }
            | Action::Watch { .. }
            | Action::Info
            | Action::Key(_)
            | Action::Semaphore(_)
            | Action::Transaction(_)
            | Action::Topic(_)
            | Action::Backup { .. }
            | Action::Status { .. }
            | Action::Leave { .. }
            | Action::Replication
            | Action::SetReplication { .. } => Self::default(),
        }
    }

    fn of_names(names: &mut dyn Iterator<Item = (&[u8], &Bytes)>) -> Self {
        let first = names.next().map(|(partition, key)| KeyHash::of(partition, key));
        let keys = names.take(EXACT_KEYS_MAX - 1);
        let mut others: Vec<KeyHash> =
            keys.map(|(partition, key)| KeyHash::of(partition, key)).collect();
        let mut last = None;
        for (partition, _) in names {
            if last.replace(partition) != Some(partition) {
                others.push(KeyHash::of_partition(partition));
            }
        }
        Self { first, others }
    }

    /// Whether the call changes no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = KeyHash> {
        self.first.iter().chain(&self.others).copied()
    }
}

/// The partition and the key that an operation changes.
fn written_by(op: &Op<Bytes>) -> Option<(&[u8], &Bytes)> {
    match op {
        Op::Put { partition, key, .. }
        | Op::PutWith { partition, key, .. }
        | Op::Delete { partition, key }
        | Op::Expire { partition, key, .. }
        | Op::Increment { partition, key, .. }
        | Op::IncrementWith { partition, key, .. } => Some((partition, key)),
        Op::Expect { .. }
        | Op::ExpectRange { .. }
        | Op::ExpectHeld { .. }
        | Op::Release { .. }
        | Op::Topic { .. } => None,
    }
}

/// The number of a call's keys that are tracked one by one.
const EXACT_KEYS_MAX: usize = 64;
