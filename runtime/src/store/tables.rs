//! The tables: sorted runs on disk, merged in levels by the crate `lsm-tree`, without its memtable.

use std::fs::{self, File};
use std::io;
use std::iter::Peekable;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use lsm_tree::compaction::Leveled;
use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use lsm_tree::config::{
    BloomConstructionPolicy, CompressionPolicy, FilterPolicy, FilterPolicyEntry, PinningPolicy,
};
use lsm_tree::{
    AbstractTree, AnyTree, Cache, CompressionType, Config, DescriptorTable, InternalValue, SeqNo,
    SequenceNumberCounter, Table, ValueType,
};
use ring_core::store::{Map, Range, StoreError};

use super::list::{self, List, MARKER, MARKER_TEXT, Problem, TABLES, What};
use super::long;
use super::version::Version;
use crate::descriptors::Shares;
use crate::directory::{check_access, create_private, sync_directory};
use crate::error::OpenError;
use crate::locks::Mutex;
use crate::panics::panic_text;
use crate::scarce::{Patience, RAISE, Scarce};

/// Recent writes: keys with their values; none: removed.
pub(super) type Recent = Map<Option<Bytes>>;

/// The tables of a store, and all changes to them. Reads go through [`Version`].
pub(super) struct Tables {
    tree: AnyTree,
    dir: PathBuf,
    next: SequenceNumberCounter,
    visible: SequenceNumberCounter,
    /// The newest version. Two threads replace it; `renewing` keeps them from replacing it out of
    /// order. Readers never wait for `renewing`.
    present: Mutex<Arc<Version>>,
    renewing: Mutex<()>,
    merging: Merging,
    patience: Arc<Patience>,
    /// The directory. Copies of this descriptor test how many are free.
    handle: File,
}

impl Tables {
    /// Makes an empty set of tables, durably.
    pub(super) fn make(dir: &Path) -> Result<(), OpenError> {
        create_private(dir).map_err(OpenError::directory(dir, "create"))?;
        let made = config(dir, &Merging::default(), false).0.open().map(drop);
        made.map_err(|e| not_opened(dir, "create", e))?;
        let marker = dir.join(MARKER);
        let write = || {
            fs::write(&marker, MARKER_TEXT)?;
            File::open(&marker)?.sync_all()?;
            sync_directory(dir)
        };
        write().map_err(OpenError::directory(&marker, "write"))
    }

    /// Opens the tables.
    pub(super) fn open(dir: &Path, patience: Arc<Patience>) -> Result<Self, OpenError> {
        Self::open_pinning(dir, patience, true)
    }

    /// The same without filters and indexes in memory, for one pass over all keys.
    pub(super) fn open_lean(dir: &Path, patience: Arc<Patience>) -> Result<Self, OpenError> {
        Self::open_pinning(dir, patience, false)
    }

    fn open_pinning(dir: &Path, patience: Arc<Patience>, pins: bool) -> Result<Self, OpenError> {
        let refused = |problem: Problem| problem.into_error(dir);
        list::check_marker(dir).map_err(refused)?;
        // A killed process may have renamed a file without syncing the directory. The new name must
        // be durable before the old file is removed.
        let tables = dir.join(TABLES);
        for place in [dir, &tables] {
            sync_directory(place).map_err(OpenError::directory(place, "sync"))?;
            check_access(place).map_err(OpenError::directory(place, "write to"))?;
        }
        remove_leftovers(dir).map_err(OpenError::directory(dir, "remove old files of"))?;
        let list = list::read(dir).map_err(refused)?;
        if let Some(problem) = list::foreign(dir).map_err(refused)?.into_iter().next() {
            return Err(refused(problem));
        }
        list::check_frames(dir, &list).map_err(refused)?;

        let merging = Merging::default();
        let (config, next, visible) = config(dir, &merging, pins);
        let tree = match catch_unwind(AssertUnwindSafe(|| config.open())) {
            Ok(Ok(tree)) => tree,
            Ok(Err(e)) if !is_damage(&e) => return Err(not_opened(dir, "open", e)),
            Ok(Err(e)) => return Err(why_not_opened(dir, &list, &text(&e))),
            Err(panic) => return Err(why_not_opened(dir, &list, panic_text(&*panic))),
        };
        let after = tree.get_highest_persisted_seqno().map_or(1, |highest| highest + 1);
        next.set(after);
        visible.set(after);
        let present = Arc::new(Version::present(&tree, dir, &patience));
        Ok(Self {
            tree,
            dir: dir.into(),
            next,
            visible,
            present: Mutex::new(present),
            renewing: Mutex::default(),
            merging,
            patience,
            handle: File::open(dir).map_err(OpenError::directory(dir, "open"))?,
        })
    }

    /// The newest version. Never waits for the disk.
    pub(super) fn present(&self) -> Arc<Version> {
        Arc::clone(&self.present.lock())
    }

    /// Shows readers the newest list.
    fn renew(&self) {
        let _renewing = self.renewing.lock();
        let version = Arc::new(Version::present(&self.tree, &self.dir, &self.patience));
        let before = std::mem::replace(&mut *self.present.lock(), version);
        drop(before); // the files of merged tables may go with it
    }

    /// Adds a sorted run, durably.
    pub(super) fn add(&self, run: &Recent) -> Result<(), StoreError> {
        let add = || {
            // Unlisted tables have no effect, so this can be repeated.
            let tables = self
                .patience
                .insist(|| self.have_files(FLUSH_FILES).and_then(|()| self.write(run)))?;
            self.change(FLUSH_FILES, || self.list(&tables))
        };
        add().map_err(|e| StoreError(format!("cannot flush: {}", text(&e))))?;
        self.renew();
        Ok(())
    }

    /// Writes a sorted run to tables, which count for nothing yet.
    fn write(&self, run: &Recent) -> Result<Vec<Table>, lsm_tree::Error> {
        let point = self.next.next();
        let run = Run { before: self.present(), pairs: run.iter().peekable(), point };
        Ok(self.tree.flush_to_tables(run)?.map(|(tables, _)| tables).unwrap_or_default())
    }

    /// Writes rising keys, none of them long, to tables that count for nothing yet.
    pub(super) fn write_sorted(
        &self,
        pairs: impl Iterator<Item = (Bytes, Bytes)>,
    ) -> Result<Vec<Table>, OpenError> {
        let written =
            self.tree.flush_to_tables(pairs.map(|(key, value)| Ok(entry(key, Some(value), 0))));
        let written = written.map_err(|e| not_opened(&self.dir, "write to", e))?;
        Ok(written.map(|(tables, _)| tables).unwrap_or_default())
    }

    /// Adds such tables as one run, durably. They do not overlap, and no other table has their keys.
    pub(super) fn add_written(&self, mut tables: Vec<Table>) -> Result<(), StoreError> {
        tables.sort_by(|a, b| a.metadata.key_range.min().cmp(b.metadata.key_range.min()));
        self.list(&tables).map_err(|e| StoreError(format!("cannot list tables: {}", text(&e))))?;
        // The only run moves to the last level as it is. Beside a later one it would be rewritten.
        self.merge().map(drop)
    }

    /// Makes tables count.
    fn list(&self, tables: &[Table]) -> Result<(), lsm_tree::Error> {
        self.tree.register_tables(tables, None, None, &[], self.visible.get())
    }

    /// Merges some tables, if there is something to merge; then there may be more.
    pub(super) fn merge(&self) -> Result<bool, StoreError> {
        let before = self.visible.get();
        // Readers hold their own versions, so all hidden entries may go.
        let merge = || self.tree.compact(Arc::new(strategy()), self.visible.get());
        let merged = self.change(FLUSH_FILES + self.present().unmerged, merge);
        match merged {
            Ok(()) => {
                self.renew();
                Ok(self.visible.get() != before)
            }
            Err(_) if self.merging.stop.load(Ordering::Relaxed) => Ok(false),
            Err(e) => {
                let StoreError(why) = self.present().why_not_read(&e, &[], Some(&[]));
                Err(StoreError(format!("cannot merge tables: {why}")))
            }
        }
    }

    /// Runs a change that ends with a new list of tables, and repeats it while descriptors are
    /// missing. After such a failure the crate still uses the old list, and will write the new file
    /// again. So `current` must first name the old list again.
    fn change(
        &self,
        files: usize,
        act: impl Fn() -> Result<(), lsm_tree::Error>,
    ) -> Result<(), lsm_tree::Error> {
        loop {
            self.patience.insist(|| self.have_files(files))?;
            match act() {
                Err(e) if e.is_scarce() && self.patience.wait() => {
                    self.patience.insist(|| self.name_present())?;
                }
                changed => return changed,
            }
        }
    }

    /// Makes `current` name the list that the crate uses.
    fn name_present(&self) -> io::Result<()> {
        loop {
            let (seen, present) = (self.visible.get(), self.tree.current_version().id());
            let _nobody_changes_it = self.tree.get_version_history_lock();
            // Every change raises this number.
            if self.visible.get() == seen {
                return list::name(&self.dir, present);
            }
        }
    }

    /// Fails unless `count` descriptors are free.
    fn have_files(&self, count: usize) -> Result<(), lsm_tree::Error> {
        let files: io::Result<Vec<File>> = (0..count).map(|_| self.handle.try_clone()).collect();
        Ok(files.map(drop)?)
    }

    /// Removes the files of tables that were merged and that nobody reads any more.
    pub(super) fn remove_merged(&self) -> Result<(), StoreError> {
        let mut versions = self.tree.get_version_history_lock();
        let removed = versions.maintenance(&self.dir, self.visible.get());
        removed.map_err(|e| StoreError(format!("cannot remove merged tables: {}", text(&e))))
    }

    /// Ends a merge that is under way, and those to come.
    pub(super) fn stop_merging(&self) {
        self.merging.stop.store(true, Ordering::Relaxed);
    }

    /// Blocks all changes to the list of tables, as a slow disk does.
    #[cfg(test)]
    pub(super) fn hold_list(&self) -> impl Sized {
        self.tree.get_version_history_lock()
    }
}

/// A frozen map on its way into tables.
struct Run<'a> {
    /// The tables before this run.
    before: Arc<Version>,
    pairs: Peekable<Range<'a, Option<Bytes>>>,
    /// The run's sequence number. The entry of a key with the greatest number wins.
    point: SeqNo,
}

impl Run<'_> {
    /// A bundle with what this run changes in it.
    fn bundle(&mut self, head: &[u8]) -> Result<InternalValue, StoreError> {
        let mut map = self.before.bundle(head)?;
        while let Some((key, value)) = self.pairs.next_if(|(key, _)| key.starts_with(head)) {
            let rest = key.slice(head.len()..);
            match value {
                Some(value) => map.insert(rest, value.clone()),
                None => map.remove(&rest),
            };
        }
        Ok(entry(Bytes::copy_from_slice(head), long::close(&map), self.point))
    }
}

impl Iterator for Run<'_> {
    type Item = Result<InternalValue, lsm_tree::Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let (key, value) = self.pairs.peek()?;
        match long::head(key) {
            Some(head) => {
                let head = head.to_vec();
                let bundle = self.bundle(&head);
                Some(bundle.map_err(|StoreError(why)| io::Error::other(why).into()))
            }
            None => {
                let entry = entry((*key).clone(), (*value).clone(), self.point);
                self.pairs.next();
                Some(Ok(entry))
            }
        }
    }
}

fn entry(key: Bytes, value: Option<Bytes>, point: SeqNo) -> InternalValue {
    match value {
        Some(value) => InternalValue::from_components(key, value, point, ValueType::Value),
        None => InternalValue::new_tombstone(key, point),
    }
}

/// Lets a merge be ended between two entries: one of many tables takes long, and whoever closes a member waits for it.
#[derive(Clone, Debug, Default)]
struct Merging {
    stop: Arc<AtomicBool>,
}

impl Factory for Merging {
    fn name(&self) -> &'static str {
        "stop"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(self.clone())
    }
}

impl CompactionFilter for Merging {
    fn filter_item(&mut self, _: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        if self.stop.load(Ordering::Relaxed) {
            return Err(io::Error::from(io::ErrorKind::Interrupted).into());
        }
        Ok(Verdict::Keep)
    }
}

fn config(
    dir: &Path,
    merging: &Merging,
    pins: bool,
) -> (Config, SequenceNumberCounter, SequenceNumberCounter) {
    let (next, visible) = (SequenceNumberCounter::default(), SequenceNumberCounter::default());
    let bloom = FilterPolicyEntry::Bloom(BloomConstructionPolicy::BitsPerKey(10.0));
    let config = Config::new(dir, next.clone(), visible.clone())
        .use_cache(Arc::new(Cache::with_capacity_bytes(CACHE_BYTES)))
        .use_descriptor_table(Some(Arc::new(DescriptorTable::new(Shares::now().tables()))))
        .data_block_compression_policy(CompressionPolicy::all(CompressionType::None))
        .index_block_compression_policy(CompressionPolicy::all(CompressionType::None))
        .filter_policy(FilterPolicy::all(bloom))
        // The cache is split by the number of processors, and keeps nothing larger than one part.
        // Unpinned filters and indexes would be read from disk each time.
        .filter_block_pinning_policy(PinningPolicy::all(pins))
        .index_block_pinning_policy(PinningPolicy::all(pins))
        .with_compaction_filter_factory(Some(Arc::new(merging.clone())));
    (config, next, visible)
}

fn strategy() -> Leveled {
    Leveled::default().with_l0_threshold(L0_RUNS).with_table_target_size(TABLE_BYTES)
}

/// What an error of the crate says.
pub(super) fn text(error: &lsm_tree::Error) -> String {
    let what = if let lsm_tree::Error::Io(e) = error {
        if error.is_scarce() {
            return format!("{e}: {RAISE}");
        } else if !is_damage(error) {
            return e.to_string();
        }
        e.to_string()
    } else {
        format!("{error:?}")
    };
    format!("it is damaged ({what}): replace this member by a new one on an empty directory")
}

/// True when an error of the crate means damage.
fn is_damage(error: &lsm_tree::Error) -> bool {
    let cut_short = [io::ErrorKind::UnexpectedEof, io::ErrorKind::InvalidData];
    !matches!(error, lsm_tree::Error::Io(e) if !cut_short.contains(&e.kind()))
}

impl Scarce for lsm_tree::Error {
    fn is_scarce(&self) -> bool {
        matches!(self, Self::Io(e) if e.is_scarce())
    }
}

impl Problem {
    /// The error of a start that meets this problem.
    pub(super) fn into_error(self, dir: &Path) -> OpenError {
        match self.what {
            What::Io(source) => OpenError::Directory { path: self.path, attempt: "read", source },
            What::Damaged(_) | What::Gone | What::Foreign | What::NoStore | What::Format(_) => {
                OpenError::Store { path: dir.into(), problem: self.to_string() }
            }
        }
    }
}

/// The crate writes small files aside and renames them; those that a crash left have names of chance.
fn remove_leftovers(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(".tmp") {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// The error when the system refuses the crate something. The crate does not name the file.
fn not_opened(dir: &Path, attempt: &'static str, error: lsm_tree::Error) -> OpenError {
    let lsm_tree::Error::Io(source) = error else {
        return OpenError::Store { path: dir.into(), problem: text(&error) };
    };
    OpenError::directory(dir, attempt)(source)
}

/// The error when the crate meets damage. The crate does not name the file, so all are checked.
fn why_not_opened(dir: &Path, list: &List, problem: &str) -> OpenError {
    let found = list.tables.keys().find_map(|id| list::check_table(dir, *id, false).err());
    match found {
        Some(found) => found.into_error(dir),
        None => Problem::damaged(&dir.join(TABLES), problem).into_error(dir),
    }
}

const CACHE_BYTES: u64 = 4 << 20;
/// Descriptors that a flush needs at once, with a reserve. A merge needs one more for each run.
const FLUSH_FILES: usize = 8;
/// So many sorted runs are merged into the levels at once.
const L0_RUNS: u8 = 8;
const TABLE_BYTES: u64 = 16 << 20;
#[cfg(test)]
mod tests;
