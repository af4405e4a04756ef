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
//! 5. A key is *small* if it counts as `KEY_BYTES_MIN`. From entry version 12 on, small keys are
//!    skipped while they take at most half of the budget, so that a flood of pages evicts no lock.
//!    The index is the same in every version, so a finalization converts nothing.

use alloc::vec::Vec;
use core::ops::Bound;
use core::{iter, mem};

use bytes::Bytes;

use super::apply::Applier;
use super::expiry_row::{By, ByName, ExpiryRow, Usage};
use super::kv::command::{KEY_BYTES_MIN, counted_bytes};
use super::kv::query::BudgetUse;
use super::state::State;
use super::task::BudgetTotals;
use crate::caps::Cap;
use crate::format;
use crate::ids::{Revision, len_u64, len_usize};
use crate::ordered::{OrdMap, OrdSet};

/// The evictable keys of a group. A *name* is a partition and a key, as `key::name` joins them. A
/// partition is identified by the prefix that its names share.
#[derive(Clone, Debug, Default)]
pub(super) struct Evictables {
    partitions: OrdMap<Bytes, Partition>,
    /// The partitions that are above their budgets.
    over: OrdSet<Bytes>,
    sums: Sums,
}

#[derive(Clone, Debug, Default)]
struct Partition {
    bytes: u64,
    /// The small keys, oldest first.
    small: OrdSet<Place>,
    /// The other keys, oldest first.
    large: OrdSet<Place>,
    /// The keys that this replica has evicted. It is not stored, so no rule may depend on it.
    evictions: u64,
}

/// The keys of a partition while they are loaded.
#[derive(Default)]
struct Unordered {
    bytes: u64,
    small: Vec<Place>,
    large: Vec<Place>,
}

/// The sums over all partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Sums {
    /// A single budget may be `u64::MAX`.
    max_bytes: u128,
    bytes: u64,
    keys: u64,
}

/// A key's order and name.
type Place = (Revision, ByName);

impl Evictables {
    /// Indexes the evictable ones of these keys, which must all differ.
    pub(super) fn load(rows: &[ExpiryRow]) -> Self {
        let mut found: OrdMap<&[u8], Unordered> = OrdMap::new();
        for row in rows {
            let Some(usage) = row.usage() else { continue };
            let Unordered { bytes, small, large } = found.entry(prefix_of(row.name())).or_default();
            *bytes += u64::from(usage.bytes);
            let places = if is_small(usage) { small } else { large };
            places.push((usage.order, By(row.clone())));
        }
        // Keys that share a TTL arrive almost in order, from which the stable sort gains.
        let ordered = |mut places: Vec<Place>| {
            places.sort();
            OrdSet::from_ascending(places)
        };
        let mut all = Self::default();
        for (prefix, Unordered { bytes, small, large }) in found {
            let (small, large) = (ordered(small), ordered(large));
            all.change(prefix, |it| *it = Partition { bytes, small, large, evictions: 0 });
        }
        all
    }

    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Adds a key, if it is evictable.
    pub(super) fn insert(&mut self, row: &ExpiryRow) {
        let Some(usage) = row.usage() else { return };
        self.change(prefix_of(row.name()), |partition| {
            partition.bytes += u64::from(usage.bytes);
            partition.places_of(usage).insert((usage.order, By(row.clone())));
        });
    }

    /// Removes a key that was added, if it is evictable.
    pub(super) fn remove(&mut self, row: &ExpiryRow) {
        let Some(usage) = row.usage() else { return };
        self.change(prefix_of(row.name()), |partition| {
            partition.bytes -= u64::from(usage.bytes);
            partition.places_of(usage).remove(&(usage.order, By(row.clone())));
        });
    }

    /// The use of the budget of a name's partition, if that has evictable keys.
    pub(super) fn use_of(&self, name: &[u8]) -> Option<BudgetUse> {
        self.partitions.get(prefix_of(name)).map(Partition::budget_use)
    }

    pub(super) fn totals(&self) -> BudgetTotals {
        let Sums { max_bytes, bytes, keys } = self.sums;
        BudgetTotals { max_bytes: u64::try_from(max_bytes).unwrap_or(u64::MAX), bytes, keys }
    }

    /// Frees one key's memory, and returns whether there was any. It leaves the index inconsistent.
    pub(super) fn discard_one(&mut self) -> bool {
        let Some(mut first) = self.partitions.first_entry() else { return false };
        let partition = first.get_mut();
        if partition.small.pop_last().is_none() && partition.large.pop_last().is_none() {
            first.remove_entry();
        }
        true
    }

    /// Asserts that the index equals one that was loaded from the store.
    #[inline]
    pub(super) fn check_stored(&self, stored: &Self) {
        let [own, loaded] = [self, stored].map(|all| {
            let partitions = all.partitions.values().map(|it| (it.bytes, &it.small, &it.large));
            (Vec::from_iter(partitions), &all.over, all.sums)
        });
        assert_eq!(own, loaded, "the stored evictable keys");
    }

    /// Changes the keys of a partition, and updates all that derives from them.
    fn change(&mut self, prefix: &[u8], change: impl FnOnce(&mut Partition)) {
        if !self.partitions.contains_key(prefix) {
            self.partitions.insert(Bytes::copy_from_slice(prefix), Partition::default());
        }
        let partition = self.partitions.get_mut(prefix).expect("inserted above");
        let before = partition.budget_use();
        change(partition);
        let after = partition.budget_use();
        self.sums.replace(before, after);
        if after.keys == 0 {
            self.partitions.remove(prefix);
        }
        if after.bytes <= after.max_bytes {
            self.over.remove(prefix);
        } else if !self.over.contains(prefix) {
            self.over.insert(Bytes::copy_from_slice(prefix));
        }
    }
}

impl Partition {
    fn places_of(&mut self, usage: Usage) -> &mut OrdSet<Place> {
        if is_small(usage) { &mut self.small } else { &mut self.large }
    }

    fn budget(&self) -> u64 {
        let newest = self.small.last().max(self.large.last());
        newest.and_then(|(_, By(row))| row.usage()).map_or(0, |usage| usage.max_bytes)
    }

    fn budget_use(&self) -> BudgetUse {
        let keys = len_u64(self.small.len() + self.large.len());
        BudgetUse { max_bytes: self.budget(), bytes: self.bytes, keys, evictions: self.evictions }
    }

    /// The keys from `start` on that an entry of this version may evict, oldest first.
    fn candidates(&self, start: Bound<&Place>, version: u8) -> impl Iterator<Item = &Place> {
        let spares_small = version >= format::SPARES_SMALL_KEYS
            && len_u64(self.small.len()) * KEY_BYTES_MIN <= self.budget() / 2;
        let [mut small, mut large] = [&self.small, &self.large]
            .map(|places| places.range::<Place, _>((start, Bound::Unbounded)).peekable());
        iter::from_fn(move || {
            let is_older = |place: &&Place| large.peek().is_none_or(|other| place < other);
            let older = if spares_small { None } else { small.next_if(is_older) };
            older.or_else(|| large.next())
        })
    }
}

impl Sums {
    fn replace(&mut self, before: BudgetUse, after: BudgetUse) {
        self.max_bytes =
            self.max_bytes - u128::from(before.max_bytes) + u128::from(after.max_bytes);
        self.bytes = self.bytes - before.bytes + after.bytes;
        self.keys = self.keys - before.keys + after.keys;
    }
}

impl State {
    /// Whether a further entry would evict a key.
    pub(super) fn is_evicting(&self) -> bool {
        let mut over = self.endings.evictables.over.iter();
        over.any(|prefix| self.next_evicted(prefix, Bound::Unbounded).is_some())
    }

    /// The first key from `start` on that a partition must evict.
    fn next_evicted(&self, prefix: &[u8], start: Bound<&Place>) -> Option<Place> {
        let partition = self.endings.evictables.partitions.get(prefix)?;
        if partition.bytes <= partition.budget() {
            return None;
        }
        let mut candidates = partition.candidates(start, self.meta.version);
        candidates.find(|(_, By(row))| !self.is_locked(row.name())).cloned()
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

    /// Rules 3 to 5.
    pub(super) fn evict(&mut self) {
        let earned = mem::take(&mut self.evictions_earned);
        if self.state.endings.evictables.over.is_empty() {
            return;
        }
        let mut left = self.state.caps.get(Cap::ExpiredKeys, EVICTED_MAX) + earned;
        for prefix in Vec::from_iter(self.state.endings.evictables.over.iter().cloned()) {
            let mut start = Bound::Unbounded;
            while left > 0 {
                // The eviction of the newest key can lower the budget, and expose skipped keys.
                let next = self.state.next_evicted(&prefix, start.as_ref());
                let next = next.or_else(|| self.state.next_evicted(&prefix, Bound::Unbounded));
                let Some(place) = next else { break };
                self.evict_key(&place.1.0);
                left -= 1;
                start = Bound::Excluded(place);
            }
        }
    }

    fn evict_key(&mut self, row: &ExpiryRow) {
        self.remove_by_name(row.name());
        self.state.evictions += 1;
        let partitions = &mut self.state.endings.evictables.partitions;
        if let Some(partition) = partitions.get_mut(prefix_of(row.name())) {
            partition.evictions += 1;
        }
    }
}

fn is_small(usage: Usage) -> bool {
    u64::from(usage.bytes) == KEY_BYTES_MIN
}

fn prefix_of(name: &[u8]) -> &[u8] {
    &name[..=usize::from(name[0])]
}

/// The evictions that an entry may make without writing anything. The value is frozen, because each
/// takes a revision.
const EVICTED_MAX: usize = 1000;
