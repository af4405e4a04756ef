//! The file that names the WAL's newest segment; see [`wal::check_newest`].
//!
//! It has one line: the segment's name, and the CRC-32 of that name. The file holds no data, and
//! each start rewrites it, so a missing, damaged or unreadable one does not prevent a start.

use std::fs;
use std::io;
use std::path::Path;

use ring_core::ids::SegmentId;
use ring_core::wal::{self, Tail};

use super::hint::Hint;
use super::{sync_directory, write_synced};
use crate::error::open::OpenError;

/// Durably and atomically records a segment, which must itself be durable.
pub(crate) fn record(dir: &Path, segment: SegmentId) -> io::Result<()> {
    write_synced(&dir.join(ASIDE), text_of(segment).as_bytes())?;
    fs::rename(dir.join(ASIDE), dir.join(FILE))?;
    sync_directory(dir)
}

/// Fails with [`OpenError::Torn`] if the WAL ends before the recorded segment.
pub(crate) fn check(dir: &Path, tail: &Tail) -> Result<(), OpenError> {
    let newest = match Hint::read(&dir.join(FILE))? {
        Hint::Text(text) => parse(&text),
        Hint::Missing | Hint::Unreadable(_) => None,
    };
    wal::check_newest(tail, newest).map_err(|lost| {
        let extent = if tail.last.is_some() { "the end of its WAL" } else { "its WAL" };
        OpenError::torn(dir, format!("{extent} is gone: {lost}"))
    })
}

/// The warning for a damaged file, with which [`check`] detects nothing.
pub(crate) fn warning(dir: &Path) -> Result<Option<String>, OpenError> {
    let path = dir.join(FILE);
    let state = match Hint::read(&path)? {
        Hint::Unreadable(error) => format!("cannot be read ({error})"),
        Hint::Text(text) if parse(&text).is_none() => "is damaged".into(),
        Hint::Text(_) | Hint::Missing => return Ok(None),
    };
    Ok(Some(format!(
        "{} {state}, so a loss of the newest WAL file would go unnoticed: check the disk",
        path.display()
    )))
}

fn parse(text: &[u8]) -> Option<SegmentId> {
    let (name, _) = str::from_utf8(text).ok()?.split_once(' ')?;
    wal::parse_segment_name(name).filter(|segment| text_of(*segment).as_bytes() == text)
}

fn text_of(segment: SegmentId) -> String {
    let name = wal::segment_name(segment);
    format!("{name} {:08x}\n", crc32fast::hash(name.as_bytes()))
}

const FILE: &str = "NEWEST";
const ASIDE: &str = "NEWEST.new";
