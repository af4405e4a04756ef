//! Reads a small file that holds no data, so that a bad sector in it prevents no start.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use rustix::io::Errno;

use crate::error::open::OpenError;

/// What a read of such a file has found.
#[derive(Debug)]
pub(super) enum Hint {
    Missing,
    /// It has a bad sector, which counts as wrong content.
    Unreadable(io::Error),
    Text(Vec<u8>),
}

impl Hint {
    /// Fails only for a cause outside the file, such as a missing permission or descriptor.
    pub(super) fn read(path: &Path) -> Result<Self, OpenError> {
        match fs::read(path) {
            Ok(text) => Ok(Self::Text(text)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::Missing),
            Err(error) if Errno::from_io_error(&error) == Some(Errno::IO) => {
                Ok(Self::Unreadable(error))
            }
            Err(error) => Err(OpenError::read(path)(error)),
        }
    }
}
