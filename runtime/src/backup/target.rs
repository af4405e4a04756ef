//! Backup destinations. A file gets its final name only once it is complete and durable.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use ring_core::backup::FileError;

use super::error::SYNC_DIRECTORY;
use super::read::Input;
use super::{BackupError, Source};
use crate::data_dir::sync_directory;
use crate::sys::fork::ExclusiveFile;
use crate::sys::platform;

/// Where a backup is written. A path converts into this type.
pub enum Target {
    /// A file that only its owner may read. It is written as `NAME.part`, and replaces an earlier
    /// backup only once it is complete.
    File(PathBuf),
    /// Any other writer. After an error the output is a truncated backup, which a restore rejects.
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

/// A partial backup file. Dropping this value before the backup is finished removes the file.
pub(super) struct Part {
    file: ExclusiveFile,
    path: PathBuf,
    /// The final path, or `None` once the file has been renamed.
    place: Option<PathBuf>,
    /// The number of bytes written since writeback was last requested.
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
        // Resolve symbolic links, so that a link survives and points to the new backup.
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
        let part = Self { file: file.into(), path, place: Some(place), cached: 0 };
        // If the directory cannot be synced, fail now, before the earlier backup is replaced.
        let dir = part.directory();
        sync_directory(dir).map_err(BackupError::io(dir, SYNC_DIRECTORY))?;
        Ok(part)
    }

    /// Discards all that was written. The file stays locked, and its next write is at the start,
    /// because it is open for appending.
    pub(super) fn clear(&mut self) -> Result<(), BackupError> {
        self.file.set_len(0).map_err(BackupError::io(&self.path, "write"))
    }

    fn directory(&self) -> &Path {
        self.path.parent().expect("the path of a file is absolute")
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.cached += bytes.len();
        if self.cached >= CACHED_MAX {
            self.cached = 0;
            // Syncing gigabytes at the end would stall WALs on the same disk. Start the writeback
            // now.
            platform::start_writeback(&self.file);
        }
        (&*self.file).write_all(bytes)
    }

    fn finish(&mut self) -> Result<(), BackupError> {
        self.file.sync_all().map_err(BackupError::io(&self.path, "write"))?;
        let place = self.place.clone().expect("a backup file is finished only once");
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

/// Removes the partial file of a backup that was killed. The file is never reused, because the new
/// backup would inherit its owner, its mode and its hard links.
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
    let is_same_file = inode(file.metadata()) == inode(path.metadata());
    if is_same_file { Ok(()) } else { Err(TryLockError::WouldBlock) }
}

/// Checks that `path` either does not exist or holds a backup, which may be truncated. No other
/// file is overwritten.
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

/// The number of bytes written between writeback requests. It bounds the data that a WAL sync on
/// the same disk may have to wait for.
const CACHED_MAX: usize = 1 << 20;
