//! Plans in which the member that has bootstrapped the cluster alone loses its disk, and restarts
//! with its usual settings, which have no `join`.

use std::time::Duration;

use ring_core::config::Limits;
use ring_core::ids::{len_u64, len_usize};
use ring_core::ordered::Order as _;

use super::steady::clock;
use super::{Change, Fault, MS, Name, Plan, SECOND, Scheduled, Target, pick};
use crate::rng::RngStream;

impl Plan {
    /// A cluster grows from one member, which is then wiped. At least one old member can reach it.
    #[must_use]
    pub fn first_member(seed: u64) -> Self {
        let rng = &mut RngStream::FirstMemberPlan.of(seed);
        let mut plan = super::steady::plan(seed).calm();
        (plan.members, plan.spares, plan.replication) = (1, *pick(rng, &[2, 2, 3, 4]), 3);
        plan.shards = *pick(rng, &[1, 2, 5]);
        plan.clocks = (0..plan.members + plan.spares + plan.clients).map(|_| clock(rng)).collect();
        plan.limits = Limits::default();
        // A connection's queue must hold what these limits allow in flight for all shards.
        plan.pace.queue_bytes = 8 << 20;
        plan.workload.rate = plan.workload.rate.min(20);
        plan.chaos = Duration::from_secs(40);
        // The others keep dialling a member that they have declared lost only while it is listed.
        plan.timers.replace_after = Duration::from_secs(30);

        let others: Vec<usize> = (1..=plan.spares).collect();
        let mut add = |at, fault| plan.faults.push(Scheduled { at, fault });
        for &machine in &others {
            let join = Change::Join(machine, Name::Own, vec![0]);
            add(4 * SECOND + rng.below(2 * SECOND), Fault::Churn(join));
        }
        // A short outage meets the peers' first redials, and a long one their longest backoff.
        let down_max = *pick(rng, &[100 * MS, 2 * SECOND, 10 * SECOND]);
        let down = 10 * MS + rng.below(down_max);
        let wiped = 18 * SECOND + rng.below(SECOND);
        add(wiped, Fault::Churn(Change::WipeFirst(down, others.clone())));
        let missing = Target::Machine(1 + len_usize(rng.below(len_u64(others.len()))));
        let long = down + 3 * SECOND;
        match rng.below(4) {
            0 => add(wiped + MS, Fault::Crash(missing, long)),
            1 => add(wiped + MS, Fault::Isolate(missing, long)),
            2 => add(wiped + MS, Fault::Pause(missing, long)),
            _ => {}
        }
        plan.faults.order_by_key(|fault| fault.at);
        plan
    }
}
