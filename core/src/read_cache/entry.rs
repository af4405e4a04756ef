//! What a reader knows about one key, and until when.

use alloc::boxed::Box;
use core::time::Duration;

use bytes::Bytes;

use super::Table;
use crate::ids::Revision;
use crate::key_hash::KeyHash;
use crate::shard::kv::query::{Lifetime, Ttl};
use crate::time::{Instant, Now};

/// The state of a key, as a read has returned it.
pub struct Entry<T> {
    pub(super) table: T,
    pub(super) stamp: Stamp,
    pub(super) state: KeyState,
    pub(super) end: Option<End>,
    pub(super) is_evictable: bool,
}

/// A key, and the table's numbers from before it was read.
pub(super) struct Stamp {
    pub(super) hash: KeyHash,
    /// The partition's name, followed by the key.
    pub(super) name: Box<[u8]>,
    pub(super) partition_len: usize,
    generation: u64,
    counter: u64,
}

pub(super) enum KeyState {
    Absent,
    /// Only the key's TTL was read.
    Present,
    Value(Bytes, Revision),
}

/// The earliest time at which a key can expire.
#[derive(Clone, Copy)]
pub(super) struct End {
    pub(super) at: Instant,
    /// If the key may expire by the wall clock: the reader's clocks when it sent the read.
    pub(super) wall_basis: Option<Now>,
}

impl Stamp {
    pub(super) fn load(table: &impl Table, generation: u64, partition: &[u8], key: &[u8]) -> Self {
        let hash = KeyHash::of(partition, key);
        let name = [partition, key].concat().into();
        Self {
            hash,
            name,
            partition_len: partition.len(),
            generation,
            counter: table.counter(hash),
        }
    }

    /// Whether no change of the key has become visible since the stamp was loaded. The counter is
    /// loaded first, because the other two vouch only for the time before them.
    pub(super) fn is_current(&self, table: &impl Table) -> bool {
        table.counter(self.hash) == self.counter
            && table.generation() == self.generation
            && table.is_alive()
    }
}

impl<T: Table> Entry<T> {
    /// The size of its names and its value, in bytes.
    pub fn bytes(&self) -> usize {
        let value = if let KeyState::Value(value, _) = &self.state { value.len() } else { 0 };
        self.stamp.name.len() + value
    }

    pub(super) fn is_of(&self, partition: &[u8], key: &[u8]) -> bool {
        self.stamp.name.split_at(self.stamp.partition_len) == (partition, key)
    }

    pub(super) fn is_current(&self, now: impl Fn() -> Now) -> bool {
        self.stamp.is_current(&self.table) && self.end.is_none_or(|end| end.is_ahead(now()))
    }

    /// The result of a get, if the entry has it.
    pub(super) fn value(&self) -> Option<Option<(Bytes, Revision)>> {
        match &self.state {
            KeyState::Absent => Some(None),
            KeyState::Present => None,
            KeyState::Value(value, revision) => Some(Some((value.clone(), *revision))),
        }
    }

    /// The result of a read of the TTL, unless the key ends beyond the range of the clock.
    pub(super) fn ttl(&self, now: impl Fn() -> Now) -> Option<Option<Lifetime>> {
        let ttl = match self.end {
            None => Ttl::Never,
            Some(End { at: Instant::NEVER, .. }) => return None,
            Some(End { at, .. }) => Ttl::Left(at.since(now().instant)),
        };
        let lifetime = Lifetime { ttl, is_evictable: self.is_evictable };
        Some((!matches!(self.state, KeyState::Absent)).then_some(lifetime))
    }
}

impl End {
    fn is_ahead(self, now: Now) -> bool {
        now.instant + MARGIN < self.at && self.wall_basis.is_none_or(|basis| is_steady(basis, now))
    }
}

/// Whether the wall clock has kept pace with the monotonic one. The reader's wall clock may differ
/// from the member's, so only its jumps tell anything.
fn is_steady(then: Now, now: Now) -> bool {
    let elapsed = now.instant.since(then.instant).as_millis();
    (u128::from(then.wall_ms) + elapsed).abs_diff(now.wall_ms.into()) <= JITTER_MS
}

/// An entry ends this long before its key. It covers [`JITTER_MS`], and the rounding of the
/// member's wall clock.
const MARGIN: Duration = Duration::from_millis(5);
/// Two readings of a wall clock in whole milliseconds differ by this much without a jump.
const JITTER_MS: u128 = 2;
