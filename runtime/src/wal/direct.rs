//! A file that uses direct I/O if its file system supports it, and buffered I/O otherwise.
//!
//! In both cases a write is durable only after a sync, because the disk has its own cache.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;

use crate::sys::fork::ExclusiveFile;
use crate::sys::platform::set_direct;

/// A segment's open file.
#[derive(Debug)]
pub(crate) struct DirectFile {
    pub(super) file: ExclusiveFile,
    is_direct: bool,
}

impl DirectFile {
    /// Enables direct I/O on an open file, if possible. `O_DIRECT` is not passed to `open`, because
    /// `open` would create the file even when it rejects the flag.
    pub(super) fn new(file: File) -> Self {
        let is_direct = set_direct(&file, true).is_ok();
        Self { file: file.into(), is_direct }
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        match self.file.write_all_at(bytes, offset) {
            // Fall back to buffered I/O: the disk has larger blocks, or a short write ended inside
            // a sector.
            Err(error) if self.is_direct && error.kind() == ErrorKind::InvalidInput => {
                set_direct(&self.file, false)?;
                self.is_direct = false;
                self.file.write_all_at(bytes, offset)
            }
            written => written,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_cannot_pass_the_page_cache_goes_through_it() {
        let named = tempfile::NamedTempFile::new().unwrap();
        let mut file = DirectFile::new(named.reopen().unwrap());
        file.write(b"no whole", 0).unwrap();
        file.write(b" block", 8).unwrap();
        assert_eq!(std::fs::read(named.path()).unwrap(), b"no whole block");
    }

    #[test]
    fn a_file_that_refuses_the_flag_is_written() {
        let mut file = DirectFile::new(File::options().write(true).open("/dev/null").unwrap());
        file.write(b"bytes", 0).unwrap();
    }
}
