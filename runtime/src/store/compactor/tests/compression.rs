//! Compressed tables: their format marker, their size, and the rules that depend on sizes.

use super::*;
use crate::store::tests::noise;

fn compressing() -> (TempDir, Tables) {
    let (dir, tables) = tables();
    tables.allow_separation();
    tables.allow_compression();
    (dir, tables)
}

/// The size of the tables that hold these writes.
fn stored_bytes((_dir, tables): (TempDir, Tables), writes: &Writes) -> u64 {
    tables.allow_separation();
    add(&tables, writes.clone());
    tables.present().bytes()
}

#[test]
fn json_takes_little_more_than_lz4_gives_in_blocks_of_4_kib() {
    let mut rng = Rng::new(1);
    let mut pair = |_| {
        let item = |_| {
            let (id, cents) = (rng.next(), rng.below(100_000));
            format!(r#"{{"id":"{id:016x}","status":"shipped","cents":{cents}}}"#)
        };
        let value = format!("[{}]", Vec::from_iter((0..8).map(item)).join(","));
        (Bytes::from(format!("order/{:016x}", rng.next())), Some(Bytes::from(value)))
    };
    let mut pairs: Writes = (0..2000).map(&mut pair).collect();
    pairs.sort();
    let parts = pairs.iter().flat_map(|(key, value)| [&key[..], value.as_deref().unwrap()]);
    let plain = Vec::from_iter(parts).concat();
    let reference: usize = plain.chunks(4096).map(|block| lz4_flex::compress(block).len()).sum();
    assert!(reference < plain.len() * 6 / 10, "{reference} of {}", plain.len());
    let stored = stored_bytes(compressing(), &pairs);
    assert!(stored <= len_u64(reference) * 12 / 10, "{stored} for {reference}");
}

#[test]
fn random_bytes_grow_by_at_most_2_percent() {
    for (count, len) in [(5000, 8), (1000, 470), (100, 5000), (20, LARGE_BYTES), (1, 1 << 20)] {
        let pairs = (0..count).map(|n| (noise(n + count, 16), Some(noise(n, len)))).collect();
        let [before, after] = [tables(), compressing()].map(|it| stored_bytes(it, &pairs));
        assert!(after <= before * 102 / 100, "{len} B: {after} for {before}");
    }
}

#[test]
fn only_format_9_compresses_and_a_full_compaction_converts_older_tables() {
    let mut bench = Bench::new();
    let path = bench.dir.path().join(MARKER);
    let marker = || fs::read_to_string(&path).unwrap();
    learn_format(&bench.store, 8);
    bench.flush([writes(0..1000, Some(1000)), writes([1000], Some(1 << 20))].concat());
    bench.compact();
    let before = bench.tables().present();
    assert!(!before.tables().any(Table::is_compressed));
    assert_eq!(before.uncompressed_bytes(), before.bytes());

    learn_format(&bench.store, 9);
    bench.flush(writes([1001], None));
    assert_eq!(marker(), Marker::Compressed.text());
    assert!(bench.tables().present().pairs() == before.pairs());
    assert!(!bench.compact().lacks_space);
    let after = bench.tables().present();
    assert!(after.tables().all(Table::is_compressed) && after.pairs() == before.pairs());
    assert!(after.bytes() < before.bytes() / 20, "{}", after.bytes());
    assert!(after.uncompressed_bytes().abs_diff(before.bytes()) < before.bytes() / 100);
    bench.compact();
    assert_eq!(bench.tables().present().number, after.number);

    drop((bench.store, before, after));
    let tables = Tables::open(bench.dir.path(), Arc::new(FdRetry::until(|| true))).unwrap();
    assert!(tables.compresses() && tables.separates());
}

#[test]
fn dead_tables_are_reclaimed_however_well_they_compress() {
    for (count, len) in [(2000, 1000), (8, 256 << 10)] {
        let mut bench = Bench::of(compressing());
        bench.flush(writes(0..count, Some(len)));
        bench.write(writes(0..count, None));
        bench.settle();
        assert!(bench.tables().present().uncompressed_bytes() < 10_000);
    }
}

#[test]
fn a_sweep_needs_room_only_for_its_compressed_output() {
    let sweep = |writes_before: Writes| {
        let (_dir, mut tables) = compressing();
        tables.files.table_bytes = 16 << 20;
        add(&tables, writes_before);
        add(&tables, writes([0], None));
        tables.sweep(1, 400_000).unwrap()
    };
    for (count, len) in [(2000, 1000), (100, 20_000)] {
        assert_eq!(sweep(writes(0..count, Some(len))), Swept::Done);
        let random = (0..count / 4).map(|number| (key(number), Some(noise(number, len))));
        assert_eq!(sweep(random.collect()), Swept::NoRoom);
    }
}

#[test]
fn compression_does_not_change_the_levels() {
    let levels = |(_dir, mut tables): (TempDir, Tables)| {
        tables.files.table_bytes = 64 << 10;
        for round in 0..16 {
            add(&tables, writes((0..200).map(|number| number * 16 + round), Some(1000)));
            while tables.merge().unwrap() {}
        }
        Vec::from_iter(tables.present().runs.iter().map(|run| run.level))
    };
    assert_eq!([levels(tables()), levels(compressing())], [[5, 6]; 2]);
}

/// Snapshots are not compressed, so catching up from such a WAL is still cheaper.
#[test]
fn the_wal_is_kept_up_to_the_uncompressed_size_of_the_store() {
    let mut bench = Bench::of(compressing());
    bench.flush([writes(0..10, Some(1 << 20)), writes([10], None)].concat());
    bench.settle();
    assert!(bench.bytes() < 100_000 && bench.wal.get().unwrap() > 10 << 20);
}
