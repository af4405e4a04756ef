use super::*;

#[test]
fn the_marker_names_the_newest_format_that_was_marked() {
    let dir = tempfile::tempdir().unwrap();
    let rising = [(8, "1\n"), (9, "9, "), (11, "11, "), (9, "11, "), (12, "12, ")];
    for (format, named) in rising.into_iter().chain([(11, "12, "), (1, "12, ")]) {
        mark_format(dir.path(), format).unwrap();
        let text = fs::read_to_string(dir.path().join(MARKER)).unwrap();
        assert!(text.starts_with(&format!("libring data directory, format {named}")), "{text}");
        check_marker(&dir.path().join(MARKER)).unwrap();
    }
}

#[test]
fn a_new_directory_is_created_and_can_be_reopened() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("deep").join("data");
    drop(Directory::open(&path).unwrap());
    assert_eq!(fs::read_to_string(path.join(MARKER)).unwrap(), MARKER_TEXT);
    drop(Directory::open(&path).unwrap());
}

#[test]
fn one_member_at_a_time() {
    let dir = tempfile::tempdir().unwrap();
    let held = Directory::open(dir.path()).unwrap();
    let error = Directory::open(dir.path()).unwrap_err();
    assert!(matches!(error, OpenError::InUse { .. }), "{error}");
    let name = dir.path().canonicalize().unwrap().display().to_string();
    assert!(error.to_string().contains(&name), "{error}");
    assert!(error.to_string().contains("each of them with `shared`"), "{error}");
    drop(held);
    Directory::open(dir.path()).unwrap();
}

#[test]
fn a_foreign_directory_is_refused_and_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("thesis.doc"), "years of work").unwrap();
    let error = Directory::open(dir.path()).unwrap_err();
    assert!(matches!(&error, OpenError::Foreign { found, .. } if found == "thesis.doc"), "{error}");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

/// A file system makes `lost+found` in its root. A new volume counts as empty.
#[test]
fn a_new_volume_is_taken() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("lost+found")).unwrap();
    drop(Directory::open(dir.path()).unwrap());
    drop(Directory::open(dir.path()).unwrap());
    assert!(dir.path().join("lost+found").is_dir());

    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("lost+found")).unwrap();
    fs::write(dir.path().join("thesis.doc"), "years of work").unwrap();
    let error = Directory::open(dir.path()).unwrap_err();
    assert!(matches!(&error, OpenError::Foreign { found, .. } if found == "thesis.doc"), "{error}");
}

#[test]
fn files_of_the_finder_do_not_prevent_a_start_or_a_restore() {
    let [started, restored] = [(); 2].map(|()| {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(".DS_Store"), "").unwrap();
        fs::write(dir.path().join("._.DS_Store"), "").unwrap();
        dir
    });
    Directory::open(started.path()).unwrap();
    assert!(Unfinished::open(restored.path()).unwrap().is_some());
}

#[test]
fn a_read_only_ancestor_is_accepted_and_a_failing_disk_is_not() {
    let causes = [Errno::ROFS, Errno::NOTSUP, Errno::IO, Errno::NOSPC];
    assert_eq!(causes.map(|cause| is_foreign_ancestor(&cause.into())), [true, true, false, false]);
}

/// Dropping the directory releases the lock even if a forked child has a copy of the lock file's
/// descriptor.
#[test]
fn the_lock_is_released_despite_a_copied_descriptor() {
    let dir = tempfile::tempdir().unwrap();
    let held = Directory::open(dir.path()).unwrap();
    let copy = held.lock.file.try_clone().unwrap();
    assert!(matches!(Directory::open(dir.path()), Err(OpenError::InUse { .. })));
    drop(held);
    Directory::open(dir.path()).unwrap();
    drop(copy);
}

/// The second start succeeds, regardless of where the first start was interrupted.
#[test]
fn a_first_start_may_be_cut_off_anywhere() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join(LOCK), "").unwrap();
    fs::write(dir.path().join(MARKER_ASIDE), "libri").unwrap();
    let directory = Directory::open(dir.path()).unwrap();
    let make = |aside: &Path| {
        assert!(!aside.exists(), "the unfinished store is removed");
        fs::create_dir(aside).map_err(OpenError::directory(aside, "create"))
    };
    fs::create_dir(dir.path().join(STORE_ASIDE)).unwrap();
    directory.make_store(make).unwrap();
    assert!(directory.store().is_dir());
    assert!(!dir.path().join(STORE_ASIDE).exists());
}

#[test]
fn another_format_is_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join(MARKER), "libring data directory, format 2\nmore").unwrap();
    let error = Directory::open(dir.path()).unwrap_err();
    let OpenError::Format { found, .. } = &error else { panic!("{error}") };
    assert_eq!(found, "libring data directory, format 2");
}

#[test]
fn a_path_that_is_no_directory_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    fs::write(&path, "").unwrap();
    let error = Directory::open(&path).unwrap_err();
    assert!(matches!(error, OpenError::Directory { .. }), "{error}");
    assert!(error.to_string().contains(&*path.to_string_lossy()), "{error}");
}
