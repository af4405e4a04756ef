use std::env;
use std::process::Command;

use bytes::Bytes;
use ring_core::rng::Rng;
use ring_core::store::{Store, WriteBatch};
use tempfile::TempDir;

use super::*;
use crate::logger::Logger;
use crate::store::DiskStore;
use crate::store::inspect::{DirectoryProblem, DirectoryReport};
use crate::store::tables::Tables;
use crate::sys::fd_retry::FdRetry;

type Pairs = Vec<(Bytes, Bytes)>;

/// Creates a store in which newer tables hide values in older tables. Only the newest table is
/// compressed. Also returns the contents.
fn filled() -> (TempDir, Pairs) {
    let dir = tempfile::tempdir().unwrap();
    DiskStore::make(dir.path()).unwrap();
    let fd_retry = FdRetry::until(|| true);
    let open = DiskStore::open(dir.path(), Box::new(|| ()), fd_retry, &Logger::new(None));
    let mut store = open.unwrap();
    for round in 1..=3 {
        if round == 3 {
            store.flusher().tables.allow_compression();
        }
        let write = |key| {
            let value = Bytes::from(format!("round {round}"));
            (Bytes::from(format!("key {key:02}")), Some(value))
        };
        let writes = (0..25).map(write).collect();
        store.write(WriteBatch { writes, whole: true }).unwrap();
        store.sync().unwrap();
    }
    drop(store);
    let held = read_all(dir.path()).unwrap();
    assert!(held.len() == 25 && held.iter().all(|(_, value)| value == "round 3"), "{held:?}");
    (dir, held)
}

/// Opens a store, and reads it by scan and key by key.
fn read_all(dir: &Path) -> Result<Pairs, String> {
    let tables = Tables::open(dir, FdRetry::until(|| true).into()).map_err(|e| e.to_string())?;
    let version = tables.present();
    let with_remedy = |e: ring_core::store::StoreError| format!("{e}; {}", e.remedy());
    let pairs = version.pairs().map_err(with_remedy)?;
    for (key, value) in &pairs {
        let found = version.get(key).map_err(with_remedy)?;
        assert_eq!(found.as_ref(), Some(value), "two ways to read {key:?}");
    }
    Ok(pairs)
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to.join(TABLES)).unwrap();
    for file in files(from) {
        fs::copy(from.join(&file), to.join(&file)).unwrap();
    }
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let list = |below: &str| -> Vec<PathBuf> {
        let entries = fs::read_dir(dir.join(below)).unwrap().map(|entry| entry.unwrap());
        let files = entries.filter(|entry| entry.path().is_file());
        files.map(|entry| Path::new(below).join(entry.file_name())).collect()
    };
    [list(""), list(TABLES)].concat()
}

fn problems(dir: &Path) -> DirectoryReport {
    let mut report = DirectoryReport::default();
    report.look(dir);
    report
}

/// A flipped bit never changes a value, removes a table, or makes the process allocate gigabytes.
/// The test runs itself again in a process with limited memory.
#[test]
fn every_flipped_byte_of_a_store_is_refused_or_harmless() {
    // macOS cannot limit the address space of a child.
    if env::var_os(CHILD).is_some() || !cfg!(target_os = "linux") {
        return flip_all();
    }
    let name = "store::manifest::tests::every_flipped_byte_of_a_store_is_refused_or_harmless";
    let flipped = Command::new("sh")
        .args(["-c", "ulimit -v 3000000 && exec \"$0\" \"$@\""])
        .arg(env::current_exe().unwrap())
        .args([name, "--exact", "--nocapture"])
        .env(CHILD, "1")
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&flipped.stderr);
    assert!(flipped.status.success(), "{}: {stderr}", flipped.status);
}

fn flip_all() {
    let (whole, held) = filled();
    let stride: u64 = env::var("RING_FLIP_STRIDE").map_or(4, |text| text.parse().unwrap());
    let (mut rng, mut refused, mut harmless) = (Rng::new(1), 0, 0);
    for file in files(whole.path()) {
        let bytes = fs::read(whole.path().join(&file)).unwrap();
        // The manifests are short and matter most, so flip every one of their bytes.
        let stride = if file.starts_with(TABLES) { stride } else { 1 };
        let mut place = 0;
        while place < bytes.len() {
            for mask in [1 << rng.below(8), 0xFF] {
                let what = format!("{} ^ {mask:#x} at byte {place}", file.display());
                let dir = tempfile::tempdir().unwrap();
                copy(whole.path(), dir.path());
                let mut rotten = bytes.clone();
                rotten[place] ^= mask;
                fs::write(dir.path().join(&file), &rotten).unwrap();

                let found = problems(dir.path()).problems;
                // If the manifest does not match the checksum in the file `current`, either of the
                // two files can be the damaged one.
                let name = file.to_string_lossy();
                let is_named = |found: &DirectoryProblem| {
                    found.path.ends_with(&file) || found.problem.contains(&*name)
                };
                let named = found.iter().any(is_named);
                assert!(named, "{what} is not noticed by a check: {found:?}");
                let tables = fs::read_dir(dir.path().join(TABLES)).unwrap().count();
                match read_all(dir.path()) {
                    Ok(found) => {
                        assert_eq!(found, held, "{what}");
                        harmless += 1;
                    }
                    Err(why) => {
                        let way_out = match file.ends_with(MARKER) {
                            true => "use the version that wrote it",
                            false => "replace this member",
                        };
                        assert!(why.contains(&*name) && why.contains(way_out), "{what}: {why}");
                        refused += 1;
                    }
                }
                let left = fs::read_dir(dir.path().join(TABLES)).unwrap().count();
                assert_eq!(left, tables, "{what}: tables were removed");
            }
            place += 1 + usize::try_from(rng.below(stride)).unwrap();
        }
    }
    eprintln!("{refused} flips were refused, {harmless} harmless");
    assert!(refused > 1000, "{refused}");
}

/// A foreign file is reported with the remedy. Neither the foreign file nor any table is removed.
/// This is how `ring recover` reads the store of a member that has no peers.
#[test]
fn a_store_is_readable_despite_any_bad_byte_in_current_but_none_in_its_manifest() {
    let (dir, held) = filled();
    let manifest = read(dir.path()).unwrap().file;
    for (path, is_readable) in [(dir.path().join(CURRENT), true), (manifest, false)] {
        let sound = fs::read(&path).unwrap();
        for place in 0..25 {
            let mut damaged = sound.clone();
            damaged[place] ^= 0xff;
            fs::write(&path, damaged).unwrap();
            let store = crate::store::ReadOnlyStore::open(dir.path());
            let found = store.ok().map(|it| ring_core::store::View::get(&it, &held[0].0).unwrap());
            assert_eq!(found, is_readable.then(|| Some(held[0].1.clone())), "{path:?} {place}");
        }
        fs::write(&path, sound).unwrap();
    }
}

#[test]
fn a_foreign_file_is_named() {
    let (dir, held) = filled();
    let tables = dir.path().join(TABLES);
    for name in [".nfs0001", "2~", ".2.Ab12Cd", "02", "+2", "lost+found"] {
        let path = tables.join(name);
        fs::write(&path, "a guest").unwrap();
        refuse_guest(dir.path(), &path);
        fs::remove_file(&path).unwrap();
    }
    for path in [tables.join("77"), tables.join("copy"), dir.path().join("blobs")] {
        fs::create_dir(&path).unwrap();
        refuse_guest(dir.path(), &path);
        fs::remove_dir(&path).unwrap();
    }
    // `lsm-tree` ignores this file, which macOS creates.
    fs::write(tables.join(".DS_Store"), "").unwrap();
    assert_eq!(problems(dir.path()).problems, []);
    assert_eq!(read_all(dir.path()).unwrap(), held);
}

fn refuse_guest(dir: &Path, path: &Path) {
    let why = read_all(dir).unwrap_err();
    let name = path.display().to_string();
    assert!(why.contains(&format!("{name} does not belong there; remove it")), "{why}");
    assert!(!why.contains("replace"), "the remedy must not discard data: {why}");
    let found = problems(dir).problems;
    assert!(found.len() == 1 && found[0].path == path, "{found:?}");
    assert!(path.exists());
}

#[test]
fn a_lost_file_is_named() {
    let (whole, _) = filled();
    for file in files(whole.path()) {
        let dir = tempfile::tempdir().unwrap();
        copy(whole.path(), dir.path());
        fs::remove_file(dir.path().join(&file)).unwrap();
        let why = read_all(dir.path()).unwrap_err();
        let is_gone = why.contains("is gone") || why.contains("FORMAT is missing");
        assert!(why.contains(&*file.to_string_lossy()) && is_gone, "{why}");
        assert_eq!(problems(dir.path()).problems.len(), 1, "{}", file.display());
    }
}

/// A crash leaves unlisted tables. The next start removes them.
#[test]
fn leftovers_of_a_crash_are_no_problem() {
    let (dir, held) = filled();
    fs::write(dir.path().join(TABLES).join("1000"), "half a table").unwrap();
    fs::write(dir.path().join("v1000"), "half a list").unwrap();
    fs::write(dir.path().join(".tmpAb12Cd"), "half of a new `current`").unwrap();
    assert_eq!(problems(dir.path()).problems, []);
    let before = files(dir.path()).len();
    assert_eq!(read_all(dir.path()).unwrap(), held);
    assert_eq!(files(dir.path()).len(), before - 3);
}

/// A table copied from another store passes its own checksums, so only the checksum in the manifest
/// reveals it.
#[test]
fn another_table_under_the_same_name_is_noticed_by_a_check() {
    let (dir, _) = filled();
    let (other, _) = filled();
    let name = files(dir.path()).into_iter().find(|file| file.starts_with(TABLES)).unwrap();
    fs::copy(other.path().join(&name), dir.path().join(&name)).unwrap();
    let found = problems(dir.path()).problems;
    assert!(found.len() == 1 && found[0].problem.contains("copied from elsewhere"), "{found:?}");
}

const CHILD: &str = "LIBRING_FLIP_TEST_CHILD";

fn open(dir: &Path) -> Tables {
    Tables::open(dir, FdRetry::until(|| true).into()).unwrap()
}

/// Replaces the first table by one with the same number, length and keys. Returns the original.
fn copy_peer_table(dir: &Path) -> Vec<u8> {
    let original = fs::read(dir.join("tables/1")).unwrap();
    fs::rename(filled().0.path().join("tables/1"), dir.join("tables/1")).unwrap();
    original
}

/// Rewrites the manifest as release 0.5.0 would.
fn drop_identities(dir: &Path) {
    let mut list = read(dir).unwrap();
    list.layout.identities.clear();
    write(dir, list.number + 1, &list.layout).unwrap();
}

const REPLACED: &str = "tables/1 is damaged (its blocks are intact";

#[test]
fn a_foreign_table_is_refused_at_startup() {
    let (dir, _) = filled();
    copy_peer_table(dir.path());
    let why = read_all(dir.path()).unwrap_err();
    assert!(why.contains(REPLACED) && why.contains("never copy"), "{why}");
}

#[test]
fn a_foreign_table_is_neither_swept_nor_merged() {
    let (dir, _) = filled();
    let tables = open(dir.path());
    let mut run = crate::store::tables::Recent::new();
    run.insert("key 00".into(), None);
    (0..8).for_each(|_| tables.add(&run).unwrap());
    copy_peer_table(dir.path());
    assert!(tables.merge().unwrap_err().to_string().contains(REPLACED));
    assert!(tables.sweep(1, u64::MAX).unwrap_err().to_string().contains(REPLACED));
}

#[test]
fn a_foreign_table_of_an_earlier_release_is_refused_until_the_original_returns() {
    let (dir, held) = filled();
    drop_identities(dir.path());
    let original = copy_peer_table(dir.path());
    assert!(crate::store::ReadOnlyStore::open(dir.path()).is_err());
    assert!(read_all(dir.path()).unwrap_err().contains(REPLACED));

    // A flush must not record the identity of a file that is replaced after the start.
    let foreign = fs::read(dir.path().join("tables/1")).unwrap();
    fs::write(dir.path().join("tables/1"), &original).unwrap();
    let tables = open(dir.path());
    fs::write(dir.path().join("tables/1"), foreign).unwrap();
    tables.add(&crate::store::tables::Recent::new()).unwrap();
    assert!(tables.verify_some().unwrap_err().to_string().contains(REPLACED));
    drop(tables);
    assert!(read_all(dir.path()).unwrap_err().contains(REPLACED));

    fs::write(dir.path().join("tables/1"), original).unwrap();
    assert_eq!(read_all(dir.path()), Ok(held));
    assert_eq!(open(dir.path()).verify_some(), Ok(true));
    assert_eq!(open(dir.path()).verify_some(), Ok(false));
}

#[test]
fn a_bad_block_in_a_table_of_an_earlier_release_does_not_fail_the_store() {
    let (dir, _) = filled();
    drop_identities(dir.path());
    let mut bytes = fs::read(dir.path().join("tables/1")).unwrap();
    bytes[60] ^= 1;
    fs::write(dir.path().join("tables/1"), bytes).unwrap();
    assert_eq!(open(dir.path()).verify_some(), Ok(true));
}
