//! The on-disk store (an LSM tree) and the store thread.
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

use std::path::Path;
use std::time::Duration;

use ring_core::io::Input;
use ring_core::shard::Worker;
use ring_core::shard::task::{StoreDone, StoreTask};
use ring_core::store::StoreError;

use crate::error::open::OpenError;
use crate::state::Shared;
use crate::state::inbox::Item;
use crate::sys::mailbox::{Closed, Mailbox, Taken};
use crate::sys::panics::{catch, panic_text};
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
pub(crate) async fn run<S: Upkept<Snapshot: Send> + Send>(
    mut worker: Worker<S>,
    place: &Path,
    tasks: &Mailbox<StoreTask>,
    shared: &Shared,
) {
    let worked = catch(Box::pin(async {
        let mut taken = Vec::new();
        let mut upkeep = Upkeep::of(&worker);
        loop {
            let tidy_at = worker.has_garbage().then(|| time::now() + TIDY_PAUSE);
            let until = tidy_at.or(upkeep.as_ref().and_then(Upkeep::deadline));
            let closed = tasks.next(&mut taken, until).await == Taken::Closed;
            if !taken.is_empty() {
                // In a simulation, a loop of calls must let the clock advance.
                time::disk_delay().await;
            }
            if shared.shutdown.is_sealed() {
                return;
            }
            let mut done = Vec::new();
            if closed {
                worker.finish(&mut done);
            } else if !run_tasks(&mut worker, &mut upkeep, &mut taken, &mut done, (place, shared)) {
                return;
            }
            if !answer(done, place, shared) || closed {
                return;
            }
            shared.shard_sizes.serve(&worker);
        }
    }));
    if let Err(panic) = worked.await {
        let problem = format!("a defect of libring: {}", panic_text(&*panic));
        tracing::error!(problem, "the store failed");
        let error = StoreError::failure(problem);
        shared.inbox.put_input(Input::Store(StoreDone::Failed { error }));
    }
}

/// Runs the tasks, and leaves the last results in `done`. A long series sends its results in parts,
/// or core would take a busy store for a stalled one. Returns false if the thread must end.
fn run_tasks<S: Upkept>(
    worker: &mut Worker<S>,
    upkeep: &mut Option<Upkeep>,
    tasks: &mut Vec<StoreTask>,
    done: &mut Vec<StoreDone>,
    (place, shared): (&Path, &Shared),
) -> bool {
    let mut rest = tasks.drain(..);
    loop {
        let first = rest.next();
        let has_more = !rest.as_slice().is_empty();
        let end = has_more.then(|| time::now() + shared.options.timers.election_max / 4);
        let timely = std::iter::from_fn(|| {
            if rest.as_slice().is_empty() || time::now() >= end? { None } else { rest.next() }
        });
        worker.run(first.into_iter().chain(timely), done);
        if let Some(table) = &shared.table {
            table.count_changes(worker.changed_keys());
        }
        if let Some(upkeep) = upkeep {
            upkeep.after_run(worker, done, shared);
        }
        if rest.as_slice().is_empty() {
            return true;
        }
        if !answer(std::mem::take(done), place, shared) || shared.shutdown.is_sealed() {
            return false;
        }
    }
}

/// Sends the results to core. Returns false if the store has failed.
fn answer(mut done: Vec<StoreDone>, place: &Path, shared: &Shared) -> bool {
    let mut well = true;
    for done in &mut done {
        if let StoreDone::Failed { error } = done {
            *error = StoreError::new(error.kind(), format!("{}: {error}", place.display()));
            tracing::error!(problem = error.cause(), "the store failed");
            well = false;
        }
    }
    if !done.is_empty() {
        // The node may have stopped in the meantime.
        let _: Result<(), Closed> = shared.inbox.put_here(Item::Store(done), 0);
    }
    well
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
