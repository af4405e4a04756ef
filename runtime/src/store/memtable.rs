//! What a store holds in memory and has not frozen, and how much memory that takes.

use bytes::Bytes;

use super::front::{Front, Write};
use super::output;
use super::tables::Recent;

/// Recent writes. A write in `front` hides what `map` has of its key.
#[derive(Default)]
pub(super) struct Memtable {
    front: Front,
    map: Recent,
    /// About what `map` holds in memory.
    held: usize,
    /// What it would hold if what was written over were gone. A write shares its memory with
    /// others of its time, which all keep it.
    live: usize,
}

impl Memtable {
    pub(super) fn write(&mut self, writes: Vec<Write>) {
        if self.front.len() + writes.len() <= FRONT_MAX {
            writes.into_iter().for_each(|write| self.front.push(write));
        } else {
            self.sort_in(writes);
        }
    }

    /// What the last write of a key has left, if there is one.
    pub(super) fn get(&mut self, key: &[u8]) -> Option<Option<Bytes>> {
        self.front.get(key).or_else(|| self.map.get(key)).cloned()
    }

    /// All of them, in the order of their keys.
    pub(super) fn sorted(&mut self) -> &Recent {
        self.sort_in(Vec::new());
        &self.map
    }

    /// About how much memory they hold.
    pub(super) fn held(&self) -> usize {
        self.held + self.front.bytes() + self.front.len() * ENTRY_BYTES
    }

    /// About how many bytes they take in tables.
    pub(super) fn flush_bytes(&mut self) -> usize {
        self.sort_in(Vec::new());
        self.live - self.map.len() * (ENTRY_BYTES - output::ENTRY_BYTES)
    }

    /// Gives back the memory of what was written over, if at most `live_max` bytes are left then.
    /// Keys that are written again and again need not go to the disk each time.
    pub(super) fn thin(&mut self, live_max: usize) {
        self.sort_in(Vec::new());
        if self.live > live_max {
            return;
        }
        let mut map = Recent::new();
        for (key, value) in self.map.iter() {
            let value = value.as_ref().map(|value| Bytes::copy_from_slice(value));
            map.insert(Bytes::copy_from_slice(key), value);
        }
        (self.map, self.held) = (map, self.live);
    }

    /// Takes all of them out.
    pub(super) fn take(&mut self) -> Recent {
        self.sort_in(Vec::new());
        (self.held, self.live) = (0, 0);
        std::mem::take(&mut self.map)
    }

    /// Moves the front into the map, and then `later` writes.
    fn sort_in(&mut self, later: Vec<Write>) {
        for (key, value) in self.front.drain().chain(later) {
            let (key_len, len) = (key.len(), value.as_ref().map_or(0, Bytes::len));
            match self.map.insert(key, value) {
                Some(before) => self.live -= before.map_or(0, |before| before.len()),
                None => {
                    self.live += key_len + ENTRY_BYTES;
                    self.held += ENTRY_BYTES;
                }
            }
            self.live += len;
            self.held += key_len + len;
        }
    }
}

/// Most writes in the front. To sort them in holds the store up for about half a millisecond.
const FRONT_MAX: usize = 2048;
/// What an entry takes beside its key and its value.
pub(super) const ENTRY_BYTES: usize = 112;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn key(number: u8) -> Bytes {
        Bytes::from(vec![number])
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 24,
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn the_last_write_wins_in_the_front_and_behind_it(
            steps in prop::collection::vec(
                (prop_oneof![0..9_usize, 0..FRONT_MAX + 9], any::<u8>(), 0..8_u8),
                1..12,
            ),
        ) {
            let (mut recent, mut twin) = (Memtable::default(), BTreeMap::new());
            let mut serial = 0_u32;
            for (count, first, look) in steps {
                let keys = (first..=u8::MAX).cycle().take(count).map(key);
                let writes: Vec<Write> = keys.map(|key| {
                    serial += 1;
                    (key, (!serial.is_multiple_of(5)).then(|| serial.to_string().into()))
                }).collect();
                twin.extend(writes.clone());
                recent.write(writes);
                prop_assert!(recent.front.len() <= FRONT_MAX);
                match look {
                    0 => prop_assert!(recent.sorted().iter().eq(&twin)),
                    1 => recent.thin(usize::MAX),
                    2..5 => for key in (0..=u8::MAX).map(key) {
                        prop_assert_eq!(recent.get(&key), twin.get(&key).cloned());
                    },
                    _ => {}
                }
            }
            prop_assert!(recent.take().iter().eq(&twin));
            prop_assert_eq!(recent.held(), 0);
        }
    }
}
