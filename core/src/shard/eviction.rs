//! Eviction, which keeps the *evictable* keys of a partition within a budget. A key is evictable if
//! its last write carried a budget, or kept the expiry of such a write.
//!
//! 1. The expiry row of an evictable key holds its [`Usage`]. Whatever preserves expiries therefore
//!    preserves the order, the sizes and the budgets, and no other row exists.
//! 2. A partition's budget is that of its newest evictable key.
//! 3. At the end of an entry, each partition above its budget loses its oldest unlocked keys. An
//!    eviction is an ordinary deletion, at a revision of its own.
//! 4. An entry may evict `EVICTED_MAX` keys, and one more for each `KEY_BYTES_MIN` that it has
//!    written. Each eviction frees at least that size, so only a lock or a lowered budget can raise
//!    the excess. While an excess remains, the leader keeps proposing entries.

use alloc::vec::Vec;
use core::mem;
use core::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::apply::Applier;
use super::kv::command::{KEY_BYTES_MIN, counted_bytes};
use super::records::decode;
use super::state::State;
use crate::caps::Cap;
use crate::ids::{Revision, len_usize};
use crate::ordered::{OrdMap, OrdSet};

/// The evictable keys of a group. A *name* is a partition and a key, as `key::name` joins them. A
/// partition is identified by the prefix that its names share.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Evictables {
    partitions: OrdMap<Bytes, Partition>,
    /// The partitions that are above their budgets.
    over: OrdSet<Bytes>,
}

/// What an evictable key stores in its expiry row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The revision of the key's last write, or 0 if the key alone exceeds the budget.
    pub order: Revision,
    /// The size that the key counts as.
    pub bytes: u32,
    /// The partition's budget at that write.
    pub max_bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Partition {
    bytes: u64,
    orders: OrdMap<Bytes, Revision>,
    /// Oldest first.
    keys: OrdMap<Place, Usage>,
}

/// A key's order and name.
type Place = (Revision, Bytes);

impl Evictables {
    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Makes a key evictable, or replaces its usage.
    pub(super) fn insert(&mut self, name: Bytes, usage: Usage) {
        let prefix = prefix_of(&name);
        if !self.partitions.contains_key(prefix) {
            self.partitions.insert(Bytes::copy_from_slice(prefix), Partition::default());
        }
        let partition = self.partitions.get_mut(prefix).expect("inserted above");
        partition.remove(&name);
        partition.bytes += u64::from(usage.bytes);
        partition.orders.insert(name.clone(), usage.order);
        partition.keys.insert((usage.order, name.clone()), usage);
        let is_over = partition.is_over();
        self.set_over(prefix, is_over);
    }

    /// Forgets a key, if it is evictable.
    pub(super) fn remove(&mut self, name: &[u8]) {
        let prefix = prefix_of(name);
        let Some(partition) = self.partitions.get_mut(prefix) else { return };
        partition.remove(name);
        let is_over = partition.is_over();
        if partition.keys.is_empty() {
            self.partitions.remove(prefix);
        }
        self.set_over(prefix, is_over);
    }

    /// The budget of an evictable key's partition. `None` for any other key.
    pub(super) fn budget_of(&self, name: &[u8]) -> Option<u64> {
        let partition = self.partitions.get(prefix_of(name))?;
        partition.orders.contains_key(name).then(|| partition.budget())
    }

    /// Frees one key's memory, and returns whether there was any. It leaves the index inconsistent.
    pub(super) fn discard_one(&mut self) -> bool {
        let Some(mut first) = self.partitions.first_entry() else { return false };
        let partition = first.get_mut();
        if partition.orders.pop_first().is_none() && partition.keys.pop_first().is_none() {
            first.remove_entry();
        }
        true
    }

    /// The first key from `start` on that a partition must evict.
    fn next(
        &self,
        prefix: &[u8],
        start: Bound<&Place>,
        is_locked: impl Fn(&[u8]) -> bool,
    ) -> Option<&Place> {
        let partition = self.partitions.get(prefix).filter(|partition| partition.is_over())?;
        let places = partition.keys.range::<Place, _>((start, Bound::Unbounded));
        places.map(|(place, _)| place).find(|(_, name)| !is_locked(name))
    }

    fn set_over(&mut self, prefix: &[u8], is_over: bool) {
        if !is_over {
            self.over.remove(prefix);
        } else if !self.over.contains(prefix) {
            self.over.insert(Bytes::copy_from_slice(prefix));
        }
    }
}

impl Partition {
    fn remove(&mut self, name: &[u8]) {
        if let Some((name, order)) = self.orders.remove_entry(name) {
            let usage = self.keys.remove(&(order, name)).expect("both maps have the same keys");
            self.bytes -= u64::from(usage.bytes);
        }
    }

    fn budget(&self) -> u64 {
        self.keys.last_key_value().map_or(0, |(_, usage)| usage.max_bytes)
    }

    fn is_over(&self) -> bool {
        self.bytes > self.budget()
    }
}

impl Usage {
    /// Decodes the value of an expiry row. Returns `None` if it is damaged, and `Some(None)` for a
    /// key that is not evictable.
    pub(super) fn decode(value: &[u8]) -> Option<Option<Self>> {
        if value.is_empty() {
            return Some(None);
        }
        decode::<Self>(value).filter(|usage| u64::from(usage.bytes) >= KEY_BYTES_MIN).map(Some)
    }
}

impl State {
    /// Whether a further entry would evict a key.
    pub(super) fn is_evicting(&self) -> bool {
        let all = &self.endings.evictables;
        let is_locked = |name: &[u8]| self.is_locked(name);
        all.over.iter().any(|prefix| all.next(prefix, Bound::Unbounded, is_locked).is_some())
    }
}

impl Applier<'_> {
    /// Accounts for the write of an evictable key.
    pub(super) fn charge(
        &mut self,
        (key, value): (&[u8], &[u8]),
        revision: Revision,
        max_bytes: u64,
    ) -> Usage {
        let bytes = counted_bytes(key.len() + value.len());
        self.evictions_earned += len_usize(bytes.div_ceil(KEY_BYTES_MIN));
        // Only a write that keeps its expiry can be so large. It must not evict all other keys.
        let order = if bytes > max_bytes { Revision(0) } else { revision };
        Usage { order, bytes: u32::try_from(bytes).expect("the sizes were checked"), max_bytes }
    }

    /// Rules 3 and 4.
    pub(super) fn evict(&mut self) {
        let earned = mem::take(&mut self.evictions_earned);
        if self.state.endings.evictables.over.is_empty() {
            return;
        }
        let mut left = self.state.caps.get(Cap::ExpiredKeys, EVICTED_MAX) + earned;
        for prefix in Vec::from_iter(self.state.endings.evictables.over.iter().cloned()) {
            let mut start = Bound::Unbounded;
            while left > 0 {
                let is_locked = |name: &[u8]| self.state.is_locked(name);
                let next = self.state.endings.evictables.next(&prefix, start.as_ref(), is_locked);
                let Some(place) = next.cloned() else { break };
                self.remove_by_name(&place.1);
                self.state.evictions += 1;
                left -= 1;
                start = Bound::Excluded(place);
            }
        }
    }
}

fn prefix_of(name: &[u8]) -> &[u8] {
    &name[..=usize::from(name[0])]
}

/// The evictions that an entry may make without writing anything. The value is frozen, because each
/// takes a revision.
const EVICTED_MAX: usize = 1000;
