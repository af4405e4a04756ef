//! A read that goes to the member, and the entries that result from it.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use super::Table;
use super::entry::{End, Entry, KeyState, Stamp};
use crate::call::{KeyRead, Reply};
use crate::ids::len_u64;
use crate::key_hash::KeyHash;
use crate::shard::expiries::{KeyEnd, ShardClocks};
use crate::shard::kv::query::Ttl;
use crate::time::Now;

/// A read in flight.
pub struct Miss<T> {
    table: T,
    stamps: Vec<Stamp>,
    sent: Now,
    is_single_get: bool,
}

/// How long a key that was read will exist.
enum Life {
    Endless,
    Until(End),
    /// The reader cannot tell, and so does not keep the key.
    Unknown,
}

impl<T: Table> Miss<T> {
    /// Loads the stamps of the keys.
    pub(super) fn begin(
        table: T,
        partition: &[u8],
        read: &KeyRead<'_, Bytes>,
        now: Now,
    ) -> Option<Self> {
        let generation = table.generation();
        if generation == 0 {
            return None;
        }
        let stamps = read.keys().iter().map(|key| Stamp::load(&table, generation, partition, key));
        let (stamps, is_single_get) = (stamps.collect(), matches!(read, KeyRead::Value(_)));
        Some(Self { table, stamps, sent: now, is_single_get })
    }

    /// Passes the entries to `keep`, and returns the reply to the original action.
    pub(super) fn end(
        self,
        reply: Reply,
        now: Now,
        value_bytes_max: usize,
        keep: &mut dyn FnMut(KeyHash, Entry<T>),
    ) -> Reply {
        let Self { table, stamps, sent, is_single_get } = self;
        // An entry understates the TTL by up to the duration of its read.
        let is_prompt = now.instant.since(sent.instant) <= READ_TIME_MAX;
        let mut add = |stamp: Stamp, state: KeyState, life: Life, is_evictable: bool| {
            let end = match life {
                Life::Endless => None,
                Life::Until(end) if is_prompt => Some(end),
                Life::Until(_) | Life::Unknown => return,
            };
            if stamp.is_current(&table) {
                keep(stamp.hash, Entry { table: table.clone(), stamp, state, end, is_evictable });
            }
        };
        let mut values = if let Reply::Expiring { values, expiries, evictable, .. } = reply {
            for (position, (stamp, found)) in stamps.into_iter().zip(&values).enumerate() {
                let state = match found {
                    None => KeyState::Absent,
                    Some((value, _)) if value.len() > value_bytes_max => continue,
                    // The value may be a slice that keeps a much larger buffer alive.
                    Some((value, at)) => KeyState::Value(Bytes::copy_from_slice(value), *at),
                };
                let life = Life::of_get(expiries.of(position), &expiries.clocks, sent);
                add(stamp, state, life, evictable.binary_search(&len_u64(position)).is_ok());
            }
            values
        } else {
            if let (Reply::Ttl(ttl), Some(stamp)) = (&reply, stamps.into_iter().next()) {
                let state = if ttl.is_some() { KeyState::Present } else { KeyState::Absent };
                let life = Life::of_ttl(ttl.map(|it| it.ttl), sent);
                add(stamp, state, life, ttl.is_some_and(|it| it.is_evictable));
            }
            return reply;
        };
        match values.as_mut_slice() {
            [found] if is_single_get => Reply::Value(found.take()),
            _ => Reply::Values(values),
        }
    }
}

impl Life {
    fn of_get(end: Option<KeyEnd>, clocks: &ShardClocks, sent: Now) -> Self {
        match end {
            None => Self::Endless,
            Some(KeyEnd::RealTime(at)) if clocks.is_leader && !clocks.lacks_missed_time => {
                let left = Duration::from_nanos(at.saturating_sub(clocks.real_time));
                Self::Until(End { at: sent.instant + left, wall_basis: None })
            }
            Some(KeyEnd::WallClock(at)) if clocks.is_leader => {
                let left = Duration::from_millis(at.saturating_sub(clocks.wall_ms));
                Self::Until(End { at: sent.instant + left, wall_basis: Some(sent) })
            }
            Some(KeyEnd::RealTime(_) | KeyEnd::WallClock(_) | KeyEnd::Ephemeral) => Self::Unknown,
        }
    }

    /// The reply does not say by which clock the key expires, so both count.
    fn of_ttl(ttl: Option<Ttl>, sent: Now) -> Self {
        match ttl {
            None | Some(Ttl::Never) => Self::Endless,
            Some(Ttl::Left(left)) => {
                Self::Until(End { at: sent.instant + left, wall_basis: Some(sent) })
            }
            Some(Ttl::WhileUp) => Self::Unknown,
        }
    }
}

/// An expiring key is not kept if its read took longer.
const READ_TIME_MAX: Duration = Duration::from_millis(50);
