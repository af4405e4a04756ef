//! Takes the snapshots for backups and comparisons, between two entries.

use alloc::vec::Vec;
use core::mem;

use super::{Stop, Worker, apply, key, state_of};
use crate::ids::GroupId;
use crate::raft::message::Entry;
use crate::shard::command::ItemOutcome;
use crate::shard::task::StoreDone;
use crate::store::Store;

impl<S: Store> Worker<S> {
    /// Applies entries, and takes a snapshot after each entry that marks the point in the log
    /// at which a backup or a comparison reads the shard.
    pub(super) fn apply_and_pin(
        &mut self,
        group: GroupId,
        mut entries: &[Entry],
        answers: bool,
        done: &mut Vec<StoreDone>,
    ) -> Result<Vec<Vec<ItemOutcome>>, Stop> {
        let mut outcomes = Vec::with_capacity(if answers { entries.len() } else { 0 });
        loop {
            let state = state_of(&mut self.groups, group);
            let sink = answers.then_some(&mut outcomes);
            entries = apply::apply(state, &self.store, &mut self.pending, entries, sink)?;
            if state.touch() {
                self.touched.push(group);
            }
            let needs_pin = state.needs_pin();
            if !needs_pin && entries.is_empty() {
                self.reader.pinned.follow(group, Some(state));
                return Ok(outcomes);
            }
            self.flush_group(group, done)?;
            if !needs_pin {
                // The entries have rewritten many values, which the history holds too.
                self.trim_history_early(group);
                continue;
            }
            let state = state_of(&mut self.groups, group);
            for id in mem::take(&mut state.backups.pinning) {
                let snapshot = self.store.snapshot_range(&state.prefix, &key::after(&state.prefix));
                self.reader.pinned.pin(id, state, snapshot);
            }
            if mem::take(&mut state.is_compared) {
                self.pin_for_comparison(group);
            }
        }
    }
}
