//! Where a backup is written. A file appears under its name only when it is whole and durable.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use ring_core::backup::FileError;

use super::error::SYNC_DIRECTORY;
use super::read::Input;
use super::{BackupError, Source};
use crate::data_dir::sync_directory;

/// Where a backup goes. A path converts into it.
pub enum Target {
    /// A file that only its owner may read. It replaces an earlier backup once it is whole, and is
    /// called `NAME.part` until then.
    File(PathBuf),
    /// Anything else. After an error it has the beginning of a backup, which no restore takes.
    Stream(Box<dyn Write + Send>),
}

impl<P: AsRef<Path>> From<P> for Target {
    fn from(path: P) -> Self {
        Self::File(path.as_ref().into())
    }
}

/// An open target.
pub(super) enum Output {
    File(Part),
    Stream(PathBuf, Box<dyn Write + Send>),
}

/// A file in the making. It is removed unless it is finished.
pub(super) struct Part {
    file: File,
    path: PathBuf,
    /// Where it goes when it is whole; none: it is there.
    place: Option<PathBuf>,
    /// Bytes since the system was last asked to write them out.
    cached: usize,
}

impl Output {
    pub(super) fn open(target: Target) -> Result<Self, BackupError> {
        let path = match target {
            Target::Stream(stream) => return Ok(Self::Stream("-".into(), stream)),
            Target::File(path) => path,
        };
        let kind = path.metadata().map(|found| found.file_type());
        if kind.is_ok_and(|kind| kind.is_fifo() || kind.is_char_device()) {
            let device = OpenOptions::new().write(true).open(&path);
            let device = device.map_err(BackupError::io(&path, "write"))?;
            return Ok(Self::Stream(path, Box::new(device)));
        }
        // A link stays, and leads to the new backup.
        let place = path.canonicalize().or_else(|_| std::path::absolute(&path));
        Part::open(place.map_err(BackupError::io(&path, "find"))?).map(Self::File)
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        match self {
            Self::File(part) => part.write(bytes).map_err(BackupError::io(&part.path, "write")),
            Self::Stream(path, to) => to.write_all(bytes).map_err(BackupError::io(path, "write")),
        }
    }

    pub(super) fn finish(mut self) -> Result<(), BackupError> {
        match &mut self {
            Self::File(part) => part.finish(),
            Self::Stream(path, to) => to.flush().map_err(BackupError::io(path, "write")),
        }
    }
}

impl Part {
    fn open(place: PathBuf) -> Result<Self, BackupError> {
        let path = place.with_added_extension("part");
        check_replaceable(&place)?;
        check_replaceable(&path)?;
        let failed = |attempt, error| match error {
            TryLockError::WouldBlock => BackupError::Busy(place.clone()),
            TryLockError::Error(error) => BackupError::io(&path, attempt)(error),
        };
        remove_leftover(&path).map_err(|error| failed("replace", error))?;
        let file = create(&path).map_err(|error| failed("create", error))?;
        let part = Self { file, path, place: Some(place), cached: 0 };
        // If the directory cannot be synced, fail now and not after the earlier backup is replaced.
        let dir = part.directory();
        sync_directory(dir).map_err(BackupError::io(dir, SYNC_DIRECTORY))?;
        Ok(part)
    }

    fn directory(&self) -> &Path {
        self.path.parent().expect("the path of a file is absolute")
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.cached += bytes.len();
        if self.cached >= CACHED_MAX {
            self.cached = 0;
            // Gigabytes in one last sync would hold up the logs on the same disk. It is only
            // advice.
            #[cfg(target_os = "linux")]
            let _ = rustix::fs::fadvise(&self.file, 0, None, rustix::fs::Advice::DontNeed);
        }
        self.file.write_all(bytes)
    }

    fn finish(&mut self) -> Result<(), BackupError> {
        self.file.sync_all().map_err(BackupError::io(&self.path, "write"))?;
        let place = self.place.clone().expect("it is finished once");
        fs::rename(&self.path, &place).map_err(BackupError::io(&place, "replace"))?;
        self.place = None;
        sync_directory(self.directory())
            .map_err(BackupError::io(&place, "sync the name of the complete backup"))
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        if self.place.is_some()
            && let Err(error) = fs::remove_file(&self.path)
        {
            tracing::warn!(file = %self.path.display(), %error, "cannot remove an unfinished backup");
        }
    }
}

/// Removes the file of a backup that was killed. It is never reused: its owner, its mode and its
/// other links would become those of the new backup.
fn remove_leftover(path: &Path) -> Result<(), TryLockError> {
    // NFS grants an exclusive lock only on a file that is open for writing.
    let file = match OpenOptions::new().append(true).open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        opened => opened.map_err(TryLockError::Error)?,
    };
    lock(&file, path)?;
    fs::remove_file(path).map_err(TryLockError::Error)
}

fn create(path: &Path) -> Result<File, TryLockError> {
    let file = match OpenOptions::new().create_new(true).append(true).mode(0o600).open(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Err(TryLockError::WouldBlock),
        created => created.map_err(TryLockError::Error),
    }?;
    lock(&file, path).map(|()| file)
}

/// Locks a file, and checks that no other backup has renamed or removed it since it was opened.
fn lock(file: &File, path: &Path) -> Result<(), TryLockError> {
    file.try_lock()?;
    let inode = |found: io::Result<fs::Metadata>| found.ok().map(|found| found.ino());
    let is_there = inode(file.metadata()) == inode(path.metadata());
    if is_there { Ok(()) } else { Err(TryLockError::WouldBlock) }
}

/// Only a backup, or the beginning of one, is ever written over.
fn check_replaceable(path: &Path) -> Result<(), BackupError> {
    let Ok(found) = path.symlink_metadata() else { return Ok(()) };
    match found.is_file().then(|| Input::open(Source::from(path))) {
        None | Some(Err(BackupError::File(FileError::NoBackup))) => {
            Err(BackupError::Exists(path.into()))
        }
        Some(Ok(_) | Err(BackupError::File(_))) => Ok(()),
        Some(Err(unread)) => Err(unread),
    }
}

/// A sync of a log on the same disk may have to wait for this many bytes.
const CACHED_MAX: usize = 1 << 20;
