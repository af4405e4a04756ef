//! Snapshots of the store, and how a range snapshot releases the data outside its range.
//!
//! A range snapshot holds only the tables of its range. It shares the store's memtables, which
//! costs nothing while the store also holds them. When the store replaces its active memtable, the
//! flush thread *narrows* each snapshot that is still open: the thread copies the snapshot's range
//! out of the memtables. A short scan therefore causes no copy, and the store thread never does the
//! copying.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use ring_core::store::{StoreError, View};

use super::levels::Levels;
use super::memtable::ENTRY_BYTES;
use super::tables::Recent;
use crate::sys::locks::Mutex;

/// A state of the store that later writes do not change.
pub(crate) struct DiskSnapshot(Arc<Mutex<Arc<Levels>>>);

impl DiskSnapshot {
    pub(super) fn new(levels: Levels) -> Self {
        Self(Arc::new(Mutex::new(Arc::new(levels))))
    }

    pub(super) fn levels(&self) -> Arc<Levels> {
        Arc::clone(&self.0.lock())
    }
}

impl View for DiskSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.levels().get(key)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        self.scan_step(from, to, reverse, usize::MAX, visit).map(drop)
    }

    fn scan_step(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        tombstones_max: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        self.levels().scan(None, (from, to), reverse, tombstones_max, visit)
    }

    fn scan_lengths(
        &self,
        from: &[u8],
        to: &[u8],
        tombstones_max: usize,
        visit: &mut dyn FnMut(&[u8], usize) -> bool,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        self.levels().scan_lengths(None, (from, to), tombstones_max, visit)
    }
}

/// Range snapshots that still share whole memtables.
#[derive(Default)]
pub(super) struct Ranged(Vec<Open>);

struct Open {
    snapshot: Weak<Mutex<Arc<Levels>>>,
    from: Vec<u8>,
    to: Vec<u8>,
}

impl Ranged {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn push(&mut self, snapshot: &DiskSnapshot, from: &[u8], to: &[u8]) {
        if self.0.len() == self.0.capacity() {
            self.forget_closed();
        }
        let snapshot = Arc::downgrade(&snapshot.0);
        self.0.push(Open { snapshot, from: from.to_vec(), to: to.max(from).to_vec() });
    }

    pub(super) fn append(&mut self, other: &mut Self) {
        self.0.append(&mut other.0);
        self.forget_closed();
    }

    /// Narrows each snapshot to its range. At most [`COPY_BYTES`] are copied in total. The
    /// remaining snapshots keep sharing the memtables, which is cheaper than more copies.
    pub(super) fn narrow(self) {
        let mut room = Some(COPY_BYTES);
        for Open { snapshot, from, to } in self.0 {
            let Some(snapshot) = snapshot.upgrade() else { continue };
            let wide = Arc::clone(&snapshot.lock());
            room = room.and_then(|room| {
                let mut pairs = wide.frozen.iter().flat_map(|map| map.range(&from, &to, false));
                pairs.try_fold(room, |room, (key, value)| {
                    room.checked_sub(key.len() + value.as_ref().map_or(0, Bytes::len) + ENTRY_BYTES)
                })
            });
            let frozen = match room {
                Some(_) => vec![Arc::new(copy(&wide.frozen, &from, &to))],
                None => wide.frozen.clone(),
            };
            let narrow = wide.with(frozen, Arc::clone(&wide.tables));
            *snapshot.lock() = Arc::new(narrow);
        }
    }

    fn forget_closed(&mut self) {
        self.0.retain(|open| open.snapshot.strong_count() > 0);
    }
}

/// Copies a range out of memtables. Keys and values are copied too, because a write shares its
/// buffer with writes of other keys.
fn copy(oldest_first: &[Arc<Recent>], from: &[u8], to: &[u8]) -> Recent {
    let mut copy = Recent::new();
    for (key, value) in oldest_first.iter().flat_map(|map| map.range(from, to, false)) {
        copy.insert(Bytes::copy_from_slice(key), value.as_deref().map(Bytes::copy_from_slice));
    }
    copy
}

/// The maximum bytes copied when snapshots are narrowed. It equals the size of a full memtable.
const COPY_BYTES: usize = 16 << 20;
