//! Errors of backups, restores and recovery.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use ring_core::backup::{FileError, TakeError};
use ring_core::remedy::Remedy;

use crate::error::Error;
use crate::error::hint::hint;
use crate::error::open::OpenError;

/// Why a backup, restore or recovery failed. The cluster, backup or directories that the call reads
/// are unchanged.
#[derive(Debug)]
#[non_exhaustive]
pub enum BackupError {
    /// The file is not a usable backup.
    File(FileError),
    /// The backup's file or stream cannot be read or written.
    Io {
        /// The file, or `-` for a stream.
        path: PathBuf,
        /// The operation that failed.
        attempt: &'static str,
        /// The operating system's error.
        source: io::Error,
    },
    /// The cluster could not provide a complete backup.
    Take(TakeError),
    /// A call to the cluster was rejected or failed.
    Call(Error),
    /// A data directory is in use, damaged or out of space, or a name is invalid.
    Open(OpenError),
    /// The new data directory is not empty, or the target file exists and is not a backup. Nothing
    /// changed.
    Exists(PathBuf),
    /// Another backup is being written to this file.
    Busy(PathBuf),
    /// The target partition is not empty. Nothing changed.
    NotEmpty(String),
    /// The backup contains no key of this partition. Nothing changed.
    NoPartition(String),
    /// The path is not the data directory of a cluster member.
    NoMember(PathBuf),
    /// The directories belong to different clusters.
    TwoClusters(PathBuf, PathBuf),
    /// These directories belong to the same member.
    SameMember(PathBuf, PathBuf),
    /// The call was cancelled through its [`Control`](super::Control).
    Cancelled,
    /// The restore of a partition failed with the inner error, and may have written some keys.
    Partly(Box<Self>),
    /// The call was made on a simulated host. Nothing changed.
    Simulated,
    /// A recovery has found only damage, in these places.
    Unrecoverable(Vec<String>),
    /// A merging restore failed with the inner error, and may have written some keys.
    PartlyMerged(Box<Self>),
}

impl BackupError {
    /// Returns a `map_err` adapter for a failed operation on a backup file.
    pub(super) fn io(path: &Path, attempt: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { path: path.into(), attempt, source }
    }
}

impl fmt::Display for BackupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(error) => error.fmt(f),
            Self::Take(error) => error.fmt(f),
            Self::Call(error) => error.fmt(f),
            Self::Open(OpenError::InUse { dir }) => {
                write!(
                    f,
                    "{} is in use by a member or a restore: stop that process first",
                    dir.display()
                )
            }
            // These remedies are for a member's start.
            Self::Open(error) if error.is_damage() => {
                write!(f, "{}; {OTHER_SOURCE}", error.problem())
            }
            Self::Open(error @ OpenError::Store { remedy: Remedy::FixDisk, .. }) => {
                write!(f, "{}; check its disk", error.problem())
            }
            Self::Open(error) => error.fmt(f),
            Self::Unrecoverable(damage) => {
                write!(f, "nothing can be recovered: {}; {OTHER_SOURCE}", damage.join("; "))
            }
            Self::Io { path, attempt, source } => {
                write!(f, "cannot {attempt} {}: {source}; ", path.display())?;
                write_io_remedy(f, attempt, path, source)
            }
            Self::Exists(path) => write!(
                f,
                "{} already holds other data, and was not changed: choose another name",
                path.display()
            ),
            Self::Busy(path) => {
                write!(f, "another backup is being written to {}: wait for it", path.display())
            }
            Self::NotEmpty(name) => write!(
                f,
                "the partition \"{name}\" holds keys: restore into another one, replace them \
                 (--replace), or keep them and add the absent keys (--merge), by which deleted \
                 keys return"
            ),
            Self::NoPartition(name) => {
                write!(f, "the backup has no partition \"{name}\": see `ring backup list`")
            }
            Self::NoMember(dir) => write!(
                f,
                "\"{}\" is not the data directory of a cluster's member: name one for each \
                 surviving member",
                dir.display()
            ),
            Self::TwoClusters(one, other) => write!(
                f,
                "{} and {} belong to two clusters: name the directories of only one cluster",
                one.display(),
                other.display()
            ),
            Self::SameMember(one, other) => write!(
                f,
                "{} and {} belong to the same member: name only the newer one",
                one.display(),
                other.display()
            ),
            Self::Partly(why) => {
                write!(
                    f,
                    "the partition may be partly restored ({why}): repeat the restore with \
                     --replace"
                )
            }
            Self::PartlyMerged(why) => {
                write!(f, "the partition may be partly merged ({why}): repeat the merge")
            }
            Self::Cancelled => f.write_str("it was cancelled"),
            Self::Simulated => f.write_str("backups are not simulated: test them on real nodes"),
        }
    }
}

fn write_io_remedy(
    f: &mut fmt::Formatter<'_>,
    attempt: &str,
    path: &Path,
    source: &io::Error,
) -> fmt::Result {
    use io::ErrorKind::{BrokenPipe, IsADirectory, NotADirectory, NotFound};
    if [NotFound, IsADirectory, NotADirectory].contains(&source.kind()) {
        f.write_str("check the file's name")
    } else if source.kind() == BrokenPipe {
        f.write_str("the stream's reader exited before the backup was complete")
    } else if attempt == SYNC_DIRECTORY {
        f.write_str(
            "a backup needs a directory that this user may read and whose file system \
             can sync it: choose another one, or write the backup to a stream",
        )
    } else {
        f.write_str(&hint(attempt, path, source))
    }
}

impl std::error::Error for BackupError {}

impl From<FileError> for BackupError {
    fn from(error: FileError) -> Self {
        Self::File(error)
    }
}

impl From<TakeError> for BackupError {
    fn from(error: TakeError) -> Self {
        if let TakeError::Failed(failure) = error {
            Self::Call(failure.into())
        } else {
            Self::Take(error)
        }
    }
}

impl From<Error> for BackupError {
    fn from(error: Error) -> Self {
        Self::Call(error)
    }
}

impl From<OpenError> for BackupError {
    fn from(error: OpenError) -> Self {
        Self::Open(error)
    }
}

const OTHER_SOURCE: &str = "add another member's directory, or restore a backup";
/// The name of the operation that checks the target directory before a backup begins.
pub(super) const SYNC_DIRECTORY: &str = "sync the directory";
