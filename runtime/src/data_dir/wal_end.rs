//! The files `END` and `DOUBT`; see [`wal::check_end`].
//!
//! `END` holds the [`EndMark`]. A missing, damaged or foreign one proves nothing, and prevents no
//! start. `DOUBT` is empty, and exists from a sign of loss until the member's doubt has ended.

use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;

use ring_core::store::StoreState;
use ring_core::wal::{self, EndMark, LostEnd, Recovered};

use super::hint::Hint;
use super::{
    Segments, WAL_DIR, is_gone, lock_to_read, remove_synced, sync_directory, write_synced,
};
use crate::error::open::OpenError;

/// Returns whether the WAL shows a sign of loss. Fails with [`OpenError::Torn`] if the member must
/// not start.
pub(crate) fn check(dir: &Path, log: &Recovered, store: &[StoreState]) -> Result<bool, OpenError> {
    wal::check_end(log, store, read_mark(dir, log)?).map_err(|lost| {
        let problem = format!("{lost} (`ring accept-loss DIR` lets it start without those writes)");
        OpenError::torn(dir, problem)
    })
}

/// Compares the WAL with its mark.
pub(crate) fn find_loss(dir: &Path, log: &Recovered) -> Result<Option<LostEnd>, OpenError> {
    Ok(LostEnd::of(log, read_mark(dir, log)?))
}

/// Durably records a doubt, and then removes the mark. A mark beyond the WAL's end could outlast
/// the next ones.
pub(crate) fn begin_doubt(dir: &Path) -> Result<(), OpenError> {
    let (doubt, mark) = (dir.join(DOUBT), dir.join(MARK));
    if is_gone(&doubt) {
        write_synced(&doubt, &[]).map_err(OpenError::directory(&doubt, "write"))?;
    }
    sync_directory(dir).map_err(OpenError::directory(dir, "sync"))?;
    remove_synced(dir, MARK).map_err(OpenError::directory(&mark, "remove"))
}

/// Whether `DOUBT` exists, or cannot be looked up.
pub(crate) fn is_in_doubt(dir: &Path) -> bool {
    !is_gone(&dir.join(DOUBT))
}

pub(crate) fn end_doubt(dir: &Path) -> io::Result<()> {
    remove_synced(dir, DOUBT)
}

/// Opens or creates `END`. Its name becomes durable with that of the next `NEWEST`.
pub(crate) fn open_mark(dir: &Path) -> Result<File, OpenError> {
    let path = dir.join(MARK);
    let opened = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
    opened.map_err(OpenError::directory(&path, "write"))
}

/// Lets a stopped member start although its WAL ends before the mark. Returns that loss, if there
/// is one. It starts in doubt, so it still catches up from any other replica.
///
/// # Errors
/// The member runs, or its directory cannot be read or written.
pub fn accept_lost_end(dir: &Path) -> Result<Option<LostEnd>, OpenError> {
    let _lock = lock_to_read(dir)?;
    let log = Segments::of(&dir.join(WAL_DIR))?.recover()?;
    find_loss(dir, &log)?.map(|lost| begin_doubt(dir).map(|()| lost)).transpose()
}

fn read_mark(dir: &Path, log: &Recovered) -> Result<Option<EndMark>, OpenError> {
    Ok(match Hint::read(&dir.join(MARK))? {
        Hint::Text(bytes) => EndMark::decode(&bytes, log.birth),
        Hint::Missing | Hint::Unreadable(_) => None,
    })
}

pub(super) const MARK: &str = "END";
pub(super) const DOUBT: &str = "DOUBT";
