//! The reference model of eviction. It keeps no order and no totals, and scans all evictable keys
//! before each eviction.

use bytes::Bytes;
use ring_core::caps::Cap;
use ring_core::ids::{len_u64, len_usize};
use ring_core::ordered::{OrdMap, OrdSet};
use ring_core::shard::kv::command::Expiry;
use ring_core::shard::kv::query::BudgetUse;
use ring_core::shard::task::BudgetTotals;

use super::{Cell, Content, Shard, Turn, now};
use crate::coverage::{CoveragePoint, Reached};

/// The evictable keys of a shard.
#[derive(Debug, Default)]
pub(super) struct Evictables {
    /// By partition and key.
    pub(super) keys: OrdMap<(Bytes, Bytes), Weight>,
    /// The evictions that the writes of the current entry have added to its limit.
    pub(super) earned: u64,
    pub(super) reached: Reached,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Weight {
    /// The revision of the key's last write, or 0 if that write has outgrown the budget.
    rank: u64,
    bytes: u64,
    budget: u64,
}

impl Evictables {
    pub(super) fn remove(&mut self, partition: &[u8], key: &[u8]) {
        self.keys.retain(|(of, name), _| of != partition || name != key);
    }

    /// A copy with only the keys, for a summary.
    pub(super) fn copy_keys(&self) -> Self {
        Self { keys: self.keys.clone(), ..Self::default() }
    }

    pub(super) fn has(&self, partition: &[u8], key: &[u8]) -> bool {
        self.keys.keys().any(|(of, name)| of == partition && name == key)
    }

    /// Whether a store may report this use of a partition's budget. The number of evictions depends
    /// on how long the replica has been running.
    pub(super) fn fits_use(&self, partition: &Bytes, reported: Option<BudgetUse>) -> bool {
        let keys = len_u64(self.of(partition).count());
        let due = (keys > 0).then(|| (self.budget(partition), self.bytes(partition), keys));
        reported.map(|it| (it.max_bytes, it.bytes, it.keys)) == due
    }

    pub(super) fn fits_totals(&self, totals: &BudgetTotals) -> bool {
        let partitions: OrdSet<&Bytes> = self.keys.keys().map(|(partition, _)| partition).collect();
        let budgets = partitions.iter().map(|partition| self.budget(partition));
        totals.max_bytes == budgets.fold(0, u64::saturating_add)
            && totals.bytes == self.keys.values().map(|weight| weight.bytes).sum::<u64>()
            && totals.keys == len_u64(self.keys.len())
    }

    fn of(&self, partition: &Bytes) -> impl Iterator<Item = (&Bytes, &Weight)> {
        let own = self.keys.iter().filter(move |((of, _), _)| of == partition);
        own.map(|((_, key), weight)| (key, weight))
    }

    /// The budget of a partition's newest evictable key.
    pub(super) fn budget(&self, partition: &Bytes) -> u64 {
        let newest = self.of(partition).max_by_key(|(key, weight)| (weight.rank, *key));
        newest.map_or(0, |(_, weight)| weight.budget)
    }

    fn bytes(&self, partition: &Bytes) -> u64 {
        self.of(partition).map(|(_, weight)| weight.bytes).sum()
    }

    fn is_over_budget(&self, partition: &Bytes) -> bool {
        self.bytes(partition) > self.budget(partition)
    }

    /// From format 12 on, the keys of up to 1 KiB stay unless they exceed half of the budget.
    fn is_spared(&self, partition: &Bytes, weight: &Weight, version: u8) -> bool {
        let small = self.of(partition).map(|(_, it)| it.bytes).filter(|bytes| *bytes <= 1024);
        version >= 12 && weight.bytes <= 1024 && 2 * small.sum::<u64>() <= self.budget(partition)
    }
}

impl Shard {
    /// The counted size of all evictable keys.
    pub(in crate::oracle) fn evictable_bytes(&self) -> u64 {
        self.content.evictables.keys.values().map(|weight| weight.bytes).sum()
    }

    /// Whether a partition is over its budget, and has a key that is neither locked nor spared.
    pub(in crate::oracle) fn is_evicting(&self) -> bool {
        self.content.next_victim(self.version).is_some()
    }

    /// Adds the coverage points that evictions have reached.
    pub(in crate::oracle) fn count_evictions(&self, reached: &mut Reached) {
        reached.add_all(&self.content.evictables.reached);
    }
}

impl Content {
    fn next_victim(&self, version: u8) -> Option<(Bytes, Bytes)> {
        let candidates = self.evictables.keys.iter().filter(|((partition, key), weight)| {
            self.evictables.is_over_budget(partition)
                && !self.evictables.is_spared(partition, weight, version)
                && self.parts.locked_since(partition, key).is_none()
        });
        let first = candidates.min_by_key(|((of, key), weight)| (of.len(), of, weight.rank, key));
        first.map(|(name, _)| name.clone())
    }
}

impl Turn<'_> {
    /// Sets the class of a key that has just been written with this expiry.
    pub(super) fn weigh(
        &self,
        content: &mut Content,
        (partition, key): (&Bytes, &Bytes),
        expiry: Expiry,
    ) {
        let (evictables, name) = (&mut content.evictables, (partition.clone(), key.clone()));
        let budget = if let Expiry::Evictable(evictable) = expiry {
            evictable.max_bytes
        } else if expiry == Expiry::Keep && evictables.keys.contains_key(&name) {
            evictables.reached.add(CoveragePoint::EvictableKept);
            evictables.budget(partition)
        } else {
            return evictables.remove(partition, key);
        };
        let (value, _) = now(&content.partitions[partition], key).expect("the key was just set");
        let bytes = counted_bytes(key, Some(&value));
        evictables.reached.add_if(CoveragePoint::EvictableOutgrown, bytes > budget);
        let rank = if bytes > budget { 0 } else { self.revision };
        evictables.keys.insert(name, Weight { rank, bytes, budget });
        evictables.earned += bytes.div_ceil(1024);
    }

    /// Evicts keys at the end of an entry, each at its own revision.
    pub(super) fn evict(&mut self, content: &mut Content) {
        let earned = len_usize(std::mem::take(&mut content.evictables.earned));
        for _ in 0..content.caps.get(Cap::ExpiredKeys, 1000_usize) + earned {
            let Some((partition, key)) = content.next_victim(self.version) else { return };
            let evictables = &mut content.evictables;
            let oldest = evictables.of(&partition).min_by_key(|(key, weight)| (weight.rank, *key));
            let skipped = oldest.filter(|(oldest, _)| **oldest != key);
            let is_spared =
                skipped.map(|(_, it)| evictables.is_spared(&partition, it, self.version));
            evictables.reached.add(CoveragePoint::Evicted);
            evictables.reached.add_if(CoveragePoint::EvictionSkippedLock, is_spared == Some(false));
            evictables.reached.add_if(CoveragePoint::EvictionSparedSmall, is_spared == Some(true));
            content.remove_expiry(&partition, &key);
            self.revision += 1;
            let cells = content.partitions.entry(partition).or_default().entry(key).or_default();
            cells.push(Cell { revision: self.revision, value: None });
        }
        let is_evicting = content.next_victim(self.version).is_some();
        content.evictables.reached.add_if(CoveragePoint::EvictionDeferred, is_evicting);
    }
}

/// What a key counts towards a budget. An increment has no value, and may write 20 characters.
pub(crate) fn counted_bytes(key: &[u8], value: Option<&[u8]>) -> u64 {
    len_u64(key.len() + value.map_or(20, <[u8]>::len)).max(1024)
}

/// Whether a write alone exceeds the budget that it carries.
pub(super) fn exceeds_budget(key: &[u8], value: Option<&[u8]>, expiry: Expiry) -> bool {
    matches!(expiry, Expiry::Evictable(it) if counted_bytes(key, value) > it.max_bytes)
}
