//! Chooses the keys that damage hits. It relies on the frozen layout in `core/src/shard/key.rs`.

use ring_core::ids::{GroupId, len_u64, len_usize};
use ring_core::rng::Rng;
use ring_core::store::KeyRange;
use serde::{Deserialize, Serialize};

use super::{SimStore, rows_in};
use crate::lock;

/// The part of a replica that becomes unreadable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Extent {
    /// One row.
    Row,
    /// The rows between two rows.
    Rows,
    /// The row with the applied index, which only a start and a snapshot read.
    Metadata,
    /// The last rows, all later epochs, and the first rows of the next group.
    Boundary,
    /// Rows of a spool or of an incoming snapshot.
    LaterEpoch,
    /// The pointers to the current epochs of all groups.
    Pointers,
}

impl SimStore {
    /// Draws a range. Returns `None` if the store has no such rows.
    pub(crate) fn range_of(
        &self,
        group: GroupId,
        extent: Extent,
        rng: &mut Rng,
    ) -> Option<KeyRange> {
        let current = self.current_epoch(group)?;
        let (one, other) = match extent {
            Extent::Row => self.any_key(&current, rng).map(|key| (key.clone(), key))?,
            Extent::Rows => (self.any_key(&current, rng)?, self.any_key(&current, rng)?),
            Extent::Metadata => return Some(only([&current.from[..], &[META]].concat())),
            Extent::Boundary => {
                let next = self.current_epoch(GroupId(group.0 + 1))?;
                (self.any_key(&current, rng)?, self.any_key(&next, rng)?)
            }
            Extent::LaterEpoch => {
                let later = KeyRange::new(current.to, keys_of(group).to);
                (self.any_key(&later, rng)?, self.any_key(&later, rng)?)
            }
            Extent::Pointers => return Some(KeyRange::new(vec![POINTER], vec![STATE])),
        };
        Some(KeyRange::new(one.clone().min(other.clone()), only(one.max(other)).to))
    }

    /// The row of a partition's key in the current epoch.
    pub(crate) fn row_of(&self, group: GroupId, partition: &str, key: &str) -> Option<KeyRange> {
        let kind = [DATA, u8::try_from(partition.len()).ok()?];
        let prefix = self.current_epoch(group)?.from;
        Some(only([&prefix[..], &kind, partition.as_bytes(), key.as_bytes()].concat()))
    }

    /// The last row of the current epoch, and all later epochs.
    pub(crate) fn end_of(&self, group: GroupId) -> Option<KeyRange> {
        let current = self.current_epoch(group)?;
        let last = rows_in(&lock(&self.content).map, &current).last()?.0.to_vec();
        Some(KeyRange::new(last, keys_of(group).to))
    }

    fn current_epoch(&self, group: GroupId) -> Option<KeyRange> {
        let key = [&[POINTER][..], &group.0.to_be_bytes()].concat();
        let epoch = u32::from_be_bytes(*lock(&self.content).map.get(&key[..])?.first_chunk()?);
        let start = |epoch: u32| [&keys_of(group).from[..], &epoch.to_be_bytes()].concat();
        Some(KeyRange::new(start(epoch), start(epoch + 1)))
    }

    fn any_key(&self, range: &KeyRange, rng: &mut Rng) -> Option<Vec<u8>> {
        let map = &lock(&self.content).map;
        let place = len_usize(rng.below(len_u64(rows_in(map, range).count())));
        rows_in(map, range).nth(place).map(|(key, _)| key.to_vec())
    }
}

/// The keys of all epochs of a group.
pub(super) fn keys_of(group: GroupId) -> KeyRange {
    let start = |group: u32| [&[STATE][..], &group.to_be_bytes()].concat();
    KeyRange::new(start(group.0), start(group.0 + 1))
}

fn only(key: Vec<u8>) -> KeyRange {
    let to = [&key[..], &[0]].concat();
    KeyRange::new(key, to)
}

// The first byte of a key.
const POINTER: u8 = 1;
const STATE: u8 = 2;
// The first byte of a suffix.
const META: u8 = 0;
const DATA: u8 = 2;
