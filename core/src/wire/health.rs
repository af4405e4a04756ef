//! A member's report of its own health. Since version 9.

use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

use crate::bounded::{self, GROUPS_MAX};
use crate::extensions::Extensions;
use crate::ids::GroupId;
use crate::remedy::Remedy;

/// Why a member that runs cannot do its work. It displays as the cause and the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Sickness {
    /// The WAL has completed no write for two election timeouts.
    WalStalled,
    /// The store has completed no task for two election timeouts.
    StoreStalled,
    /// Files of the data directory were removed or replaced.
    DirectoryLost,
    /// The writes of the WAL keep taking over a quarter of an election timeout.
    WalSlow,
    /// The tasks of the store keep taking that long.
    StoreSlow,
    /// The member's timers keep firing that late.
    Starved,
}

/// What is wrong with the data of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Defect {
    /// The replica has given up its state, and serves nothing until its leader has refilled it.
    Damaged,
    /// Some of its data cannot be read. It serves the rest until it can safely be refilled.
    Unreadable,
    /// Its rows differ from those of other replicas. It keeps them, but serves no call.
    Diverged,
}

/// Sent to the other members when it changes, and repeated while it differs from the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HealthReport {
    pub(crate) sickness: Option<Sickness>,
    /// Whether any wait has exceeded an eighth of an election timeout during the last ten.
    pub(crate) is_strained: bool,
    /// The longest recent wait, rounded down.
    pub(crate) wait_ms: u64,
    #[serde(deserialize_with = "bounded::list::<GROUPS_MAX, _, _>")]
    pub(crate) defects: Vec<(GroupId, Defect)>,
    /// Later fields.
    pub extensions: Extensions,
}

impl HealthReport {
    /// The memory that the lists take, in bytes.
    #[must_use]
    pub fn weight(&self) -> usize {
        size_of_val(&self.defects[..]) + self.extensions.weight()
    }
}

impl Defect {
    /// All kinds, the most severe first.
    pub const ALL: &[Self] = &[Self::Damaged, Self::Unreadable, Self::Diverged];

    /// A stable name for the kind, such as `damaged`.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Self::Damaged => "damaged",
            Self::Unreadable => "unreadable",
            Self::Diverged => "diverged",
        }
    }
}

impl Sickness {
    /// All kinds, the most severe first.
    pub const ALL: &[Self] = &[
        Self::WalStalled,
        Self::StoreStalled,
        Self::DirectoryLost,
        Self::WalSlow,
        Self::StoreSlow,
        Self::Starved,
    ];

    /// A stable name for the kind, such as `wal_stalled`.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Self::WalStalled => "wal_stalled",
            Self::StoreStalled => "store_stalled",
            Self::DirectoryLost => "directory_lost",
            Self::WalSlow => "wal_slow",
            Self::StoreSlow => "store_slow",
            Self::Starved => "starved",
        }
    }

    /// Whether the member still completes its work.
    #[must_use]
    pub fn is_slowness(self) -> bool {
        matches!(self, Self::WalSlow | Self::StoreSlow | Self::Starved)
    }

    /// Whether the member's disk has stopped answering.
    pub(crate) fn is_stall(self) -> bool {
        matches!(self, Self::WalStalled | Self::StoreStalled)
    }
}

impl fmt::Display for Sickness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::WalStalled => "its WAL completes no write: check its disk",
            Self::StoreStalled => "its store completes no read or write: check its disk",
            Self::DirectoryLost => {
                let remedy = Remedy::BackUpAndRestart;
                return write!(f, "files of its data directory were removed: {remedy}");
            }
            Self::WalSlow => "the writes of its WAL are slow: reduce the load, or check its disk",
            Self::StoreSlow => "its store is slow: reduce the load, or check its disk and CPU",
            Self::Starved => "its timers fire late: give its process more CPU time or memory",
        })
    }
}
