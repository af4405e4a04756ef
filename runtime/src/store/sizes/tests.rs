use std::path::Path;

use bytes::Bytes;
use ring_core::ids::len_u64;
use ring_core::rng::Rng;
use ring_core::store::{Store, WriteBatch};

use crate::logger::Logger;
use crate::store::tests::noise;
use crate::store::{DiskStore, ReadOnlyStore, VolumeStore};
use crate::sys::fd_retry::FdRetry;

fn open(dir: &Path) -> DiskStore {
    let fd_retry = FdRetry::until(|| true);
    let store = DiskStore::open(dir, Box::new(|| ()), fd_retry, &Logger::new(None)).unwrap();
    store.flusher().tables.allow_separation();
    store.flusher().tables.allow_compression();
    store
}

fn epoch(shard: u32, epoch: u32) -> Vec<u8> {
    [&[2][..], &shard.to_be_bytes(), &epoch.to_be_bytes()].concat()
}

fn estimate(store: &impl Store, shard: u32) -> u64 {
    store.approximate_bytes(&epoch(shard, 1), &epoch(shard, 2)).unwrap()
}

/// Writes random keys to a shard, the same ones each time. Returns the bytes of keys and values.
fn fill(store: &mut impl Store, shard: u32, count: u64, value: fn(u64) -> Option<Bytes>) -> u64 {
    let mut rng = Rng::new(shard.into());
    let mut key = || Bytes::from([epoch(shard, 1), rng.next().to_be_bytes().to_vec()].concat());
    let writes: Vec<_> = (0..count).map(|number| (key(), value(number))).collect();
    let bytes = writes.iter().map(|it| it.0.len() + it.1.as_ref().map_or(0, Bytes::len)).sum();
    store.write(WriteBatch { writes, whole: true }).unwrap();
    len_u64(bytes)
}

/// Fills shards whose sizes, values and compressibility differ widely.
fn fill_unevenly(store: &mut impl Store) -> [u64; 7] {
    [
        fill(store, 0, 100, |number| Some(noise(number, 400))),
        fill(store, 1, 20_000, |_| Some(vec![0; 400].into())),
        0,
        fill(store, 3, 3, |number| Some(noise(number, 10))),
        fill(store, 4, 3000, |_| Some(Bytes::new())),
        fill(store, 5, 30, |_| Some(vec![0; 20_000].into())),
        fill(store, 6, 10, |number| Some(noise(number, 20_000))),
    ]
}

#[track_caller]
fn assert_near(store: &impl Store, expected: &[u64], percent: u64, slack_bytes: u64) {
    for (shard, &bytes) in (0..).zip(expected) {
        let found = estimate(store, shard);
        let is_near = found.abs_diff(bytes) <= bytes * percent / 100 + slack_bytes;
        assert!(is_near, "shard {shard}: {found} for {bytes}");
    }
    let all = store.approximate_bytes(&[], &[255]).unwrap();
    let sum: u64 = expected.iter().sum();
    assert!((sum / 2..sum * 2).contains(&all), "{all} for {sum}");
    assert_eq!(store.approximate_bytes(&epoch(1, 1), &epoch(1, 1)), Some(0));
    assert_eq!(store.approximate_bytes(&epoch(1, 0), &epoch(1, 1)), Some(0));
    assert_eq!(store.approximate_bytes(&[255], &[]), Some(0));
}

#[test]
fn a_store_in_memory_estimates_each_shard() {
    let mut store = VolumeStore::new(None);
    assert_eq!(estimate(&store, 0), 0);
    let expected = fill_unevenly(&mut store);
    assert_near(&store, &expected, 20, 0);
}

#[test]
fn shards_that_share_tables_are_estimated_before_and_after_a_flush_and_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    DiskStore::make(dir.path()).unwrap();
    let mut store = open(dir.path());
    let expected = fill_unevenly(&mut store);
    assert_near(&store, &expected, 20, 0);

    let flusher = std::sync::Arc::clone(store.flusher());
    let held = flusher.hold_list();
    store.start_sync().unwrap();
    assert_near(&store, &expected, 20, 0);
    drop(held);
    store.sync().unwrap();
    assert_near(&store, &expected, 1, 0);

    drop((store, flusher));
    assert_near(&open(dir.path()), &expected, 20, 5000);
    assert_near(&ReadOnlyStore::open(dir.path()).unwrap(), &expected, 20, 5000);
}

#[test]
fn deleted_data_counts_until_it_is_swept() {
    let dir = tempfile::tempdir().unwrap();
    DiskStore::make(dir.path()).unwrap();
    let mut store = open(dir.path());
    let bytes = fill(&mut store, 0, 8, |_| Some(vec![0; 256 << 10].into()));
    store.sync().unwrap();
    drop(store);
    let mut store = open(dir.path());
    fill(&mut store, 0, 8, |_| None);
    store.sync().unwrap();
    assert_near(&store, &[bytes], 1, 0);

    for id in 1..=3 {
        store.flusher().tables.sweep(id, u64::MAX).unwrap();
    }
    store.flusher().publish();
    assert_eq!(estimate(&store, 0), 0);
}
