//! A short path to a directory that needs no `/proc`.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// A symbolic link in `/tmp`, removed when it is dropped. `TMPDIR` itself is long on macOS.
pub(crate) struct DirectoryLink(PathBuf);

impl DirectoryLink {
    pub(crate) fn of(dir: &Path) -> io::Result<Self> {
        let number = getrandom::u64().map_err(io::Error::other)?;
        let link = PathBuf::from(format!("/tmp/ring-{number:016x}"));
        std::os::unix::fs::symlink(std::path::absolute(dir)?, &link).map_err(|error| {
            let problem = format!(
                "the path is too long for a socket's address, which then needs /proc or a link in \
                 /tmp: {error}"
            );
            io::Error::new(ErrorKind::InvalidFilename, problem)
        })?;
        Ok(Self(link))
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.0.clone()
    }
}

impl Drop for DirectoryLink {
    fn drop(&mut self) {
        let _: io::Result<()> = std::fs::remove_file(&self.0);
    }
}
