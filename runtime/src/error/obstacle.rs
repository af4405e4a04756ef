//! The failed check of a damaged member that does not replace itself.

use std::fmt;
use std::path::PathBuf;

use ring_core::ids::GroupId;

/// Why a damaged member does not replace itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplacementObstacle {
    /// Its options name no other member.
    NoSeeds,
    /// It has a custom transport.
    Transport,
    /// It was removed from its cluster.
    Left,
    /// It has writes that the other members have lost.
    Forgotten,
    /// It has replaced itself within the last day.
    Recent {
        /// The time since then.
        age_ms: u64,
        /// The file whose removal allows another replacement.
        record: PathBuf,
    },
    /// This folder still holds the files of an earlier replacement.
    Folder(PathBuf),
    /// This part of its directory is a link or a mount point, or is write-protected.
    Immovable(PathBuf),
    /// Its folder `store` is empty, as if a volume were not mounted.
    EmptyStore,
    /// Its disk has no room for a second copy of its data.
    NoRoom {
        /// The space to free.
        missing_bytes: u64,
    },
    /// It cannot reach its cluster, for this reason.
    Unreachable(String),
    /// Its directory belongs to another cluster of the same name.
    OtherCluster,
    /// The cluster lists no member of its name, and its WAL does not show it as one.
    Unlisted,
    /// The cluster knows its name from another directory.
    OtherDirectory,
    /// A member of its name runs elsewhere.
    Running,
    /// The cluster has reached `limits.members`.
    Full,
    /// The member of this name runs, but does not answer.
    Silent(String),
    /// The member of this name reports damage too.
    Unsound(String),
    /// The replicas of this group are moving.
    Moving(GroupId),
    /// This group does not commit without it.
    NoMajority(GroupId),
}

impl ReplacementObstacle {
    /// Whether the other members may lack data, so that a replacement by hand is unsafe too.
    pub(super) fn is_in_cluster(&self) -> bool {
        matches!(
            self,
            Self::Unreachable(_)
                | Self::Silent(_)
                | Self::Unsound(_)
                | Self::Moving(_)
                | Self::NoMajority(_)
        )
    }
}

impl fmt::Display for ReplacementObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name_of = |group: &GroupId| match *group {
            GroupId::DIRECTORY => String::from("the registry"),
            GroupId(shard) => format!("shard {shard}"),
        };
        f.write_str(&match self {
            Self::NoSeeds => "neither `join` nor `members` names another member".into(),
            Self::Transport => "it has a custom transport".into(),
            Self::Left => "it was removed from its cluster".into(),
            Self::Forgotten => "the file FORGOTTEN lists writes that only this member has".into(),
            Self::Recent { age_ms, record } => format!(
                "it last did so {} min ago, and does so at most once a day: check its disk, and \
                 delete the file {} to allow another replacement",
                age_ms / 60_000,
                record.display()
            ),
            Self::Folder(path) => format!(
                "{} holds the files of an earlier replacement, which may be the last copy of some \
                 data: move that folder out of the data directory, and keep it until all shards \
                 work",
                path.display()
            ),
            Self::Immovable(path) => {
                format!("{} is a link or a mount point, or is write-protected", path.display())
            }
            Self::EmptyStore => "its folder `store` is empty: is a volume not mounted?".into(),
            Self::NoRoom { missing_bytes } => format!(
                "its disk has no room for a second copy of its data: free {} MiB",
                missing_bytes.div_ceil(1 << 20)
            ),
            Self::Unreachable(why) => format!("it cannot check its cluster ({why})"),
            Self::OtherCluster => "its directory belongs to another cluster of that name".into(),
            Self::Unlisted => "the cluster lists no member of its name, and its WAL does not show \
                 it as one: it may have been removed"
                .into(),
            Self::OtherDirectory => "the cluster knows its name from another directory".into(),
            Self::Running => "a member of its name runs elsewhere: this may be a copy".into(),
            Self::Full => "the cluster has reached `limits.members`".into(),
            Self::Silent(name) => format!("member {name:?} runs, but does not answer"),
            Self::Unsound(name) => format!("member {name:?} reports damage too"),
            Self::Moving(group) => format!("the replicas of {} are moving", name_of(group)),
            Self::NoMajority(group) => {
                format!("{} does not commit without it", name_of(group))
            }
        })
    }
}
