//! Renames of folders that also work on an overlay, which refuses to rename a folder of a lower
//! layer (`EXDEV`). It does rename a file, which it first copies to the upper layer.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use crate::data_dir::{create_private, sync_directory};

/// Renames a file or a folder. After a crash, repeat the call while `from` exists.
///
/// A folder that cannot be renamed is first rebuilt under its own name: its entries move to
/// `FROM.moving`, which then takes its place. `from` thus exists until `to` is complete.
pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    let rebuilt = from.with_added_extension("moving");
    if rebuilt.try_exists()? {
        // The folder of an interrupted call may be in a lower layer by now.
        merge(&rebuilt, from)?;
    }
    match fs::rename(from, to) {
        Err(error) if error.kind() == ErrorKind::CrossesDevices && from.is_dir() => {
            move_entries(from, &rebuilt)?;
            fs::rename(&rebuilt, from)?;
            sync_parent(from)?;
            fs::rename(from, to)
        }
        renamed => renamed,
    }
}

/// Moves all entries of a folder into another, and removes the first.
fn merge(from: &Path, to: &Path) -> io::Result<()> {
    move_entries(from, to)?;
    fs::remove_dir(from)
}

/// Creates `to` if necessary, and never overwrites a file.
fn move_entries(from: &Path, to: &Path) -> io::Result<()> {
    create_private(to)?;
    sync_parent(to)?;
    for entry in fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()? {
        let place = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            merge(&entry.path(), &place)?;
        } else if place.try_exists()? {
            let problem =
                format!("{} exists, and so does {}", entry.path().display(), place.display());
            return Err(io::Error::new(ErrorKind::AlreadyExists, problem));
        } else {
            fs::rename(entry.path(), place)?;
        }
    }
    sync_directory(to)?;
    sync_directory(from)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), sync_directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(root: &Path, names: &[&str]) {
        for name in names {
            fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
            fs::write(root.join(name), name).unwrap();
        }
    }

    #[test]
    fn an_interrupted_rebuild_loses_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let names = ["a/tables/1", "a.moving/tables/2", "a/current", "a.moving/values/3"];
        write(dir.path(), &names);
        rename(&at("a"), &at("b")).unwrap();
        for name in names {
            let (_, rest) = name.split_once('/').unwrap();
            assert_eq!(fs::read_to_string(at("b").join(rest)).unwrap(), name);
        }
        assert!(!at("a").exists() && !at("a.moving").exists());
    }

    #[test]
    fn a_file_in_both_folders_is_an_error_and_both_stay() {
        let dir = tempfile::tempdir().unwrap();
        let names = ["a/tables/1", "a.moving/tables/1"];
        write(dir.path(), &names);
        let error = rename(&dir.path().join("a"), &dir.path().join("b")).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::AlreadyExists);
        for name in names {
            assert_eq!(fs::read_to_string(dir.path().join(name)).unwrap(), name);
        }
    }
}
