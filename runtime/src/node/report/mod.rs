//! The JSON responses of the routes `monitoring/info`, `monitoring/compact` and
//! `monitoring/verify`. Public only for the command.
//!
//! The previous release reads these responses too, so a key that it requires keeps its name and its
//! type. A new key must be optional, because that release does not send it.
//!
//! | module | contents |
//! |---|---|
//! | `code` | the names of variants, including those of later releases |
//! | `integrity` | damage, scrubs and comparisons |
//! | `sharing` | the host and the clients of a shared member |

mod code;
mod integrity;
pub(crate) mod sharing;

use std::time::Duration;

use ring_core::disk::{DiskLevel, DiskSpace};
use ring_core::ids::{GroupId, MemberId};
use ring_core::node::{Sickness, Transfer, TransferPhase};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use self::code::Code;
pub use self::integrity::{
    AwaitedMember, ComparisonReport, Defects, DoubtReport, IntegrityReport, VerifyReport,
};
pub use self::sharing::SharingReport;
use super::Node;
use super::activity::Activity;
use super::compaction::DiskUsage;
use super::load::ShardLoad;
use crate::error::Error;
use crate::error::input::InvalidInput;
use crate::request::{INFO, Request, VERIFY};
use crate::state::meters::{BUCKETS, Histogram};
pub use crate::state::replaced::OldFiles;

/// The response to `monitoring/info`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReport {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) cluster: String,
    pub(crate) version: String,
    pub(crate) address: Option<String>,
    pub(crate) routes: u64,
    #[serde(flatten)]
    pub(crate) disk: DiskReport,
    #[serde(flatten)]
    pub(crate) activity: ActivityReport,
    /// `None` unless the request asks for the loads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) shards: Option<Vec<ShardLoad>>,
    /// The known damage, and the scrubs.
    pub integrity: IntegrityReport,
    /// The last time that the member replaced itself.
    pub replacement: Option<Replacement>,
    /// Another cluster of the same name with which the member has recently had contact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_cluster: Option<String>,
    /// `None` unless the member is shared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sharing: Option<SharingReport>,
}

impl Node {
    /// Requests a member's report. Only for the command.
    ///
    /// # Errors
    /// [`InvalidInput::Report`] if the response is no report. See also [`Node::request`].
    #[doc(hidden)]
    pub async fn member_report(&self, member: MemberId) -> Result<MemberReport, Error> {
        self.request_report(member, info_request()).await
    }

    /// Begins a step of a verification on a member. Only for the command.
    ///
    /// # Errors
    /// The same as [`Node::member_report`].
    #[doc(hidden)]
    pub async fn verify_step(&self, member: MemberId, step: &str) -> Result<VerifyReport, Error> {
        self.request_report(member, Request::new(VERIFY).body(step.to_owned())).await
    }

    pub(super) async fn request_report<T: DeserializeOwned>(
        &self,
        member: MemberId,
        request: Request,
    ) -> Result<T, Error> {
        parse(member, &self.request_to(member, request).await?.body)
    }
}

pub(crate) fn info_request() -> Request {
    Request::new(INFO)
}

impl MemberReport {
    /// The size of the member's data directory.
    #[must_use]
    pub fn disk_usage(&self) -> DiskUsage {
        self.disk.usage()
    }

    /// The member's latencies, throughput, sickness and transfers.
    #[must_use]
    pub fn activity(&self) -> Activity {
        Activity::from(&self.activity)
    }

    /// Whether the member has no known damage, no lost file and no stalled disk. A sickness of a
    /// later release may be any of these.
    pub(super) fn is_sound(&self) -> bool {
        let is_harmless = |sickness: &Code<Sickness>| {
            use Sickness::{Starved, StoreSlow, WalSlow};
            matches!(sickness, Code::Known(WalSlow | StoreSlow | Starved))
        };
        self.integrity.findings.is_empty()
            && self.integrity.defects.is_empty()
            && self.integrity.wal_doubt.is_none()
            && self.activity.sickness.as_ref().is_none_or(is_harmless)
    }
}

/// Parses a response of `member`.
pub(crate) fn parse<T: DeserializeOwned>(member: MemberId, json: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(json)
        .map_err(|error| InvalidInput::Report { member, problem: error.to_string() }.into())
}

/// A member's disk usage and compaction progress. It is also the response to `monitoring/compact`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskReport {
    #[serde(flatten)]
    pub(super) space: Option<SpaceReport>,
    /// A random number that changes when the member restarts.
    pub(super) start: u32,
    pub(super) store_bytes: u64,
    pub(super) wal_bytes: u64,
    pub(super) compacting: bool,
    pub(super) compaction_done_bytes: u64,
    pub(super) compaction_total_bytes: u64,
    pub(super) compaction_lacks_space: bool,
}

impl DiskReport {
    pub(super) fn usage(&self) -> DiskUsage {
        let space = self.space.and_then(|it| {
            Some((DiskSpace::new(it.free_bytes, it.total_bytes), *LEVELS.get(it.disk_level)?))
        });
        DiskUsage { store_bytes: self.store_bytes, wal_bytes: self.wal_bytes, space }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SpaceReport {
    free_bytes: u64,
    total_bytes: u64,
    /// An index into [`LEVELS`].
    disk_level: usize,
}

impl From<(DiskSpace, DiskLevel)> for SpaceReport {
    fn from((disk, level): (DiskSpace, DiskLevel)) -> Self {
        let disk_level = LEVELS.iter().position(|known| *known == level).unwrap_or(0);
        Self { free_bytes: disk.free_bytes, total_bytes: disk.total_bytes, disk_level }
    }
}

/// The keys of an [`Activity`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ActivityReport {
    reads_served: u64,
    writes_served: u64,
    leader_changes: u64,
    under_replicated: u64,
    /// By default serde would read a missing key as `None`, and so as a sound member.
    #[serde(deserialize_with = "Option::deserialize")]
    sickness: Option<Code<Sickness>>,
    sync_buckets: [u64; BUCKETS],
    sync_micros: u64,
    commit_buckets: [u64; BUCKETS],
    commit_micros: u64,
    read_call_buckets: [u64; BUCKETS],
    read_call_micros: u64,
    write_call_buckets: [u64; BUCKETS],
    write_call_micros: u64,
    transfers: Vec<TransferReport>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    clock_error_ms: Option<i64>,
}

impl From<&Activity> for ActivityReport {
    fn from(activity: &Activity) -> Self {
        let micros = |it: Histogram| u64::try_from(it.sum.as_micros()).unwrap_or(u64::MAX);
        Self {
            reads_served: activity.reads_served,
            writes_served: activity.writes_served,
            leader_changes: activity.leader_changes,
            under_replicated: activity.under_replicated,
            sickness: activity.sickness.map(Code::Known),
            clock_error_ms: activity.clock_error_ms,
            sync_buckets: activity.sync.counts,
            sync_micros: micros(activity.sync),
            commit_buckets: activity.commit.counts,
            commit_micros: micros(activity.commit),
            read_call_buckets: activity.read_calls.counts,
            read_call_micros: micros(activity.read_calls),
            write_call_buckets: activity.write_calls.counts,
            write_call_micros: micros(activity.write_calls),
            transfers: activity.transfers.iter().map(TransferReport::from).collect(),
        }
    }
}

impl From<&ActivityReport> for Activity {
    fn from(report: &ActivityReport) -> Self {
        let histogram = |counts, micros| Histogram { counts, sum: Duration::from_micros(micros) };
        Self {
            sync: histogram(report.sync_buckets, report.sync_micros),
            commit: histogram(report.commit_buckets, report.commit_micros),
            read_calls: histogram(report.read_call_buckets, report.read_call_micros),
            write_calls: histogram(report.write_call_buckets, report.write_call_micros),
            reads_served: report.reads_served,
            writes_served: report.writes_served,
            leader_changes: report.leader_changes,
            under_replicated: report.under_replicated,
            sickness: report.sickness.as_ref().and_then(Code::known),
            clock_error_ms: report.clock_error_ms,
            transfers: report.transfers.iter().map(Transfer::from).collect(),
        }
    }
}

/// The keys of a [`Transfer`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct TransferReport {
    shard: GroupId,
    member: MemberId,
    phase: Code<TransferPhase>,
    snapshot_bytes: u64,
    behind_bytes: u64,
    receive_rate: u64,
    write_rate: u64,
    restarts: u32,
}

impl From<&Transfer> for TransferReport {
    fn from(transfer: &Transfer) -> Self {
        Self {
            shard: transfer.group,
            member: transfer.member,
            phase: Code::Known(transfer.phase),
            snapshot_bytes: transfer.snapshot_bytes,
            behind_bytes: transfer.behind_bytes,
            receive_rate: transfer.receive_rate,
            write_rate: transfer.write_rate,
            restarts: transfer.restarts,
        }
    }
}

impl From<&TransferReport> for Transfer {
    /// A phase of a later release is read as `Waiting`.
    fn from(report: &TransferReport) -> Self {
        let mut transfer = Self::new(report.shard, report.member);
        transfer.phase = report.phase.known().unwrap_or(TransferPhase::Waiting);
        transfer.snapshot_bytes = report.snapshot_bytes;
        transfer.behind_bytes = report.behind_bytes;
        transfer.receive_rate = report.receive_rate;
        transfer.write_rate = report.write_rate;
        transfer.restarts = report.restarts;
        transfer
    }
}

/// A member's last replacement of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    /// The time since it began.
    pub age_ms: u64,
    /// The damage that prevented the start.
    pub cause: String,
    /// What has become of the damaged member's files.
    pub old_files: Code<OldFiles>,
    /// The path of those files.
    pub folder: String,
}

const LEVELS: [DiskLevel; 4] =
    [DiskLevel::Normal, DiskLevel::Full, DiskLevel::Critical, DiskLevel::Exhausted];

#[cfg(test)]
mod tests;
