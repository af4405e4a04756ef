//! Plans about backups, and those of the clusters that are founded from them.

use std::time::Duration;

use ring_core::ids::{len_u64, len_usize};
use ring_core::rng::Rng;

use super::{Change, Fault, MS, Name, Plan, SECOND, Scheduled, Who, pick, steady};
use crate::net::nanos;

impl Plan {
    /// A plan about transactions or topics, with operators, holders and keys that end beside them.
    #[must_use]
    pub fn backups(seed: u64) -> Self {
        let rng = &mut Rng::new(seed).fork(90);
        let mut plan = if rng.chance(1, 2) { Self::transactions(seed) } else { Self::topics(seed) };
        plan.workload.operators = *pick(rng, &[1, 2, 2, 2, 3, 6]);
        if rng.chance(1, 2) {
            (plan.workload.holders, plan.workload.keepers) = (3, 2);
        }
        plan.limits.chunk_bytes = *pick(rng, &[256, 1 << 10, plan.limits.chunk_bytes]);
        plan
    }

    /// The plan of a cluster that one machine founds from what this one has left. Others join it,
    /// processes die, and the founder may leave. Unless all transactions are whole, neither the bank
    /// nor the pipeline can go on.
    pub(crate) fn heir(&self, is_whole: bool) -> Self {
        let rng = &mut Rng::new(self.seed).fork(93);
        let mut plan = Self { members: 1, chaos: Duration::from_secs(5), ..self.clone() }.calm();
        (plan.spares, plan.replication) = *pick(rng, &[(1, 3), (2, 3), (2, 3), (3, 3), (4, 5)]);
        plan.clocks = (0..=plan.spares + plan.clients).map(|_| steady::clock(rng)).collect();
        let workload = &mut plan.workload;
        (workload.operators, workload.watchers, workload.first_value) = (0, 0, 1_000_000);
        workload.timeout = workload.timeout.min(Duration::from_secs(6));
        workload.transactors = if is_whole { workload.transactors.min(2) } else { 0 };
        workload.topic_users = if is_whole { workload.topic_users.min(3) } else { 0 };
        let (end, all) = (nanos(plan.chaos), Vec::from_iter(0..=plan.spares));
        let mut add = |at, fault| plan.faults.push(Scheduled { at, fault });
        for &machine in &all[1..] {
            add(rng.below(end / 2), Fault::Churn(Change::Join(machine, Name::Own, all.clone())));
        }
        for _ in 0..rng.below(3) {
            let any = Who::Machine(len_usize(rng.below(len_u64(all.len()))));
            let who = *pick(rng, &[any, Who::Sender, Who::Receiver]);
            add(rng.below(end), Fault::PowerCut(who, MS + rng.below(SECOND)));
        }
        if rng.chance(1, 3) {
            add(end - MS, Fault::Churn(Change::Leave(Who::Machine(0), 1)));
        }
        plan.faults.sort_by_key(|fault| fault.at);
        plan
    }
}
