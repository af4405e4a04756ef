//! Deduplication keys. A topic remembers each key for a *window* of time, and ignores a *commit* (a
//! request to publish records) that repeats the key within that window. The store has two rows for
//! each key. The first row is indexed by the key, and holds the result of the first commit. The
//! second row is indexed by the end of the key's window, and is used to find expired keys.
//!
//! A key is ignored once its window has ended, so it does not matter when its rows are removed.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command::{DEDUPE_KEY_BYTES_MAX, Dedupe, Receipt};
use super::id::{ScheduleId, is_topic};
use super::{is_default, or_default};
use crate::caps::Cap;
use crate::encoding::encode;
use crate::shard::apply::{Applier, Stop};
use crate::shard::key;
use crate::shard::partition::damaged;
use crate::shard::pending::Pending;
use crate::shard::records::decode;
use crate::shard::state::State;
use crate::store::{StoreError, View};

/// The value of a key's row.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Seen {
    /// The end of the key's window, in real time.
    ends: u64,
    /// The result of its commit.
    receipt: Receipt,
    /// Whether a scheduled record of that commit was cancelled. Since version 7.
    #[serde(skip_serializing_if = "is_default", deserialize_with = "or_default")]
    is_cancelled: bool,
}

impl Applier<'_> {
    /// Returns the result of the earlier commit with this key, if the key's window is still open.
    /// If the window has ended, removes the key's rows.
    pub(super) fn duplicate(&mut self, topic: &[u8], name: &[u8]) -> Result<Option<Receipt>, Stop> {
        let begin = self.dedupe_begin(topic);
        let key = [&begin[..], &[BY_KEY], name].concat();
        let Some(row) = self.pending.get(self.view, &key)? else { return Ok(None) };
        let Seen { ends, receipt, .. } = decode(&row).ok_or_else(|| damaged(&key))?;
        if ends > self.state.real_time() {
            return Ok(Some(Receipt { is_duplicate: true, ..receipt }));
        }
        self.forget_key(&begin, ends, name);
        Ok(None)
    }

    /// Stores a key with the result of its commit.
    pub(super) fn remember(&mut self, topic: &[u8], dedupe: &Dedupe<&[u8]>, receipt: Receipt) {
        let begin = self.dedupe_begin(topic);
        let ends = self.state.real_time().saturating_add(dedupe.window);
        let seen = Seen { ends, receipt, is_cancelled: false };
        self.pending.put(&[&begin, &[BY_KEY], dedupe.key], Some(&[&encode(&seen)]));
        self.pending.put(&[&begin, &[BY_END], &ends.to_be_bytes(), dedupe.key], Some(&[]));
        let mut head = self.state.topics.head(topic);
        head.extras.first_dedupe = Some(head.extras.first_dedupe.map_or(ends, |it| it.min(ends)));
        self.state.topics.set_head(topic, head);
    }

    /// Marks or frees the key of a scheduled record that is being cancelled. Does nothing if a
    /// later commit holds the key by now.
    pub(super) fn on_cancelled(
        &mut self,
        topic: &[u8],
        name: &[u8],
        id: ScheduleId,
        frees_key: bool,
    ) -> Result<(), Stop> {
        let begin = self.dedupe_begin(topic);
        let key = [&begin[..], &[BY_KEY], name].concat();
        let Some(row) = self.pending.get(self.view, &key)? else { return Ok(()) };
        let seen: Seen = decode(&row).ok_or_else(|| damaged(&key))?;
        let Receipt { first, count, is_scheduled, .. } = seen.receipt;
        let place = id.number.checked_sub(first.seq);
        if !is_scheduled || place.is_none_or(|place| place >= count.into()) {
            return Ok(());
        }
        if frees_key {
            self.forget_key(&begin, seen.ends, name);
        } else {
            self.pending.put(&[&key], Some(&[&encode(&Seen { is_cancelled: true, ..seen })]));
        }
        Ok(())
    }

    /// Removes a bounded number of the keys whose windows have ended, oldest first.
    pub(in crate::shard) fn expire_dedupe_keys(&mut self) -> Result<(), Stop> {
        let (now, mut left) =
            (self.state.real_time(), self.state.caps.get(Cap::DedupeKeys, REMOVED_MAX));
        while left > 0 {
            let due = self.state.topics.dedupes_due.first().filter(|&&(at, _)| at <= now);
            let Some((_, topic)) = due.cloned() else { break };
            let (begin, mut head) = (self.dedupe_begin(&topic), self.state.topics.head(&topic));
            let first = head.extras.first_dedupe.take().unwrap_or(0);
            let from = [&begin[..], &[BY_END], &first.to_be_bytes()].concat();
            let mut ended: Vec<(u64, Bytes)> = Vec::new();
            self.pending.visit_in_order(self.view, &from, &key::after(&begin), |key, _| {
                let Some((ends, name)) = split_by_end(&key[begin.len()..]) else { return true };
                let takes = ends <= now && ended.len() < left;
                match takes {
                    true => ended.push((ends, Bytes::copy_from_slice(name))),
                    false => head.extras.first_dedupe = Some(ends),
                }
                takes
            })?;
            let has_more = head.extras.first_dedupe.is_some_and(|ends| ends <= now);
            self.state.caps.note(Cap::DedupeKeys, has_more);
            left = left.saturating_sub(ended.len().max(SEARCH_COST));
            for (ends, name) in ended {
                self.forget_key(&begin, ends, &name);
            }
            self.state.topics.set_head(&topic, head);
        }
        Ok(())
    }

    fn forget_key(&mut self, begin: &[u8], ends: u64, name: &[u8]) {
        self.pending.put(&[begin, &[BY_KEY], name], None);
        self.pending.put(&[begin, &[BY_END], &ends.to_be_bytes(), name], None);
    }

    fn dedupe_begin(&self, topic: &[u8]) -> Vec<u8> {
        dedupe_begin(self.state, topic)
    }
}

/// Whether a key's window is open, and a record of its commit was cancelled. The names come from a
/// peer and may have any length.
pub(super) fn was_cancelled(
    state: &State,
    view: &dyn View,
    topic: &[u8],
    name: &[u8],
) -> Result<bool, StoreError> {
    if !is_topic(topic) || name.len() > DEDUPE_KEY_BYTES_MAX {
        return Ok(false);
    }
    let key = [&dedupe_begin(state, topic)[..], &[BY_KEY], name].concat();
    let Some(row) = Pending::default().get(view, &key)? else { return Ok(false) };
    let seen: Seen = decode(&row).ok_or_else(|| damaged(&key))?;
    Ok(seen.is_cancelled && seen.ends > state.real_time())
}

/// The prefix of all deduplication rows of a topic.
fn dedupe_begin(state: &State, topic: &[u8]) -> Vec<u8> {
    let generation = state.topics.head(topic).extras.generation;
    key::join(&state.prefix, &key::generation(key::DEDUPE, topic, generation))
}

/// Applies `moved` to a row's expiry time. Returns the row's new store key (without the group's
/// prefix) and value, or `None` if the row is damaged.
pub(in crate::shard) fn moved_dedupe(
    suffix: &[u8],
    value: &[u8],
    moved: impl Fn(u64) -> u64,
) -> Option<(Vec<u8>, Vec<u8>)> {
    let (_, rest) = key::split_generation(suffix)?;
    if rest.first() == Some(&BY_KEY) {
        let seen: Seen = decode(value)?;
        return Some((suffix.to_vec(), encode(&Seen { ends: moved(seen.ends), ..seen })));
    }
    let ((ends, name), begin) = (split_by_end(rest)?, &suffix[..suffix.len() - rest.len()]);
    Some(([begin, &[BY_END], &moved(ends).to_be_bytes(), name].concat(), Vec::new()))
}

fn split_by_end(rest: &[u8]) -> Option<(u64, &[u8])> {
    let (ends, name) = rest.strip_prefix(&[BY_END])?.split_first_chunk()?;
    Some((u64::from_be_bytes(*ends), name))
}

// The two tags are part of stored keys, and the two limits determine the writes of an entry. All
// four are frozen.
const BY_KEY: u8 = 0;
const BY_END: u8 = 1;
/// The maximum number of keys that one entry removes.
const REMOVED_MAX: usize = 1000;
/// Searching one topic counts towards `REMOVED_MAX` as at least this number of removed keys.
const SEARCH_COST: usize = 16;
/// The delay in nanoseconds between the expiry of a topic's oldest key and the removal of the
/// topic's expired keys. A topic with a steady stream of keys is thus searched once per second,
/// instead of in every entry.
pub(super) const REMOVAL_DELAY: u64 = 1_000_000_000;
