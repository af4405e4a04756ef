//! The files of a member that replaces itself. `docs/internals/replacement.md` explains the order.
//!
//! Invariants:
//! 1. The marker is moved first, and returns last. In between, every other release refuses the
//!    directory as foreign.
//! 2. Whenever the marker exists, the WAL is the old one or names the old cluster, so no start
//!    bootstraps a cluster.
//! 3. `LOCK` stays, and so do a shared member's `HOST` and socket.
//! 4. Where names ignore case, `REPLACED` is the folder `replaced`, so the record has another name.

mod folders;
mod record;
mod steps;

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ring_core::registry::genesis::Genesis;
use ring_core::wal::record::Checkpoint;
use ring_core::wal::{self, Log, Tail};
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;

pub(crate) use self::record::Record;
use self::steps::{Layout, Step};
use super::other_tools::is_placeholder;
use super::{
    Directory, MARKER, MARKER_TEXT, STORE, Segments, WAL_DIR, create_private, is_gone, newest,
    sync_directory, write_marker, write_synced,
};
use crate::error::open::OpenError;
use crate::sys::platform;

/// Begins a replacement, which [`resume`] then finishes. The new member has the id of `birth`.
pub(crate) fn begin(
    directory: &Directory,
    record: &Record,
    genesis: Genesis,
    birth: u64,
) -> Result<(), OpenError> {
    let dir = directory.path();
    let mut log = Log::new(&Tail::default(), u64::MAX);
    let genesis = Some(genesis);
    log.open_segment(Checkpoint { birth, genesis, founded: true, ..Checkpoint::default() });
    let (batch, mut bytes) = (log.seal().expect("the batch holds a checkpoint"), Vec::new());
    wal::encode_batch(&batch, &mut bytes);
    let write = || -> io::Result<()> {
        if is_folder_the_record(dir) {
            fs::rename(dir.join(RECORD), dir.join(RECORD_CASELESS))?;
            sync_directory(dir)?;
        }
        let staged = dir.join(STAGED_WAL);
        create_private(&staged)?;
        write_synced(&staged.join(wal::segment_name(batch.segment)), &bytes)?;
        sync_directory(&staged)?;
        create_private(&folder(dir))?;
        write_synced(&dir.join(INTENT), record.encode().as_bytes())?;
        sync_directory(dir)?;
        move_aside(dir, MARKER)
    };
    write().map_err(OpenError::directory(dir, "write to"))
}

/// Finishes a replacement that has moved the marker, and abandons one that has not.
pub(crate) fn resume(
    directory: &Directory,
    make_store: fn(&Path) -> Result<(), OpenError>,
) -> Result<(), OpenError> {
    let dir = directory.path();
    let failed = || OpenError::directory(dir, "finish the replacement in");
    while let Some(step) = layout(dir).map_err(failed())?.next_step() {
        // A killed process may not have synced the previous step.
        if step != Step::Abandon {
            sync_directory(&folder(dir)).and_then(|()| sync_directory(dir)).map_err(failed())?;
        }
        match step {
            Step::Abandon => abandon(dir).map_err(failed())?,
            Step::Move(name) => move_aside(dir, name).map_err(failed())?,
            Step::InstallWal => {
                folders::rename(&dir.join(STAGED_WAL), &directory.log()).map_err(failed())?;
            }
            Step::MakeStore => directory.make_store(make_store)?,
            Step::WriteMarker => mark(directory)?,
            Step::Conclude => conclude(dir).map_err(failed())?,
        }
    }
    Ok(())
}

/// Whether a replacement has moved the marker, and has not concluded.
pub(super) fn is_unfinished(dir: &Path) -> bool {
    dir.join(INTENT).exists() && folder(dir).join(MARKER).exists()
}

/// The last replacement in this directory, if any.
pub(crate) fn last(dir: &Path) -> Option<Record> {
    Record::read(&record_path(dir))
}

/// The file of the last replacement, which may not exist.
pub(crate) fn record_path(dir: &Path) -> PathBuf {
    let usual = dir.join(RECORD);
    if usual.is_file() { usual } else { dir.join(RECORD_CASELESS) }
}

/// The folder of the old files.
pub(crate) fn folder(dir: &Path) -> PathBuf {
    dir.join(FOLDER)
}

/// Whether the name of that folder is taken, or cannot be looked up.
pub(crate) fn has_folder(dir: &Path) -> bool {
    !is_gone(&folder(dir)) && !is_folder_the_record(dir)
}

/// Returns a data file that a rename would not move: a symbolic link, a mount point, an immutable
/// file, or a directory whose entry `..` this process may not change.
pub(crate) fn find_immovable(dir: &Path) -> Option<PathBuf> {
    let device = dir.metadata().ok()?.dev();
    let is_protected = |path: &Path| match accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS) {
        Err(Errno::PERM) => true,
        checked => checked == Err(Errno::ACCESS) && path.is_dir(),
    };
    let is_immovable = |path: &PathBuf| {
        path.symlink_metadata().is_ok_and(|it| it.is_symlink() || it.dev() != device)
            || platform::is_mount_point(path)
            || is_protected(path)
    };
    DATA_FILES.iter().map(|name| dir.join(name)).find(is_immovable)
}

/// Whether the store's directory exists and is empty, as one is whose volume is not mounted.
pub(crate) fn has_empty_store(dir: &Path) -> bool {
    fs::read_dir(dir.join(STORE)).is_ok_and(|mut entries| {
        entries.all(|entry| entry.is_ok_and(|entry| is_placeholder(&entry.file_name())))
    })
}

/// The total size of the data files, as far as they can be listed.
pub(crate) fn data_bytes(dir: &Path) -> u64 {
    DATA_FILES.iter().map(|name| size_of_tree(&dir.join(name))).sum()
}

/// Makes the old files unusable in one step, so that no recovery reads a part of them.
pub(crate) fn discard(dir: &Path) -> io::Result<()> {
    remove_discarded(dir)?;
    match fs::rename(folder(dir), dir.join(DISCARDED)) {
        // A folder in a lower layer of an overlay. A recovery refuses it without its marker.
        Err(error) if error.kind() == ErrorKind::CrossesDevices => {
            unless_gone(fs::remove_file(folder(dir).join(MARKER)))?;
            sync_directory(&folder(dir))?;
            fs::remove_dir_all(folder(dir))?;
        }
        renamed => renamed?,
    }
    sync_directory(dir)
}

/// Frees the space of the files that [`discard`] has left.
pub(crate) fn remove_discarded(dir: &Path) -> io::Result<()> {
    unless_gone(fs::remove_dir_all(dir.join(DISCARDED)))
}

fn layout(dir: &Path) -> io::Result<Layout> {
    let has = |name: &str| dir.join(name).try_exists();
    let (has_intent, has_staged_wal) = (has(INTENT)?, has(STAGED_WAL)?);
    if !has_intent && !has_staged_wal {
        return Ok(Layout::default());
    }
    let mut data_file = None;
    for name in DATA_FILES {
        data_file = has(name)?.then_some(name).or(data_file);
    }
    Ok(Layout {
        has_intent,
        has_marker: has(MARKER)?,
        has_moved_marker: folder(dir).join(MARKER).try_exists()?,
        has_staged_wal,
        data_file,
        has_store: has(STORE)?,
    })
}

/// Whether the folder's name leads to the file `REPLACED`. It does in a directory that was copied
/// to a file system that ignores case.
fn is_folder_the_record(dir: &Path) -> bool {
    folder(dir).is_file()
        && fs::read_dir(dir).is_ok_and(|mut entries| {
            entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() != FOLDER))
        })
}

/// Turns the intent into the only record. It has the usual name, unless that is taken.
fn conclude(dir: &Path) -> io::Result<()> {
    unless_gone(fs::remove_file(dir.join(RECORD_CASELESS)))?;
    let name = if dir.join(RECORD).is_dir() { RECORD_CASELESS } else { RECORD };
    fs::rename(dir.join(INTENT), dir.join(name))?;
    sync_directory(dir)
}

/// The staged WAL goes last, so that a crash leaves a reason to repeat this.
fn abandon(dir: &Path) -> io::Result<()> {
    unless_gone(fs::remove_file(dir.join(INTENT)))?;
    match fs::remove_dir(folder(dir)) {
        Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => {}
        removed => unless_gone(removed)?,
    }
    sync_directory(dir)?;
    unless_gone(fs::remove_dir_all(dir.join(STAGED_WAL)))
}

/// Never overwrites an old file.
fn move_aside(dir: &Path, name: &str) -> io::Result<()> {
    let place = folder(dir).join(name);
    if place.try_exists()? {
        let problem = format!("{name} exists both there and in its folder {FOLDER}");
        return Err(io::Error::new(ErrorKind::AlreadyExists, problem));
    }
    folders::rename(&dir.join(name), &place)
}

/// Writes the marker, if the new WAL is intact. `NEWEST` keeps a later loss of that WAL from making
/// the directory look new.
fn mark(directory: &Directory) -> Result<(), OpenError> {
    let dir = directory.path();
    let log = Segments::of(&directory.log())?.recover()?;
    let Some(segment) = log.tail.last.filter(|_| log.founded) else {
        let problem = format!(
            "the new WAL of a replacement is gone, and the old files are in {}",
            folder(dir).display()
        );
        return Err(OpenError::torn(dir, problem));
    };
    newest::record(dir, segment).map_err(OpenError::directory(dir, "write to"))?;
    write_marker(dir, MARKER_TEXT)
}

fn size_of_tree(path: &Path) -> u64 {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => {
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            entries.map(|entry| size_of_tree(&entry.path())).sum()
        }
        found => found.map_or(0, |file| file.len()),
    }
}

fn unless_gone(removed: io::Result<()>) -> io::Result<()> {
    removed.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// The file whose removal resets the daily limit.
const RECORD: &str = "REPLACED";
const RECORD_CASELESS: &str = "REPLACED.last";
const INTENT: &str = "REPLACING";
/// This name and the last are removed without a check, so they are none that a person would choose.
const STAGED_WAL: &str = "REPLACING.log";
const FOLDER: &str = "replaced";
const DISCARDED: &str = "REPLACED.deleting";
/// The entries that belong to the old member, apart from the marker.
const DATA_FILES: [&str; 7] =
    [WAL_DIR, STORE, "NEWEST", super::wal_end::MARK, super::wal_end::DOUBT, "CLOSED", "HEALTH"];
