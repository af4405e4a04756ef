//! A store's two background threads: one flushes frozen memtables, and one merges tables. They are
//! separate so that a large merge does not delay a flush and thereby block writers.
//!
//! Each merge rewrites the output of the previous merge. Merges are therefore postponed while Raft
//! snapshots are arriving, and afterwards one merge combines many sorted runs. Until then, each
//! read has more runs to search.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ring_core::ids::len_u64;
use ring_core::store::{StoreError, SyncNumber};

use super::compactor::{self, Orders};
use super::levels::Levels;
use super::merge::L0_RUNS;
use super::pinned::Ranged;
use super::scrub::Scrub;
use super::tables::{Recent, Tables};
use crate::sys::fd_limit::POSTPONED_MAX;
use crate::sys::locks::{Condvar, Mutex};
use crate::sys::panics::panic_text;

/// The state shared by a store and its threads.
pub(super) struct Flusher {
    pub(super) tables: Tables,
    pub(super) scrub: Scrub,
    state: Mutex<State>,
    /// Notified when `state` changes.
    changed: Condvar,
    /// Called when a flush completes, the findings change, or a thread fails.
    wake: Wake,
}

/// A callback that signals that the store's sync progress should be polled.
pub(crate) type Wake = Box<dyn Fn() + Send + Sync>;

pub(super) struct State {
    levels: Arc<Levels>,
    /// The numbers of memtables frozen and flushed so far.
    pub(super) frozen: SyncNumber,
    pub(super) flushed: SyncNumber,
    pub(super) orders: Orders,
    /// Snapshots of key ranges. The flush thread must *narrow* each one, so that it holds only the
    /// data in its own range (see `pinned`).
    ranged: Ranged,
    /// The tables have changed since the last merge.
    unmerged: bool,
    /// Once idle, the merge thread pauses until this time, or until the number of unmerged runs
    /// reaches this count.
    pause: Option<(Instant, usize)>,
    /// The number of runs that accumulated during a pause. They do not block writers.
    postponed: usize,
    /// When the merge thread next looks for tables to repair, even during a pause.
    repair_at: Option<Instant>,
    failed: Option<StoreError>,
    /// Whether a lost file caused that failure. Writes then collect in memory for as long as
    /// possible, because a halt could destroy the last copy of the data.
    pub(super) is_lost: bool,
    stopping: bool,
}

impl Flusher {
    pub(super) fn new(tables: Tables, wake: Wake) -> Self {
        let levels = Arc::new(Levels::of(tables.present()));
        // The previous process may have postponed the merge of these runs.
        let postponed = levels.tables.unmerged().min(POSTPONED_MAX);
        let state = State {
            levels,
            frozen: SyncNumber(0),
            flushed: SyncNumber(0),
            orders: Orders::default(),
            ranged: Ranged::default(),
            unmerged: true,
            pause: None,
            postponed,
            repair_at: Some(Instant::now()),
            failed: None,
            is_lost: false,
            stopping: false,
        };
        let scrub = Scrub::new(Arc::clone(&tables.findings));
        Self { tables, scrub, state: Mutex::new(state), changed: Condvar::new(), wake }
    }

    /// See [`Tables::hold_list`].
    #[cfg(test)]
    pub(super) fn hold_list(&self) -> impl Sized {
        self.tables.hold_list()
    }

    /// The frozen memtables and the tables: all data except the active memtable.
    pub(super) fn levels(&self) -> Arc<Levels> {
        Arc::clone(&self.state.lock().levels)
    }

    /// Notes that the next memtable received `bytes` in `time`. Tables are synced in steps only
    /// while the load is moderate and both threads keep up, so that the steps cost no throughput.
    pub(super) fn note_load(&self, bytes: usize, time: Duration) {
        let levels = self.levels();
        let keeps_up = levels.frozen.is_empty() && levels.tables.unmerged() < 2 * L0_RUNS;
        let is_moderate = time >= Duration::from_millis(len_u64(bytes) / MODERATE_BYTES_PER_MS);
        self.tables.files.syncs_in_steps.store(keeps_up && is_moderate, Ordering::Relaxed);
    }

    /// Queues a memtable for flushing. Blocks while `most` or more memtables are already queued.
    pub(super) fn freeze(&self, map: Recent, most: usize) -> Result<SyncNumber, StoreError> {
        let mut state = self.state.lock();
        while state.levels.frozen.len() >= most && state.failed.is_none() {
            state = self.changed.wait(state, None);
        }
        if !state.is_lost || state.levels.frozen.len() >= LOST_FROZEN_MAX {
            state.check()?;
        }
        state.levels = Arc::new(state.levels.with_map(map));
        state.frozen.0 += 1;
        self.changed.notify_all();
        Ok(state.frozen)
    }

    /// Queues snapshots to be narrowed to their ranges.
    pub(super) fn narrow(&self, ranged: &mut Ranged) {
        if !ranged.is_empty() {
            self.state.lock().ranged.append(ranged);
            self.changed.notify_all();
        }
    }

    /// Reads or changes the state. Wakes no thread.
    pub(super) fn state<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        act(&mut self.state.lock())
    }

    /// Reads or changes the pending requests ([`Orders`]). Wakes no thread.
    pub(super) fn orders<T>(&self, act: impl FnOnce(&mut Orders) -> T) -> T {
        self.state(|state| act(&mut state.orders))
    }

    /// Changes the pending requests, and wakes the threads that carry them out.
    pub(super) fn order<T>(&self, change: impl FnOnce(&mut Orders) -> T) -> T {
        let changed = self.orders(change);
        self.changed.notify_all();
        (self.wake)();
        changed
    }

    /// The number of memtables frozen so far.
    pub(super) fn frozen(&self) -> SyncNumber {
        self.state.lock().frozen
    }

    /// The number of memtables that are durable.
    pub(super) fn flushed(&self) -> Result<SyncNumber, StoreError> {
        let state = self.state.lock();
        if !state.is_lost {
            state.check()?;
        }
        Ok(state.flushed)
    }

    /// Waits until `number` memtables are durable.
    pub(super) fn wait(&self, number: SyncNumber) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        while state.flushed < number && state.failed.is_none() {
            state = self.changed.wait(state, None);
        }
        state.check()
    }

    /// Pauses the merge thread, once it is idle, until the time `until` or until the number of
    /// unmerged runs reaches `runs`.
    pub(super) fn postpone_merges(&self, until: Instant, runs: usize) {
        self.state.lock().pause = Some((until, runs));
    }

    /// Wakes the store and merge threads after a change of the findings or the holes.
    pub(super) fn note_damage(&self) {
        self.state.lock().repair_at = Some(Instant::now());
        self.changed.notify_all();
        (self.wake)();
    }

    /// Stops the threads. A flush in progress completes, but no new flush starts.
    pub(super) fn stop(&self) {
        self.state.lock().stopping = true;
        self.tables.stop_merging();
        self.scrub.stop();
        self.changed.notify_all();
    }

    /// Flushes frozen memtables until the store is stopped.
    pub(super) fn flush_all(&self) {
        self.guard(|| {
            while let Some(map) = self.next_frozen() {
                self.tables.add(&map)?;
                let before = {
                    let mut state = self.state.lock();
                    let frozen = state.levels.frozen[1..].to_vec();
                    let levels = Arc::new(state.levels.with(frozen, self.tables.present()));
                    state.flushed.0 += 1;
                    if !self.tables.findings.is_empty() {
                        // The new run may replace a damaged value.
                        state.repair_at.get_or_insert_with(Instant::now);
                    }
                    state.unmerged = true;
                    std::mem::replace(&mut state.levels, levels)
                };
                self.changed.notify_all();
                (self.wake)();
                drop((before, map)); // Free the many keys here, not on the store thread.
            }
            Ok(())
        });
    }

    /// Merges tables and sweeps them until the store is stopped.
    pub(super) fn merge_all(&self) {
        self.guard(|| compactor::run(self));
    }

    /// Scrubs the files until the store is stopped.
    pub(super) fn scrub_all(&self) {
        self.guard(|| {
            self.scrub.run(&self.tables);
            Ok(())
        });
    }

    /// Publishes the result of a merge or sweep to readers, so that the replaced tables are
    /// removed.
    pub(super) fn publish(&self) {
        let mut state = self.state.lock();
        let levels = state.levels.with(state.levels.frozen.clone(), self.tables.present());
        let before = std::mem::replace(&mut state.levels, Arc::new(levels));
        state.postponed = state.postponed.min(state.levels.tables.unmerged());
        state.unmerged = true;
        drop(state);
        self.changed.notify_all();
        drop(before); // This may remove files, so the lock is released first.
    }

    /// Waits for the oldest frozen memtable and for room in level 0. Returns `None` once the store
    /// is stopped.
    fn next_frozen(&self) -> Option<Arc<Recent>> {
        let mut state = self.state.lock();
        loop {
            if state.stopping || state.failed.is_some() {
                return None;
            }
            if !state.ranged.is_empty() {
                let ranged = std::mem::take(&mut state.ranged);
                drop(state);
                ranged.narrow();
                state = self.state.lock();
                continue;
            }
            if let Some(first) = state.levels.frozen.first()
                && state.levels.tables.unmerged() < UNMERGED_MAX + state.postponed
            {
                return Some(Arc::clone(first));
            }
            state = self.changed.wait(state, None);
        }
    }

    /// Runs due repairs and merges until `ready` returns a value. `ready` is called after each
    /// merge, after each change of the state, and at `ask_at`. Fails if the store is stopped.
    pub(super) fn merge_until<T>(
        &self,
        ask_at: Option<Instant>,
        mut ready: impl FnMut(&mut State) -> Option<T>,
    ) -> Result<T, StoreError> {
        let mut state = self.state.lock();
        loop {
            state.check_running()?;
            if state.repair_at.take_if(|at| *at <= Instant::now()).is_some() {
                drop(state);
                let has_room = self.tables.repair()?;
                self.publish();
                state = self.state.lock();
                if !has_room {
                    state.repair_at.get_or_insert(Instant::now() + REPAIR_RETRY);
                }
                continue;
            }
            let (now, runs) = (Instant::now(), state.levels.tables.unmerged());
            let pause = state.pause.filter(|&(until, most)| now < until && runs < most);
            let merges = pause.is_none() && std::mem::take(&mut state.unmerged);
            if merges {
                drop(state);
                let has_merged = self.tables.merge()?;
                if has_merged || self.tables.verify_some()? {
                    self.publish();
                }
                state = self.state.lock();
                if !has_merged && runs >= L0_RUNS {
                    // The merge lacks room or waits for a repair, so flushes must not wait for it.
                    state.postponed = runs.min(POSTPONED_MAX);
                    self.changed.notify_all();
                }
            } else if pause.is_some() {
                state.postponed = runs;
                self.changed.notify_all();
            }
            if let Some(found) = ready(&mut state) {
                return Ok(found);
            } else if !merges {
                let ends =
                    [pause.map(|(until, _)| until), ask_at.filter(|&at| now < at), state.repair_at];
                state = self.changed.wait(state, ends.into_iter().flatten().min());
            }
        }
    }

    /// Runs a thread's work and records its failure or panic.
    fn guard(&self, work: impl FnOnce() -> Result<(), StoreError>) {
        let problem = match catch_unwind(AssertUnwindSafe(work)) {
            Ok(Ok(())) => return,
            Ok(Err(problem)) => problem,
            Err(panic) => StoreError::failure(format!("a defect: {}", panic_text(&*panic))),
        };
        let is_lost = self.tables.find_lost(usize::MAX).is_some();
        let mut state = self.state.lock();
        if !state.stopping && state.failed.is_none() {
            state.failed = Some(problem);
            state.is_lost = is_lost;
        }
        drop(state);
        self.changed.notify_all();
        (self.wake)();
    }
}

impl State {
    /// Fails when the store has failed or is stopped.
    pub(super) fn check_running(&self) -> Result<(), StoreError> {
        if self.stopping { Err(StoreError::failure("it is closed")) } else { self.check() }
    }

    /// Returns the recorded failure, which is permanent.
    fn check(&self) -> Result<(), StoreError> {
        match &self.failed {
            Some(problem) => Err(problem.clone()),
            None => Ok(()),
        }
    }
}

/// The interval at which a repair checks for room on a full disk.
const REPAIR_RETRY: Duration = Duration::from_secs(1);
const MODERATE_BYTES_PER_MS: u64 = 16 << 10;
/// A store that has lost a file fails at this number of frozen memtables.
const LOST_FROZEN_MAX: usize = 16;
/// Flushes stop at this number of unmerged runs, because a read must visit every run.
const UNMERGED_MAX: usize = 24;
/// At this number of runs no flush is possible, so a merge is tried regardless of free space.
pub(super) const RUNS_MAX: usize = UNMERGED_MAX + POSTPONED_MAX;

#[cfg(test)]
mod tests {
    use std::path::Path;

    use bytes::Bytes;

    use super::*;
    use crate::sys::fd_retry::FdRetry;

    const RUNS: usize = UNMERGED_MAX + 4;

    /// Postpones merges, then writes more than `UNMERGED_MAX` runs, but one run too few to end the
    /// pause. Finally checks that the runs are merged after `release`.
    fn postpone_and(release: impl FnOnce(&Flusher)) {
        let dir = tempfile::tempdir().unwrap();
        let flusher = Arc::new(Flusher::new(tables(dir.path()), Box::new(|| ())));
        flusher.postpone_merges(Instant::now() + Duration::from_secs(3600), RUNS + 1);
        let threads = [Flusher::flush_all, Flusher::merge_all].map(|work| {
            let flusher = Arc::clone(&flusher);
            std::thread::spawn(move || work(&flusher))
        });
        for run in 1..=RUNS {
            add_run(&flusher, run);
            wait_for(&flusher, |runs| runs == run);
        }
        release(&flusher);
        wait_for(&flusher, |runs| runs == 0);
        assert_eq!(flusher.state.lock().postponed, 0);
        assert_eq!(flusher.levels().get(b"key"), Ok(Some(RUNS.to_string().into())));
        flusher.stop();
        threads.into_iter().for_each(|thread| thread.join().unwrap());
    }

    fn tables(dir: &Path) -> Tables {
        Tables::make(dir).unwrap();
        Tables::open(dir, Arc::new(FdRetry::until(|| true))).unwrap()
    }

    fn run_of(value: usize) -> Recent {
        let mut map = Recent::new();
        map.insert(Bytes::from("key"), Some(value.to_string().into()));
        map
    }

    fn add_run(flusher: &Flusher, value: usize) {
        flusher.freeze(run_of(value), usize::MAX).unwrap();
    }

    fn wait_for(flusher: &Flusher, runs: impl Fn(usize) -> bool) {
        let deadline = std::time::Instant::now() + Duration::from_secs(60);
        let mut state = flusher.state.lock();
        while !runs(state.levels.tables.unmerged()) {
            assert!(std::time::Instant::now() < deadline, "the runs are not merged");
            state = flusher.changed.wait(state, Some(deadline));
        }
    }

    #[test]
    fn tables_are_synced_in_steps_only_under_a_moderate_load_without_a_backlog() {
        let dir = tempfile::tempdir().unwrap();
        let flusher = Flusher::new(tables(dir.path()), Box::new(|| ()));
        let syncs_in_steps = |millis| {
            flusher.note_load(16 << 20, Duration::from_millis(millis));
            flusher.tables.files.syncs_in_steps.load(Ordering::Relaxed)
        };
        assert!(syncs_in_steps(2000));
        assert!(!syncs_in_steps(500));

        add_run(&flusher, 0);
        assert!(!syncs_in_steps(2000));
    }

    #[test]
    fn runs_found_at_startup_block_no_writer() {
        let dir = tempfile::tempdir().unwrap();
        let tables = tables(dir.path());
        for run in 0..RUNS {
            tables.add(&run_of(run)).unwrap();
        }
        let flusher = Arc::new(Flusher::new(tables, Box::new(|| ())));
        let flushing = Arc::clone(&flusher);
        let thread = std::thread::spawn(move || flushing.flush_all());
        add_run(&flusher, RUNS);
        wait_for(&flusher, |runs| runs == RUNS + 1);
        flusher.stop();
        thread.join().unwrap();
    }

    #[test]
    fn postponed_runs_are_merged_when_they_are_many() {
        postpone_and(|flusher| add_run(flusher, RUNS));
    }

    #[test]
    fn postponed_runs_are_merged_when_the_pause_is_over() {
        postpone_and(|flusher| {
            flusher.postpone_merges(Instant::now() + Duration::from_millis(100), RUNS + 1);
            flusher.changed.notify_all();
        });
    }
}
