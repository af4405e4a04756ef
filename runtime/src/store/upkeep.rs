//! The store thread's role in compaction. After writes, the thread requests a *survey*, which looks
//! for tables with much dead data. The thread also flushes the memtable early if the merge thread
//! requests it. Each step takes constant time. A store without writes sets no timer.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ring_core::format;
use ring_core::ids::GroupId;
use ring_core::shard::Worker;
use ring_core::shard::task::StoreDone;
use ring_core::store::{Store, StoreError, SyncNumber};

use super::compactor::{Full, Request};
use super::disk::DiskStore;
use super::flusher::Flusher;
use super::survey::Goal;
use super::tables::Recent;
use crate::state::Shared;
use crate::state::inbox::Item;
use crate::state::store_control::{Progress, StoreControl, StoreIntegrity};
use crate::sys::mailbox::Closed;

/// A store that the store thread can run.
pub(crate) trait Upkept: Store {
    /// The on-disk store, or `None` if the store needs no compaction.
    fn on_disk(&self) -> Option<&DiskStore>;
}

impl Upkept for DiskStore {
    fn on_disk(&self) -> Option<&DiskStore> {
        Some(self)
    }
}

/// The timer of a store's surveys.
pub(super) struct Upkeep {
    next: Option<Instant>,
    /// The keys and bytes written, and the memtables frozen, as of the last survey.
    seen: (u64, u64, SyncNumber),
    /// The keys deleted before the last compaction for lack of space, and the earliest time of the
    /// next one.
    compacted: Option<(u64, Instant)>,
    /// The newest format with which this process has tried to mark the data directory.
    marked: u8,
}

impl Upkeep {
    /// Schedules a first survey, which finds the dead data that earlier processes left.
    pub(super) fn new(now: Instant) -> Self {
        Self {
            next: Some(now + PERIOD),
            seen: (0, 0, SyncNumber(0)),
            compacted: None,
            marked: format::BASE,
        }
    }

    /// Returns the survey timer of the worker's store, or `None` for an in-memory store.
    pub(super) fn of(worker: &Worker<impl Upkept>) -> Option<Self> {
        let store = worker.store().on_disk()?;
        worker.states().iter().for_each(|state| learn_format(store, state.version));
        Some(Self::new(Instant::now()))
    }

    /// Called after each run of the worker, with its results.
    pub(super) fn after_run(
        &mut self,
        worker: &Worker<impl Upkept>,
        done: &mut Vec<StoreDone>,
        shared: &Shared,
    ) {
        let Some(store) = worker.store().on_disk() else { return };
        for done in &*done {
            if let StoreDone::Applied { news, .. } = done {
                learn_format(store, news.version);
                self.mark_directory(news.version, shared);
            } else if let StoreDone::Installed { state, .. } = done {
                learn_format(store, state.version);
                self.mark_directory(state.version, shared);
            } else if let StoreDone::Failed { .. } = done {
                return;
            }
        }
        let compact_wal = |bytes_min| {
            // The node may have stopped in the meantime.
            let _: Result<(), Closed> = shared.inbox.put(Item::CompactWal { bytes_min }, 0);
        };
        let stepped = self.step(store, Instant::now(), worker.has_garbage(), compact_wal);
        done.extend(stepped.err().map(|error| StoreDone::Failed { error }));
    }

    /// Marks the directory before core learns of the first entry of a format. A failure is no
    /// reason to halt: an earlier release would still stop at that entry, only less clearly.
    fn mark_directory(&mut self, format: u8, shared: &Shared) {
        if format <= self.marked {
            return;
        }
        self.marked = format;
        if let Some(disk) = &shared.disk
            && let Err(error) = crate::data_dir::mark_format(&disk.root, format)
        {
            tracing::warn!(%error, "cannot mark the directory's format: the next start tries again");
        }
    }

    /// The time at which [`Upkeep::step`] must run if nothing wakes the store thread earlier.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.next
    }

    /// Runs the work that is due. `has_garbage` means that the worker still has keys to delete.
    /// `compact_wal` asks core to compact the WAL if it exceeds the given size.
    pub(super) fn step(
        &mut self,
        store: &DiskStore,
        now: Instant,
        has_garbage: bool,
        compact_wal: impl Fn(u64),
    ) -> Result<(), StoreError> {
        let flusher = store.flusher();
        let (flush, check_wal, full, frozen) = flusher.state(|state| {
            let orders = &mut state.orders;
            (orders.flush, std::mem::take(&mut orders.check_wal), orders.full, state.frozen)
        });
        let is_full_due = full == Full::WantsFlush && !has_garbage;
        if flush.is_some() || is_full_due || check_wal {
            let has_room = store.flush_bytes() + FLUSH_MARGIN_BYTES <= flusher.tables.free_bytes();
            if check_wal && has_room {
                // Do not compact a WAL that is smaller than the store: a lagging member catches up
                // more cheaply from WAL entries than from a snapshot. Neither is compressed.
                let least = if store.deletes() { WAL_BYTES_MIN } else { LIVE_WAL_BYTES_MIN };
                compact_wal(flusher.tables.present().uncompressed_bytes().max(least));
            }
            if !has_room {
                store.cancel_early_flush();
                answer(flusher, None, is_full_due);
            } else if (flush.is_some() || is_full_due)
                && let Some(number) = store.flush_early()?
            {
                if is_full_due {
                    compact_wal(0);
                }
                answer(flusher, Some(number), is_full_due);
            }
        }
        self.survey_if_due(store, now, frozen);
        Ok(())
    }

    fn survey_if_due(&mut self, store: &DiskStore, now: Instant, frozen: SyncNumber) {
        let (keys, bytes) = store.written();
        let is_changed = (keys, bytes, frozen) != self.seen;
        let Some(next) = self.next else {
            self.next = is_changed.then(|| now + period(store));
            return;
        };
        if now < next {
            return;
        }
        let flusher = store.flusher();
        let period = period(store);
        let is_quiet = keys - self.seen.0 <= QUIET_KEYS && bytes - self.seen.1 <= QUIET_BYTES;
        let skipped = &flusher.levels().skipped;
        let streaks = is_quiet || skipped.load(Ordering::Relaxed) >= SKIPPED_MAX;
        if streaks {
            skipped.store(0, Ordering::Relaxed);
        }
        // If a memtable was frozen since the last survey, writes already cause flushes, so no early
        // flush is needed.
        let recent = if frozen == self.seen.2 { store.sorted() } else { Recent::new() };
        let goal = Goal { is_quiet: is_quiet || period < PERIOD, streaks };
        // A busy store may always have a flush pending. Each request would then replace the last
        // before its flush is done, and no survey would run.
        let after = if is_quiet { frozen } else { self.seen.2 };
        let request = Request { goal, recent, after };
        drop(flusher.order(|orders| orders.survey.replace(request)));
        let is_pending = self.compact_if_full(store, now) || is_changed;
        (self.next, self.seen) = (is_pending.then(|| now + period), (keys, bytes, frozen));
    }

    /// Starts a full compaction while writes are refused, because a survey leaves tables with
    /// little dead data alone. Repeats it after further deletions, with a pause that grows with the
    /// store. Returns whether a compaction is waiting for that pause to end.
    fn compact_if_full(&mut self, store: &DiskStore, now: Instant) -> bool {
        let (flusher, deleted) = (store.flusher(), store.deleted());
        let (free, reserve) = (flusher.tables.free_bytes(), flusher.tables.reserve_bytes());
        if free >= reserve + reserve / 16 || self.compacted.is_some_and(|last| last.0 == deleted) {
            return false;
        }
        if self.compacted.is_some_and(|(_, next)| now < next) {
            return true;
        }
        let bytes = flusher.tables.present().uncompressed_bytes();
        let pause = Duration::from_secs(bytes / COMPACTED_BYTES_PER_SECOND);
        self.compacted = Some((deleted, now + PERIOD + pause));
        flusher.order(|orders| orders.compact = true);
        false
    }
}

/// The time between two surveys. A disk that is short of space is surveyed more often, and with the
/// goal of a quiet store.
fn period(store: &DiskStore) -> Duration {
    if store.flusher().tables.is_short_of_space() { PERIOD / 8 } else { PERIOD }
}

/// Enables value tables and compression once a shard has applied a Raft entry in their format. Such
/// an entry proves that no member can return to a release without them.
pub(super) fn learn_format(store: &DiskStore, format: u8) {
    let tables = &store.flusher().tables;
    tables.note_format(format);
    if format >= format::VALUE_TABLES && !tables.separates() {
        tables.allow_separation();
    }
    if format >= format::COMPRESSED_TABLES && !tables.compresses() {
        tables.allow_compression();
    }
}

/// Reports to the merge thread which flush has started, or `None` if the disk has no room.
fn answer(flusher: &Flusher, number: Option<SyncNumber>, is_full_due: bool) {
    flusher.order(|orders| {
        if let (Some(goal), Some(after)) = (orders.flush.take(), number) {
            let goal = orders.survey.as_ref().map_or(goal, |newer| newer.goal);
            orders.survey = Some(Request { goal, recent: Recent::new(), after });
        }
        if is_full_due {
            orders.full = Full::Flushing(number);
        }
    });
}

impl DiskStore {
    /// Returns a handle for other threads that does not keep the store open.
    pub(crate) fn control(&self) -> Box<dyn StoreControl> {
        Box::new(Arc::downgrade(self.flusher()))
    }
}

impl StoreControl for std::sync::Weak<Flusher> {
    fn bytes(&self) -> u64 {
        self.upgrade().map_or(0, |flusher| flusher.tables.present_bytes())
    }

    fn keep_free(&self, owed_bytes: u64, reserve_bytes: u64) {
        if let Some(flusher) = self.upgrade() {
            flusher.tables.keep_free(owed_bytes, reserve_bytes);
        }
    }

    fn find_lost(&self) -> Option<PathBuf> {
        self.upgrade()?.tables.find_lost(CHECKED_TABLES).cloned()
    }

    fn compact(&self) {
        if let Some(flusher) = self.upgrade() {
            flusher.order(|orders| orders.compact = true);
        }
    }

    fn scrub(&self) {
        if let Some(flusher) = self.upgrade() {
            flusher.scrub.request();
        }
    }

    fn pause_scrub(&self, is_paused: bool) {
        if let Some(flusher) = self.upgrade() {
            flusher.scrub.pause(is_paused);
        }
    }

    fn note_refill(&self, group: GroupId) {
        if let Some(flusher) = self.upgrade() {
            flusher.scrub.note_refill(group);
        }
    }

    fn set_diverged(&self, groups: Vec<GroupId>) {
        if let Some(flusher) = self.upgrade() {
            flusher.scrub.set_diverged(groups);
        }
    }

    fn integrity(&self) -> StoreIntegrity {
        self.upgrade().map(|flusher| flusher.scrub.integrity()).unwrap_or_default()
    }

    fn progress(&self) -> Option<(bool, Progress)> {
        self.upgrade()?.state(|state| {
            let orders = &state.orders;
            if state.is_lost {
                // The member must still report its status.
                return Some((false, orders.progress));
            }
            let is_running = orders.compact || orders.full != Full::Idle;
            state.check_running().is_ok().then_some((is_running, orders.progress))
        })
    }
}

/// The time between two surveys of a store that gets writes.
pub(super) const PERIOD: Duration = Duration::from_secs(2);
/// The store counts as quiet if at most these numbers of keys and bytes are written in one
/// `PERIOD`.
const QUIET_KEYS: u64 = 256;
const QUIET_BYTES: u64 = 1 << 20;
/// The number of tombstones that scans may skip before tables are rewritten to remove them.
/// Skipping that many tombstones costs about as much as the rewrites.
pub(super) const SKIPPED_MAX: usize = 1 << 20;
/// Limits the average rate at which automatic full compactions read the store.
const COMPACTED_BYTES_PER_SECOND: u64 = 32 << 20;
/// The number of tables whose files are looked up in one check.
const CHECKED_TABLES: usize = 32;
/// An early flush leaves this much space free.
const FLUSH_MARGIN_BYTES: u64 = 256 << 10;
/// A WAL up to this size is never compacted early.
const WAL_BYTES_MIN: u64 = 8 << 20;
/// Replaces `WAL_BYTES_MIN` for a store with few deletions. Compacting the WAL flushes the
/// memtable, and reads from tables are slower than reads from memory.
const LIVE_WAL_BYTES_MIN: u64 = 64 << 20;
