//! The files that other tools leave in a directory, and the one that they read there.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::Path;

use super::{is_gone, write_synced};

/// Whether a directory that holds only entries like this one counts as empty. The operating system
/// creates them by itself, or they keep an empty directory in a repository or a package.
#[must_use]
pub fn is_placeholder(name: &OsStr) -> bool {
    is_finder_file(name)
        || OF_SYSTEMS.iter().chain(&OF_REPOSITORIES).any(|of| name == *of)
        || name.as_encoded_bytes().starts_with(b".keep_") // Gentoo's packages
}

/// Whether macOS keeps the view of a folder, or the attributes of a file, under this name.
pub(crate) fn is_finder_file(name: &OsStr) -> bool {
    name == ".DS_Store" || name.as_encoded_bytes().starts_with(b"._")
}

/// Hides a directory from git, and from the bundlers that follow its rules, unless it has a
/// `.gitignore`. A failure is left to the next start, because no data depends on the file.
pub fn ignore_in_git(dir: &Path) {
    let (aside, place) = (dir.join(IGNORE_ASIDE), dir.join(IGNORE));
    if place.is_symlink() || !is_gone(&place) {
        return;
    }
    // An empty file, as a crash or a full disk leaves it, would pass for the user's own.
    let written = write_synced(&aside, IGNORE_TEXT.as_bytes());
    if let Err(error) = written.and_then(|()| fs::rename(&aside, &place)) {
        tracing::debug!(path = %place.display(), %error, "cannot hide the directory from git");
        let _: io::Result<()> = fs::remove_file(aside); // It may not have been created.
    }
}

const IGNORE: &str = ".gitignore";
const IGNORE_ASIDE: &str = ".gitignore.new";
const IGNORE_TEXT: &str = "# Created by libring.\n*\n";
const OF_SYSTEMS: [&str; 13] = [
    // See mke2fs(8), quotacheck(8) and tune2fs(8).
    "lost+found",
    "aquota.user",
    "aquota.group",
    ".journal",
    // The snapshots of ZFS and of file servers.
    ".zfs",
    ".snapshot",
    // macOS.
    ".fseventsd",
    ".Spotlight-V100",
    ".Trashes",
    ".metadata_never_index",
    // The file managers of Windows and KDE.
    "desktop.ini",
    "Thumbs.db",
    ".directory",
];
const OF_REPOSITORIES: [&str; 11] = [
    IGNORE,
    ".gitkeep",
    ".hgignore",
    ".hgkeep",
    ".dockerignore",
    ".npmignore",
    ".ignore",
    ".keep",
    ".keepme",
    ".empty",
    ".placeholder",
];
