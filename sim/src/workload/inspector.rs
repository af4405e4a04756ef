//! A logical client that makes the queries of an operator's console, under all faults.
//! `oracle/replies/cluster.rs` checks the replies.

use std::sync::Arc;
use std::time::Duration;

use ring_core::call::{Action, TransactionAction};
use ring_core::rng::Rng;

use super::kv::partition_name;
use super::pick;
use crate::plan::Plan;
use crate::world::Sim;
use crate::world::call::Ask;
use crate::world::clock::Nanos;

/// A client that queries any running node about any member or partition.
pub(crate) struct Inspector {
    sim: Arc<Sim>,
    rng: Rng,
    partitions: u64,
}

impl Inspector {
    pub(crate) fn new(sim: &Arc<Sim>, plan: &Plan, rng: Rng) -> Self {
        Self { sim: Arc::clone(sim), rng, partitions: plan.workload.partitions }
    }

    /// Makes about one query a second until `until`.
    pub(crate) async fn work(mut self, until: Nanos) {
        while self.sim.now() < until {
            self.query().await;
            self.sim.time.sleep(self.rng.duration(Duration::ZERO, 2 * TIMEOUT)).await;
        }
    }

    async fn query(&mut self) {
        let serving = self.sim.serving();
        let members: Vec<_> = serving.iter().filter(|it| **it < self.sim.members).collect();
        if members.is_empty() {
            return;
        }
        let partition = partition_name(self.rng.below(self.partitions));
        let (machine, target) = (pick(&mut self.rng, &serving), *pick(&mut self.rng, &members));
        let action = self.sim.oracle(|oracle| match self.rng.below(5) {
            0 | 1 => Action::Status { member: oracle.id_of(target) },
            2 => Action::Replication,
            3 => Action::Info,
            _ => Action::Transaction(TransactionAction::Open { shard: oracle.home_of(&partition) }),
        });
        self.sim.machines[machine].inbox.call(Ask { timeout: TIMEOUT, partition, action }).await;
    }
}

const TIMEOUT: Duration = Duration::from_secs(1);
