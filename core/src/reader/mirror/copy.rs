//! The keys of a mirror.

use alloc::vec::Vec;

use bytes::Bytes;

use super::clock::Clock;
use crate::ids::{Revision, len_u64};
use crate::shard::expiries::KeyEnd;
use crate::store::Map;
use crate::time::Instant;

/// One committed state of a mirrored range. A clone takes constant time, and never changes.
///
/// Each read takes the time, and omits the keys that have expired by then.
#[derive(Clone, Debug)]
pub struct MirrorCopy {
    pub(super) keys: Keys,
    /// `None` if no key expires, or if the shard does not report its clocks.
    pub(super) clock: Option<Clock>,
    /// The revision of the load, or of the last change since then.
    pub revision: Revision,
    /// The copy has every write that was acknowledged before this instant.
    pub confirmed: Instant,
    /// The number of refreshes that are complete.
    pub refreshes: u64,
}

/// Keys with their values and revisions, and the memory that they take.
#[derive(Clone, Debug, Default)]
pub(super) struct Keys {
    map: Map<Entry>,
    /// The number of keys with each expiry, by [`index_key`]. A count then visits only the expired.
    ends: Map<usize>,
    bytes: u64,
}

#[derive(Clone, Debug)]
struct Entry {
    found: (Bytes, Revision),
    end: Option<KeyEnd>,
}

impl MirrorCopy {
    /// The value and the revision of a key. `now` is called only for a key that expires.
    #[must_use]
    pub fn get(&self, key: &[u8], now: impl FnOnce() -> Instant) -> Option<&(Bytes, Revision)> {
        let entry = self.keys.map.get(key)?;
        (!self.has_expired(entry, now)).then_some(&entry.found)
    }

    /// The number of keys.
    #[must_use]
    pub fn count(&self, now: Instant) -> usize {
        let expired = |last: KeyEnd| {
            let last = index_key(last);
            let to = [&last[..], &[0]].concat();
            self.keys.ends.range(&last[..1], &to, false).map(|(_, count)| count).sum::<usize>()
        };
        let reached = self.clock.iter().flat_map(|clock| clock.reached(now));
        self.keys.map.len() - reached.map(expired).sum::<usize>()
    }

    /// The first `limit` keys in `from..to`, or the last ones in reverse order.
    #[must_use]
    pub fn page(
        &self,
        (from, to): (&[u8], Option<&[u8]>),
        reverse: bool,
        limit: usize,
        now: Instant,
    ) -> Vec<(Bytes, Bytes, Revision)> {
        let end = match to {
            Some(to) => to.to_vec(),
            None => [self.keys.map.last_key().unwrap_or_default(), &[0]].concat(),
        };
        let all = self.keys.map.range(from, &end, reverse);
        let shown = all.filter(|(_, entry)| !self.has_expired(entry, || now)).take(limit);
        shown.map(|(key, Entry { found, .. })| (key.clone(), found.0.clone(), found.1)).collect()
    }

    fn has_expired(&self, entry: &Entry, now: impl FnOnce() -> Instant) -> bool {
        entry.end.is_some_and(|end| self.clock.is_some_and(|clock| clock.has_reached(end, now())))
    }
}

impl Keys {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn has_expiring(&self) -> bool {
        !self.ends.is_empty()
    }

    /// Sets or removes a key. The bytes are copied, because a slice would keep its page alive.
    pub(super) fn set(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        revision: Revision,
        end: Option<KeyEnd>,
    ) {
        let before = match value {
            Some(value) => {
                self.bytes += size(key, value);
                self.change_count(end, |count| count + 1);
                let copy = Bytes::copy_from_slice;
                self.map.insert(copy(key), Entry { found: (copy(value), revision), end })
            }
            None => self.map.remove(key),
        };
        if let Some(Entry { found: (value, _), end }) = before {
            self.bytes -= size(key, &value);
            self.change_count(end, |count| count - 1);
        }
    }

    fn change_count(&mut self, end: Option<KeyEnd>, change: fn(usize) -> usize) {
        let Some(key) = end.map(index_key) else { return };
        match change(self.ends.get(&key).copied().unwrap_or(0)) {
            0 => self.ends.remove(&key),
            count => self.ends.insert(Bytes::copy_from_slice(&key), count),
        };
    }
}

/// A byte for the clock, and then the time.
fn index_key(end: KeyEnd) -> [u8; 9] {
    let (clock, time) = match end {
        KeyEnd::RealTime(time) => (0, time),
        KeyEnd::WallClock(ms) => (1, ms),
        KeyEnd::Ephemeral => (2, 0),
    };
    let mut key = [clock; 9];
    key[1..].copy_from_slice(&time.to_be_bytes());
    key
}

/// What a key counts towards `max_bytes`.
pub(super) fn size(key: &[u8], value: &[u8]) -> u64 {
    len_u64(key.len() + value.len()) + KEY_OVERHEAD
}

/// The memory of a key apart from its bytes: its place in the map, and two allocations.
const KEY_OVERHEAD: u64 = 128;
