//! The size and the call counter of each of a member's replicas.

use std::time::Duration;

use ring_core::ids::{GroupId, MemberId};
use serde::{Deserialize, Serialize};

use super::Node;
use super::metrics::look;
use super::report::MemberReport;
use crate::error::Error;
use crate::request::{INFO, Request};
use crate::state::Shared;

/// The size and the use of one member's replica of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ShardLoad {
    /// The shard.
    pub shard: GroupId,
    /// The approximate size of its keys and values, uncompressed. It may include deleted and
    /// overwritten data. `None` if the store gave no estimate within 0.5 s.
    pub bytes: Option<u64>,
    /// The reads that the replica has served since it started, plus the commands that it has
    /// accepted as the leader.
    pub calls: u64,
}

impl Node {
    /// Returns the size and the call counter of each shard on a member, which may be this one. It
    /// scans no data.
    ///
    /// # Errors
    /// See [`Node::request`].
    pub async fn shard_loads(&self, member: MemberId) -> Result<Vec<ShardLoad>, Error> {
        let request = Request::new(INFO).body(SHARDS);
        let report: MemberReport = self.request_report(member, request).await?;
        Ok(report.shards.unwrap_or_default())
    }
}

/// Reads the counters last, so that a caller can date them by the arrival of the response.
pub(crate) async fn measure(shared: &Shared) -> Result<Vec<ShardLoad>, Error> {
    let sizes = shared.shard_sizes.query(STORE_TIME).await.unwrap_or_default();
    let served: Vec<(GroupId, u64)> = look(shared, |view, _| view.calls_served().collect()).await?;
    let shards = served.into_iter().filter(|(group, _)| *group != GroupId::DIRECTORY);
    let loads =
        shards.map(|(shard, calls)| ShardLoad { shard, bytes: sizes.get(&shard).copied(), calls });
    Ok(loads.collect())
}

/// The body that adds the loads to the response of `monitoring/info`.
pub(crate) const SHARDS: &str = "shards";
/// How long a response waits for the sizes.
const STORE_TIME: Duration = Duration::from_millis(500);
