//! Read-only access to a store.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use ring_core::store::{Damage, Store, StoreError, View, WriteBatch};

use super::levels::Levels;
use super::manifest::{self, CURRENT, List, MARKER, ProblemKind, TABLES};
use super::store_error;
use super::tables::Tables;
use crate::error::hint::USE_TEMPORARY;
use crate::error::open::OpenError;
use crate::sys::fd_retry::FdRetry;

/// A temporary copy of a store, with links to its tables. Opening the store itself would change it.
pub(super) struct Aside {
    dir: PathBuf,
    original: PathBuf,
}

impl Aside {
    pub(super) fn of(store: &Path, list: &List) -> Result<Self, OpenError> {
        let place = std::env::temp_dir();
        let seed = getrandom::u64().map_err(|e| OpenError::System(io::Error::other(e)))?;
        let dir = place.join(format!("ring-fsck-{seed:016x}"));
        let copy = || -> io::Result<Self> {
            DirBuilder::new().mode(0o700).create(&dir)?;
            let aside = Self { dir: dir.clone(), original: store.into() };
            let store = store.canonicalize()?;
            fs::copy(store.join(MARKER), dir.join(MARKER))?;
            let (name, bytes) = (manifest::file_name(list.number), fs::read(&list.file)?);
            fs::write(dir.join(CURRENT), manifest::encode_current(list.number, &bytes)?)?;
            fs::write(dir.join(name), bytes)?;
            fs::create_dir(dir.join(TABLES))?;
            for id in list.tables.keys() {
                let table = Path::new(TABLES).join(id.to_string());
                symlink(store.join(&table), dir.join(&table))?;
            }
            Ok(aside)
        };
        copy().map_err(OpenError::directory(&place, USE_TEMPORARY))
    }

    pub(super) fn open(self) -> Result<ReadOnlyStore, OpenError> {
        let tables = match Tables::open_lean(&self.dir, Arc::new(FdRetry::until(|| true))) {
            Err(OpenError::Store { source, .. }) => {
                return Err(store_error(&self.original)(self.relocate(&source)));
            }
            opened => opened?,
        };
        Ok(ReadOnlyStore { levels: Arc::new(Levels::of(tables.present())), aside: Arc::new(self) })
    }

    fn relocate(&self, error: &StoreError) -> StoreError {
        let (copy, original) = (self.dir.to_string_lossy(), self.original.to_string_lossy());
        StoreError::new(error.kind(), error.cause().replace(&*copy, &original))
    }
}

impl Drop for Aside {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.dir) {
            let dir = self.dir.display();
            tracing::warn!(%dir, %error, "cannot remove a temporary directory");
        }
    }
}

/// A read-only store, which rejects writes.
#[derive(Clone)]
pub(crate) struct ReadOnlyStore {
    levels: Arc<Levels>,
    aside: Arc<Aside>,
}

impl ReadOnlyStore {
    pub(crate) fn open(store: &Path) -> Result<Self, OpenError> {
        super::page_cache::evict_store(store);
        let list = manifest::check_marker(store).and_then(|_| manifest::salvage(store));
        let list = list.and_then(|list| manifest::check_frames(store, &list).map(|()| list));
        let list = list.map_err(|problem| problem.into_error(store))?;
        // No merge thread verifies the tables of earlier releases. Reads will find bad blocks.
        for (id, sum) in &list.tables {
            if !list.layout.identities.contains_key(id)
                && let Err(problem) = manifest::verify_checksum(store, *id, *sum)
                && matches!(problem.what, ProblemKind::Replaced)
            {
                return Err(problem.into_error(store));
            }
        }
        Aside::of(store, &list)?.open()
    }

    /// Rewrites the text of a failed read, so that it names the original file.
    pub(crate) fn relocate(&self, error: &StoreError) -> StoreError {
        self.aside.relocate(error)
    }
}

impl View for ReadOnlyStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.levels.get(key)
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
        self.levels.scan(None, (from, to), reverse, tombstones_max, visit)
    }

    fn scan_lengths(
        &self,
        from: &[u8],
        to: &[u8],
        tombstones_max: usize,
        visit: &mut dyn FnMut(&[u8], usize) -> bool,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        self.levels.scan_lengths(None, (from, to), tombstones_max, visit)
    }
}

impl Store for ReadOnlyStore {
    type Snapshot = Self;

    fn write(&mut self, _: WriteBatch) -> Result<(), StoreError> {
        Err(StoreError::failure("it is opened read-only"))
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    fn approximate_bytes(&self, from: &[u8], to: &[u8]) -> Option<u64> {
        Some(self.levels.approximate_bytes(None, (from, to)))
    }

    fn damage(&self) -> Option<Damage> {
        Damage::new(self.levels.tables.findings.list(), self.levels.tables.holes.to_vec())
    }

    fn snapshot(&self) -> Self {
        self.clone()
    }
}
