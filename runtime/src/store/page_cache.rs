//! Recovers from a bad page in the kernel's cache, whose bytes are sound on the disk.
//!
//! Such a page outlives the process. A read that seems to meet damage is therefore repeated once,
//! after the file's cached pages were dropped.

use std::fs::{self, File};
use std::path::Path;

use super::manifest::TABLES;
use crate::sys::platform::drop_cached;

/// Drops the cached pages of a file. If that fails, the next read merely fails again.
pub(super) fn evict(path: &Path) {
    #[cfg(test)]
    if let Some((_, offset)) = BAD_PAGE.with_borrow_mut(|bad| bad.take_if(|it| it.0 == path)) {
        super::findings::tests::flip(path, offset);
    }
    File::open(path).iter().for_each(drop_cached);
}

/// Drops the cached pages of all files of a store.
pub(super) fn evict_store(dir: &Path) {
    let entries = [dir, &dir.join(TABLES)].map(fs::read_dir).into_iter().flatten().flatten();
    let files = entries.flatten().filter(|entry| entry.path().is_file());
    files.for_each(|entry| evict(&entry.path()));
}

/// Reports that a read has succeeded at its second attempt.
pub(super) fn warn_of_bad_page(path: &Path) {
    tracing::warn!(
        target: "libring::health",
        path = %path.display(),
        "a read failed, but succeeded without the cached pages: check this machine's memory, and \
         its kernel log"
    );
}

#[cfg(test)]
thread_local! {
    /// A flipped bit that ends when this thread evicts its file.
    pub(super) static BAD_PAGE: std::cell::RefCell<Option<(std::path::PathBuf, u64)>> =
        Default::default();
}
