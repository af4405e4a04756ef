use std::fs;
use std::sync::atomic::Ordering;

use super::*;
use crate::store::findings::tests::{Site, add_run, flip};
use crate::store::output::LARGE_BYTES;
use crate::store::table::Table;
use crate::store::tables::Recent;
use crate::store::uncached::UNREADABLE;

type Pairs = Vec<(Bytes, Bytes)>;

/// Old values, and a newer run that deletes some, and one that overwrites some. Returns the pairs
/// and the tables of the two newer runs.
fn fill(site: &Site, compresses: bool) -> (Pairs, [Table; 2]) {
    let tables = site.open();
    tables.files.compresses.store(compresses, Ordering::Relaxed);
    add_run(&tables, 0..1200, Some(3));
    let newer = [add_run(&tables, 50..700, None), add_run(&tables, 600..900, Some(40))];
    (tables.present().pairs().unwrap(), newer)
}

/// Checks that no read is wrong, and that gaps cover what is missing. Returns the kept pairs.
fn check(site: &Site, expected: &Pairs) -> usize {
    let store = DamagedStore::open(&site.store()).unwrap().expect("the store is damaged");
    assert!(!store.problems.is_empty());
    let mut kept = OrdMap::new();
    let mut keep = |key: &[u8], value: &[u8], is_newest: bool| {
        kept.extend(is_newest.then(|| [key, value].map(Bytes::copy_from_slice).into()));
        true
    };
    store.scan_readable(&[], END, &mut keep).unwrap();
    let count = kept.len();
    for (place, (key, value)) in expected.iter().enumerate() {
        let found: Option<Bytes> = kept.remove(key);
        assert!(found.as_ref().is_none_or(|found| found == value), "{key:?}");
        assert!(found.is_some() || store.gaps.iter().any(|gap| gap.contains(key)), "{key:?}");
        if place % 50 == 0 || expected.len() < 50 {
            assert_eq!(store.get(key).ok(), found.map(Some), "{key:?}");
        }
    }
    assert!(kept.is_empty(), "deleted keys have returned: {kept:?}");
    assert_eq!(store.scan(&[], END, false, &mut |_, _| true).is_ok(), store.gaps.is_empty());
    count
}

#[test]
fn no_flip_or_truncation_brings_back_a_value_and_only_data_blocks_lose_keys() {
    for compresses in [false, true] {
        let site = Site::new();
        let (expected, newer) = fill(&site, compresses);
        for table in newer {
            let whole = fs::read(&*table.path).unwrap();
            let (data, len) = (table.metadata.file_size, u64::try_from(whole.len()).unwrap());
            let spread = (1..12).map(|step| len * step / 12);
            for offset in spread.chain([0, data, data + 40, len - 300, len - 60, len - 1]) {
                flip(&table.path, offset);
                let kept = check(&site, &expected);
                assert!(offset < data || kept == expected.len(), "at {offset}");
                assert!(kept + 120 > expected.len(), "{kept} at {offset}");
                fs::write(&*table.path, &whole[..usize::try_from(offset).unwrap()]).unwrap();
                check(&site, &expected);
                fs::write(&*table.path, &whole).unwrap();
            }
        }
    }
}

#[test]
fn a_bad_sector_or_a_bad_block_behind_a_bad_index_costs_only_its_keys() {
    let site = Site::new();
    let (expected, [_, table]) = fill(&site, true);
    flip(&table.path, table.metadata.file_size + 40);
    flip(&table.path, 5000);
    assert!((expected.len() - 120..expected.len()).contains(&check(&site, &expected)));
    UNREADABLE.set(4096..4097);
    assert!(check(&site, &expected) > 0);
    UNREADABLE.set(0..0);
}

#[test]
fn a_missing_or_foreign_table_hides_all_older_keys() {
    let (site, peer) = (Site::new(), Site::new());
    let (expected, [table, _]) = fill(&site, true);
    let (_, [foreign, _]) = fill(&peer, true);
    fs::copy(&*foreign.path, &*table.path).unwrap();
    assert_eq!(check(&site, &expected), 300);
    flip(&table.path, 50);
    assert_eq!(check(&site, &expected), 300);
    fs::remove_file(&*table.path).unwrap();
    assert_eq!(check(&site, &expected), 300);
}

#[test]
fn a_bad_large_value_costs_its_key_and_a_hole_all_of_its_keys() {
    let site = Site::new();
    let tables = site.open();
    add_run(&tables, 0..4, Some(9));
    add_run(&tables, 0..4, Some(LARGE_BYTES));
    let values = tables.present().values.values().next().unwrap().clone();
    let mut long_keys = Recent::new();
    for last in [1, 2] {
        long_keys.insert([&[b'z'; long::HEAD][..], &[last]].concat().into(), Some("v".into()));
    }
    tables.add(&long_keys).unwrap();
    let expected = tables.present().pairs().unwrap();
    flip(&values.path, 50);
    assert_eq!(check(&site, &expected), 5);
    tables.set_holes(&[entry_range(&expected[2].0)]).unwrap();
    assert_eq!(check(&site, &expected), 4);
}
