//! The store on disk, and the thread that works on a store.
//!
//! What was written lately is in memory, in an ordered map ([`ring_core::store::Map`]). When the map has grown, or a
//! sync is asked for, it is frozen as it is between two batches, and a thread of the store's own writes it out as
//! one sorted run: to tables that are synced, then listed in a new version of the list of tables, which takes the
//! old one's place. So what a crash leaves is always the state between two batches: all batches of the maps that
//! were listed. There is no journal: what was not written out is applied again, from the member's own log. Keys that
//! are written over again and again are copied in memory from time to time and never flushed before a sync.
//!
//! | module | contents |
//! |---|---|
//! | `disk`, `pinned` | [`DiskStore`]; its snapshots |
//! | `memtable`, `front` | writes in memory that are not frozen; the newest ones, not yet sorted |
//! | `levels` | the read path: frozen maps, then tables; the merged scan |
//! | `flusher` | the threads that flush frozen maps and merge tables |
//! | `compactor`, `upkeep` | compaction scheduling on the merge thread; on the store thread |
//! | `merge` | leveled merging |
//! | `survey`, `sweep` | finding tables with dead entries; rewriting one without them |
//! | `output` | new tables (the crate `lsm-tree`); value tables for large values |
//! | `tables` | all changes to the list of tables |
//! | `version` | an immutable list of tables, and reads of it |
//! | `manifest` | the list of tables on disk, and the check of the store's directory |
//! | `inspect` | the report of `ring fsck` on a data directory |
//! | `read_only` | a store opened without modifying it |
//! | `loader` | building a new store from a backup |
//! | `archive` | validation of `lsm-tree` files before that crate reads them |
//! | `long` | keys that are too long for a table |
//!
//! # Limits
//! - The filters and indexes of the tables stay in memory: some bytes a key.
//! - A snapshot of everything keeps what was in memory when it was taken, and all its tables.
//! - Up to about a quarter of a table may stay dead until a merge or a full compaction.
//! - Value tables are never joined, so there may be one file for each large value.
//! - All keys that are longer than [`long::HEAD`] bytes and begin with the same bytes are one entry of a table.

mod archive;
mod compactor;
mod disk;
mod flusher;
mod front;
mod inspect;
mod levels;
mod loader;
mod long;
mod manifest;
mod memtable;
mod merge;
mod output;
mod pinned;
mod read_only;
mod survey;
mod sweep;
mod tables;
mod upkeep;
mod version;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::{Duration, Instant};

use ring_core::io::Input;
use ring_core::shard::Worker;
use ring_core::shard::task::{StoreDone, StoreTask};
use ring_core::store::StoreError;

use crate::error::OpenError;
use crate::shared::Shared;
use crate::shared::inbox::Item;
use crate::sys::mailbox::{Closed, Mailbox, Taken};
use crate::sys::panics::panic_text;

pub(crate) use disk::DiskStore;
pub use inspect::{DirectoryProblem, DirectoryReport, TableReport, inspect_directory};
pub(crate) use loader::Loader;
pub(crate) use read_only::ReadOnlyStore;
use upkeep::Upkeep;
pub(crate) use upkeep::Upkept;

/// Works until the mailbox is closed and empty, or the store has failed. Nothing is done once the
/// node is sealed.
pub(crate) fn run<S: Upkept>(
    mut worker: Worker<S>,
    place: &Path,
    tasks: &Mailbox<StoreTask>,
    shared: &Shared,
) {
    let worked = catch_unwind(AssertUnwindSafe(|| {
        let mut taken = Vec::new();
        let mut upkeep = Upkeep::of(&worker);
        loop {
            let tidy_at = worker.has_garbage().then(|| Instant::now() + TIDY_PAUSE);
            let until = tidy_at.or(upkeep.as_ref().and_then(Upkeep::deadline));
            let closed = tasks.take(&mut taken, until) == Taken::Closed;
            if shared.is_sealed() {
                return;
            }
            let mut done = Vec::new();
            if closed {
                worker.finish(&mut done);
            } else {
                worker.run(taken.drain(..), &mut done);
                if let Some(upkeep) = &mut upkeep {
                    upkeep.after_run(&worker, &mut done, shared);
                }
            }
            if !answer(done, place, shared) || closed {
                return;
            }
        }
    }));
    if let Err(panic) = worked {
        let problem = format!("a defect of libring: {}", panic_text(&*panic));
        tracing::error!(problem, "the store failed");
        shared.inbox.put_input(Input::Store(StoreDone::Failed { problem }));
    }
}

/// Hands the answers over; false: the store has failed.
fn answer(mut done: Vec<StoreDone>, place: &Path, shared: &Shared) -> bool {
    let mut well = true;
    for done in &mut done {
        if let StoreDone::Failed { problem } = done {
            *problem = format!("{}: {problem}", place.display());
            tracing::error!(problem, "the store failed");
            well = false;
        }
    }
    if !done.is_empty() {
        // The node may have ended meanwhile.
        let _: Result<(), Closed> = shared.inbox.put_here(Item::Store(done), 0);
    }
    well
}

/// For `map_err` on something done to the store at `path` before a member runs.
pub(crate) fn store_error(path: &Path) -> impl FnOnce(StoreError) -> OpenError + use<> {
    let path = path.to_path_buf();
    move |StoreError(problem)| OpenError::Store {
        path,
        problem: format!("{problem}; check its disk"),
    }
}

/// A store without tasks drops some of its garbage this often.
const TIDY_PAUSE: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests;
