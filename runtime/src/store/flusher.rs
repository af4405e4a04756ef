//! Two threads a store: one writes frozen maps out, one merges tables. They are two so that a merge of many tables
//! does not hold up a map, and writers behind it.
//!
//! Each merge also rewrites what the one before it wrote. So while snapshots arrive, merges are
//! postponed and then take many runs at once. Reads go through more runs meanwhile.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Instant;

use ring_core::store::{StoreError, SyncNumber};

use super::compactor::{self, Orders};
use super::levels::Levels;
use super::merge::L0_RUNS;
use super::pinned::Ranged;
use super::tables::{Recent, Tables};
use crate::sys::fd_limit::POSTPONED_MAX;
use crate::sys::locks::{Condvar, Mutex};
use crate::sys::panics::panic_text;

/// What a store and its threads share.
pub(super) struct Flusher {
    pub(super) tables: Tables,
    state: Mutex<State>,
    /// Something of the state has changed.
    changed: Condvar,
    /// Told when a sync is done or something failed.
    wake: Wake,
}

/// Whom a store tells that it should be asked what is synced.
pub(crate) type Wake = Box<dyn Fn() + Send + Sync>;

pub(super) struct State {
    levels: Arc<Levels>,
    /// Maps that were frozen so far, and those of them that are in tables.
    pub(super) frozen: SyncNumber,
    pub(super) flushed: SyncNumber,
    pub(super) orders: Orders,
    /// Snapshots that the flush thread is to narrow.
    ranged: Ranged,
    /// The tables have changed since the last merge.
    unmerged: bool,
    /// An idle merging thread rests until this time, unless so many runs wait.
    pause: Option<(Instant, usize)>,
    /// Runs that have waited for that. They do not hold up writers.
    postponed: usize,
    failed: Option<StoreError>,
    stopping: bool,
}

impl Flusher {
    pub(super) fn new(tables: Tables, wake: Wake) -> Self {
        let levels = Arc::new(Levels::of(tables.present()));
        // They may have been postponed before this start.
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
            failed: None,
            stopping: false,
        };
        Self { tables, state: Mutex::new(state), changed: Condvar::new(), wake }
    }

    /// See [`Tables::hold_list`].
    #[cfg(test)]
    pub(super) fn hold_list(&self) -> impl Sized {
        self.tables.hold_list()
    }

    /// Everything below the recent writes.
    pub(super) fn levels(&self) -> Arc<Levels> {
        Arc::clone(&self.state.lock().levels)
    }

    /// Takes a map over, to write it out. Waits while `most` or more wait for that.
    pub(super) fn freeze(&self, map: Recent, most: usize) -> Result<SyncNumber, StoreError> {
        let mut state = self.state.lock();
        while state.levels.frozen.len() >= most && state.failed.is_none() {
            state = self.changed.wait(state, None);
        }
        state.check()?;
        state.levels = Arc::new(state.levels.with_map(map));
        state.frozen.0 += 1;
        self.changed.notify_all();
        Ok(state.frozen)
    }

    /// Takes snapshots over, to narrow them to their ranges.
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

    /// Reads or changes the orders. Wakes no thread.
    pub(super) fn orders<T>(&self, act: impl FnOnce(&mut Orders) -> T) -> T {
        self.state(|state| act(&mut state.orders))
    }

    /// Changes the orders, and wakes the threads that carry them out.
    pub(super) fn order<T>(&self, change: impl FnOnce(&mut Orders) -> T) -> T {
        let changed = self.orders(change);
        self.changed.notify_all();
        (self.wake)();
        changed
    }

    /// How many maps were frozen so far.
    pub(super) fn frozen(&self) -> SyncNumber {
        self.state.lock().frozen
    }

    /// How many of them are durable.
    pub(super) fn flushed(&self) -> Result<SyncNumber, StoreError> {
        let state = self.state.lock();
        state.check()?;
        Ok(state.flushed)
    }

    /// Waits until so many are durable.
    pub(super) fn wait(&self, number: SyncNumber) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        while state.flushed < number && state.failed.is_none() {
            state = self.changed.wait(state, None);
        }
        state.check()
    }

    /// Lets the merging thread rest `until` then, once it is idle, unless so many `runs` wait.
    pub(super) fn postpone_merges(&self, until: Instant, runs: usize) {
        self.state.lock().pause = Some((until, runs));
    }

    /// Ends the threads. A map that is being written out is finished; others are not begun.
    pub(super) fn stop(&self) {
        self.state.lock().stopping = true;
        self.tables.stop_merging();
        self.changed.notify_all();
    }

    /// Writes frozen maps out, until it is stopped.
    pub(super) fn flush_all(&self) {
        self.guard(|| {
            while let Some(map) = self.next_frozen() {
                self.tables.add(&map)?;
                let before = {
                    let mut state = self.state.lock();
                    let frozen = state.levels.frozen[1..].to_vec();
                    let levels = Arc::new(state.levels.with(frozen, self.tables.present()));
                    state.flushed.0 += 1;
                    state.unmerged = true;
                    std::mem::replace(&mut state.levels, levels)
                };
                self.changed.notify_all();
                (self.wake)();
                drop((before, map)); // many keys, here and not on a thread that works
            }
            Ok(())
        });
    }

    /// Merges and sweeps tables, until it is stopped.
    pub(super) fn merge_all(&self) {
        self.guard(|| compactor::run(self));
    }

    /// Shows readers the result of a merge or a sweep, so that the replaced tables are removed.
    pub(super) fn publish(&self) {
        let mut state = self.state.lock();
        let levels = state.levels.with(state.levels.frozen.clone(), self.tables.present());
        let before = std::mem::replace(&mut state.levels, Arc::new(levels));
        state.postponed = state.postponed.min(state.levels.tables.unmerged());
        state.unmerged = true;
        drop(state);
        self.changed.notify_all();
        drop(before); // files may go with it, while nobody waits for the lock
    }

    /// The oldest frozen map, when the tables have room for it; none: it was stopped.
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

    /// Carries out the merges that are due until `ready` returns something. It is asked after each
    /// merge, after each change of the state, and at `ask_at`. Fails when the store is stopped.
    pub(super) fn merge_until<T>(
        &self,
        ask_at: Option<Instant>,
        mut ready: impl FnMut(&mut State) -> Option<T>,
    ) -> Result<T, StoreError> {
        let mut state = self.state.lock();
        loop {
            state.check_running()?;
            let (now, runs) = (Instant::now(), state.levels.tables.unmerged());
            let pause = state.pause.filter(|&(until, most)| now < until && runs < most);
            let merges = pause.is_none() && std::mem::take(&mut state.unmerged);
            if merges {
                drop(state);
                let has_merged = self.tables.merge()?;
                if has_merged {
                    self.publish();
                }
                state = self.state.lock();
                if !has_merged && runs >= L0_RUNS {
                    // The disk has no room for the merge, so flushes must not wait for it.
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
                let ends = [pause.map(|(until, _)| until), ask_at.filter(|&at| now < at)];
                state = self.changed.wait(state, ends.into_iter().flatten().min());
            }
        }
    }

    /// Does a thread's work, and notes when it fails.
    fn guard(&self, work: impl FnOnce() -> Result<(), StoreError>) {
        let problem = match catch_unwind(AssertUnwindSafe(work)) {
            Ok(Ok(())) => return,
            Ok(Err(problem)) => problem,
            Err(panic) => StoreError(format!("a defect: {}", panic_text(&*panic))),
        };
        let mut state = self.state.lock();
        if !state.stopping {
            state.failed.get_or_insert(problem);
        }
        drop(state);
        self.changed.notify_all();
        (self.wake)();
    }
}

impl State {
    /// Fails when the store has failed or is stopped.
    pub(super) fn check_running(&self) -> Result<(), StoreError> {
        if self.stopping { Err(StoreError(String::from("it is closed"))) } else { self.check() }
    }

    /// What failed once has failed for good.
    fn check(&self) -> Result<(), StoreError> {
        match &self.failed {
            Some(problem) => Err(problem.clone()),
            None => Ok(()),
        }
    }
}

/// With so many sorted runs unmerged no further one is written: reads go through all of them.
const UNMERGED_MAX: usize = 24;
/// With this many runs no flush is possible, so a merge is tried whatever the free space.
pub(super) const RUNS_MAX: usize = UNMERGED_MAX + POSTPONED_MAX;

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use bytes::Bytes;

    use super::*;
    use crate::sys::fd_retry::FdRetry;

    const RUNS: usize = UNMERGED_MAX + 4;

    /// Writes more runs than writers else may, while merges are postponed until there is one more.
    /// After `release` they must be merged.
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
    fn runs_that_a_start_finds_hold_up_no_writer() {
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
