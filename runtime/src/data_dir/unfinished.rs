//! A data directory that a restore is filling. The marker file that identifies a data directory is
//! written last, so that no member starts on partial data.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::Deref;
use std::path::Path;

use ring_core::shard::PAYLOAD_VERSION;

use super::other_tools::ignore_in_git;
use super::{
    Directory, MARKER, create, foreign_entry, mark_format, sync_above, sync_directory, take_lock,
};
use crate::error::open::OpenError;

/// A locked, unfinished data directory. Dropping this value before `finish` removes the directory's
/// WAL and store.
#[derive(Debug)]
pub(crate) struct Unfinished(Directory);

impl Unfinished {
    /// Opens a directory that is new, empty or unfinished. Returns `None` if it has other contents.
    pub(crate) fn open(path: &Path) -> Result<Option<Self>, OpenError> {
        let path = create(path)?;
        let is_ours = path.join(MARKER).exists() || path.join(UNFINISHED).is_file();
        if !is_ours && foreign_entry(&path)?.is_some() {
            return Ok(None);
        }
        let directory = Self(Directory { lock: take_lock(&path)?, path: path.clone() });
        if directory.is_finished() {
            return Ok(None);
        }
        let begin = || -> io::Result<()> {
            File::create(path.join(UNFINISHED))?;
            directory.clear()?;
            sync_directory(&path)
        };
        begin().map_err(OpenError::directory(&path, "write to"))?;
        ignore_in_git(&path);
        sync_above(&path).map(|()| Some(directory))
    }

    /// Marks the directory as complete. The WAL and the store must be complete and durable.
    pub(crate) fn finish(self) -> Result<(), OpenError> {
        mark_format(&self.path, PAYLOAD_VERSION)?;
        let removed = fs::remove_file(self.path.join(UNFINISHED));
        removed
            .and_then(|()| sync_directory(&self.path))
            .map_err(OpenError::directory(&self.path, "write to"))
    }

    /// Whether the directory has its marker. Returns true on an I/O error, so that the data of a
    /// finished directory is never removed.
    fn is_finished(&self) -> bool {
        self.path.join(MARKER).try_exists().unwrap_or(true)
    }

    fn clear(&self) -> io::Result<()> {
        [self.log(), self.store()].iter().try_for_each(|part| match fs::remove_dir_all(part) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        })
    }
}

impl Deref for Unfinished {
    type Target = Directory;

    fn deref(&self) -> &Directory {
        &self.0
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if !self.is_finished()
            && let Err(error) = self.clear()
        {
            tracing::warn!(dir = %self.path.display(), %error, "cannot remove an unfinished restore");
        }
    }
}

/// The file that marks a directory as unfinished. It remains after a failed restore, because a
/// member that starts on an empty directory would bootstrap an empty cluster.
pub(super) const UNFINISHED: &str = "LIBRING.unfinished";
