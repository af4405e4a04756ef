//! What can go wrong with backups.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use ring_core::backup::{FileError, TakeError};

use crate::error::hint::hint;
use crate::error::{Error, OpenError};

/// A backup, a restore or a recovery did not succeed. What it has read from is as it was.
#[derive(Debug)]
#[non_exhaustive]
pub enum BackupError {
    /// The file is no backup that can be used.
    File(FileError),
    /// The backup's file or stream cannot be read or written.
    Io {
        /// The file; `-` for a stream.
        path: PathBuf,
        /// What was tried.
        attempt: &'static str,
        /// What the system said.
        source: io::Error,
    },
    /// The cluster could not give a complete backup.
    Take(TakeError),
    /// A call to the cluster was refused or has failed.
    Call(Error),
    /// A data directory is in use, damaged or out of space, or a name cannot be used.
    Open(OpenError),
    /// The new data directory is not empty, or the file to be written is something else than a
    /// backup. Nothing changed.
    Exists(PathBuf),
    /// Another backup is being written to this file.
    Busy(PathBuf),
    /// The partition holds keys. Nothing changed.
    NotEmpty(String),
    /// The backup has no key of this partition. Nothing changed.
    NoPartition(String),
    /// This is not the data directory of a member of a cluster.
    NoMember(PathBuf),
    /// These directories belong to two clusters.
    TwoClusters(PathBuf, PathBuf),
    /// These directories belong to the same member.
    SameMember(PathBuf, PathBuf),
    /// Its [`Control`](super::Control) has cancelled the call.
    Cancelled,
    /// This has stopped the restore of a partition, which may have some of its keys by now.
    Partly(Box<Self>),
}

impl BackupError {
    /// For `map_err` on something done to a backup's file.
    pub(super) fn io(path: &Path, attempt: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { path: path.into(), attempt, source }
    }
}

impl fmt::Display for BackupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use io::ErrorKind::{BrokenPipe, IsADirectory, NotADirectory, NotFound};
        match self {
            Self::File(error) => error.fmt(f),
            Self::Take(error) => error.fmt(f),
            Self::Call(error) => error.fmt(f),
            Self::Open(OpenError::InUse { dir }) => {
                write!(f, "{} is in use by a member or a restore: stop that first", dir.display())
            }
            Self::Open(error) => error.fmt(f),
            Self::Io { path, attempt, source } => {
                write!(f, "cannot {attempt} {}: {source}; ", path.display())?;
                if [NotFound, IsADirectory, NotADirectory].contains(&source.kind()) {
                    f.write_str("check the file's name")
                } else if source.kind() == BrokenPipe {
                    f.write_str("its reader has ended, and has no whole backup")
                } else if *attempt == SYNC_DIRECTORY {
                    f.write_str(
                        "a backup needs a directory that this user may read and whose file system \
                         can sync it: choose another one, or write the backup to a stream",
                    )
                } else {
                    f.write_str(&hint(attempt, path, source))
                }
            }
            Self::Exists(path) => write!(
                f,
                "{} holds something already, and was left as it is: choose another name",
                path.display()
            ),
            Self::Busy(path) => {
                write!(f, "another backup is being written to {}: wait for it", path.display())
            }
            Self::NotEmpty(name) => write!(
                f,
                "the partition \"{name}\" holds keys: restore into another one, or replace them \
                 (--replace)"
            ),
            Self::NoPartition(name) => {
                write!(f, "the backup has no partition \"{name}\": see `ring backup list`")
            }
            Self::NoMember(dir) => write!(
                f,
                "\"{}\" is not the data directory of a cluster's member: name one for each member \
                 that is left",
                dir.display()
            ),
            Self::TwoClusters(one, other) => write!(
                f,
                "{} and {} belong to two clusters: name only the directories of one",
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
                write!(f, "the partition may be restored in part ({why}): repeat it with --replace")
            }
            Self::Cancelled => f.write_str("it was cancelled"),
        }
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

/// The attempt that tests the directory of a backup before the backup begins.
pub(super) const SYNC_DIRECTORY: &str = "sync the directory";
