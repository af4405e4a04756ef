//! Keeps the snapshot of each group's latest `Item::Verify`, and hashes it on request.

use super::{Stop, Worker, key, state_of};
use crate::ids::{GroupId, LogIndex};
use crate::shard::hashing::{HashProgress, Hashing};
use crate::shard::task::StoreDone;
use crate::store::Store;

/// The rows of a group at one index.
pub(super) struct Pin<V> {
    index: LogIndex,
    /// `None` once `progress` is final.
    hashing: Option<Hashing<V>>,
    progress: HashProgress,
}

impl<S: Store> Worker<S> {
    /// The group's state must be written.
    pub(super) fn pin_for_comparison(&mut self, group: GroupId) {
        let state = state_of(&mut self.groups, group);
        let snapshot = self.store.snapshot_range(&state.prefix, &key::after(&state.prefix));
        let (index, progress) = (state.meta.index, HashProgress::Steps(0));
        let hashing = Some(Hashing::new(state, snapshot));
        self.answers.push(StoreDone::Hashed { group, index, progress: progress.clone() });
        self.pins.insert(group, Pin { index, hashing, progress });
    }

    pub(super) fn hash_step(&mut self, group: GroupId, index: LogIndex) -> Result<(), Stop> {
        let mut progress = HashProgress::Unavailable;
        if let Some(pin) = self.pins.get_mut(&group).filter(|pin| pin.index == index) {
            if let Some(hashing) = &mut pin.hashing {
                pin.progress = match hashing.step(self.reader.step_keys * STEPS_OF_READS) {
                    Err(error) if error.is_damage() => HashProgress::Unavailable,
                    stepped => stepped?,
                };
            }
            pin.hashing.take_if(|_| !matches!(pin.progress, HashProgress::Steps(_)));
            progress = pin.progress.clone();
        }
        self.answers.push(StoreDone::Hashed { group, index, progress });
        Ok(())
    }

    pub(super) fn unpin(&mut self, group: GroupId, index: LogIndex) {
        self.pins.retain(|&its, pin| its != group || pin.index > index);
    }
}

/// One step covers as many rows as this many steps of a read, since it costs a round trip.
const STEPS_OF_READS: usize = 4;
