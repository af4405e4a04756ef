//! The size and the call counter of each of a member's replicas.
//!
//! The request is `monitoring/info` with the body `shards`. An older member ignores the body,
//! whereas it would pass an unknown route to the application's catch-all handler.

use std::time::Duration;

use ring_core::call::Failure;
use ring_core::ids::{GroupId, MemberId};

use super::Node;
use super::compaction::{field, objects};
use super::metrics::look;
use crate::error::Error;
use crate::request::{INFO, Request};
use crate::state::Shared;

/// The size and the use of one member's replica of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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
    /// [`Failure::Older`] if the member runs release 0.5.0 or older. See also [`Node::request`].
    pub async fn shard_loads(&self, member: MemberId) -> Result<Vec<ShardLoad>, Error> {
        let response = self.request_to(member, Request::new(INFO).body(SHARDS)).await?;
        parse(&String::from_utf8_lossy(&response.body)).ok_or(Failure::Older.into())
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

/// Formats the loads as a field of a JSON object.
pub(crate) fn json(loads: &[ShardLoad]) -> String {
    let rows = loads.iter().map(|ShardLoad { shard, bytes, calls }| {
        let bytes = bytes.map_or_else(|| String::from("null"), |bytes| bytes.to_string());
        format!("{{\"shard\":{},\"bytes\":{bytes},\"calls\":{calls}}}", shard.0)
    });
    format!("\"shards\":[{}]", rows.collect::<Vec<_>>().join(","))
}

fn parse(json: &str) -> Option<Vec<ShardLoad>> {
    let load = |row: &str| {
        let shard = GroupId(field(row, "shard")?);
        Some(ShardLoad { shard, bytes: field(row, "bytes"), calls: field(row, "calls")? })
    };
    objects(json, "shards")?.into_iter().map(load).collect()
}

/// The body that adds the loads to the response of `monitoring/info`.
pub(crate) const SHARDS: &str = "shards";
/// How long a response waits for the sizes.
const STORE_TIME: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loads_are_parsed_from_their_json_and_not_from_that_of_an_older_member() {
        let loads = [
            ShardLoad { shard: GroupId(1), bytes: Some(2), calls: 3 },
            ShardLoad { shard: GroupId(4), bytes: None, calls: 5 },
        ];
        let older = r#"{"id":"1","name":"\"shards\":[]","version":"0.5.0""#;
        for loads in [&loads[..], &loads[..0]] {
            assert_eq!(parse(&format!("{older},{}}}", json(loads))).as_deref(), Some(loads));
        }
        assert_eq!(parse(&format!("{older}}}")), None);
    }
}
