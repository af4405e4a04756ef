//! Keeps the jobs of a destroyed queue from running again.
//!
//! A client destroys a queue in two steps: the proc, and then the topic. The topic stays if it has
//! another proc, if an `Add` comes between the steps, or if the client stops. Nothing then says
//! which of its records are finished. The first step therefore stores the topic's end, and the next
//! queue of that name starts there.

use super::Jobs;
use super::rows::{Rows, Space, Table};
use crate::format;
use crate::shard::apply::Applier;
use crate::shard::pending::Pending;
use crate::shard::state::State;
use crate::shard::topic::Head;
use crate::shard::topic::blocks::Blocks;
use crate::shard::topic::proc_key::ProcKey;
use crate::store::{StoreError, View};

impl Applier<'_> {
    /// Removes a queue, if the destroyed proc is one.
    pub(in crate::shard::topic) fn destroy_queue(&mut self, proc_key: &ProcKey) {
        let (topic, name) = proc_key.names();
        let head = self.state.topics.head(topic);
        let is_queue = self.state.topics.jobs.queue(proc_key).is_some();
        if self.has(format::STORES_DESTROYED_END) && is_queue && !head.is_dormant() {
            self.topic_rows(topic).put(Table::Destroyed, name, Some(&head.next));
        }
        self.state.topics.jobs.destroy(topic, proc_key);
    }

    /// Returns and forgets the end of the last queue of this name.
    pub(super) fn take_destroyed_end(
        &mut self,
        topic: &[u8],
        name: &[u8],
    ) -> Result<Option<u64>, StoreError> {
        let next = self.state.topics.head(topic).next;
        let mut rows = self.topic_rows(topic);
        let Some(end) = rows.get::<u64>(Table::Destroyed, name)? else { return Ok(None) };
        rows.delete(Table::Destroyed, name);
        Ok(Some(end.min(next))) // Only a faulty snapshot has a greater end.
    }

    fn topic_rows<'a>(&'a mut self, topic: &'a [u8]) -> Rows<'a> {
        let space = Space::of_topic(self.state.topics.head(topic).extras.generation);
        Rows { blocks: self.blocks(topic), space }
    }
}

impl Jobs {
    /// Forgets the destroyed queues of a topic that is being deleted.
    pub(in crate::shard::topic) fn forget_destroyed(&mut self, topic: &[u8], head: &Head) {
        if head.extras.jobs.serial > 0 {
            self.drop_rows(topic, Space::of_topic(head.extras.generation));
        }
    }
}

/// Whether a topic has outlived this queue, and has received no record since.
pub(super) fn has_left_topic(
    state: &State,
    view: &dyn View,
    proc_key: &ProcKey,
) -> Result<bool, StoreError> {
    let (topic, name) = proc_key.names();
    let pending = &mut Pending::default();
    let head = state.find_head(view, pending, topic)?;
    let blocks = Blocks { prefix: &state.prefix, topic, view, pending };
    let mut rows = Rows { blocks, space: Space::of_topic(head.extras.generation) };
    Ok(rows.get(Table::Destroyed, name)? == Some(head.next))
}
