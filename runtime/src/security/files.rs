//! The files in a node's key directory.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::keys::KeysError;

/// The result of one read of the directory.
#[derive(PartialEq, Eq)]
pub(super) struct Files {
    pub(super) authority: File,
    pub(super) certificate: File,
    pub(super) key: File,
    pub(super) datagram: File,
    pub(super) revoked: File,
}

/// A file's content, or why it cannot be read.
#[derive(PartialEq, Eq)]
pub(super) struct File {
    pub(super) path: PathBuf,
    content: Result<Vec<u8>, (ErrorKind, String)>,
}

impl Files {
    pub(super) fn read(dir: &Path) -> Self {
        let read = |name| {
            let path = dir.join(name);
            File { content: fs::read(&path).map_err(|e| (e.kind(), e.to_string())), path }
        };
        Self {
            authority: read(CA_FILE),
            certificate: read(CERTIFICATE_FILE),
            key: read(KEY_FILE),
            datagram: read(DATAGRAM_FILE),
            revoked: read(REVOKED_FILE),
        }
    }
}

impl File {
    pub(super) fn needed(&self) -> Result<&[u8], KeysError> {
        self.content.as_deref().map_err(|(_, error)| {
            self.wrong(&format!(
                "{error}; `ring keys new` creates this file, in one directory for each node"
            ))
        })
    }

    pub(super) fn optional(&self) -> Result<Option<&[u8]>, KeysError> {
        match &self.content {
            Ok(content) => Ok(Some(content)),
            Err((ErrorKind::NotFound, _)) => Ok(None),
            Err((_, error)) => Err(self.wrong(error)),
        }
    }

    pub(super) fn wrong(&self, problem: &str) -> KeysError {
        KeysError { path: self.path.clone(), problem: problem.into(), is_early: false }
    }
}

/// The certificate of the cluster's CA.
pub const CA_FILE: &str = "ca.pem";
/// The node's certificate.
pub const CERTIFICATE_FILE: &str = "certificate.pem";
/// The node's private key.
pub const KEY_FILE: &str = "key.pem";
/// The datagram keys.
pub const DATAGRAM_FILE: &str = "datagram.keys";
/// The CA's revocation list.
pub const REVOKED_FILE: &str = "revoked.pem";
