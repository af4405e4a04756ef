//! The heads of *dormant* topics: those without records, procs or any other state, usually because
//! they were deleted. Such a head only ensures that no record id, schedule id or claim token is
//! reused. Since version 7 it is a row in the store, and takes no memory and no room in the shard.
//!
//! A command that may revive a topic first loads its row. The row stays in the store, because a
//! head in memory takes precedence.

use alloc::vec::Vec;

use bytes::Bytes;

use super::id::is_topic;
use super::{Head, Topics};
use crate::encoding::encode;
use crate::shard::apply::{Applier, Stop};
use crate::shard::key;
use crate::shard::partition::damaged;
use crate::shard::pending::Pending;
use crate::shard::records::decode;
use crate::shard::state::State;
use crate::store::{StoreError, View};

impl Head {
    /// Whether the topic is dormant, provided that it has no procs.
    pub(super) fn is_dormant(&self) -> bool {
        !self.exists()
            && self.retention.is_none()
            && self.extras.scheduled == 0
            && self.extras.first_dedupe.is_none()
    }
}

impl State {
    /// A topic's head, from memory or from the store. The name may have any length.
    pub(in crate::shard) fn find_head(
        &self,
        view: &dyn View,
        pending: &mut Pending,
        topic: &[u8],
    ) -> Result<Head, StoreError> {
        if self.topics.heads.contains_key(topic) || !is_topic(topic) {
            return Ok(self.topics.head(topic));
        }
        let key = key::join(&self.prefix, &suffix_of(topic));
        let Some(row) = pending.get(view, &key)? else { return Ok(Head::default()) };
        decode(&row).filter(Head::is_sound).ok_or_else(|| damaged(&key))
    }

    /// Finds the obsolete rows of the topic that the store key `found` belongs to. Returns the end
    /// of those rows, and the end of all of the topic's rows of that kind, or of that round of a
    /// queue. The group must have no pending writes.
    pub(in crate::shard) fn find_leftovers(
        &self,
        view: &dyn View,
        found: &[u8],
    ) -> Result<(Vec<u8>, Vec<u8>), StoreError> {
        let named = found[key::PREFIX..].split_first();
        let named = named.and_then(|(&kind, rest)| Some((kind, key::split_name(rest)?.0)));
        let (kind, topic) = named.ok_or_else(|| damaged(found))?;
        let head = self.find_head(view, &mut Pending::default(), topic)?;
        if kind == key::JOB {
            let round = self.topics.jobs.round_of(&found[key::PREFIX..], head.extras.generation);
            let (is_live, begin) = round.ok_or_else(|| damaged(found))?;
            let end = key::after(&key::join(&self.prefix, &begin));
            return Ok((if is_live { found.to_vec() } else { end.clone() }, end));
        }
        let first_live = match kind {
            key::BLOCK => key::block(&self.prefix, topic, head.first),
            key::ATTRIBUTES => key::join(&self.prefix, &key::attributes(topic, head.first)),
            _ => key::join(&self.prefix, &key::generation(kind, topic, head.extras.generation)),
        };
        Ok((first_live, key::after(&found[..key::PREFIX + 2 + topic.len()])))
    }
}

impl Applier<'_> {
    /// Makes the head of a dormant topic visible to the rest of this entry.
    pub(in crate::shard) fn load_head(&mut self, topic: &[u8]) -> Result<(), Stop> {
        let topics = &self.state.topics;
        if !topics.heads.contains_key(topic) && !topics.dormant.contains_key(topic) {
            let head = self.state.find_head(self.view, self.pending, topic)?;
            self.state.topics.dormant.insert(Bytes::copy_from_slice(topic), (head, false));
        }
        Ok(())
    }

    /// Writes the heads that became dormant in this entry, and forgets those that it loaded.
    pub(in crate::shard) fn store_dormant_heads(&mut self) {
        while let Some((topic, (head, has_changed))) = self.state.topics.dormant.pop_first() {
            if has_changed && !self.state.topics.heads.contains_key(&topic) {
                self.pending
                    .put(&[&self.state.prefix, &suffix_of(&topic)], Some(&[&encode(&head)]));
            }
        }
    }
}

impl Topics {
    /// Moves the dormant heads of earlier versions out of memory.
    pub(in crate::shard) fn evict_dormant_heads(&mut self) {
        let dormant = self.heads.iter().filter(|(_, head)| head.is_dormant());
        for (topic, head) in dormant.map(|(topic, head)| (topic.clone(), *head)).collect::<Vec<_>>()
        {
            self.set_head(&topic, head);
        }
    }
}

/// Whether a pair from a snapshot is a valid head of a dormant topic.
pub(in crate::shard) fn is_dormant_head(suffix: &[u8], row: &[u8]) -> bool {
    suffix.get(1..).is_some_and(is_topic)
        && decode::<Head>(row).is_some_and(|head| head.is_sound() && head.is_dormant())
}

fn suffix_of(topic: &[u8]) -> Vec<u8> {
    [&[key::DORMANT], topic].concat()
}
