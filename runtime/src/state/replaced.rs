//! The last replacement in a member's data directory, for its status and its metrics.

use crate::data_dir::replacement::Record;

#[derive(Clone, Debug)]
pub(crate) struct Replaced {
    pub(crate) record: Record,
    pub(crate) old_files: OldFiles,
}

/// The state of the folder with the damaged member's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldFiles {
    /// They may hold the last copy of some data.
    Needed,
    /// This cluster does not need them, but they may belong to another one.
    Unidentified,
    /// The folder is gone.
    Deleted,
}

impl OldFiles {
    pub(crate) const ALL: &[Self] = &[Self::Needed, Self::Unidentified, Self::Deleted];

    /// The name in `monitoring/info`.
    pub(crate) fn code(self) -> &'static str {
        match self {
            Self::Needed => "needed",
            Self::Unidentified => "unidentified",
            Self::Deleted => "deleted",
        }
    }
}
