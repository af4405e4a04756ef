//! Reads a store around its damage, for a recovery.
//!
//! A *gap* is the range of keys that unreadable bytes may hold. An entry counts as the newest of
//! its key only if no gap in its own or a newer run may hide that key.
//!
//! # Limits
//!
//! - The manifest must be readable, because nothing else gives the order of the runs.
//! - The last key of each block stays in memory.

mod blocks;
mod rebuild;

pub(super) use rebuild::{can_rebuild, rebuild_tables};

use std::iter::Peekable;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::vec;

use bytes::Bytes;
use lsm_tree::table::filter::block::FilterBlock;
use lsm_tree::table::filter::standard_bloom::Builder as Filter;
use lsm_tree::{InternalValue, SeqNo, UserKey};
use ring_core::backup::DamagedView;
use ring_core::ordered::{OrdMap, Order as _};
use ring_core::store::{KeyRange, StoreError, View};

use self::blocks::Blocks;
use super::findings::entry_range;
use super::manifest::{self, Layout, Listed, TABLES};
use super::output::Pointer;
use super::tables::{cause, not_opened};
use super::{long, store_error};
use crate::error::open::OpenError;

/// A store with damaged tables or with holes.
#[derive(Default)]
pub(crate) struct DamagedStore {
    paths: Vec<PathBuf>,
    /// The newest run comes first.
    runs: Vec<Run>,
    /// The value tables, by generation.
    values: OrdMap<SeqNo, Run>,
    holes: Vec<KeyRange>,
    /// The holes, the gaps of all runs, and the keys whose large values are unreadable.
    gaps: Vec<KeyRange>,
    /// A description of each damaged place.
    pub(crate) problems: Vec<String>,
}

/// The sound blocks of a sorted run, and its gaps. Each gap has the filter of its table.
#[derive(Default)]
struct Run {
    blocks: Vec<SoundBlock>,
    gaps: Vec<(KeyRange, Option<FilterBlock>)>,
}

struct SoundBlock {
    /// The index in [`DamagedStore::paths`].
    table: usize,
    place: Range<u64>,
    last: UserKey,
}

/// A position in a run.
struct Cursor<'a> {
    blocks: &'a [SoundBlock],
    entries: Peekable<vec::IntoIter<InternalValue>>,
}

/// Takes a key, its value or `None` for a tombstone, and whether that is the newest version.
type Visit<'a> = &'a mut dyn FnMut(&[u8], Option<&[u8]>, bool) -> bool;

impl DamagedStore {
    /// Reads all tables. Returns `None` if the store is sound.
    pub(crate) fn open(dir: &Path) -> Result<Option<Self>, OpenError> {
        let list = manifest::check_marker(dir).and_then(|_| manifest::salvage(dir));
        let list = list.map_err(|problem| problem.into_error(dir))?;
        let is_sound = |(id, sum): (&u64, &u128)| manifest::verify_checksum(dir, *id, *sum).is_ok();
        if list.layout.holes.is_empty() && list.tables.iter().all(is_sound) {
            return Ok(None);
        }
        let mut store = Self { holes: list.layout.holes.clone(), ..Self::default() };
        for (_, tables) in &list.layout.runs {
            let (run, _) = store.read_run(dir, &list.layout, tables)?;
            store.runs.push(run);
        }
        for table in &list.layout.values {
            let (run, generation) = store.read_run(dir, &list.layout, &[*table])?;
            store.values.extend(generation.map(|generation| (generation, run)));
        }
        if !store.holes.is_empty() {
            store.problems.push(format!("{} has an unfinished repair", dir.display()));
        }
        store.gaps = store.find_gaps().map_err(store_error(dir))?;
        Ok(Some(store))
    }

    /// Also returns the sequence number of the run's first entry.
    fn read_run(
        &mut self,
        dir: &Path,
        layout: &Layout,
        tables: &[Listed],
    ) -> Result<(Run, Option<SeqNo>), OpenError> {
        let (mut run, mut seqno) = (Run::default(), None);
        for listed in tables {
            let path = dir.join(TABLES).join(listed.id.to_string());
            let read = Blocks::read(&path, *listed, layout.identities.get(&listed.id).copied());
            let Blocks { sound, first, gaps, filter, problems } =
                read.map_err(|error| not_opened(&path, error, OpenError::read(&path)))?;
            // A gap without a bound of its own reaches to the nearest key of another table.
            if let Some((key, its)) = first {
                let open = run.gaps.iter_mut().filter(|(gap, _)| gap.to == END);
                open.for_each(|(gap, _)| gap.to = key.to_vec());
                seqno.get_or_insert(its + listed.seqno_offset);
            }
            let least = run.blocks.last().map(|block| long::after(&block.last)).unwrap_or_default();
            for gap in gaps {
                let (from, to) = (gap.from.unwrap_or(least.clone()), gap.to.unwrap_or(END.into()));
                // A block may hold only older versions of the key before it.
                run.gaps.extend((from < to).then(|| (KeyRange::new(from, to), filter.clone())));
            }
            let table = self.paths.len();
            let sound = sound.into_iter().map(|(place, last)| SoundBlock { table, place, last });
            run.blocks.extend(sound);
            self.problems.extend(problems.iter().map(|it| format!("{} {it}", path.display())));
            self.paths.push(path);
        }
        Ok((run, seqno))
    }

    fn find_gaps(&self) -> Result<Vec<KeyRange>, StoreError> {
        let of_runs = self.runs.iter().flat_map(|run| run.gaps.iter().map(|(gap, _)| gap));
        let mut gaps = Vec::from_iter(of_runs.chain(&self.holes).cloned());
        self.merge(&[], END, &mut |entry, _| {
            let (key, pointer) = (&entry.key.user_key, pointer_of(&entry)?);
            let is_lost = pointer.is_some_and(|pointer| self.value_block(key, pointer).is_none());
            gaps.extend(is_lost.then(|| entry_range(key)));
            Ok(true)
        })?;
        gaps.order();
        Ok(gaps)
    }

    /// Visits the keys in `from..to`, with large values and very long keys resolved.
    fn walk(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        self.merge(long::head(from).unwrap_or(from), to, &mut |entry, is_newest| {
            let key = &entry.key.user_key[..];
            if entry.is_tombstone() {
                return Ok(key < from || visit(key, None, is_newest));
            }
            let Some(value) = self.value_of(&entry)? else {
                return Ok(key < from || visit(key, Some(&[]), false));
            };
            if key.len() < long::HEAD {
                return Ok(visit(key, Some(&value), is_newest));
            }
            let bundle = long::open(&value);
            let bundle = bundle.ok_or_else(|| StoreError::failure("some long keys are damaged"))?;
            let all = bundle.iter().map(|(rest, value)| ([key, rest].concat(), value));
            let mut within = all.filter(|(key, _)| (from..to).contains(&&key[..]));
            Ok(within.all(|(key, value)| visit(&key, Some(value), is_newest)))
        })
    }

    /// Visits the last readable entry of each key, and says whether it is the newest.
    fn merge(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(InternalValue, bool) -> Result<bool, StoreError>,
    ) -> Result<(), StoreError> {
        let mut cursors = Vec::from_iter(self.runs.iter().map(|run| run.cursor(from)));
        let mut last: Option<UserKey> = None;
        loop {
            let mut least: Option<(UserKey, usize)> = None;
            for (run, cursor) in cursors.iter_mut().enumerate() {
                if let Some(key) = self.peek(cursor, from)?
                    && least.as_ref().is_none_or(|(least, _)| key < least)
                {
                    least = Some((key.clone(), run));
                }
            }
            let Some((key, run)) = least.filter(|(key, _)| key[..] < *to) else { return Ok(()) };
            let entry = cursors[run].entries.next().expect("just peeked");
            if last.replace(key.clone()).as_ref() != Some(&key)
                && !visit(entry, !self.may_hide(&key, &self.runs[..=run]))?
            {
                return Ok(());
            }
        }
    }

    /// Whether a hole, or a gap of these runs, may have an entry of this key.
    fn may_hide(&self, key: &[u8], runs: &[Run]) -> bool {
        let range = || entry_range(key);
        let may_have = |filter: &FilterBlock| {
            filter.maybe_contains_hash(Filter::get_hash(&range().from)).unwrap_or(true)
        };
        let mut gaps = runs.iter().flat_map(|run| &run.gaps);
        gaps.any(|(gap, filter)| gap.contains(key) && filter.as_ref().is_none_or(may_have))
            || self.holes.iter().any(|hole| hole.overlaps(key, &long::after(key)))
    }

    /// The cursor's next key that is not less than `from`.
    fn peek<'c>(
        &self,
        cursor: &'c mut Cursor<'_>,
        from: &[u8],
    ) -> Result<Option<&'c UserKey>, StoreError> {
        if cursor.entries.peek().is_none()
            && let Some(block) = cursor.blocks.split_off_first()
        {
            let mut entries = self.read(block)?;
            entries.retain(|entry| entry.key.user_key[..] >= *from);
            cursor.entries = entries.into_iter().peekable();
        }
        Ok(cursor.entries.peek().map(|entry| &entry.key.user_key))
    }

    /// Returns `None` for a large value that is unreadable.
    fn value_of(&self, entry: &InternalValue) -> Result<Option<Bytes>, StoreError> {
        let Some(pointer) = pointer_of(entry)? else { return Ok(Some(entry.value.clone().into())) };
        let Some(block) = self.value_block(&entry.key.user_key, pointer) else { return Ok(None) };
        Ok(self.read(block)?.pop().map(|entry| entry.value.into()))
    }

    /// Each block of a value table holds one value.
    fn value_block(&self, key: &[u8], pointer: Pointer) -> Option<&SoundBlock> {
        let blocks = self.values.get(&pointer.generation)?.cursor(key).blocks;
        blocks.first().filter(|block| block.last[..] == *key)
    }

    fn read(&self, block: &SoundBlock) -> Result<Vec<InternalValue>, StoreError> {
        let path = &self.paths[block.table];
        blocks::read(path, &block.place).map_err(|error| {
            let (path, offset, cause) = (path.display(), block.place.start, cause(&error));
            StoreError::failure(format!("{path} can no longer be read at byte {offset} ({cause})"))
        })
    }
}

impl Run {
    fn cursor(&self, from: &[u8]) -> Cursor<'_> {
        let first = self.blocks.partition_point(|block| block.last[..] < *from);
        Cursor { blocks: &self.blocks[first..], entries: Vec::new().into_iter().peekable() }
    }
}

impl View for DamagedStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let mut found = None;
        self.walk(key, &[key, &[0]].concat(), &mut |_, value, is_newest| {
            found = is_newest.then(|| value.map(Bytes::copy_from_slice));
            false
        })?;
        // Without a row, only a hidden entry or an unreadable large value can matter.
        let is_absent = || {
            let range = entry_range(key);
            !self.may_hide(key, &self.runs) && !self.gaps.contains(&range)
        };
        found.or_else(|| is_absent().then_some(None)).ok_or_else(in_gap)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        if reverse {
            let mut all = Vec::new();
            self.scan(from, to, false, &mut |key, value| {
                all.push((key.to_vec(), value.to_vec()));
                true
            })?;
            let _: bool = all.iter().rev().all(|(key, value)| visit(key, value));
            return Ok(());
        }
        let gap = self.gaps.iter().find(|gap| gap.overlaps(from, to));
        let (mut goes_on, mut is_sound) = (true, true);
        self.scan_readable(from, gap.map_or(to, |gap| &gap.from), &mut |key, value, is_newest| {
            is_sound = is_newest;
            goes_on = is_sound && visit(key, value);
            goes_on
        })?;
        if !is_sound || (goes_on && gap.is_some()) { Err(in_gap()) } else { Ok(()) }
    }
}

impl DamagedView for DamagedStore {
    fn gaps(&self) -> &[KeyRange] {
        &self.gaps
    }

    fn holes(&self) -> &[KeyRange] {
        &self.holes
    }

    fn scan_readable(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8], bool) -> bool,
    ) -> Result<(), StoreError> {
        self.walk(from, to, &mut |key, value, is_newest| {
            value.is_none_or(|value| visit(key, value, is_newest))
        })
    }
}

fn pointer_of(entry: &InternalValue) -> Result<Option<Pointer>, StoreError> {
    Pointer::of(entry).map_err(|error| StoreError::failure(cause(&error)))
}

fn in_gap() -> StoreError {
    StoreError::damage("a damaged block may hold the key")
}

/// A bound above the keys of all shards.
const END: &[u8] = &[u8::MAX];

#[cfg(test)]
mod tests;
