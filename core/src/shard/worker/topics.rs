//! Wakes long polls and schedules garbage collection after topics change.

use alloc::vec::Vec;
use core::mem;

use super::{Stop, Turn, Worker, key, state_of};
use crate::ids::GroupId;
use crate::shard::task::StoreDone;
use crate::store::Store;

impl<S: Store> Worker<S> {
    /// Answers the long polls that wait for records or for a change of a proc (durable consumer).
    /// `as_whole` is set if a snapshot replaced the state.
    pub(super) fn follow_topics(
        &mut self,
        group: GroupId,
        as_whole: bool,
        done: &mut Vec<StoreDone>,
    ) -> Result<(), Stop> {
        let state = state_of(&mut self.groups, group);
        if state.topics.changed.is_empty() && !as_whole {
            return Ok(());
        }
        let changed = Some(mem::take(&mut state.topics.changed)).filter(|_| !as_whole);
        let woken = self.waits.get_mut(&group).map(|waits| waits.take_woken(state, changed));
        self.take_removed_logs(group);
        for read in woken.unwrap_or_default() {
            self.admit(read, Turn::New, done)?;
        }
        Ok(())
    }

    /// Marks a block of records as garbage once its last record has been removed. The removal is
    /// written first, and the block is deleted in a later write batch. A crash rolls back to a
    /// batch that left the store consistent. A topic's metadata therefore never refers to a deleted
    /// block.
    pub(super) fn take_removed_logs(&mut self, group: GroupId) {
        let state = state_of(&mut self.groups, group);
        for (topic, seqs) in state.topics.garbage.drain(..) {
            let block = |seq| key::block(&state.prefix, &topic, seq);
            self.garbage.push_back((block(seqs.start), block(seqs.end)));
        }
        for (topic, current) in state.topics.deleted.drain(..) {
            for kind in [key::SCHEDULE, key::DEDUPE] {
                let begin = |at| key::join(&state.prefix, &key::generation(kind, &topic, at));
                self.garbage.push_back((begin(0), begin(current)));
            }
        }
    }
}
