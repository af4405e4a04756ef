//! Executes the key queries. Each query runs in one bounded step, and keeps no state between pages.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use super::query::{KeyAnswer, KeyQuery, MANY_BYTES_MAX, Ttl};
use crate::bounded::PAGE_KEYS_MAX;
use crate::caps::Cap;
use crate::extensions::Extensions;
use crate::ids::len_usize;
use crate::shard::key;
use crate::shard::partition::damaged;
use crate::shard::pending::Pending;
use crate::shard::read::{stored_value, value_len, visible_key};
use crate::shard::state::State;
use crate::shard::ttl::End;
use crate::store::{StoreError, View};

/// Answers a query. A listing of keys or partitions does not see `pending`, so it requires that the
/// group has no pending writes. A listing skips at most `tombstones_max` tombstones in one seek.
pub(in crate::shard) fn answer(
    state: &State,
    store: &dyn View,
    pending: &mut Pending,
    (partition, query, wall_ms): (&[u8], &KeyQuery, u64),
    tombstones_max: usize,
) -> Result<KeyAnswer, StoreError> {
    let most = |limit: u32| len_usize(limit.into()).clamp(1, PAGE_KEYS_MAX);
    match query {
        KeyQuery::Ttl { key } => ttl(state, store, pending, (partition, key), wall_ms),
        KeyQuery::Many { keys } | KeyQuery::Expiring { keys, .. } => {
            many(state, store, pending, partition, keys)
        }
        KeyQuery::Keys { from, to, limit } => {
            let Some(begin) = key::data(&state.prefix, partition, &[]) else {
                return Ok(KeyAnswer::Names { names: Vec::new(), next: None });
            };
            keys(state, store, &begin, (from, to.as_deref()), most(*limit), tombstones_max)
        }
        KeyQuery::Partitions { from, limit } => {
            partitions(state, store, (partition, from), most(*limit), tombstones_max)
        }
    }
}

/// An upper bound on the size of a response in bytes, if it is cheap to compute.
pub(in crate::shard) fn size_bound(
    state: &State,
    store: &dyn View,
    pending: &mut Pending,
    (partition, query): (&[u8], &KeyQuery),
) -> Result<Option<usize>, StoreError> {
    match query {
        KeyQuery::Ttl { .. } => Ok(Some(0)),
        KeyQuery::Many { keys } | KeyQuery::Expiring { keys, .. }
            if !state.caps.is_exceeded(Cap::MeasuredKeys, keys.len(), MEASURED_KEYS_MAX) =>
        {
            let lengths = keys.iter().map(|key| value_len(state, store, pending, partition, key));
            lengths.sum::<Result<usize, StoreError>>().map(Some)
        }
        KeyQuery::Many { .. }
        | KeyQuery::Expiring { .. }
        | KeyQuery::Keys { .. }
        | KeyQuery::Partitions { .. } => Ok(None),
    }
}

fn ttl(
    state: &State,
    store: &dyn View,
    pending: &mut Pending,
    (partition, key): (&[u8], &[u8]),
    wall_ms: u64,
) -> Result<KeyAnswer, StoreError> {
    let stamp = state.meta.stamp;
    let Some(full) = visible_key(state, partition, key) else {
        return Ok(KeyAnswer::Ttl { ttl: None, stamp });
    };
    let Some(row) = state.endings.row(&full[key::PREFIX + 1..]) else {
        // A stored value is never empty, because it begins with its revision.
        let ttl = (pending.value_len(store, &full)? > 0).then_some(Ttl::Never);
        return Ok(KeyAnswer::Ttl { ttl, stamp });
    };
    let (left, stamp) = match row.end() {
        End::At(at) => (Duration::from_nanos(at.saturating_sub(state.real_time())), stamp),
        End::Wall(at) => (Duration::from_millis(at.saturating_sub(wall_ms)), u64::MAX),
        End::With(_) => return Ok(KeyAnswer::Ttl { ttl: Some(Ttl::WhileUp), stamp }),
    };
    Ok(match row.usage() {
        Some(_) => KeyAnswer::EvictableTtl { left, stamp, extensions: Extensions::default() },
        None => KeyAnswer::Ttl { ttl: Some(Ttl::Left(left)), stamp },
    })
}

fn many(
    state: &State,
    store: &dyn View,
    pending: &mut Pending,
    partition: &[u8],
    keys: &[Bytes],
) -> Result<KeyAnswer, StoreError> {
    let (mut values, mut bytes) = (Vec::with_capacity(keys.len()), 0);
    for key in keys {
        let found = stored_value(state, store, pending, partition, key)?;
        bytes += found.as_ref().map_or(0, |(value, _)| value.len());
        if state.caps.is_exceeded(Cap::ManyBytes, bytes, MANY_BYTES_MAX) {
            return Ok(KeyAnswer::TooLarge);
        }
        values.push(found);
    }
    Ok(KeyAnswer::Values(values))
}

/// Lists the keys in a range of the partition whose store keys start with `begin`.
fn keys(
    state: &State,
    store: &dyn View,
    begin: &[u8],
    (from, to): (&[u8], Option<&[u8]>),
    limit: usize,
    tombstones_max: usize,
) -> Result<KeyAnswer, StoreError> {
    let from = [begin, from].concat();
    let to = to.map_or_else(|| key::after(begin), |to| [begin, to].concat());
    let (mut names, mut bytes, mut next) = (Vec::new(), 0, None);
    let paused = store.scan_lengths(&from, &to, tombstones_max, &mut |full, _| {
        let key = Bytes::copy_from_slice(&full[begin.len()..]);
        bytes += key.len();
        if names.len() == limit || state.caps.is_exceeded(Cap::KeyPageBytes, bytes, PAGE_BYTES_MAX)
        {
            next = Some(key);
            return false;
        }
        names.push(key);
        true
    })?;
    let paused = paused.map(|last| Bytes::from(key::next(last)).slice(begin.len()..));
    Ok(KeyAnswer::Names { names, next: next.or(paused) })
}

/// Lists the partitions whose names start with `prefix`, with one seek per partition.
fn partitions(
    state: &State,
    store: &dyn View,
    (prefix, from): (&[u8], &[u8]),
    limit: usize,
    tombstones_max: usize,
) -> Result<KeyAnswer, StoreError> {
    let begin = key::join(&state.prefix, &[key::DATA]);
    let (mut from, to) = ([&begin[..], from].concat(), key::after(&begin));
    let mut names = Vec::new();
    for _ in state.caps.take(Cap::PartitionSeeks, 0..limit, SEEKS_MAX) {
        let mut first = None;
        let paused = store.scan_lengths(&from, &to, tombstones_max, &mut |full, _| {
            first = Some(full.to_vec());
            false
        })?;
        let Some(full) = first else {
            let next = paused.map(|last| Bytes::from(key::next(last)).slice(begin.len()..));
            return Ok(KeyAnswer::Names { names, next });
        };
        let (name, _) = key::split_data(&full[key::PREFIX..]).ok_or_else(|| damaged(&full))?;
        // Names are ordered by length first, so the matches form one contiguous range per length.
        let same_length = &full[..=begin.len()];
        from = if name.starts_with(prefix) {
            names.push(Bytes::copy_from_slice(name));
            key::after(&[same_length, name].concat())
        } else if name < prefix && name.len() >= prefix.len() {
            [same_length, prefix].concat()
        } else {
            key::after(same_length)
        };
        if from >= to {
            return Ok(KeyAnswer::Names { names, next: None });
        }
    }
    Ok(KeyAnswer::Names { names, next: Some(Bytes::from(from).slice(begin.len()..)) })
}

/// The maximum number of keys whose values are measured to learn whether a response is small.
const MEASURED_KEYS_MAX: usize = 64;
/// The maximum total size of the keys on one page. It exceeds the longest key.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// The maximum number of seeks for one page of partition names.
const SEEKS_MAX: usize = 256;
