//! Plans in which callers use read caches, while a cluster grows from one member to three and back.

use std::time::Duration;

use ring_core::caps::Cap;
use ring_core::config::Limits;
use ring_core::ordered::Order as _;
use ring_core::rng::Rng;

use super::steady::clock;
use super::{Change, Fault, MS, Name, Plan, SECOND, Scheduled, Target, pick};
use crate::rng::RngStream;
use crate::world::clock::Nanos;

impl Plan {
    /// A sole member fails in many ways, before and after it has had two others beside it.
    #[must_use]
    pub fn read_cache(seed: u64) -> Self {
        let rng = &mut RngStream::ReadCachePlan.of(seed);
        let mut plan = super::steady::plan(seed).calm();
        // With one replica, shards leave the first member, and return as snapshots.
        (plan.members, plan.spares, plan.replication) = (1, 2, *pick(rng, &[1, 3]));
        plan.shards = *pick(rng, &[1, 2, 2, 5]);
        plan.clocks = (0..plan.members + plan.spares + plan.clients).map(|_| clock(rng)).collect();
        plan.limits = Limits::default();
        // A connection's queue must hold what these limits allow in flight for all shards.
        plan.pace.queue_bytes = 8 << 20;
        plan.pace.caches_reads = true;
        plan.workload.rate = plan.workload.rate.min(20);
        plan.chaos = Duration::from_secs(40);
        plan.timers.replace_after = Duration::from_secs(30);
        // Expired keys are then hidden before they are removed.
        if rng.chance(1, 2) {
            plan.caps.insert(Cap::ExpiredKeys, 1);
        }

        plan.disturb_sole_member(rng, 2 * SECOND..12 * SECOND);
        let leavers = *pick(rng, &[[1, 2], [1, 2], [2, 0]]);
        let script = [
            (14, Change::Join(1, Name::Own, vec![0])),
            (14, Change::Join(2, Name::Own, vec![0])),
            (21, Change::Leave(Target::Machine(leavers[0]), 1)),
            (25, Change::Leave(Target::Machine(leavers[1]), 1)),
        ];
        for (second, change) in script {
            let at = second * SECOND + rng.below(SECOND);
            plan.faults.push(Scheduled { at, fault: Fault::Churn(change) });
        }
        // The others then write without the first member.
        if rng.chance(1, 2) {
            let fault = Fault::Pause(Target::Machine(0), rng.below(3 * SECOND));
            plan.faults.push(Scheduled { at: 16 * SECOND + rng.below(2 * SECOND), fault });
        }
        if leavers[1] != 0 {
            plan.disturb_sole_member(rng, 33 * SECOND..38 * SECOND);
        }
        plan.faults.order_by_key(|fault| fault.at);
        plan
    }

    fn disturb_sole_member(&mut self, rng: &mut Rng, times: std::ops::Range<Nanos>) {
        let (member, mut at) = (Target::Machine(0), times.start + rng.below(SECOND));
        while at < times.end {
            let down = MS + rng.below(500 * MS);
            let fault = match rng.below(8) {
                0 | 1 => Fault::Crash(member, down),
                2 => Fault::PowerCut(member, down),
                3 => Fault::Shutdown(member, down),
                4 => Fault::WriteFails(member),
                5 => Fault::Pause(member, rng.below(2 * SECOND)),
                _ => Fault::Jump(0, *pick(rng, &[-5_000, -300, 300, 2_000, 60_000])),
            };
            self.faults.push(Scheduled { at, fault });
            at += SECOND + rng.below(2 * SECOND);
        }
    }
}
