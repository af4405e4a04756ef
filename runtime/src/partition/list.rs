//! Listings of the cluster's partitions.

use std::collections::VecDeque;

use ring_core::call::{Action, KeyAction, Reply};
use ring_core::error::Refused;
use ring_core::ids::GroupId;
use ring_core::ring::shard_of;
use ring_core::shard::kv::query::position_after;

use crate::error::Error;
use crate::node::Node;
use crate::state::calls::wrong;
use crate::sys::coop::on_any_executor;

impl Node {
    /// Lists all partitions that have keys, as [`Node::partitions_page`] does.
    ///
    /// # Errors
    /// The same as [`Node::partitions_page`].
    pub async fn partitions(&self) -> Result<Vec<String>, Error> {
        self.partitions_page("", None, usize::MAX).await
    }

    /// Lists up to `limit` partitions that have keys and whose names begin with `prefix`. For the
    /// next page, pass the last name as `after`. A page with fewer than `limit` names is the last.
    ///
    /// The order is stable, but not alphabetical. The listing is not a snapshot: a partition that
    /// is created or emptied meanwhile may or may not appear. The node's deadline applies to each
    /// query of a shard.
    ///
    /// # Errors
    /// Fails if a shard does not respond in time.
    /// [`Refused::Invalid`] means that `after` is not a partition name.
    pub async fn partitions_page(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<String>, Error> {
        let shared = &self.inner.shared;
        let count = shared.shards().last().map_or(1, |shard| shard.0);
        let (first, mut position) = match after {
            None => (GroupId(1), None),
            Some(name) => {
                let what = "a listing after a partition name that is empty or too long";
                let position = position_after(name).ok_or(Refused::Invalid { what })?;
                (shard_of(name.as_bytes(), count), Some(position))
            }
        };
        let ask = |shard, from, limit: usize| {
            let limit = u32::try_from(limit).unwrap_or(u32::MAX);
            let action = Action::Key(KeyAction::Partitions { shard, from, limit });
            shared.calls.call(prefix, action, self.deadline).map(|reply| (shard, reply))
        };
        let mut shards = shared.shards().filter(|&shard| shard >= first);
        let (mut all, mut asked, mut ahead) = (Vec::new(), VecDeque::new(), 1);
        while all.len() < limit {
            while asked.len() < ahead
                && let Some(shard) = shards.next()
            {
                asked.push_back(ask(
                    shard,
                    position.take().unwrap_or_default(),
                    limit - all.len(),
                )?);
            }
            let Some((shard, reply)) = asked.pop_front() else { break };
            let reply = on_any_executor(reply).await.unwrap_or(Err(Refused::Halted.into()))?;
            let Reply::Names { names, next } = reply else { return wrong(&reply) };
            let names = names.iter().take(limit - all.len());
            all.extend(names.map(|name| String::from_utf8_lossy(name).into_owned()));
            match next.filter(|_| all.len() < limit) {
                Some(from) => asked.push_front(ask(shard, from, limit - all.len())?),
                // The more shards a page spans, the more are asked at once.
                None => {
                    ahead = (2 * ahead)
                        .min(SHARDS_AHEAD_MAX)
                        .min(shared.options.limits.calls.div_ceil(2))
                }
            }
        }
        Ok(all)
    }
}

/// The maximum number of shards that one listing asks at once.
const SHARDS_AHEAD_MAX: usize = 64;
