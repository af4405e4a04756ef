//! A sweep rewrites one table without its dead entries, keeping the table's position in its sorted
//! run.
//!
//! An entry is dead when a newer run has its key. A tombstone is also dead when no older run has
//! its key. A value in such a table is dead when the newest entry of its key does not point to it.
//! A dead entry never becomes live again, so flushes may continue during a sweep.
//!
//! A sweep needs free space only for the live part of one table, so it needs no space if the whole
//! table is dead.

use std::ops::Bound;

use lsm_tree::InternalValue;

use super::merge::{bytes, overlapping, read_through};
use super::output::{Output, Pointer, is_large};
use super::table::Table;
use super::tables::Tables;
use super::version::{Run, Version, entries, find, find_in};

/// A table and its position in a version of the table list.
#[derive(Clone, Copy)]
pub(super) struct Placed<'a> {
    pub(super) version: &'a Version,
    pub(super) table: &'a Table,
    /// The index of its run. `None` for a value table.
    pub(super) run: Option<usize>,
}

impl<'a> Placed<'a> {
    /// All tables: first the value tables, then the runs from oldest to newest. Sweeping each table
    /// once in this order leaves no dead entry.
    pub(super) fn all(version: &'a Version) -> impl Iterator<Item = Self> {
        let values = version.values.values().map(move |table| Self { version, table, run: None });
        let keys = version.runs.iter().enumerate().rev().flat_map(move |(index, run)| {
            run.tables.iter().map(move |table| Self { version, table, run: Some(index) })
        });
        values.chain(keys)
    }

    /// Whether the table's entry for this key is dead.
    pub(super) fn is_dead(self, key: &[u8], is_tombstone: bool) -> lsm_tree::Result<bool> {
        let runs = &self.version.runs;
        let Some(run) = self.run else {
            let pointer = find(runs, key)?.as_ref().map_or(Ok(None), Pointer::of)?;
            let generation = self.table.get_highest_seqno();
            return Ok(pointer.is_none_or(|pointer| pointer.generation != generation));
        };
        Ok(find(&runs[..run], key)?.is_some()
            || (is_tombstone && find(&runs[run + 1..], key)?.is_none()))
    }

    /// Whether a sweep would drop an entry, move a value to a value table, or compress the table.
    pub(super) fn needs_sweep(self, tables: &Tables) -> lsm_tree::Result<bool> {
        if tables.compresses() && !self.table.is_compressed() {
            return Ok(true);
        }
        let Some(run) = self.run else {
            for block in self.table.blocks()? {
                if self.is_dead(block.end_key(), false)? {
                    return Ok(true);
                }
            }
            return Ok(false);
        };
        let separates = tables.separates();
        let is_kept =
            |entry: InternalValue, is_dead: bool| Ok(!(is_dead || separates && is_large(&entry)));
        self.visit(run, tables, is_kept).map(|is_all_kept| !is_all_kept)
    }

    /// Writes the live entries.
    pub(super) fn write(self, tables: &Tables, output: &mut Output<'_>) -> lsm_tree::Result<()> {
        if let Some(run) = self.run {
            let copy = |entry: InternalValue, is_dead: bool| {
                if is_dead { Ok(true) } else { output.push(entry).map(|()| true) }
            };
            return self.visit(run, tables, copy).map(drop);
        }
        // Each block holds one value, so dead values are not read.
        for block in self.table.blocks()? {
            tables.check_running()?;
            if !self.is_dead(block.end_key(), false)? {
                let entry = find_in(self.table, block.end_key())?;
                output.push_value(entry.ok_or(lsm_tree::Error::Unrecoverable)?)?;
            }
        }
        Ok(())
    }

    /// Calls `visit` with each entry and whether it is dead. Returns false as soon as `visit` does.
    fn visit(
        self,
        run: usize,
        tables: &Tables,
        mut visit: impl FnMut(InternalValue, bool) -> lsm_tree::Result<bool>,
    ) -> lsm_tree::Result<bool> {
        let (runs, range) = (&self.version.runs, &self.table.metadata.key_range);
        let span = (Bound::Included(range.min().clone()), Bound::Included(range.max().clone()));
        // Newer runs are scanned in step with this table while they are small. Otherwise a sweep
        // would take the longer, the further the sweeps are behind.
        let (scanned, searched) = runs[..run].split_at(self.runs_to_scan(run));
        let mut newer = entries(scanned, &span, false);
        let mut next = newer.next().transpose()?;
        // A table of release 0.1.0 may hold older versions of a key after the newest version.
        let mut last = None;
        for entry in read_through(self.table) {
            tables.check_running()?;
            let entry = entry?;
            let key = &entry.key.user_key;
            while next.as_ref().is_some_and(|next| next.key.user_key < *key) {
                next = newer.next().transpose()?;
            }
            let is_dead = last.replace(key.clone()).as_ref() == Some(key)
                || next.as_ref().is_some_and(|next| next.key.user_key == *key)
                || find(searched, key)?.is_some()
                || (entry.is_tombstone() && find(&runs[run + 1..], key)?.is_none());
            if !visit(entry, is_dead)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// How many of the newest runs are cheaper to scan than to search for each key of this table.
    fn runs_to_scan(self, run: usize) -> usize {
        let range = &self.table.metadata.key_range;
        let mut total = 0;
        let is_cheap = |newer: &&Run| {
            total += bytes(overlapping(&newer.tables, range.min(), range.max()));
            total <= SEARCH_BYTES * self.table.metadata.item_count
        };
        self.version.runs[..run].iter().take_while(is_cheap).count()
    }
}

/// A scan of this many bytes takes about as long as the search for one key.
const SEARCH_BYTES: u64 = 1 << 10;
