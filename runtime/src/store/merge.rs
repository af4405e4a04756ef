//! Leveled merging, which limits the number of sorted runs that a read must search.
//!
//! Each flush adds a sorted run to level 0. Each of the other levels is a single run. The last
//! level has no size limit, and each level above it may hold an eighth of the size of the level
//! below. Levels that would be small stay empty. These sizes are uncompressed.

use lsm_tree::merge::Merger;
use lsm_tree::{InternalValue, UserKey};

use super::manifest::LAST_LEVEL;
use super::output::Output;
use super::table::{Table, blame};
use super::tables::Tables;
use super::version::{Run, Version};
use crate::sys::fork::Exclusive;

/// Tables that are merged into one level.
pub(super) struct Merge {
    /// Parts of runs, the newest first.
    inputs: Vec<Vec<Table>>,
    pub(super) level: u8,
    /// No older run exists, so a tombstone hides nothing after this merge.
    is_oldest: bool,
}

impl Merge {
    /// The merge that is most urgent, if one is due.
    pub(super) fn due(version: &Version, table_bytes: u64) -> Option<Self> {
        let level_bytes = |level| version.level(level).map_or(0, bytes);
        let last = level_bytes(LAST_LEVEL);
        let share = |level: u8| last / RATIO.pow(u32::from(LAST_LEVEL - level));
        let limit = |level: u8| share(level).max(table_bytes * RATIO);
        // The size of a level as a percentage of its limit.
        let load = |level: u8| match level {
            0 => ring_core::ids::len_u64(version.unmerged() * 100 / L0_RUNS),
            _ => level_bytes(level) * 100 / limit(level),
        };
        let level = (0..LAST_LEVEL).max_by_key(|&level| load(level))?;
        if load(level) < 100 {
            return None;
        } else if level > 0 {
            return Self::of_one_table(version, level);
        }
        let newest = &version.runs[..version.unmerged()];
        let inputs: Vec<Vec<Table>> = newest.iter().map(|run| run.tables.to_vec()).collect();
        let is_used = |&level: &u8| level_bytes(level) > 0 || share(level) >= table_bytes * 2;
        let level = (1..LAST_LEVEL).find(is_used).unwrap_or(LAST_LEVEL);
        // Do not rewrite a large level for a few small runs. Merge those runs within level 0
        // instead.
        let flushed: u64 = inputs.iter().map(|run| bytes(run)).sum();
        if flushed < table_bytes.min(level_bytes(level) / RATIO) {
            return Some(Self { inputs, level: 0, is_oldest: false });
        }
        Self::with_overlap(version, inputs, level)
    }

    /// Plans the merge of the two adjacent runs of level 0 that are smallest together, if that
    /// level has grown because larger merges lack room or wait for a repair.
    pub(super) fn smallest_pair(version: &Version, tables: &Tables) -> Option<Self> {
        let runs =
            Some(&version.runs[..version.unmerged()]).filter(|it| it.len() >= 2 * L0_RUNS)?;
        let is_blocked = |run: &Run| run.tables.iter().any(|table| tables.is_blocked(table));
        let pairs = runs.windows(2).filter(|pair| !pair.iter().any(is_blocked));
        let pair = pairs.min_by_key(|it| bytes(&it[0].tables) + bytes(&it[1].tables))?;
        let inputs = pair.iter().map(|run| run.tables.to_vec()).collect();
        Some(Self { inputs, level: 0, is_oldest: false })
    }

    /// Plans the merge of one table into the next level. It selects the table whose overlap with
    /// that level is smallest relative to the table's size.
    fn of_one_table(version: &Version, level: u8) -> Option<Self> {
        let next = version.level(level + 1).unwrap_or_default();
        let cost = |table: &&Table| {
            let range = &table.metadata.key_range;
            bytes(overlapping(next, range.min(), range.max())) * 100 / table.uncompressed_bytes()
        };
        let table = version.level(level)?.iter().min_by_key(cost)?;
        Self::with_overlap(version, vec![vec![table.clone()]], level + 1)
    }

    fn with_overlap(version: &Version, mut inputs: Vec<Vec<Table>>, level: u8) -> Option<Self> {
        let ranges = || inputs.iter().flatten().map(|table| &table.metadata.key_range);
        let least = ranges().map(|range| range.min()).min()?;
        let greatest = ranges().map(|range| range.max()).max()?;
        let below = overlapping(version.level(level).unwrap_or_default(), least, greatest);
        if !below.is_empty() {
            inputs.push(below.to_vec());
        }
        let is_oldest = version.runs.iter().all(|run: &Run| run.level <= level);
        Some(Self { inputs, level, is_oldest })
    }

    pub(super) fn tables(&self) -> impl Iterator<Item = &Table> {
        self.inputs.iter().flatten()
    }

    /// The disk space to expect for the output. Interleaved runs may compress worse than each did
    /// alone, so compressed inputs count up to twice.
    pub(super) fn output_bytes(&self) -> u64 {
        let expected =
            |it: &Table| it.uncompressed_bytes().clamp(it.file_bytes(), 2 * it.file_bytes());
        self.tables().map(expected).sum()
    }

    /// The number of input runs, which is also the number of files read at once. With one run, the
    /// tables move to the new level without a rewrite.
    pub(super) fn runs(&self) -> usize {
        self.inputs.len()
    }

    /// Writes the newest entry of each key.
    pub(super) fn write(&self, tables: &Tables, output: &mut Output<'_>) -> lsm_tree::Result<()> {
        let runs = self.inputs.iter().map(|run| run.iter().flat_map(read_through));
        let mut last: Option<UserKey> = None;
        for entry in Merger::new(runs.collect()) {
            tables.check_running()?;
            let entry = entry?;
            if last.as_ref() == Some(&entry.key.user_key) {
                continue;
            }
            last = Some(entry.key.user_key.clone());
            if !(self.is_oldest && entry.is_tombstone()) {
                output.push(entry)?;
            }
        }
        Ok(())
    }
}

/// Reads all entries of a table, bypassing the block cache.
pub(super) fn read_through(table: &Table) -> impl Iterator<Item = lsm_tree::Result<InternalValue>> {
    let (exclusive, scanner) = Exclusive::of_hidden(&table.path, || table.scan());
    let (entries, error) = match scanner {
        Ok(entries) => (Some(entries), None),
        Err(error) => (None, Some(Err(error))),
    };
    let all = error.into_iter().chain(entries.into_iter().flatten());
    all.map(move |entry| {
        let _until_dropped = &exclusive;
        entry.map_err(|e| blame(table.id(), e))
    })
}

pub(super) fn overlapping<'a>(
    run: &'a [Table],
    least: &UserKey,
    greatest: &UserKey,
) -> &'a [Table] {
    let first = run.partition_point(|table| table.metadata.key_range.max() < least);
    let end = run.partition_point(|table| table.metadata.key_range.min() <= greatest);
    &run[first..end]
}

pub(super) fn bytes(tables: &[Table]) -> u64 {
    tables.iter().map(Table::uncompressed_bytes).sum()
}

/// Level 0 is merged when it has this many runs.
pub(super) const L0_RUNS: usize = 8;
/// The ratio of a level's size to the size of the level above it.
const RATIO: u64 = 8;
