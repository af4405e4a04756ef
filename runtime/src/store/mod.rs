//! The on-disk store (an LSM tree) and the store thread. Under light load, another thread may run
//! its tasks in its place ([`crate::state::desk`]).
//!
//! Recent writes go to the memtable, an ordered map ([`ring_core::store::Map`]). When the memtable
//! is large or a sync is requested, the memtable is frozen between two batches. The flush thread
//! then writes it as one sorted run. The run's tables are synced and then added to a new version of
//! the manifest, which replaces the old one. A crash therefore always leaves the state at a batch
//! boundary: the store holds exactly the batches of the memtables that were flushed and listed in
//! the manifest.
//!
//! The store has no journal: unflushed writes are applied again from the member's WAL. A memtable
//! whose keys are overwritten repeatedly is compacted in memory from time to time, and is flushed
//! only when a sync is requested.
//!
//! An entry is *dead* once it is overwritten or deleted. Merges drop dead entries. In addition, a
//! *survey* samples the tables to estimate their share of dead entries, and a *sweep* rewrites one
//! table without its dead entries.
//!
//! | module | contents |
//! |---|---|
//! | `disk`, `pinned` | [`DiskStore`]; its snapshots |
//! | `memtable`, `front` | the active memtable; its buffer of new, unsorted writes |
//! | `levels` | the read path: frozen maps, then tables; the merged scan |
//! | `flusher` | the threads that flush frozen maps and merge tables |
//! | `compactor`, `upkeep` | compaction scheduling on the merge and store threads, respectively |
//! | `merge` | leveled merging |
//! | `survey`, `sweep` | finding tables with dead entries; removing those entries |
//! | `output` | new tables (the crate `lsm-tree`); compression; value tables for large values |
//! | `table`, `sizes` | one table, and its size with and without compression; each shard's size |
//! | `tables` | all changes to the list of tables; removed and foreign files; repairs |
//! | `version` | an immutable list of tables, and reads of it |
//! | `descriptor` | keeps the cached descriptor of a table from forked children |
//! | `manifest` | the list of tables on disk, and the check of the store's directory |
//! | `examine`, `findings` | locating the damage in one table; the known damage of all tables |
//! | `scrub`, `uncached` | the thread that checks all files; reads that bypass the page cache |
//! | `page_cache` | recovery from a bad page in the cache |
//! | `health` | the file `HEALTH` |
//! | `inspect` | the report of `ring fsck` on a data directory |
//! | `memory` | the store of a member without files |
//! | `read_only` | a store opened without modifying it |
//! | `damaged` | reading a store around its damage, for a recovery; rebuilding an index |
//! | `loader` | building a new store from a backup |
//! | `archive` | validation of `lsm-tree` files before that crate reads them |
//! | `long` | keys that are too long for a table |
//!
//! # Limits
//! - The filters and indexes of the tables stay in memory, at a few bytes per key.
//! - A snapshot of the whole store pins the memtables and all tables as of its creation.
//! - Up to about a quarter of a table may stay dead until a merge or a full compaction.
//! - Value tables are never merged, so there may be one file for each large value.
//! - Keys longer than [`long::HEAD`] bytes whose first `HEAD` bytes are equal are stored in one
//!   table entry.

mod archive;
mod compactor;
mod damaged;
mod descriptor;
mod disk;
mod examine;
mod findings;
mod flusher;
mod front;
mod health;
mod inspect;
mod levels;
mod loader;
mod long;
mod manifest;
mod memory;
mod memtable;
mod merge;
mod output;
mod page_cache;
mod pinned;
mod read_only;
mod scrub;
mod sizes;
mod survey;
mod sweep;
mod table;
mod tables;
mod uncached;
mod upkeep;
mod version;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ring_core::io::Input;
use ring_core::shard::Worker;
use ring_core::shard::task::{StoreDone, StoreTask};
use ring_core::store::StoreError;

use crate::error::open::OpenError;
use crate::state::Shared;
use crate::state::desk::{Job, Stop};
use crate::state::inbox::{Item, Runner};
use crate::sys::mailbox::Mailbox;
use crate::sys::time;

pub(crate) use damaged::DamagedStore;
pub(crate) use disk::DiskStore;
pub use inspect::{DirectoryProblem, DirectoryReport, TableReport, inspect_directory};
pub(crate) use loader::Loader;
pub(crate) use memory::VolumeStore;
pub(crate) use read_only::ReadOnlyStore;
pub(crate) use scrub::ScrubbedWal;
use upkeep::Upkeep;
pub(crate) use upkeep::Upkept;

/// Runs the store thread until the mailbox is closed and empty, or the store fails. No task runs
/// after `Shared::seal` has forbidden writes.
pub(crate) async fn run<S: Upkept<Snapshot: Send> + Send + 'static>(
    worker: Worker<S>,
    place: PathBuf,
    tasks: Arc<Mailbox<StoreTask>>,
    shared: &Arc<Shared>,
) {
    let job = StoreJob { upkeep: Upkeep::of(&worker), worker, place, shared: Arc::clone(shared) };
    shared.desks.store.run(job, tasks).await;
}

struct StoreJob<S: Upkept> {
    worker: Worker<S>,
    upkeep: Option<Upkeep>,
    /// Names the store in messages.
    place: PathBuf,
    shared: Arc<Shared>,
}

impl<S: Upkept<Snapshot: Send> + Send + 'static> Job for StoreJob<S> {
    type Task = StoreTask;
    const IS_ALWAYS_SLOW: bool = false;

    fn is_awaited(task: &StoreTask) -> bool {
        !matches!(task, StoreTask::Apply { answers: false, .. })
    }

    /// The store's upkeep is part of its work.
    fn keep_up(&mut self) -> Option<Instant> {
        self.upkeep_due()
    }

    fn upkeep_due(&self) -> Option<Instant> {
        let tidy_at = self.worker.has_garbage().then(|| time::now() + TIDY_PAUSE);
        tidy_at.or(self.upkeep.as_ref().and_then(Upkeep::deadline))
    }

    /// A long series sends its results in parts, or core would take a busy store for a stalled one.
    fn work(&mut self, tasks: &mut Vec<StoreTask>, runner: Runner) -> Result<(), Stop> {
        let mut rest = tasks.drain(..);
        loop {
            self.check_unsealed()?;
            let (first, mut done) = (rest.next(), Vec::new());
            let has_more = !rest.as_slice().is_empty();
            let end = has_more.then(|| time::now() + self.shared.options.timers.election_max / 4);
            let timely = std::iter::from_fn(|| {
                if rest.as_slice().is_empty() || time::now() >= end? { None } else { rest.next() }
            });
            self.worker.run(first.into_iter().chain(timely), &mut done);
            if let Some(table) = &self.shared.table {
                table.count_changes(self.worker.changed_keys());
            }
            if let Some(upkeep) = &mut self.upkeep {
                upkeep.after_run(&self.worker, &mut done, &self.shared);
            }
            self.answer(done, runner)?;
            if rest.as_slice().is_empty() {
                self.shared.shard_sizes.serve(&self.worker);
                return Ok(());
            }
        }
    }

    fn finish(&mut self) -> Result<(), Stop> {
        self.check_unsealed()?;
        let mut done = Vec::new();
        self.worker.finish(&mut done);
        self.answer(done, Runner::Other)
    }

    fn fail(&self, problem: String) {
        tracing::error!(problem, "the store failed");
        let error = StoreError::failure(problem);
        self.shared.inbox.put_input(Input::Store(StoreDone::Failed { error }));
    }
}

impl<S: Upkept> StoreJob<S> {
    fn check_unsealed(&self) -> Result<(), Stop> {
        if self.shared.shutdown.is_sealed() { Err(Stop::Quiet) } else { Ok(()) }
    }

    /// Sends the results to core. Fails if the store has failed.
    fn answer(&self, mut done: Vec<StoreDone>, runner: Runner) -> Result<(), Stop> {
        let mut result = Ok(());
        for done in &mut done {
            if let StoreDone::Failed { error } = done {
                *error =
                    StoreError::new(error.kind(), format!("{}: {error}", self.place.display()));
                tracing::error!(problem = error.cause(), "the store failed");
                result = Err(Stop::Quiet);
            }
        }
        if !done.is_empty() {
            self.shared.inbox.put_result(Item::Store(done), runner);
        }
        result
    }
}

/// Returns a `map_err` adapter for a failed operation on the store at `path` before a member runs.
pub(crate) fn store_error(path: &Path) -> impl FnOnce(StoreError) -> OpenError + use<> {
    let path = path.to_path_buf();
    move |source| OpenError::Store { path, remedy: source.remedy(), source }
}

/// The interval at which an idle store deletes some of its obsolete keys.
const TIDY_PAUSE: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests;
