//! Checks progress while a member is down (check PROGRESS): a connected and sound majority elects
//! leaders and commits, whatever the faults have left in its terms and its logs.

use std::time::Duration;

use ring_core::call::Reply;
use ring_core::ids::{GroupId, len_u64};
use ring_core::raft::message::Role;
use ring_core::wire::message::GroupStatus;

use super::{Cluster, Stuck};
use crate::world::call::Ended;
use crate::world::net::nanos;

impl Cluster {
    /// Kills the leader of the first shard at the moment at which all faults end. Restarts it once
    /// a majority of every shard has committed the whole log of a leader.
    pub(crate) async fn recover_without_leader(&mut self) -> Result<(), Stuck> {
        let Some(absent) = self.leader(GroupId(1)).filter(|_| self.can_spare_member()) else {
            return Ok(());
        };
        self.crash(absent);
        let end = self.sim.now() + nanos(PROGRESS_MAX);
        loop {
            let replicas = self.running_replicas().await;
            let has_committed = |shard: GroupId| {
                let own = || replicas.iter().filter(|replica| replica.group == shard);
                own().filter(|replica| replica.role == Role::Leader).any(|leader| {
                    let level =
                        own().filter(|it| (it.term, it.commit) == (leader.term, leader.last));
                    len_u64(level.count()) * 2 > u64::from(self.plan.replication)
                })
            };
            let Some(shard) = (1..=self.plan.shards).map(GroupId).find(|it| !has_committed(*it))
            else {
                self.restart(absent);
                return Ok(());
            };
            let why =
                || format!("PROGRESS: {shard} commits nothing without n{absent}: {replicas:?}");
            self.poll(end, why).await?;
        }
    }

    /// Whether every shard has a sound majority without any one member.
    fn can_spare_member(&self) -> bool {
        let is_sound = |m: usize| {
            let state = self.sim.machines[m].state();
            state.founded && !state.lost && !state.restored && state.forgotten.is_empty()
        };
        let has_fixed_voters = !self.plan.churns() && self.shapes.is_empty();
        has_fixed_voters
            && self.plan.members >= 3
            && self.plan.replication >= 3
            && (0..self.plan.members).all(is_sound)
    }

    async fn running_replicas(&self) -> Vec<GroupStatus> {
        let mut replicas = Vec::new();
        for m in 0..self.plan.members {
            if let Ended::Answered(Ok(Reply::Status(status))) = self.ask_status(m).await {
                replicas.extend(status.groups);
            }
        }
        replicas
    }
}

/// It includes the time to notice dead connections, and the elections after a crash.
const PROGRESS_MAX: Duration = Duration::from_secs(40);
