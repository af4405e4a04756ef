//! The expiries that responses must report.

use ring_core::shard::expiries::KeyEnd;

use super::{End, Shard};

impl Shard {
    /// The time that the shard has missed so far, by the wall clocks of its leaders.
    pub(in crate::oracle) fn missed_time(&self) -> u64 {
        self.clock.missed
    }

    /// The expiry of a key at a revision. The model records expiries after each entry, so the
    /// result is `None` if the key has changed again within that entry.
    pub(in crate::oracle) fn end_at(
        &self,
        (partition, key): (&[u8], &[u8]),
        revision: u64,
    ) -> Option<Option<KeyEnd>> {
        let place = self.revisions.partition_point(|after| *after < revision);
        let rest = revision + 1..=*self.revisions.get(place)?;
        if self.cells(partition, key).iter().any(|cell| rest.contains(&cell.revision)) {
            return None;
        }
        let mut endings = self.summaries.get(place)?.endings.iter();
        let found = endings.find(|(_, of, name)| of == partition && name == key);
        Some(found.map(|(end, ..)| match *end {
            End::At(time) => KeyEnd::RealTime(time),
            End::Wall(ms) => KeyEnd::WallClock(ms),
            End::With(_) => KeyEnd::Ephemeral,
        }))
    }
}
