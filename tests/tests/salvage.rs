//! Damage in the files of a member that is alone: what it serves, and what `ring recover` keeps.
//!
//! `RING_TABLE_FLIPS` sets the number of random flips in its tables. The default is 12.

mod entries;
mod model;

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use libring::Node;
use libring::backup::{self, Control, LossKind, Missing, NewMember, Recovered};
use libring::diagnostics::inspect_directory;
use ring_core::rng::Rng;
use tests::program::{Program, ring, run_ring};
use tests::skip::skip;

use self::model::{Model, options};

#[tokio::test]
async fn random_flips_in_tables_serve_and_recover_no_wrong_value() {
    let flips = std::env::var("RING_TABLE_FLIPS").map_or(12, |it| it.parse().expect("a number"));
    let root = tempfile::tempdir().unwrap();
    let images = [root.path().join("killed"), root.path().join("closed")];
    let model = Model::fill(&images[0]).await;
    copy(&images[0], &images[1]);
    Node::open(options(&images[1])).await.unwrap().close().await.unwrap();

    let (mut rng, mut kept_counts) = (Rng::new(114), Vec::new());
    for trial in 0..flips {
        let (dir, mut model) = (tempfile::tempdir().unwrap(), model.clone());
        let old = dir.path().join("old");
        copy(&images[trial % 2], &old);
        // The few flips of a default run must also meet the small tables.
        let place = flip_any(&old, &mut rng, flips < 100 && trial % 3 > 0);
        eprintln!("trial {trial}: {place}");
        if trial % 4 >= 2 {
            model.check_served(&old).await;
        }
        let (found, kept) = recover_and_check(&old, &model).await;
        assert!(found.shards.iter().all(|it| it.is_current), "{found:?}");
        kept_counts.push(kept);
    }
    let (all, kept): (usize, usize) = (model.keys() * flips, kept_counts.iter().sum());
    let least = kept_counts.iter().min().unwrap();
    eprintln!("{kept} of {all} keys survived; at least {least} of {}", model.keys());
    assert!(kept * 10 > all * 8);
}

#[tokio::test]
async fn a_bad_index_or_trailer_costs_nothing_and_a_bad_value_its_key() {
    let root = tempfile::tempdir().unwrap();
    // The folder of a replaced member is inside another data directory, and has no lock.
    let old = root.path().join("data/replaced");
    let model = Model::fill(&old).await;
    fs::remove_file(old.join("LOCK")).unwrap();
    let tables = files(&old.join("store/tables"));
    let large = model.large_value();
    let (path, offset) =
        tables.iter().find_map(|it| Some((it, find(it, &large[99..131])?))).unwrap();
    flip(path, offset);
    let remedy = &inspect_directory(&old).problems[0].remedy;
    assert!(remedy.starts_with("start this member") && remedy.contains("ring recover"), "{remedy}");

    for (table, from_end) in tables.iter().zip([1, 60, 400].into_iter().cycle()) {
        flip(table, fs::read(table).unwrap().len() - from_end);
    }
    let (found, kept) = recover_and_check(&old, &model).await;
    let lost = Vec::from_iter(found.shards.iter().flat_map(|it| &it.lost).map(|it| it.kind));
    assert_eq!((lost, kept), (vec![LossKind::Keys], model.keys() - 1), "{found:?}");

    let new = root.path().join("new");
    let exit = run_ring(&["recover", old.to_str().unwrap(), "--data", new.to_str().unwrap()]);
    for part in [r#"partition "p0" may lack the key "large""#, "2 whole, 0 may lack their last"] {
        assert!(exit.ok().contains(part), "{exit:?}");
    }
}

#[tokio::test]
async fn a_start_rebuilds_tables_that_are_damaged_outside_their_data() {
    let dir = tempfile::tempdir().unwrap();
    let model = Model::fill(dir.path()).await;
    let tables = files(&dir.path().join("store/tables"));
    for (table, from_end) in tables.iter().zip([1, 60, 400].into_iter().cycle()) {
        flip(table, fs::read(table).unwrap().len() - from_end);
    }
    let problems = inspect_directory(dir.path()).problems;
    assert_eq!(problems.len(), tables.len());
    assert!(problems.iter().all(|it| it.remedy.ends_with("without loss")), "{problems:?}");

    Node::open(options(dir.path())).await.unwrap().close().await.unwrap();
    assert_eq!(inspect_directory(dir.path()).problems, []);
    let (found, kept) = recover_and_check(dir.path(), &model).await;
    assert_eq!((found.damage, kept), (vec![], model.keys()));
}

#[tokio::test]
async fn a_flipped_bit_in_the_wal_yields_the_state_before_it() {
    check_damaged_wal(|segment, offset, _| flip(segment, offset)).await;
}

#[tokio::test]
async fn a_bad_sector_in_the_wal_yields_the_state_before_it() {
    let Some(library) = tests::native::bad_sector() else {
        let name = "a_bad_sector_in_the_wal_yields_the_state_before_it";
        return skip(name, "needs Linux and a C compiler");
    };
    check_damaged_wal(|segment, offset, recover| {
        let inode = segment.metadata().unwrap().ino().to_string();
        recover.env("RING_BAD_INODE", inode).env("RING_BAD_OFFSET", offset.to_string());
        recover.env("LD_PRELOAD", &library);
    })
    .await;
}

/// Overwrites a key, and lets `damage` spoil the middle of its tenth value in the WAL.
async fn check_damaged_wal(damage: impl FnOnce(&Path, usize, &mut Command)) {
    let root = tempfile::tempdir().expect("the temporary directory can be written");
    let [old, new] = ["old", "new"].map(|name| root.path().join(name));
    let value = |number: u32| format!("<{number}>{}", " ".repeat(12_000));
    let node = Node::open(options(&old)).await.expect("the member starts");
    for number in 1..20 {
        node.partition("p").put("k", value(number)).await.expect("the member works");
    }
    model::kill(node).await;
    let segment = files(&old.join("log")).pop().expect("the WAL has a file");
    let mut recover = ring();
    recover.arg("recover").arg(&old).arg("--data").arg(&new);
    damage(&segment, find(&segment, b"<10>").expect("it is in the WAL") + 6000, &mut recover);

    let exit = Program::spawn(recover).wait_exit();
    assert!(exit.ok().contains("has an older state"), "{exit:?}");
    let node = Node::open(options(&new)).await.expect("the recovered member starts");
    let found = node.partition("p").get("k").await.expect("the member works");
    assert!(found.is_some_and(|found| found.value == value(9)));
}

/// Also returns the number of keys that were kept.
async fn recover_and_check(old: &Path, model: &Model) -> (Recovered, usize) {
    let new = tempfile::tempdir().expect("the temporary directory can be written");
    let found = backup::recover([old], NewMember::at(new.path()), Control::default()).await;
    let found = found.expect("a table does not prevent a recovery");
    for shard in &found.shards {
        assert_eq!(shard.missing == Missing::Nothing, shard.is_current && shard.lost.is_empty());
    }
    let kept = model.check_recovered(new.path(), &found).await;
    (found, kept)
}

/// Flips a bit in a table. Each byte is equally likely, or else each table.
fn flip_any(dir: &Path, rng: &mut Rng, is_by_table: bool) -> String {
    let tables = files(&dir.join("store/tables"));
    let len = |path: &PathBuf| path.metadata().expect("the table exists").len();
    let weight = |path: &PathBuf| if is_by_table { 1 } else { len(path) };
    let mut left = rng.below(tables.iter().map(weight).sum());
    let table = tables.iter().find(|it| left.checked_sub(weight(it)).map(|it| left = it).is_none());
    let table = table.expect("the weights add up");
    let offset = rng.below(len(table));
    flip(table, offset.try_into().expect("the table is small"));
    format!("{} at byte {offset} of {}", table.display(), len(table))
}

fn flip(path: &Path, offset: usize) {
    let mut bytes = fs::read(path).expect("the file is readable");
    bytes[offset] ^= 1 << (offset % 8);
    fs::write(path, bytes).expect("the file is writable");
}

fn find(path: &Path, needle: &[u8]) -> Option<usize> {
    let bytes = fs::read(path).expect("the file is readable");
    bytes.windows(needle.len()).position(|window| window == needle)
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("the directory exists");
    let mut paths = Vec::from_iter(entries.map(|entry| entry.expect("it is readable").path()));
    paths.sort();
    paths
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).expect("the temporary directory can be written");
    for path in files(from) {
        let target = to.join(path.file_name().expect("it has a name"));
        if path.is_dir() {
            copy(&path, &target);
        } else {
            fs::copy(path, target).expect("the temporary directory can be written");
        }
    }
}
