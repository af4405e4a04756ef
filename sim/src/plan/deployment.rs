//! Plans in which a deployment replaces members in memory, and one member fails at any step.

use std::fmt;
use std::time::Duration;

use ring_core::config::Limits;
use ring_core::ids::len_usize;
use serde::{Deserialize, Serialize};

use super::steady::clock;
use super::{Change, Fault, MS, Plan, SECOND, Scheduled, pick};
use crate::rng::RngStream;
use crate::world::clock::Nanos;

/// Replaces each initial member as the manual says: a successor joins under a new name, and once it
/// is ready, the old member leaves. A member that crashes never returns, and gets a successor too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    /// The step in which a member fails. The joins have even numbers, and the leaves odd ones.
    pub step: usize,
    /// The time from the beginning of that step to the failure.
    pub delay: Nanos,
    /// The member that fails, as an index into those that run then, modulo their number.
    pub victim: usize,
    /// How long it pauses. `None` is a crash.
    pub pause: Option<Nanos>,
}

impl Plan {
    /// A deployment, and no other fault.
    #[must_use]
    pub fn deployment(seed: u64) -> Self {
        let rng = &mut RngStream::DeploymentPlan.of(seed);
        let mut plan = super::steady::plan(seed).calm();
        plan.members = *pick(rng, &[3, 3, 4]);
        (plan.spares, plan.replication) = (plan.members + 1, 3);
        plan.shards = *pick(rng, &[2, 5, 8]);
        plan.clocks = (0..plan.members + plan.spares + plan.clients).map(|_| clock(rng)).collect();
        plan.limits = Limits { moves: *pick(rng, &[1, 2, 8]), ..Limits::default() };
        plan.workload.rate = plan.workload.rate.min(20);
        plan.pace.polls_readiness = true;
        plan.chaos = Duration::from_secs(30);
        // No leave may depend on the failed member being declared lost.
        plan.timers.replace_after = plan.chaos;
        let delay_max = *pick(rng, &[20 * MS, 200 * MS, SECOND]);
        let deployment = Deployment {
            step: len_usize(rng.below(5)),
            delay: rng.below(delay_max),
            victim: len_usize(rng.below(60)),
            pause: rng.chance(1, 3).then(|| SECOND + rng.below(20 * SECOND)),
        };
        let fault = Fault::Churn(Change::Deploy(deployment));
        plan.faults.push(Scheduled { at: 3 * SECOND, fault });
        plan
    }
}

impl fmt::Display for Deployment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (step, delay) = (self.step, Duration::from_nanos(self.delay));
        write!(f, "deployment; {delay:.2?} into step {step}, running member {} ", self.victim)?;
        match self.pause {
            Some(pause) => write!(f, "pauses for {:.2?}", Duration::from_nanos(pause)),
            None => f.write_str("crashes"),
        }
    }
}
