//! The merge thread, which runs merges, surveys and sweeps. A *survey* finds tables with many dead
//! entries, and a *sweep* rewrites one table without them. Before each sweep, the thread runs any
//! merges that are due.

use std::path::PathBuf;
use std::time::Instant;

use lsm_tree::TableId;
use ring_core::store::{StoreError, SyncNumber};

use super::flusher::{Flusher, State};
use super::survey::{Findings, Goal, Survey};
use super::sweep::Placed;
use super::table::Table;
use super::tables::{Recent, Swept};
use crate::state::store_control::Progress;

/// The pending requests that the store thread, the merge thread and the application make of each
/// other.
#[derive(Default)]
pub(super) struct Orders {
    /// The next survey. A newer request replaces this one.
    pub(super) survey: Option<Request>,
    /// A request to the store thread: flush the memtable, then request a survey with this goal.
    pub(super) flush: Option<Goal>,
    /// A request to the store thread, made when no table is left to sweep: compact the WAL if it is
    /// larger than the store.
    pub(super) check_wal: bool,
    /// A full compaction is requested and has not begun.
    pub(super) compact: bool,
    pub(super) full: Full,
    pub(super) progress: Progress,
}

/// A request for a survey.
pub(super) struct Request {
    pub(super) goal: Goal,
    pub(super) recent: Recent,
    /// The flush that the survey waits for.
    pub(super) after: SyncNumber,
}

/// The stage of a full compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Full {
    #[default]
    Idle,
    Sweeping,
    /// Waiting for the store thread to flush the memtable.
    WantsFlush,
    /// The store thread has started this flush. `None` if the disk has no room for it.
    Flushing(Option<SyncNumber>),
}

struct Compactor<'a> {
    flusher: &'a Flusher,
    survey: Survey,
    /// The earliest start of the next survey.
    idle_until: Instant,
    /// The old files of swept tables. A snapshot may still hold them.
    replaced: Vec<PathBuf>,
}

/// Runs until the store is stopped or fails.
pub(super) fn run(flusher: &Flusher) -> Result<(), StoreError> {
    let mut compactor = Compactor {
        flusher,
        survey: Survey::default(),
        idle_until: Instant::now(),
        replaced: Vec::new(),
    };
    loop {
        let idle_until = compactor.idle_until;
        let next = |state: &mut State| {
            if std::mem::take(&mut state.orders.compact) {
                (state.orders.full, state.orders.progress) = (Full::Sweeping, Progress::default());
                return Some(None);
            }
            let (flushed, has_idled) = (state.flushed, Instant::now() >= idle_until);
            state.orders.survey.take_if(|request| has_idled && request.after <= flushed).map(Some)
        };
        match flusher.merge_until(Some(idle_until), next)? {
            Some(request) => compactor.reclaim(request.goal, request.recent)?,
            None => compactor.compact()?,
        }
    }
}

impl Compactor<'_> {
    /// Sweeps the tables that a survey selects. If the goal includes streaks (long sequences of
    /// tombstones), the survey repeats until no table is swept. Repeating helps because a tombstone
    /// becomes dead once a sweep has removed the older entry that it hides.
    fn reclaim(&mut self, goal: Goal, mut recent: Recent) -> Result<(), StoreError> {
        loop {
            let findings = self.survey(&recent, goal)?;
            recent = Recent::new();
            let is_short = self.flusher.tables.is_short_of_space();
            let factor = if is_short { SHORT_IDLE_FACTOR } else { IDLE_FACTOR };
            self.idle_until = Instant::now() + findings.took * factor;
            if findings.wants_flush {
                self.flusher.order(|orders| orders.flush = Some(goal));
                return self.sweep_all(&findings.sweeps).map(drop);
            }
            let has_swept = self.sweep_all(&findings.sweeps)?;
            if !has_swept && goal.is_quiet {
                self.flusher.order(|orders| orders.check_wal = true);
            }
            // Stop if a newer survey was requested, because that request reflects the current write
            // load.
            let is_outdated = || self.flusher.orders(|orders| orders.survey.is_some());
            if !has_swept || !goal.streaks || is_outdated() {
                return Ok(());
            }
        }
    }

    /// Runs a survey. It selects nothing if it waits for a repair.
    fn survey(&mut self, recent: &Recent, goal: Goal) -> Result<Findings, StoreError> {
        let (tables, began) = (&self.flusher.tables, Instant::now());
        tables.attempt(0, || self.survey.run(tables, recent, goal)).or_else(|error| {
            let took = began.elapsed();
            tables.postpone(&error).map(|()| Findings { took, ..Findings::default() })
        })
    }

    /// Returns whether any table was swept.
    fn sweep_all(&mut self, sweeps: &[(TableId, u64)]) -> Result<bool, StoreError> {
        let mut has_swept = false;
        for &(id, live_bytes) in sweeps {
            if live_bytes <= self.room() {
                has_swept |= self.sweep(id)? == Swept::Done;
            }
        }
        Ok(has_swept)
    }

    /// The bytes that a sweep may write. While snapshots hold replaced tables, sweeps free no
    /// space.
    fn room(&mut self) -> u64 {
        let tables = &self.flusher.tables;
        while self.replaced.pop_if(|path| !path.exists()).is_some() {}
        if self.replaced.is_empty() { tables.room() } else { tables.spare_room() }
    }

    fn sweep(&mut self, id: TableId) -> Result<Swept, StoreError> {
        self.flusher.merge_until(None, |_| Some(()))?;
        let tables = &self.flusher.tables;
        let is_it = |table: &&Table| table.id() == id;
        let path = tables.present().tables().find(is_it).map(|table| table.path.to_path_buf());
        let swept = tables.sweep(id, self.room())?;
        if swept == Swept::Done {
            self.replaced.extend(path);
            self.flusher.publish();
        }
        Ok(swept)
    }

    /// Runs a full compaction, which removes all entries that were dead at its start. To make room
    /// on a full disk, it runs the cheapest sweeps before and after the memtable flush.
    fn compact(&mut self) -> Result<(), StoreError> {
        let goal = Goal { is_quiet: true, streaks: false };
        self.sweep_cheapest(goal)?;
        let mut is_flushed = self.flush()?;
        self.sweep_cheapest(goal)?;
        let mut pass = self.sweep_each()?;
        // Run a second pass if the flush or a sweep lacked disk space or met damage, or if a merge
        // replaced a table during the first pass.
        if !is_flushed || pass > Swept::Done {
            is_flushed = is_flushed || self.flush()?;
            pass = self.sweep_each()?;
        }
        self.flusher.order(|orders| {
            orders.progress.lacks_space = !is_flushed || pass == Swept::NoRoom;
            orders.full = Full::Idle;
        });
        Ok(())
    }

    fn sweep_cheapest(&mut self, goal: Goal) -> Result<(), StoreError> {
        let findings = self.survey(&Recent::new(), goal)?;
        self.sweep_all(&findings.sweeps).map(drop)
    }

    /// Asks the store thread to flush the memtable, and waits. Returns false if the disk has no
    /// room for the flush.
    fn flush(&self) -> Result<bool, StoreError> {
        self.flusher.order(|orders| orders.full = Full::WantsFlush);
        self.flusher.merge_until(None, |state| match state.orders.full {
            Full::Flushing(None) => Some(false),
            Full::Flushing(Some(number)) => (number <= state.flushed).then_some(true),
            Full::Idle | Full::Sweeping | Full::WantsFlush => None,
        })
    }

    /// Checks each table, and sweeps those that need it. Returns the worst outcome.
    fn sweep_each(&mut self) -> Result<Swept, StoreError> {
        let size = |table: &Table| (table.id(), table.file_bytes());
        let all: Vec<(TableId, u64)> =
            Placed::all(&self.flusher.tables.present()).map(|placed| size(placed.table)).collect();
        let total_bytes = all.iter().map(|(_, bytes)| bytes).sum::<u64>();
        self.flusher.orders(|orders| orders.progress.total_bytes += total_bytes);
        let mut worst = Swept::Clean;
        for (id, bytes) in all {
            worst = worst.max(self.sweep(id)?);
            self.flusher.orders(|orders| orders.progress.done_bytes += bytes);
        }
        Ok(worst)
    }
}

/// Surveys use at most `1 / IDLE_FACTOR` of the thread's time.
const IDLE_FACTOR: u32 = 20;
/// Replaces `IDLE_FACTOR` on a disk that is short of space.
const SHORT_IDLE_FACTOR: u32 = 4;

#[cfg(test)]
mod tests;
