//! The expiries that responses must report.

use bytes::Bytes;
use ring_core::shard::expiries::KeyEnd;
use ring_core::shard::kv::query::BudgetUse;

use super::summary::Summary;
use super::{End, Shard};

impl Shard {
    /// The time that the shard has missed so far, by the wall clocks of its leaders.
    pub(in crate::oracle) fn missed_time(&self) -> u64 {
        self.clock.missed
    }

    /// The expiry of a key at a revision, unless `summary_of` has none.
    pub(in crate::oracle) fn end_at(
        &self,
        (partition, key): (&[u8], &[u8]),
        revision: u64,
    ) -> Option<Option<KeyEnd>> {
        let mut endings = self.summary_of((partition, key), revision)?.endings.iter();
        let found = endings.find(|(_, of, name)| of == partition && name == key);
        Some(found.map(|(end, ..)| match *end {
            End::At(time) => KeyEnd::RealTime(time),
            End::Wall(ms) => KeyEnd::WallClock(ms),
            End::With(_) => KeyEnd::Ephemeral,
        }))
    }

    /// Whether a key is evictable at a revision, unless `summary_of` has none.
    pub(in crate::oracle) fn is_evictable_at(
        &self,
        (partition, key): (&[u8], &[u8]),
        revision: u64,
    ) -> Option<bool> {
        Some(self.summary_of((partition, key), revision)?.evictables.has(partition, key))
    }

    /// Whether this is the use of a partition's budget after the entry that reached a revision.
    pub(in crate::oracle) fn fits_budget_at(
        &self,
        partition: &Bytes,
        revision: u64,
        reported: Option<BudgetUse>,
    ) -> bool {
        let summary = self.summaries.get(self.revisions.partition_point(|after| *after < revision));
        summary.is_some_and(|summary| summary.evictables.fits_use(partition, reported))
    }

    /// The summary that describes a key at a revision. The model records one after each entry, so
    /// the result is `None` if the key has changed again within that entry.
    fn summary_of(&self, (partition, key): (&[u8], &[u8]), revision: u64) -> Option<&Summary> {
        let place = self.revisions.partition_point(|after| *after < revision);
        let rest = revision + 1..=*self.revisions.get(place)?;
        if self.cells(partition, key).iter().any(|cell| rest.contains(&cell.revision)) {
            return None;
        }
        self.summaries.get(place)
    }
}
