//! The reports on damage, scrubs and comparisons.

use ring_core::ids::{GroupId, MemberId};
use ring_core::node::{Defect, RepairObstacle};
use serde::{Deserialize, Serialize};

use super::Code;
use crate::node::integrity::Unsound;

/// What a member knows about the soundness of its data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IntegrityReport {
    /// Whether a scrub is running.
    pub scrubbing: bool,
    /// The progress of the running or last scrub.
    pub scrub_done_bytes: u64,
    /// The size of the files that this scrub checks.
    pub scrub_total_bytes: u64,
    /// The time since the last scrub ended.
    pub scrub_age_ms: Option<u64>,
    /// The unresolved damage, by file and offset.
    pub findings: Vec<String>,
    /// The number of each shard's refills in the last 24 hours.
    pub refills: Vec<(GroupId, u32)>,
    /// The replicas that are not sound.
    pub defects: Vec<Defects>,
    /// Present while the WAL may have lost acknowledged writes that the member does not have again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wal_doubt: Option<DoubtReport>,
}

/// A member's doubt about the end of its WAL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DoubtReport {
    /// The shards in which its replica may still lack acknowledged writes.
    pub shard_ids: Vec<GroupId>,
    /// The absent members that those replicas wait for.
    pub awaited: Vec<AwaitedMember>,
}

/// An absent member that may have the writes that a WAL has lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AwaitedMember {
    /// Its id.
    pub id: MemberId,
    /// Its name.
    pub name: String,
    /// The shards that wait for it.
    pub shard_ids: Vec<GroupId>,
}

/// The replicas of one member that are in the same condition. One block can span every shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Defects {
    /// The shards of the replicas.
    pub shard_ids: Vec<GroupId>,
    /// What is wrong with them.
    pub defect: Code<Defect>,
    /// What prevents their repair.
    pub obstacle: Option<Code<RepairObstacle>>,
    /// What happens next, or what a person must do.
    pub advice: String,
}

impl Defects {
    /// Returns `None` for a defect of a later release.
    pub(in crate::node) fn first_replica(&self) -> Option<Unsound> {
        let (group, defect) = (*self.shard_ids.first()?, self.defect.known()?);
        Some(Unsound { group, defect, obstacle: self.obstacle.as_ref().and_then(Code::known) })
    }
}

/// The response to `monitoring/verify`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifyReport {
    /// A random number that changes when the member restarts.
    pub start: u32,
    /// The groups whose comparison this request has queued, or whose loss it has accepted.
    pub queued: Vec<GroupId>,
    /// The cluster's data format.
    pub format: u8,
    /// The bytes that the member has sent of its current snapshots.
    pub snapshot_bytes: u64,
    /// The number of comparisons that have not ended.
    pub pending: usize,
    /// The last result for each group, of any age.
    pub comparisons: Vec<ComparisonReport>,
    /// The known damage, and the scrubs.
    pub integrity: IntegrityReport,
}

/// The result of comparing the replicas of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComparisonReport {
    /// The group.
    pub shard: GroupId,
    /// The members whose replicas agree.
    pub matching: Vec<MemberId>,
    /// The members whose replicas differ from those.
    pub differing: Vec<MemberId>,
    /// The members that reported no hashes.
    pub unchecked: Vec<MemberId>,
    /// The kinds of rows that differ.
    pub kinds: Vec<String>,
}
