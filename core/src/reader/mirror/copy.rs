//! The keys of a mirror.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::ids::{Revision, len_u64};
use crate::store::Map;
use crate::time::Instant;

/// One committed state of a mirrored range. A clone takes constant time, and never changes.
#[derive(Clone, Debug)]
pub struct MirrorCopy {
    pub(super) keys: Keys,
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
    map: Map<(Bytes, Revision)>,
    bytes: u64,
}

impl MirrorCopy {
    /// The value and the revision of a key.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<&(Bytes, Revision)> {
        self.keys.map.get(key)
    }

    /// The number of keys.
    #[must_use]
    pub fn count(&self) -> usize {
        self.keys.map.len()
    }

    /// The first `limit` keys in `from..to`, or the last ones in reverse order.
    #[must_use]
    pub fn page(
        &self,
        (from, to): (&[u8], Option<&[u8]>),
        reverse: bool,
        limit: usize,
    ) -> Vec<(Bytes, Bytes, Revision)> {
        let end = match to {
            Some(to) => to.to_vec(),
            None => [self.keys.map.last_key().unwrap_or_default(), &[0]].concat(),
        };
        let pairs = self.keys.map.range(from, &end, reverse).take(limit);
        pairs.map(|(key, (value, revision))| (key.clone(), value.clone(), *revision)).collect()
    }
}

impl Keys {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Sets or removes a key. The bytes are copied, because a slice would keep its page alive.
    pub(super) fn set(&mut self, key: &[u8], value: Option<&[u8]>, revision: Revision) {
        let before = match value {
            Some(value) => {
                self.bytes += size(key, value);
                let copy = Bytes::copy_from_slice;
                self.map.insert(copy(key), (copy(value), revision))
            }
            None => self.map.remove(key),
        };
        self.bytes -= before.map_or(0, |(value, _)| size(key, &value));
    }
}

/// What a key counts towards `max_bytes`.
pub(super) fn size(key: &[u8], value: &[u8]) -> u64 {
    len_u64(key.len() + value.len()) + KEY_OVERHEAD
}

/// The memory of a key apart from its bytes: its place in the map, and two allocations.
const KEY_OVERHEAD: u64 = 128;
