//! The clean shutdown marker, which states that all of a member's acknowledged writes are durable.
//!
//! A member that starts without the marker lets the other members hold elections first, in case its
//! own disk has lost data (see `ring_core::raft`). The marker records the last WAL segment and its
//! length, so the marker no longer matches if the WAL has since grown or lost its tail.

use std::fs;
use std::io;
use std::path::Path;

use ring_core::ids::SegmentId;
use ring_core::wal::{self, Tail};

use super::hint::Hint;
use super::{remove_synced, segment_ids, sync_directory, write_synced};
use crate::error::open::OpenError;

/// How the marker compares with the recovered end of the WAL.
#[derive(Debug)]
pub(crate) enum Mark {
    Missing,
    Matches,
    Differs,
    /// The file has a bad sector. The text names it.
    Unreadable(String),
}

const MARK: &str = "CLOSED";

/// Writes the marker. The WAL at `log` must be complete and durable.
pub(crate) fn mark(dir: &Path, log: &Path) -> io::Result<()> {
    let Some(text) = end_of(log)? else { return Ok(()) };
    write_synced(&dir.join(MARK), text.as_bytes())?;
    sync_directory(dir)
}

/// Durably removes the marker, before any other write. Returns true if the marker existed and
/// matched the recovered end of the WAL.
pub(crate) fn take(dir: &Path, log: &Tail) -> Result<bool, OpenError> {
    let (found, path) = (compare(dir, log)?, dir.join(MARK));
    if !matches!(found, Mark::Missing) {
        // A failed open does not show that the file exists.
        remove_synced(dir, MARK).map_err(OpenError::directory(&path, "remove"))?;
    }
    Ok(matches!(found, Mark::Matches))
}

/// Reads the marker, and leaves it in place.
pub(crate) fn compare(dir: &Path, log: &Tail) -> Result<Mark, OpenError> {
    let (path, end) = (dir.join(MARK), log.last.map(|last| text_of(last, log.last_len)));
    Ok(match Hint::read(&path)? {
        Hint::Missing => Mark::Missing,
        Hint::Text(text) if end.is_some_and(|end| end.as_bytes() == text) => Mark::Matches,
        Hint::Text(_) => Mark::Differs,
        Hint::Unreadable(error) => {
            Mark::Unreadable(format!("{} cannot be read ({error})", path.display()))
        }
    })
}

/// The last segment and its length, or `None` for an empty WAL.
fn end_of(log: &Path) -> io::Result<Option<String>> {
    let Some(last) = segment_ids(log)?.pop() else { return Ok(None) };
    let len = fs::metadata(log.join(wal::segment_name(last)))?.len();
    Ok(Some(text_of(last, len)))
}

fn text_of(last: SegmentId, len: u64) -> String {
    format!("{} {len}\n", wal::segment_name(last))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAST: SegmentId = SegmentId(3);

    /// A data directory with a WAL of 3 bytes.
    fn directory() -> (tempfile::TempDir, std::path::PathBuf) {
        let dir = tempfile::tempdir().expect("a directory");
        let log = dir.path().join("log");
        fs::create_dir(&log).expect("a log");
        fs::write(log.join(wal::segment_name(LAST)), b"log").expect("a segment");
        (dir, log)
    }

    fn read_to(last_len: u64) -> Tail {
        Tail { last: Some(LAST), last_len, ..Tail::default() }
    }

    #[test]
    fn the_mark_is_taken_once() {
        let (dir, log) = directory();
        assert!(!take(dir.path(), &read_to(3)).unwrap(), "there was no clean shutdown");
        mark(dir.path(), &log).unwrap();
        assert!(take(dir.path(), &read_to(3)).unwrap());
        assert!(!take(dir.path(), &read_to(3)).unwrap());
    }

    /// The marker does not match a WAL that has lost its tail. The tail may be missing from the
    /// disk, or may read as zeros, which recovery drops as a torn write.
    #[test]
    fn a_log_that_lost_its_end_was_not_closed() {
        let (dir, log) = directory();
        mark(dir.path(), &log).unwrap();
        assert!(!take(dir.path(), &read_to(2)).unwrap());
        mark(dir.path(), &log).unwrap();
        assert!(!take(dir.path(), &Tail::default()).unwrap());
    }

    #[test]
    fn an_empty_log_gets_no_mark() {
        let dir = tempfile::tempdir().unwrap();
        mark(dir.path(), dir.path()).unwrap();
        assert!(!dir.path().join(MARK).exists());
    }
}
