//! The store and its snapshots.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ring_core::ids::len_u64;
use ring_core::store::{Damage, KeyRange, Store, StoreError, SyncNumber, View, WriteBatch};

use crate::error::open::OpenError;
use crate::logger::Logger;
use crate::sys::fd_limit::Shares;
use crate::sys::fd_retry::FdRetry;

use super::damaged::rebuild_tables;
use super::flusher::{Flusher, Wake};
use super::memtable::Memtable;
use super::page_cache::{evict_store, warn_of_bad_page};
use super::pinned::{DiskSnapshot, Ranged};
use super::scrub::ScrubbedWal;
use super::tables::{Recent, Tables};

/// An ordered store in a directory.
///
/// Invariants:
/// 1. A memtable is frozen only after a whole batch, and memtables are flushed in order, each
///    atomically. The tables therefore hold the state after some whole batch.
/// 2. An entry in a memtable hides the entries with the same key in older memtables and in the
///    tables.
pub(crate) struct DiskStore {
    /// The active memtable. A read may have to sort it first.
    recent: RefCell<Memtable>,
    /// The size in bytes at which the memtable is compacted in memory or frozen.
    room: usize,
    /// Whether the writes so far end at a batch boundary, where the memtable may be frozen.
    whole: bool,
    early: Cell<EarlyFlush>,
    /// When the last memtable was frozen.
    frozen_at: Cell<Instant>,
    /// The numbers of keys and bytes written since the store was opened.
    written: (u64, u64),
    /// How many of those keys were deleted.
    deleted: u64,
    /// Snapshots of key ranges that share the active memtable.
    ranged: RefCell<Ranged>,
    /// A copy of the holes in the manifest, which is read without a lock.
    holes: Vec<KeyRange>,
    flusher: Arc<Flusher>,
    threads: Vec<JoinHandle<()>>,
}

/// The state of a flush that is requested before the memtable is full.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EarlyFlush {
    None,
    AwaitsWhole,
    Begun(SyncNumber),
}

impl DiskStore {
    /// Durably creates an empty store.
    pub(crate) fn make(path: &Path) -> Result<(), OpenError> {
        Tables::make(path)
    }

    /// Opens a member's store. `wake` is called on any thread when [`Store::synced`] or
    /// [`Store::damage`] should be polled.
    pub(crate) fn open_member(
        path: &Path,
        wal: ScrubbedWal,
        wake: Wake,
        fd_retry: FdRetry,
        logger: &Logger,
    ) -> Result<Self, OpenError> {
        let fd_retry = Arc::new(fd_retry);
        let open = || open_tables(path, &fd_retry);
        let tables =
            open().or_else(|error| if rebuild_tables(path) { open() } else { Err(error) })?;
        tables.open_health();
        let mut store = Self::of(tables, wake, logger)?;
        store.flusher.scrub.wal.get_or_init(|| wal);
        store.begin("ring-scrub", logger, Flusher::scrub_all).map_err(OpenError::System)?;
        Ok(store)
    }

    /// Opens a store without a scrub or the file `HEALTH`.
    #[cfg(any(test, feature = "__bench"))]
    pub(crate) fn open(
        path: &Path,
        wake: Wake,
        fd_retry: FdRetry,
        logger: &Logger,
    ) -> Result<Self, OpenError> {
        Self::of(Tables::open(path, Arc::new(fd_retry))?, wake, logger)
    }

    pub(super) fn of(tables: Tables, wake: Wake, logger: &Logger) -> Result<Self, OpenError> {
        let flusher = Arc::new(Flusher::new(tables, wake));
        let weak = Arc::downgrade(&flusher);
        let note_damage = move || weak.upgrade().iter().for_each(|it| it.note_damage());
        flusher.tables.findings.wake.get_or_init(|| Box::new(note_damage));
        let mut store = Self {
            recent: RefCell::default(),
            room: MEMTABLE_BYTES,
            whole: true,
            early: Cell::new(EarlyFlush::None),
            frozen_at: Cell::new(Instant::now()),
            written: (0, 0),
            deleted: 0,
            ranged: RefCell::default(),
            holes: flusher.tables.present().holes.to_vec(),
            flusher,
            threads: Vec::new(),
        };
        let began = store.begin("ring-flush", logger, Flusher::flush_all);
        let began = began.and_then(|()| store.begin("ring-merge", logger, Flusher::merge_all));
        began.map_err(OpenError::System)?;
        Ok(store)
    }

    /// Sets the size at which the memtable is frozen.
    #[cfg(test)]
    pub(super) fn set_room(&mut self, bytes: usize) {
        self.room = bytes;
    }

    /// The state that the store's threads share.
    pub(super) fn flusher(&self) -> &Arc<Flusher> {
        &self.flusher
    }

    /// The numbers of keys and bytes written since the store was opened.
    pub(super) fn written(&self) -> (u64, u64) {
        self.written
    }

    /// The number of keys deleted since the store was opened.
    pub(super) fn deleted(&self) -> u64 {
        self.deleted
    }

    /// Whether more than 1 % of the writes since the store was opened were deletions.
    pub(super) fn deletes(&self) -> bool {
        self.deleted > self.written.0 / 100
    }

    /// The approximate number of bytes that a flush would write now, if nothing compresses.
    pub(super) fn flush_bytes(&self) -> u64 {
        len_u64(self.recent.borrow_mut().flush_bytes())
    }

    /// Freezes the memtable if that is possible without waiting, and returns the sequence number of
    /// its flush. If the result is `None`, call this again at the next `Wake` callback.
    pub(super) fn flush_early(&self) -> Result<Option<SyncNumber>, StoreError> {
        if let EarlyFlush::Begun(number) = self.early.replace(EarlyFlush::None) {
            return Ok(Some(number));
        } else if !self.whole {
            self.early.set(EarlyFlush::AwaitsWhole);
            self.flusher.order(|_| ());
        }
        let is_ready = self.whole && self.flusher.levels().frozen.len() < FROZEN_MAX;
        is_ready.then(|| self.freeze(FROZEN_MAX)).transpose()
    }

    pub(super) fn cancel_early_flush(&self) {
        self.early.set(EarlyFlush::None);
    }

    fn is_full(&self) -> bool {
        self.recent.borrow().held() >= self.room
    }

    fn begin(&mut self, name: &str, logger: &Logger, work: fn(&Flusher)) -> io::Result<()> {
        let (flusher, logger) = (Arc::clone(&self.flusher), logger.clone());
        let thread = std::thread::Builder::new().name(name.into());
        self.threads.push(thread.spawn(move || logger.run(|| work(&flusher)))?);
        Ok(())
    }

    /// A sorted copy of the active memtable.
    pub(super) fn sorted(&self) -> Recent {
        self.recent.borrow_mut().sorted().clone()
    }

    /// Freezes the active memtable unless it is empty. Returns the sequence number of the last
    /// frozen memtable.
    fn freeze(&self, most: usize) -> Result<SyncNumber, StoreError> {
        assert!(self.whole, "recent writes are frozen after a whole batch");
        let bytes = self.recent.borrow().held();
        let recent = self.recent.borrow_mut().take();
        self.flusher.narrow(&mut self.ranged.borrow_mut());
        if recent.is_empty() {
            return Ok(self.flusher.frozen());
        }
        self.flusher.note_load(bytes, self.frozen_at.replace(Instant::now()).elapsed());
        self.flusher.freeze(recent, most)
    }
}

impl View for DiskStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match self.recent.borrow_mut().get(key) {
            Some(value) if !self.holes.iter().any(|hole| hole.contains(key)) => Ok(value),
            Some(_) | None => self.flusher.levels().get(key),
        }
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
        self.flusher.levels().scan(Some(&self.sorted()), (from, to), reverse, tombstones_max, visit)
    }

    fn scan_lengths(
        &self,
        from: &[u8],
        to: &[u8],
        tombstones_max: usize,
        visit: &mut dyn FnMut(&[u8], usize) -> bool,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        self.flusher.levels().scan_lengths(Some(&self.sorted()), (from, to), tombstones_max, visit)
    }
}

impl Store for DiskStore {
    type Snapshot = DiskSnapshot;

    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError> {
        let len = |(key, value): &(Bytes, Option<Bytes>)| {
            len_u64(key.len() + value.as_ref().map_or(0, Bytes::len))
        };
        self.written.0 += len_u64(batch.writes.len());
        self.deleted += len_u64(batch.writes.iter().filter(|(_, value)| value.is_none()).count());
        self.written.1 += batch.writes.iter().map(len).sum::<u64>();
        self.recent.get_mut().write(batch.writes);
        self.whole = batch.whole;
        if self.is_full() {
            self.recent.get_mut().thin(self.room / 2);
            self.flusher.narrow(self.ranged.get_mut());
        }
        if self.whole && self.wants_whole() {
            let number = self.freeze(FROZEN_MAX)?;
            if self.early.get() == EarlyFlush::AwaitsWhole {
                self.early.set(EarlyFlush::Begun(number));
            }
        }
        Ok(())
    }

    fn wants_whole(&self) -> bool {
        self.early.get() == EarlyFlush::AwaitsWhole || self.is_full()
    }

    fn expect_bulk(&mut self) {
        self.flusher.postpone_merges(Instant::now() + BULK_PAUSE, Shares::now().postponed_runs());
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        let number = self.start_sync()?;
        self.flusher.wait(number)
    }

    fn start_sync(&mut self) -> Result<SyncNumber, StoreError> {
        // A sync may freeze one more memtable than writers may, so that it starts without waiting.
        self.freeze(FROZEN_MAX + 1)
    }

    fn synced(&mut self) -> Result<SyncNumber, StoreError> {
        self.flusher.flushed()
    }

    fn approximate_bytes(&self, from: &[u8], to: &[u8]) -> Option<u64> {
        Some(self.flusher.levels().approximate_bytes(Some(&self.sorted()), (from, to)))
    }

    /// Holes and compression come with the same format.
    fn allows_holes(&self) -> bool {
        self.flusher.tables.compresses()
    }

    fn damage(&self) -> Option<Damage> {
        let findings = &self.flusher.tables.findings;
        if findings.is_empty() && self.holes.is_empty() {
            return None;
        }
        Damage::new(findings.list(), self.holes.clone())
    }

    fn set_holes(&mut self, holes: Vec<KeyRange>) -> Result<(), StoreError> {
        self.flusher.tables.set_holes(&holes)?;
        self.holes = holes;
        self.flusher.publish();
        self.flusher.note_damage();
        Ok(())
    }

    /// By invariant 1, all else is the state after a whole batch.
    fn roll_back_range(&mut self, from: &[u8], to: &[u8]) -> bool {
        self.recent.get_mut().remove_range(from, to);
        self.whole = false;
        true
    }

    fn snapshot(&self) -> DiskSnapshot {
        DiskSnapshot::new(self.flusher.levels().with_map(self.sorted()))
    }

    fn snapshot_range(&self, from: &[u8], to: &[u8]) -> DiskSnapshot {
        let levels = self.flusher.levels();
        let tables = Arc::new(levels.tables.within(from, to.max(from)));
        let snapshot =
            DiskSnapshot::new(levels.with(levels.frozen.clone(), tables).with_map(self.sorted()));
        self.ranged.borrow_mut().push(&snapshot, from, to);
        snapshot
    }
}

/// Unflushed writes are discarded; the WAL still has them.
impl Drop for DiskStore {
    fn drop(&mut self) {
        self.flusher.stop();
        for thread in self.threads.drain(..) {
            // The thread catches its own panics.
            let _: std::thread::Result<()> = thread.join();
        }
    }
}

/// Opens the tables. If they seem damaged, tries again without the cached pages.
pub(super) fn open_tables(path: &Path, fd_retry: &Arc<FdRetry>) -> Result<Tables, OpenError> {
    let open = || Tables::open(path, Arc::clone(fd_retry));
    match open() {
        Err(OpenError::Store { .. }) => {
            evict_store(path);
            open().inspect(|_| warn_of_bad_page(path))
        }
        opened => opened,
    }
}

/// The size at which the memtable is compacted in memory or frozen.
const MEMTABLE_BYTES: usize = 16 << 20;
/// Bulk writes count as finished after a pause of this length. The pauses between consecutive
/// replica transfers are shorter than this.
const BULK_PAUSE: Duration = Duration::from_secs(3);
/// Writers block once this number of frozen memtables are waiting to be flushed.
const FROZEN_MAX: usize = 2;
