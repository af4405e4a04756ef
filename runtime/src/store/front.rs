//! The newest writes of a store, before they are sorted into its map.
//!
//! Under load a store gets a few writes at a time, and other threads use the processor's caches in
//! between. Each search of the map would then wait for memory. So writes gather here, and go into
//! the map together: the searches find what earlier ones have fetched.

use std::collections::HashMap;

use bytes::Bytes;

/// A key with its value; none: removed.
pub(super) type Write = (Bytes, Option<Bytes>);

/// Writes in the order in which they came.
#[derive(Debug, Default)]
pub(super) struct Front {
    writes: Vec<Write>,
    bytes: usize,
    /// The place of each key's last write among the first `indexed`. Only a read builds it.
    places: HashMap<Bytes, usize>,
    indexed: usize,
}

impl Front {
    pub(super) fn len(&self) -> usize {
        self.writes.len()
    }

    /// Bytes of keys and values.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, (key, value): Write) {
        self.bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
        self.writes.push((key, value));
    }

    /// What the last write of a key has left, if there is one.
    pub(super) fn get(&mut self, key: &[u8]) -> Option<&Option<Bytes>> {
        while let Some((written, _)) = self.writes.get(self.indexed) {
            self.places.insert(written.clone(), self.indexed);
            self.indexed += 1;
        }
        self.places.get(key).map(|&place| &self.writes[place].1)
    }

    /// Takes all writes out, the oldest first.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = Write> {
        self.places.clear();
        (self.bytes, self.indexed) = (0, 0);
        self.writes.drain(..)
    }
}
