//! Reads a file with direct I/O where possible, because cached pages hide damage on the disk.

use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use ring_core::ids::{len_u64, len_usize};
use rustix::io::Errno;

use crate::sys::fork::ExclusiveFile;
use crate::sys::platform::set_direct;

/// A buffered reader. It returns `EIO` only for a page that has failed twice.
pub(super) struct Uncached {
    file: ExclusiveFile,
    position: u64,
    buffer: Vec<u8>,
    /// The first aligned index of the buffer, and the bytes of the file that begin there.
    start: usize,
    held: Range<u64>,
    /// A failed read has included these bytes, so they are read page by page.
    doubted: Range<u64>,
    /// The offset of the last successful read.
    readable: Option<u64>,
    has_failed: bool,
}

impl Uncached {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = ExclusiveFile::from(File::open(path)?);
        // Not every file system has direct I/O.
        let _: io::Result<()> = set_direct(&file, true);
        let buffer = vec![0; WINDOW + PAGE];
        let start = buffer.as_ptr().addr().wrapping_neg() % PAGE;
        let (position, held, doubted, readable, has_failed) = Default::default();
        Ok(Self { file, position, buffer, start, held, doubted, readable, has_failed })
    }

    /// After an `EIO`, checks that another page is still readable. If none is, the whole disk may
    /// have failed, which proves nothing about the file.
    pub(super) fn check_disk(&mut self) -> io::Result<()> {
        if self.has_failed { self.load(self.readable.ok_or(Errno::IO)?, PAGE) } else { Ok(()) }
    }

    fn load(&mut self, offset: u64, len: usize) -> io::Result<()> {
        self.held = 0..0;
        #[cfg(test)]
        if UNREADABLE.with_borrow(|bad| offset < bad.end && bad.start < offset + len_u64(len)) {
            return Err(Errno::IO.into());
        }
        let buffer = &mut self.buffer[self.start..][..len];
        let len = match self.file.read_at(buffer, offset) {
            // The disk has larger blocks.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                set_direct(&self.file, false)?;
                self.file.read_at(buffer, offset)?
            }
            read => read?,
        };
        self.held = offset..offset + len_u64(len);
        self.readable = (len > 0).then_some(offset).or(self.readable);
        Ok(())
    }
}

impl BufRead for Uncached {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if !self.held.contains(&self.position) {
            let page = self.position - self.position % len_u64(PAGE);
            match self.load(page, if self.doubted.contains(&page) { PAGE } else { WINDOW }) {
                Err(error) if is_eio(&error) => {
                    self.doubted = page..page + len_u64(WINDOW);
                    self.load(page, PAGE).inspect_err(|_| self.has_failed = true)?;
                }
                loaded => loaded?,
            }
        }
        let index = |offset: u64| self.start + len_usize(offset - self.held.start);
        Ok(&self.buffer[index(self.position.min(self.held.end))..index(self.held.end)])
    }

    fn consume(&mut self, len: usize) {
        self.position += len_u64(len);
    }
}

impl Read for Uncached {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let len = self.fill_buf()?.read(to)?;
        self.consume(len);
        Ok(len)
    }
}

impl Seek for Uncached {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.position = match to {
            SeekFrom::Start(offset) => offset,
            SeekFrom::End(by) => self.file.metadata()?.len().saturating_add_signed(by),
            SeekFrom::Current(by) => self.position.saturating_add_signed(by),
        };
        Ok(self.position)
    }
}

pub(super) fn is_eio(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::IO)
}

const PAGE: usize = 4 << 10;
const WINDOW: usize = 256 << 10;

#[cfg(test)]
thread_local! {
    /// The bytes of every file that this thread cannot read.
    pub(super) static UNREADABLE: std::cell::RefCell<Range<u64>> = Default::default();
}
