use super::super::merge::L0_RUNS;
use super::super::output::LARGE_BYTES;
use super::manifest::CURRENT;
use super::*;

fn run(pairs: &[(&str, Option<&str>)]) -> Recent {
    let mut run = Recent::new();
    let b = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    for (key, value) in pairs {
        run.insert(b(key), value.map(b));
    }
    run
}

fn all(tables: &Tables) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
    tables.present().pairs()
}

fn open(dir: &Path) -> Result<Tables, OpenError> {
    Tables::open(dir, Arc::new(FdRetry::until(|| true)))
}

fn pairs(all: &[(Bytes, Bytes)]) -> Vec<(&str, &str)> {
    let text = std::str::from_utf8;
    all.iter().map(|(key, value)| (text(key).unwrap(), text(value).unwrap())).collect()
}

/// Tables that were written but not yet listed when the process died have no effect on the store.
#[test]
fn a_run_counts_as_a_whole_once_it_is_listed() {
    let dir = tempfile::tempdir().unwrap();
    Tables::make(dir.path()).unwrap();
    let tables = open(dir.path()).unwrap();
    tables.add(&run(&[("a", Some("1")), ("b", Some("1"))])).unwrap();
    let files = || fs::read_dir(dir.path().join(TABLES)).unwrap().count();
    let before = files();
    let unlisted = tables.write(&run(&[("a", None), ("b", Some("2")), ("c", Some("2"))])).unwrap();
    unlisted.keys.iter().for_each(|table| table.is_deleted.store(false, Ordering::Release));
    drop(unlisted);
    fs::write(dir.path().join(".tmpabcdef"), "half").unwrap();
    fs::write(dir.path().join("v7"), "half").unwrap();
    drop(tables);
    assert!(files() > before);

    let tables = open(dir.path()).unwrap();
    assert_eq!(pairs(&all(&tables).unwrap()), [("a", "1"), ("b", "1")]);
    assert_eq!(files(), before);
    assert!(!dir.path().join(".tmpabcdef").exists());

    let written = tables.write(&run(&[("a", None), ("b", Some("2"))])).unwrap();
    tables.list(&written).unwrap();
    drop((written, tables));
    let tables = open(dir.path()).unwrap();
    assert_eq!(pairs(&all(&tables).unwrap()), [("b", "2")]);
}

#[test]
fn a_version_keeps_merged_tables_until_it_is_dropped() {
    let dir = tempfile::tempdir().unwrap();
    Tables::make(dir.path()).unwrap();
    let tables = open(dir.path()).unwrap();
    let empty = tables.present();
    tables.add(&run(&[("a", Some("0"))])).unwrap();
    let first = tables.present();
    for round in 1..=12 {
        let round = format!("{round}");
        tables.add(&run(&[("a", Some(&round)), (&round, Some(&round))])).unwrap();
        while tables.merge().unwrap() {}
    }
    tables.add(&run(&[("a", None)])).unwrap();
    assert_eq!(empty.get(b"a").unwrap(), None);
    assert_eq!(first.get(b"a").unwrap().unwrap(), "0");
    assert_eq!(first.get(b"1").unwrap(), None);
    let keys = all(&tables).unwrap();
    assert_eq!(pairs(&keys).len(), 12, "{keys:?}");

    let files = || fs::read_dir(dir.path().join(TABLES)).unwrap().count();
    let before = files();
    drop((empty, first));
    assert!(files() < before, "{before} files stay");
    assert_eq!(all(&tables).unwrap(), keys);
}

/// Filters and indexes are pinned, because the cache cannot hold large filters and indexes, and
/// each read would reload them.
#[test]
fn filters_and_indexes_of_all_tables_stay_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    Tables::make(dir.path()).unwrap();
    let tables = open(dir.path()).unwrap();
    for round in 0..L0_RUNS + 1 {
        tables.add(&run(&[("a", Some(&round.to_string()))])).unwrap();
        while tables.merge().unwrap() {}
    }
    let check = |tables: &Tables| {
        let version = tables.present();
        assert!(version.unmerged() < version.runs.len(), "one was merged");
        for table in version.tables() {
            let kept = (table.pinned_filter_size(), table.pinned_block_index_size());
            assert!(kept.0 > 0 && kept.1 > 0, "of {table:?}: {kept:?}");
        }
    };
    check(&tables);
    drop(tables);
    check(&open(dir.path()).unwrap());
}

/// With any file damaged at any offset, a read is either correct or fails with an error that names
/// the file.
#[test]
fn damage_is_reported_with_the_file() {
    let dir = tempfile::tempdir().unwrap();
    Tables::make(dir.path()).unwrap();
    let mut large = Recent::new();
    for number in 0..400_u32 {
        let value = Bytes::from(vec![number.to_be_bytes()[3]; 100]);
        large.insert(Bytes::from(format!("key {number:05}")), Some(value));
    }
    large.insert(Bytes::from("separated"), Some(vec![7; LARGE_BYTES].into()));
    let tables = open(dir.path()).unwrap();
    tables.allow_separation();
    tables.add(&large).unwrap();
    tables.allow_compression();
    let mut compressed = Recent::new();
    for (key, value) in large.iter() {
        compressed.insert([b"lz4 ", &key[..]].concat().into(), value.clone());
    }
    tables.add(&compressed).unwrap();
    tables.add(&run(&[("a", Some("1"))])).unwrap();
    let whole = all(&tables).unwrap();
    drop(tables);

    let mut files = vec![dir.path().join(MARKER), dir.path().join(CURRENT)];
    for entry in
        fs::read_dir(dir.path()).unwrap().chain(fs::read_dir(dir.path().join(TABLES)).unwrap())
    {
        let path = entry.unwrap().path();
        if path.is_file() && !files.contains(&path) {
            files.push(path);
        }
    }
    let mut found = 0;
    for file in &files {
        let bytes = fs::read(file).unwrap();
        let step = (bytes.len() / 60).max(1);
        for at in (0..bytes.len()).step_by(step) {
            for cut in [false, true] {
                let mut damaged = bytes.clone();
                if cut {
                    damaged.truncate(at);
                } else {
                    damaged[at] ^= 0x10;
                }
                fs::write(file, damaged).unwrap();
                found += usize::from(is_detected(dir.path(), file, at, &whole));
                fs::write(file, &bytes).unwrap();
            }
        }
    }
    assert!(found > files.len() * 20, "{found} in {} files", files.len());
}

/// Whether the damage was detected. Panics if wrong data was read or the error is unhelpful.
fn is_detected(dir: &Path, file: &Path, at: usize, whole: &[(Bytes, Bytes)]) -> bool {
    // Use a copy, because opening removes the tables that the damaged manifest does not name.
    let copy = tempfile::tempdir().unwrap();
    let to = copy.path().join("store");
    fs::create_dir_all(to.join(TABLES)).unwrap();
    for (from, to) in [(dir.to_path_buf(), to.clone()), (dir.join(TABLES), to.join(TABLES))] {
        for entry in fs::read_dir(from).unwrap() {
            let entry = entry.unwrap();
            if entry.file_type().unwrap().is_file() {
                fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
            }
        }
    }
    let tables = open(&to).map_err(|error| error.to_string());
    let read = tables.and_then(|tables| all(&tables).map_err(|why| why.to_string()));
    match read {
        Ok(read) => {
            assert_eq!(read, whole, "{} at {at}", file.display());
            false
        }
        Err(why) => {
            let name = match file.strip_prefix(dir).unwrap() {
                list if list.starts_with(TABLES) => list.to_str().unwrap(),
                marker if marker.ends_with(MARKER) => MARKER,
                _ => CURRENT,
            };
            assert!(why.contains(name), "{} at {at}: {why}", file.display());
            true
        }
    }
}

#[test]
fn another_format_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let why = |dir: &Path| open(dir).err().unwrap().to_string();
    assert!(why(dir.path()).contains("FORMAT is missing"), "{}", why(dir.path()));
    Tables::make(dir.path()).unwrap();
    fs::write(dir.path().join(MARKER), "libring store, format 3\n").unwrap();
    let newer = why(dir.path());
    assert!(
        newer.contains("format 3") && newer.contains("reads \"libring store, format 2\""),
        "{newer}"
    );
    fs::write(dir.path().join(MARKER), Marker::Plain.text()).unwrap();
    fs::remove_file(dir.path().join(CURRENT)).unwrap();
    assert!(why(dir.path()).contains("current is gone"), "{}", why(dir.path()));
}
