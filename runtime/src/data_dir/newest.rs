//! The file that names the WAL's newest segment; see [`wal::check_newest`].
//!
//! It has one line: the segment's name, and the CRC-32 of that name. The file holds no data, and
//! each start rewrites it, so a missing or damaged one does not prevent a start.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use ring_core::ids::SegmentId;
use ring_core::wal::{self, Tail};

use super::sync_directory;
use crate::error::open::OpenError;

/// Durably and atomically records a segment, which must itself be durable.
pub(crate) fn record(dir: &Path, segment: SegmentId) -> io::Result<()> {
    let mut file = File::create(dir.join(ASIDE))?;
    file.write_all(text_of(segment).as_bytes())?;
    file.sync_all()?;
    drop(file);
    fs::rename(dir.join(ASIDE), dir.join(FILE))?;
    sync_directory(dir)
}

/// Fails with [`OpenError::Torn`] if the WAL ends before the recorded segment.
pub(crate) fn check(dir: &Path, tail: &Tail) -> Result<(), OpenError> {
    wal::check_newest(tail, read(dir)?.as_deref().and_then(parse)).map_err(|lost| {
        let extent = if tail.last.is_some() { "the end of its WAL" } else { "its WAL" };
        OpenError::torn(dir, format!("{extent} is gone: {lost}"))
    })
}

/// The warning for a damaged file, with which [`check`] detects nothing.
pub(crate) fn warning(dir: &Path) -> Result<Option<String>, OpenError> {
    Ok(read(dir)?.filter(|text| parse(text).is_none()).map(|_| {
        format!(
            "{} is damaged, so a loss of the newest WAL file would go unnoticed: check the disk",
            dir.join(FILE).display()
        )
    }))
}

fn read(dir: &Path) -> Result<Option<Vec<u8>>, OpenError> {
    match fs::read(dir.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(OpenError::read(&dir.join(FILE))),
    }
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
