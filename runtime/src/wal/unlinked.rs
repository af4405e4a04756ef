//! Frees the blocks of removed segments in steps.
//!
//! A file system that discards freed blocks can take over 100 ms to free a segment. The WAL would
//! write nothing meanwhile, and all replicas remove their segments at about the same time. A
//! removed segment therefore stays open, and is truncated a little between batches.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::sys::fork::ExclusiveFile;

/// Open files without a name. Dropping one frees its remaining blocks.
#[derive(Default)]
pub(super) struct Unlinked {
    /// Each file with its length.
    files: Vec<(ExclusiveFile, u64)>,
    next_step: Option<Instant>,
}

impl Unlinked {
    /// Removes a file, and keeps it open if possible. The removal must be durable before the next
    /// [`step`](Self::step), or a power cut could bring back a truncated segment.
    pub(super) fn remove(&mut self, path: &Path) -> io::Result<()> {
        let file = File::options().write(true).open(path);
        fs::remove_file(path)?;
        // A file that has another link must keep its contents.
        if let Ok(file) = file
            && let Ok(metadata) = file.metadata()
            && metadata.nlink() == 0
            && self.files.len() < FILES_MAX
        {
            self.files.push((file.into(), metadata.len()));
        }
        Ok(())
    }

    /// Frees some blocks if a step is due. Returns the time of the next step.
    pub(super) fn step(&mut self, now: Instant) -> Option<Instant> {
        let (file, len) = self.files.last_mut()?;
        if self.next_step.is_none_or(|at| at <= now) {
            self.next_step = Some(now + STEP_INTERVAL);
            *len = len.saturating_sub(STEP_BYTES);
            if file.set_len(*len).is_err() || *len == 0 {
                self.files.pop();
            }
        }
        self.next_step
    }

    /// Frees all blocks now.
    pub(super) fn clear(&mut self) {
        self.files.clear();
    }
}

/// Bounds the descriptors and the disk space in use. A WAL of the default size has four segments.
const FILES_MAX: usize = 4;
const STEP_BYTES: u64 = 1 << 20;
const STEP_INTERVAL: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(path: &Path) -> File {
        let file = File::create(path).unwrap();
        file.set_len(STEP_BYTES + 5).unwrap();
        file
    }

    #[test]
    fn a_removed_file_shrinks_by_one_step_per_interval() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("segment");
        let file = segment(&path);
        let len = || file.metadata().unwrap().len();
        let mut unlinked = Unlinked::default();

        unlinked.remove(&path).unwrap();
        assert_eq!((path.exists(), len()), (false, STEP_BYTES + 5));

        let now = Instant::now();
        let next = now + STEP_INTERVAL;
        assert_eq!((unlinked.step(now), len()), (Some(next), 5));
        assert_eq!((unlinked.step(now), len()), (Some(next), 5));
        unlinked.step(next);
        assert_eq!((unlinked.step(next), len()), (None, 0));
    }

    #[test]
    fn a_file_with_another_link_is_not_truncated() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("segment");
        let file = segment(&path);
        fs::hard_link(&path, dir.path().join("copy")).unwrap();
        let mut unlinked = Unlinked::default();

        unlinked.remove(&path).unwrap();

        assert_eq!(unlinked.step(Instant::now()), None);
        assert_eq!(file.metadata().unwrap().len(), STEP_BYTES + 5);
    }
}
