//! The key of a proc in a shard's tables.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::id::{is_proc, is_topic};
use crate::shard::key;

/// The names of a topic and of one of its procs, joined by [`key::name`]. It is stored and ordered
/// as those bytes, so the procs of a topic are adjacent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub(in crate::shard) struct ProcKey(Bytes);

impl ProcKey {
    /// A bound below all keys. It has no names.
    pub(super) const MIN: Self = Self(Bytes::new());

    /// The topic name must be valid.
    pub(super) fn new(topic: &[u8], proc: &[u8]) -> Self {
        Self(key::name(topic, proc).into())
    }

    /// The start that the keys of a topic's procs share.
    pub(super) fn prefix(topic: &[u8]) -> Self {
        Self::new(topic, &[])
    }

    pub(super) fn starts_with(&self, prefix: &Self) -> bool {
        self.0.starts_with(&prefix.0)
    }

    pub(super) fn topic(&self) -> &[u8] {
        self.names().0
    }

    pub(super) fn proc(&self) -> &[u8] {
        self.names().1
    }

    /// The names of the topic and of the proc.
    pub(super) fn names(&self) -> (&[u8], &[u8]) {
        key::split_name(&self.0).expect("the names were checked")
    }

    /// Like `names`, as values that share the key's buffer.
    pub(super) fn to_names(&self) -> (Bytes, Bytes) {
        let (topic, proc) = self.names();
        (self.0.slice_ref(topic), self.0.slice_ref(proc))
    }

    /// Whether a decoded key consists of two valid names.
    pub(super) fn is_sound(&self) -> bool {
        key::split_name(&self.0).is_some_and(|(topic, proc)| is_topic(topic) && is_proc(proc))
    }
}
