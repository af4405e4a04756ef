//! Plans in which groups must shrink while a member is missing. Random plans seldom get there.

use std::time::Duration;

use ring_core::config::Limits;
use ring_core::ids::{GroupId, len_usize};
use ring_core::ordered::Order as _;

use super::steady::clock;
use super::{Change, Fault, MS, Name, Plan, SECOND, Scheduled, Target, pick};
use crate::rng::RngStream;

impl Plan {
    /// Five members with five replicas shrink to one member, and two spares join it.
    #[must_use]
    pub fn shrinkage(seed: u64) -> Self {
        let rng = &mut RngStream::ShrinkagePlan.of(seed);
        let mut plan = super::steady::plan(seed).calm();
        (plan.members, plan.spares, plan.replication) = (5, 2, 5);
        plan.shards = *pick(rng, &[1, 2, 5]);
        plan.clocks = (0..plan.members + plan.spares + plan.clients).map(|_| clock(rng)).collect();
        plan.limits = Limits { moves: *pick(rng, &[2, 8]), ..Limits::default() };
        // A connection's queue must hold what these limits allow in flight for all shards.
        plan.pace.queue_bytes = 8 << 20;
        plan.workload.rate = plan.workload.rate.min(20);
        plan.chaos = Duration::from_secs(50);
        // A member that is down stays absent, and is not declared lost.
        plan.timers.replace_after = Duration::from_secs(20);

        // Member `e` is alone in its zone, so three replicas that span the zones include it.
        let first = len_usize(rng.below(5));
        let machines = [0, 1, 2, 3, 4].map(|n| (first + n) % 5);
        plan.zones = [0, 0, 1, 1, 2, 0, 1].map(Some).into();
        plan.zones[..5].rotate_right(first);
        let [a, b, c, d, e] = machines.map(Target::Machine);
        let join = |spare| Fault::Churn(Change::Join(spare, Name::Own, machines.into()));
        let (buried, abandons) = *pick(rng, &[(a, b), (b, e), (e, a)]);
        let script = [
            // The shards must wait for `e` before they shrink.
            (4, Fault::Crash(e, 4 * SECOND)),
            (6, Fault::Churn(Change::Replicate(machines[0], 3))),
            // The registry shrinks to three voters without `b`, and must then wait for it.
            (14, Fault::Crash(b, 12 * SECOND)),
            (16, Fault::Churn(Change::Leave(d, 2))),
            (20, Fault::Churn(Change::Leave(c, 2))),
            // The last member must not keep the lost one as a voter.
            (35, Fault::Churn(Change::Bury(buried))),
            (37, Fault::Churn(Change::Abandon(abandons, SECOND))),
            (44, join(5)),
            (44, join(6)),
        ];
        for (second, fault) in script {
            plan.faults.push(Scheduled { at: second * SECOND + rng.below(500 * MS), fault });
        }
        // A new controller knows neither who was absent, nor which voters are new.
        if rng.chance(1, 2) {
            let fault = Fault::Crash(Target::Leader(GroupId::DIRECTORY), rng.below(2 * SECOND));
            plan.faults.push(Scheduled { at: 4 * SECOND + rng.below(40 * SECOND), fault });
        }
        plan.faults.order_by_key(|fault| fault.at);
        plan
    }
}
