//! The store of a member without files.

use bytes::Bytes;
use ring_core::store::{MemoryStore, Store, StoreError, View, WriteBatch};

use super::{DiskStore, Upkept};
use crate::sys::world::volume::Mount;

/// A store in memory. With the volume of a simulated host, each sync saves a copy there.
pub(crate) struct VolumeStore {
    map: MemoryStore,
    volume: Option<Mount>,
}

impl VolumeStore {
    pub(crate) fn new(volume: Option<Mount>) -> Self {
        let saved = volume.as_ref().map(|mount| mount.with(|volume| volume.store.clone()));
        Self { map: saved.unwrap_or_default(), volume }
    }
}

impl View for VolumeStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.map.get(key)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        self.map.scan(from, to, reverse, visit)
    }
}

impl Store for VolumeStore {
    type Snapshot = MemoryStore;

    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError> {
        self.map.write(batch)
    }

    /// Only a sync saves the store, and the worker writes a whole batch before each sync.
    fn wants_whole(&self) -> bool {
        false
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        if let Some(mount) = &self.volume {
            mount.with(|volume| volume.store = self.map.clone());
        }
        Ok(())
    }

    fn approximate_bytes(&self, from: &[u8], to: &[u8]) -> Option<u64> {
        self.map.approximate_bytes(from, to)
    }

    fn snapshot(&self) -> MemoryStore {
        self.map.snapshot()
    }

    fn snapshot_range(&self, from: &[u8], to: &[u8]) -> MemoryStore {
        self.map.snapshot_range(from, to)
    }
}

impl Upkept for VolumeStore {
    fn on_disk(&self) -> Option<&DiskStore> {
        None
    }
}
