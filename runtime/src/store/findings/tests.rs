//! Findings, holes and repairs, on real files.

use std::fs;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ring_core::ids::len_u64;
use ring_core::store::{Store, View, WriteBatch};
use tempfile::TempDir;

use super::*;
use crate::logger::Logger;
use crate::store::disk::open_tables;
use crate::store::flusher::RUNS_MAX;
use crate::store::manifest::{self, Marker};
use crate::store::merge::L0_RUNS;
use crate::store::output::LARGE_BYTES;
use crate::store::page_cache::BAD_PAGE;
use crate::store::survey::{Goal, Survey};
use crate::store::tables::{Recent, Tables};
use crate::store::tests::noise;
use crate::store::uncached::UNREADABLE;
use crate::store::{DiskStore, ReadOnlyStore, Upkeep, inspect_directory};
use crate::sys::fd_retry::FdRetry;

/// A data directory.
pub(in crate::store) struct Site(pub(in crate::store) TempDir);

impl Site {
    pub(in crate::store) fn new() -> Self {
        let site = Self(tempfile::tempdir().unwrap());
        Tables::make(&site.store()).unwrap();
        site
    }

    pub(in crate::store) fn store(&self) -> PathBuf {
        self.0.path().join("store")
    }

    /// Opens the tables under format 8, unless they already have format 9.
    pub(in crate::store) fn open(&self) -> Tables {
        let tables = Tables::open(&self.store(), Arc::new(FdRetry::until(|| true))).unwrap();
        tables.allow_separation();
        tables.open_health();
        tables
    }

    /// Opens the store under format 9, with its flush and merge threads.
    fn start(&self) -> DiskStore {
        let tables = self.open();
        tables.allow_compression();
        DiskStore::of(tables, Box::new(|| ()), &Logger::new(None)).unwrap()
    }

    /// Adds a table whose second block is bad. Returns that block's range and one of its keys.
    fn add_damaged(&self) -> (KeyRange, Vec<u8>) {
        let table = add_run(&self.open(), 0..200, Some(100));
        let blocks = table.blocks().unwrap();
        flip_block(&table, 1);
        let [from, to] = [0, 1].map(|at| [blocks[at].end_key(), &[0][..]].concat());
        (KeyRange::new(from, to), blocks[1].end_key().to_vec())
    }
}

fn key(number: u64) -> Bytes {
    format!("key {number:05}").into()
}

/// Adds values of this length, or tombstones. Returns the table of their keys.
pub(in crate::store) fn add_run(
    tables: &Tables,
    keys: std::ops::Range<u64>,
    len: Option<usize>,
) -> Table {
    let mut run = Recent::new();
    for number in keys {
        run.insert(key(number), len.map(|len| noise(number, len)));
    }
    tables.add(&run).unwrap();
    tables.present().runs[0].tables[0].clone()
}

pub(in crate::store) fn flip(path: &Path, offset: u64) {
    let file = fs::File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ 4], offset).unwrap();
}

fn flip_block(table: &Table, block: usize) {
    flip(&table.path, *table.blocks().unwrap()[block].offset() + 50);
}

fn value_table(tables: &Tables) -> Table {
    tables.present().values.values().next().unwrap().clone()
}

fn ranges(tables: &Tables) -> Vec<KeyRange> {
    tables.findings.list().into_iter().map(|finding| finding.range).collect()
}

fn flush(store: &mut DiskStore, writes: Vec<(Bytes, Option<Bytes>)>) {
    store.write(WriteBatch { writes, whole: true }).unwrap();
    store.sync().unwrap();
}

#[track_caller]
pub(in crate::store) fn until(mut is_done: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while !is_done() {
        assert!(Instant::now() < deadline, "timed out");
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn repair(store: &mut DiskStore, hole: KeyRange) {
    store.set_holes(vec![hole]).unwrap();
    until(|| store.damage().unwrap().findings.is_empty());
}

fn compact(store: &DiskStore) {
    store.control().compact();
    until(|| {
        Upkeep::new(Instant::now()).step(store, Instant::now(), false, |_| ()).unwrap();
        !store.control().progress().unwrap().0
    });
}

#[test]
fn a_failed_read_reports_its_block_until_the_file_is_sound_again() {
    let site = Site::new();
    let (range, bad) = site.add_damaged();
    let store = site.start();
    assert_eq!(store.damage(), None);
    let error = store.snapshot().get(&bad).unwrap_err();
    assert!(error.is_damage() && error.cause().contains("tables/1 is damaged at byte"), "{error}");
    let expected = [Finding::new(range, true).in_table(1)];
    assert_eq!(store.damage().unwrap().findings, expected);
    for reverse in [false, true] {
        assert_eq!(store.scan(b"a", b"z", reverse, &mut |_, _| true), Err(error.clone()));
    }
    assert_eq!(store.get(&key(199)), Ok(Some(noise(199, 100))));
    assert_eq!(store.control().integrity().found_total, 1);
    drop(store);

    assert_eq!(site.start().damage().unwrap().findings, expected);
    flip_block(site.open().present().table(1).unwrap(), 1);
    assert_eq!(site.start().damage(), None);
}

/// This includes tombstones: a deleted key returns only inside a hole.
#[test]
fn a_repair_of_any_flip_or_truncation_changes_nothing_outside_the_findings() {
    let (mut lossy, mut lossless) = (0, 0);
    for step in 0..48 {
        let site = Site::new();
        let tables = site.open();
        tables.files.compresses.store(step % 2 == 0, Ordering::Relaxed);
        add_run(&tables, 0..1600, Some(1));
        let table = add_run(&tables, 50..1550, None);
        let offset = (fs::metadata(&*table.path).unwrap().len() - 1) * step / 47;
        if step % 5 == 0 {
            fs::File::options().write(true).open(&*table.path).unwrap().set_len(offset).unwrap();
        } else {
            flip(&table.path, offset);
        }
        assert!(tables.findings.check(&tables.present(), &table).unwrap(), "at {offset}");
        let holes = ranges(&tables);
        assert_eq!(holes.is_empty(), offset >= table.metadata.file_size, "at {offset}");
        *(if holes.is_empty() { &mut lossless } else { &mut lossy }) += 1;
        tables.set_holes(&holes).unwrap();
        assert_eq!(tables.repair(), Ok(true));
        assert!(tables.findings.is_empty());
        drop((table, tables));

        let is_visible = |number: &u64| {
            !(50..1550).contains(number) || holes.iter().any(|hole| hole.contains(&key(*number)))
        };
        let expected = (0..1600).filter(is_visible).map(|number| (key(number), noise(number, 1)));
        assert!(expected.eq(site.open().present().pairs().unwrap()), "at {offset}");
    }
    assert!(lossy > 5 && lossless > 5, "{lossy} and {lossless}");
}

#[test]
fn an_io_error_is_damage_only_while_other_blocks_are_readable() {
    let site = Site::new();
    let tables = site.open();
    let table = add_run(&tables, 0..400, Some(100));
    UNREADABLE.set(0..u64::MAX);
    assert!(tables.findings.check(&tables.present(), &table).is_err());
    assert!(tables.findings.is_empty());

    UNREADABLE.set(9000..9001);
    assert!(tables.findings.check(&tables.present(), &table).unwrap());
    tables.set_holes(&ranges(&tables)).unwrap();
    tables.repair().unwrap();
    UNREADABLE.set(0..0);
    assert!((280..400).contains(&tables.present().pairs().unwrap().len()));
}

#[test]
fn a_hole_fails_reads_everywhere_except_in_older_snapshots() {
    let site = Site::new();
    let mut store = site.start();
    store.write(WriteBatch { writes: vec![(key(5), Some(key(5)))], whole: true }).unwrap();
    let older = store.snapshot();
    store.set_holes(vec![KeyRange::new(key(5).into(), key(7).into())]).unwrap();
    let check = |view: &dyn View| {
        assert!(view.get(&key(5)).unwrap_err().is_damage());
        assert!(view.scan(&key(0), &key(6), true, &mut |_, _| true).unwrap_err().is_damage());
        assert!(view.scan_lengths(&key(6), b"z", 9, &mut |_, _| true).unwrap_err().is_damage());
        assert_eq!(view.get(&key(7)), Ok(None));
        assert_eq!(view.scan(&key(0), &key(5), false, &mut |_, _| true), Ok(()));
    };
    check(&store);
    check(&store.snapshot_range(b"a", b"z"));
    assert_eq!(older.get(&key(5)), Ok(Some(key(5))));
    drop(store);

    assert_eq!(manifest::check_marker(&site.store()).unwrap(), Marker::Compressed);
    check(&site.start());
    check(&ReadOnlyStore::open(&site.store()).unwrap());
    let problems = inspect_directory(site.0.path()).problems;
    assert!(problems.iter().any(|it| it.problem.contains("unfinished repair")), "{problems:?}");
}

#[test]
fn a_repair_waits_for_room_but_not_for_a_pause_and_keeps_the_original() {
    let site = Site::new();
    let (range, bad) = site.add_damaged();
    let original = fs::read(site.store().join("tables/1")).unwrap();
    let mut store = site.start();
    let (flusher, older) = (Arc::clone(store.flusher()), store.snapshot());
    flusher.postpone_merges(Instant::now() + Duration::from_secs(3600), 99);
    flusher.tables.capacity.store(0, Ordering::Relaxed);
    store.get(&bad).unwrap_err();
    store.set_holes(vec![range]).unwrap();
    std::thread::sleep(Duration::from_millis(50));
    assert_eq!(store.damage().unwrap().findings.len(), 1);

    flusher.tables.capacity.store(u64::MAX, Ordering::Relaxed);
    until(|| flusher.tables.findings.is_empty());
    let kept = fs::read_dir(site.store().join("damaged")).unwrap().next().unwrap().unwrap();
    assert_eq!(fs::read(kept.path()).unwrap(), original);

    store.set_holes(Vec::new()).unwrap();
    assert!(older.get(&bad).unwrap_err().is_damage());
    assert_eq!((store.damage(), store.get(&bad)), (None, Ok(None)));
    until(|| !site.store().join("damaged").exists());
}

#[test]
fn a_repair_drops_no_block_that_failed_after_its_hole_was_made() {
    let site = Site::new();
    let (range, bad) = site.add_damaged();
    let tables = site.open();
    tables.present().get(&bad).unwrap_err();
    tables.set_holes(&[range]).unwrap();
    flip_block(tables.present().table(1).unwrap(), 3);
    tables.repair().unwrap();
    assert_eq!(ranges(&tables).len(), 2);
    assert!(tables.present().table(1).is_some());
}

#[test]
fn an_interrupted_repair_is_repeated_even_without_the_health_file() {
    for (blocked, keeps_health) in [("tables/2", true), ("v3", false), (".tmp.current", true)] {
        let site = Site::new();
        let (range, bad) = site.add_damaged();
        let tables = site.open();
        tables.present().get(&bad).unwrap_err();
        tables.set_holes(std::slice::from_ref(&range)).unwrap();
        fs::create_dir(site.store().join(blocked)).unwrap();
        assert!(!tables.repair().unwrap_err().is_damage());
        drop(tables);
        fs::remove_dir(site.store().join(blocked)).unwrap();
        if !keeps_health {
            fs::remove_file(site.0.path().join("HEALTH")).unwrap();
            fs::create_dir(site.0.path().join("HEALTH")).unwrap();
        }

        let mut store = site.start();
        assert!(store.get(&bad).unwrap_err().is_damage());
        if !keeps_health {
            store.set_holes(Vec::new()).unwrap();
            assert!(store.get(&bad).unwrap_err().is_damage());
            repair(&mut store, range);
        }
        until(|| store.flusher().tables.present().table(1).is_none());
        assert_eq!(store.get(&key(199)), Ok(Some(noise(199, 100))));
    }
}

#[test]
fn a_bad_value_is_one_key_and_needs_no_hole_once_it_is_dead() {
    let site = Site::new();
    let tables = site.open();
    add_run(&tables, 0..3, Some(LARGE_BYTES));
    flip_block(&value_table(&tables), 1);
    assert!(tables.present().get(&key(1)).unwrap_err().is_damage());
    tables.repair().unwrap();
    assert_eq!(ranges(&tables), [KeyRange::new(key(1).into(), b"key 00001\0".into())]);

    add_run(&tables, 1..2, None);
    tables.repair().unwrap();
    assert!(tables.findings.is_empty());
    assert_eq!(
        tables.present().pairs().unwrap(),
        [0, 2].map(|it| (key(it), noise(it, LARGE_BYTES)))
    );
    assert_eq!(manifest::check_marker(&site.store()).unwrap(), Marker::Values);
}

#[test]
fn many_findings_are_joined() {
    let site = Site::new();
    let (tables, count) = (site.open(), len_u64(FINDINGS_MAX) + 1);
    add_run(&tables, 0..count, Some(LARGE_BYTES));
    (0..=FINDINGS_MAX).for_each(|block| flip_block(&value_table(&tables), block));
    tables.present().get(&key(0)).unwrap_err();
    let found = ranges(&tables);
    assert!(found.len() <= FINDINGS_MAX);
    assert!((0..count).all(|number| found.iter().any(|range| range.contains(&key(number)))));
}

#[test]
fn pointers_to_dropped_values_and_bundles_can_be_merged_and_deleted() {
    let long_key = |last| Bytes::from([&[b'k'; long::HEAD][..], &[last]].concat());
    for keys in [[key(1), key(1)], [long_key(0), long_key(255)]] {
        let site = Site::new();
        let mut store = site.start();
        flush(&mut store, keys.clone().map(|key| (key, Some(noise(1, LARGE_BYTES)))).into());
        flip_block(&value_table(&store.flusher().tables), 0);
        assert!(store.get(&keys[0]).unwrap_err().is_damage());
        let range = store.damage().unwrap().findings.remove(0).range;
        assert!(keys.iter().all(|key| range.contains(key)));
        repair(&mut store, range);
        store.set_holes(Vec::new()).unwrap();
        (0..L0_RUNS).for_each(|_| flush(&mut store, vec![(key(9), None)]));
        compact(&store);

        let mut deletions = Vec::new();
        let mut delete = |key: &[u8], _| {
            deletions.push((Bytes::copy_from_slice(key), None));
            true
        };
        store.scan_lengths(b"a", b"z", 99, &mut delete).unwrap();
        flush(&mut store, deletions);
        compact(&store);
        assert_eq!(store.control().bytes(), 0);
    }
}

#[test]
fn a_flush_replaces_an_unreadable_bundle_only_inside_a_hole() {
    let site = Site::new();
    let (tables, mut run) = (site.open(), Recent::new());
    run.insert(vec![7; long::HEAD + 1].into(), Some(key(1)));
    tables.add(&run).unwrap();
    flip_block(tables.present().table(1).unwrap(), 0);
    assert!(!tables.add(&run).unwrap_err().is_damage());
    tables.set_holes(&ranges(&tables)).unwrap();
    tables.add(&run).unwrap();
}

#[test]
fn under_format_8_a_merge_waits_and_its_finding_is_remembered() {
    let site = Site::new();
    let (range, _) = site.add_damaged();
    let tables = site.open();
    (0..L0_RUNS).for_each(|_| drop(add_run(&tables, 0..1, None)));
    assert_eq!(tables.merge(), Ok(false));
    drop(tables);
    assert_eq!(site.open().findings.list(), [Finding::new(range, true).in_table(1)]);
}

#[test]
fn under_format_8_a_survey_skips_a_damaged_table_and_selects_the_others() {
    let site = Site::new();
    let tables = site.open();
    let damaged = add_run(&tables, 0..1000, Some(100));
    (0..damaged.blocks().unwrap().len()).for_each(|block| flip_block(&damaged, block));
    let dead = add_run(&tables, 2000..3000, Some(100));
    add_run(&tables, 2000..3000, Some(1));
    let goal = Goal { is_quiet: true, streaks: true };
    let found = Survey::default().run(&tables, &Recent::new(), goal).unwrap();
    assert_eq!(found.sweeps, [(dead.id(), 0)]);
    assert_eq!(ranges(&tables).len(), 1);
}

#[test]
fn a_merge_that_waits_for_a_table_needs_all_its_findings() {
    let site = Site::new();
    let (_, bad) = site.add_damaged();
    let tables = site.open();
    flip_block(tables.present().table(1).unwrap(), 3);
    tables.present().get(&bad).unwrap_err();
    let blocking = || Vec::from_iter(tables.findings.list().iter().map(|it| it.is_blocking));
    assert_eq!(blocking(), [true, false]);

    (0..L0_RUNS).for_each(|_| drop(add_run(&tables, 0..1, None)));
    assert_eq!((tables.merge(), blocking()), (Ok(false), vec![true, true]));
}

#[test]
fn a_bad_page_in_the_cache_fails_no_read_no_merge_and_no_start() {
    let reads: [fn(&Site, Tables); 5] = [
        |_, tables| assert_eq!(tables.present().get(&key(0)), Ok(Some(noise(0, 100)))),
        |_, tables| assert_eq!(tables.present().pairs().unwrap().len(), 201),
        |_, tables| assert_eq!(tables.merge(), Ok(true)),
        |_, tables| assert_eq!(tables.present().get(&key(200)), Ok(Some(noise(200, LARGE_BYTES)))),
        |site, _| drop(open_tables(&site.store(), &Arc::new(FdRetry::until(|| true))).unwrap()),
    ];
    for (number, read) in reads.into_iter().enumerate() {
        let site = Site::new();
        let tables = site.open();
        let keys = add_run(&tables, 0..200, Some(100));
        add_run(&tables, 200..201, Some(LARGE_BYTES));
        (0..L0_RUNS).for_each(|_| drop(add_run(&tables, 300..301, None)));
        let table = if number == 3 { value_table(&tables) } else { keys };
        let offset = if number == 4 { *table.regions.metadata.offset() + 50 } else { 50 };
        flip(&table.path, offset);
        BAD_PAGE.set(Some((table.path.to_path_buf(), offset)));

        let findings = Arc::clone(&tables.findings);
        read(&site, tables);
        assert!(findings.is_empty() && BAD_PAGE.take().is_none(), "{number}");
    }
}

#[test]
fn a_range_rolls_back_to_the_last_sync_and_other_keys_stay() {
    let site = Site::new();
    let mut store = site.start();
    flush(&mut store, vec![(key(1), Some(key(1))), (key(2), Some(key(2)))]);
    let writes = vec![(key(1), None), (key(2), Some(key(0))), (key(3), Some(key(3)))];
    store.write(WriteBatch { writes, whole: false }).unwrap();
    let older = store.snapshot();
    assert!(store.roll_back_range(&key(1), &key(3)));
    assert_eq!(older.get(&key(1)), Ok(None));
    flush(&mut store, vec![(key(4), Some(key(4)))]);
    drop(store);

    assert_eq!(site.open().present().pairs().unwrap(), [1, 2, 3, 4].map(|it| (key(it), key(it))));
}

#[test]
fn a_blocked_merge_stops_neither_writes_nor_a_compaction_and_resumes_after_the_repair() {
    let site = Site::new();
    let (range, _) = site.add_damaged();
    let mut store = site.start();
    for round in 0..len_u64(RUNS_MAX) + 4 {
        flush(&mut store, vec![(key(1000 + round), Some(key(round)))]);
    }
    compact(&store);
    assert_eq!(store.damage().unwrap().findings, [Finding::new(range.clone(), true).in_table(1)]);

    repair(&mut store, range);
    until(|| store.flusher().tables.present().unmerged() < L0_RUNS);
    assert_eq!(store.get(&key(1000)), Ok(Some(key(0))));
}

#[test]
fn a_store_that_can_merge_nothing_fails_at_its_limit_of_runs() {
    let site = Site::new();
    let tables = site.open();
    tables.allow_compression();
    (0..RUNS_MAX).for_each(|_| flip_block(&add_run(&tables, 0..1, Some(99)), 0));
    assert_eq!(tables.merge().unwrap_err().kind(), ring_core::store::StoreErrorKind::Corruption);
}
