//! Validates the files of the crate `lsm-tree` before that crate reads them. The crate trusts
//! lengths that no checksum covers, so a flipped bit can make the crate allocate gigabytes or
//! misread a section.
//!
//! Each file is an *archive* of the crate `sfa`: sections, their table of contents, and a trailer
//! with the checksum and offset of the table of contents. In an LSM table file, the sections
//! consist of *blocks*, each with its own checksum. That checksum covers the compressed bytes, and
//! a second one covers both lengths, so a damaged block is never decompressed.

use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::ops::Range;

use lsm_tree::checksum::ChecksummedWriter;
use ring_core::ids::len_u64;

/// A section's name and byte range.
pub(super) type Section = (Vec<u8>, Range<u64>);

/// Why a file cannot be used.
#[derive(Debug)]
pub(super) enum Flaw {
    /// The system cannot read it.
    Io(io::Error),
    /// The file is damaged, at this offset and in this way.
    Damaged { at: u64, what: &'static str },
}

impl From<io::Error> for Flaw {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

fn damaged<T>(at: u64, what: &'static str) -> Result<T, Flaw> {
    Err(Flaw::Damaged { at, what })
}

/// Reads and checks the table of contents. The sections are in order and without gaps.
pub(super) fn sections(file: &mut (impl Read + Seek)) -> Result<Vec<Section>, Flaw> {
    let len = file.seek(SeekFrom::End(0))?;
    let Some(end) = len.checked_sub(TRAILER) else {
        return damaged(0, "it is too short");
    };
    let trailer = read_at(file, end, TRAILER)?;
    let mut rest = &trailer[..];
    let (Some(b"SFA!\x01\x00"), Some(sum), Some(begin), Some(contents_len)) =
        (take(&mut rest, 6), number(&mut rest, 16), number(&mut rest, 8), number(&mut rest, 8))
    else {
        return damaged(end, "its trailer is invalid");
    };
    let begin = u64::try_from(begin).unwrap_or(u64::MAX);
    if u128::from(begin) + contents_len != u128::from(end) || end - begin > CONTENTS_MAX {
        return damaged(end, "its trailer does not match its length");
    }
    let contents = read_at(file, begin, end - begin)?;
    if checksum(&mut &contents[..])? != sum {
        return damaged(begin, "the checksum of its table of contents does not match");
    }
    match parse(&contents) {
        Some(sections) if is_whole(&sections, begin) => Ok(sections),
        Some(_) | None => damaged(begin, "its table of contents is invalid"),
    }
}

fn parse(mut contents: &[u8]) -> Option<Vec<Section>> {
    let rest = &mut contents;
    if take(rest, 4)? != b"TOC!" {
        return None;
    }
    let count = number(rest, 4)?;
    let mut sections = Vec::new();
    for _ in 0..count {
        let begin = u64::try_from(number(rest, 8)?).ok()?;
        let end = begin.checked_add(u64::try_from(number(rest, 8)?).ok()?)?;
        let name_len = usize::try_from(number(rest, 2)?).ok()?;
        sections.push((take(rest, name_len)?.to_vec(), begin..end));
    }
    rest.is_empty().then_some(sections)
}

fn is_whole(sections: &[Section], end: u64) -> bool {
    let mut at = 0;
    sections.iter().all(|(_, range)| std::mem::replace(&mut at, range.end) == range.start)
        && at == end
}

/// Builds an archive of these sections, each a name and its bytes.
pub(super) fn build(sections: &[(&str, &[u8])]) -> io::Result<Vec<u8>> {
    let (mut file, mut contents) = (Vec::new(), b"TOC!".to_vec());
    put_number(&mut contents, sections.len(), 4);
    for (name, bytes) in sections {
        put_number(&mut contents, file.len(), 8);
        put_number(&mut contents, bytes.len(), 8);
        put_number(&mut contents, name.len(), 2);
        contents.extend_from_slice(name.as_bytes());
        file.extend_from_slice(bytes);
    }
    let begin = file.len();
    file.extend_from_slice(&contents);
    file.extend_from_slice(b"SFA!\x01\x00");
    file.extend_from_slice(&checksum(&mut &contents[..])?.to_le_bytes());
    put_number(&mut file, begin, 8);
    put_number(&mut file, contents.len(), 8);
    Ok(file)
}

/// Appends a little-endian number of `len` bytes, at most 8.
///
/// # Panics
/// The number does not fit.
pub(super) fn put_number(to: &mut Vec<u8>, number: usize, len: usize) {
    let bytes = len_u64(number).to_le_bytes();
    assert!(bytes[len..].iter().all(|&byte| byte == 0), "{number} does not fit {len} bytes");
    to.extend_from_slice(&bytes[..len]);
}

/// Checks the blocks of a table and reports the first flaw. Data blocks are skipped unless
/// `with_data` is set.
pub(super) fn check_table(
    file: &mut (impl Read + Seek),
    sections: &[Section],
    with_data: bool,
) -> Result<(), Flaw> {
    let mut file = BufReader::with_capacity(BUFFER, file);
    for (name, range) in sections {
        if name == b"data" && !with_data {
            continue;
        }
        file.seek(SeekFrom::Start(range.start))?;
        if name == b"table_version" {
            let mut version = Vec::new();
            (&mut file).take(range.end - range.start).read_to_end(&mut version)?;
            if version != [3] {
                return damaged(range.start, "its version is unknown");
            }
            continue;
        }
        let mut at = range.start;
        while at < range.end {
            at += check_block(&mut file, at, range.end)?;
        }
    }
    Ok(())
}

/// Checks a block that must end before `end`, and returns its length.
fn check_block(file: &mut impl Read, at: u64, end: u64) -> Result<u64, Flaw> {
    let mut header = [0; HEADER];
    let Some(room) = (end - at).checked_sub(HEADER_LEN) else {
        return damaged(at, "a block is cut short");
    };
    file.read_exact(&mut header)?;
    let mut rest = &header[..];
    let (Some(b"LSM\x03"), Some(_kind), Some(sum), Some(len), Some(_), Some(header_sum)) = (
        take(&mut rest, 4),
        take(&mut rest, 1),
        number(&mut rest, 16),
        number(&mut rest, 4),
        number(&mut rest, 4),
        number(&mut rest, 4),
    ) else {
        return damaged(at, "a block's header is invalid");
    };
    if checksum(&mut &header[..HEADER - 4])? & u128::from(u32::MAX) != header_sum {
        return damaged(at, "the checksum of a block's header does not match");
    }
    let len = u64::try_from(len).unwrap_or(u64::MAX);
    if len > room {
        return damaged(at, "a block is cut short");
    }
    if checksum(&mut file.take(len))? != sum {
        return damaged(at, "the checksum of a block does not match");
    }
    Ok(HEADER_LEN + len)
}

/// The checksum (XXH3, 128 bits) of all remaining bytes.
pub(super) fn checksum(from: &mut impl Read) -> io::Result<u128> {
    let mut summed = ChecksummedWriter::new(io::sink());
    io::copy(from, &mut summed)?;
    Ok(summed.checksum().into_u128())
}

/// Reads at most `len` bytes. A shorter file is not an error here.
fn read_at(file: &mut (impl Read + Seek), at: u64, len: u64) -> Result<Vec<u8>, Flaw> {
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(at))?;
    file.take(len).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Splits off the next `len` bytes. Returns `None` if fewer remain.
pub(super) fn take<'a>(rest: &mut &'a [u8], len: usize) -> Option<&'a [u8]> {
    let (taken, left) = rest.split_at_checked(len)?;
    *rest = left;
    Some(taken)
}

/// Splits off a little-endian number of `len` bytes, at most 16.
pub(super) fn number(rest: &mut &[u8], len: usize) -> Option<u128> {
    let mut bytes = [0; 16];
    bytes[..len].copy_from_slice(take(rest, len)?);
    Some(u128::from_le_bytes(bytes))
}

/// Lengths in bytes of a trailer and of a block's header.
const TRAILER: u64 = 38;
const HEADER: usize = 33;
pub(super) const HEADER_LEN: u64 = 33;
/// The maximum size of a table of contents, which lists about ten sections with short names.
const CONTENTS_MAX: u64 = 64 << 10;
const BUFFER: usize = 256 << 10;
