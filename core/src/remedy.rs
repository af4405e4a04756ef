//! What an operator does about a member's files.

use core::fmt;

/// The remedy for a failure of a member's files. An error keeps it apart from its cause, because it
/// depends on the member, and a recovery reports the same cause without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Remedy {
    /// The files may be sound: repair the disk, and restart the member.
    FixDisk,
    /// The files are damaged: replace the member, which then copies the replicas of its peers.
    Replace,
    /// The files are damaged, and no peer is known: keep them, and recover what is readable.
    Recover,
    /// Start the member with the release that wrote the files.
    UseWriter,
    /// Remove a file that is not libring's.
    RemoveFile,
    /// Files were removed under a running member, whose memory may hold the last copy of its data.
    BackUpAndRestart,
}

impl Remedy {
    /// The remedy for a member without peers, which a replacement would leave without data.
    #[must_use]
    pub fn without_peers(self) -> Self {
        if self == Self::Replace { Self::Recover } else { self }
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::FixDisk => "fix the disk and start this member again",
            Self::Replace => {
                "replace this member by a new one on an empty directory, with `join` in place of \
                 any `members`; if no other member has its shards, keep the directory and run \
                 `ring recover`"
            }
            Self::Recover => {
                "keep the directory and run `ring recover DIR --data NEW`, or restore a backup: no \
                 peer is known, so a replacement would start without data"
            }
            Self::UseWriter => "use the version that wrote it, or a later one",
            Self::RemoveFile => "remove it, or move it elsewhere",
            Self::BackUpAndRestart => {
                "take a backup, then restart the member's processes; if more than LOCK is gone, \
                 replace the member, or restore the backup if it has no peers"
            }
        })
    }
}
