//! Plans with evictable keys, and with full disks, or stops and takeovers that TTLs must count.

use std::time::Duration;

use ring_core::caps::Cap;
use ring_core::config::Limits;
use ring_core::ids::{len_u64, len_usize};
use ring_core::ordered::Order as _;
use ring_core::rng::Rng;

use super::faults::a_group;
use super::production::shortages;
use super::{Fault, MS, Plan, SECOND, Scheduled, Target, pick};
use crate::rng::RngStream;
use crate::world::net::nanos;

impl Plan {
    /// Adds caches to a plan with backups, with all workloads, with topics, or with finalizations.
    #[must_use]
    pub fn caches(seed: u64) -> Self {
        let rng = &mut RngStream::CachesPlan.of(seed);
        let mut plan = match seed % 4 {
            0 => Self::backups(seed),
            1 => Self::mixed(seed),
            2 => Self::topics(seed),
            _ => Self::rollbacks(seed),
        };
        (plan.workload.cache_users, plan.workload.keepers) = (3, 2);
        // A restore applies entries with the production constants.
        if !seed.is_multiple_of(4) && rng.chance(1, 2) {
            plan.workload.operators = 0;
            plan.caps.insert(Cap::ExpiredKeys, 1);
        }
        plan.add_takeovers(rng);
        plan.set_clocks(rng);
        plan.faults.order_by_key(|fault| fault.at);
        plan
    }

    /// A plan with all workloads and with caches, on small disks that another program fills.
    #[must_use]
    pub fn full_caches(seed: u64) -> Self {
        let rng = &mut RngStream::CachesPlan.of(seed);
        let mut plan = Self::mixed(seed);
        (plan.workload.cache_users, plan.workload.operators) = (3, 0);
        (plan.disk_bytes, plan.enlarges_disks) = (Some(6 * (256 << 10)), true);
        // A chunk is a small part of any real reserve.
        plan.limits =
            Limits { moves: plan.limits.moves, chunk_bytes: 32 << 10, ..Limits::default() };
        plan.pace.window_bytes = plan.pace.window_bytes.max(1 << 20);
        let mut shortages = shortages(&plan, rng);
        for shortage in &mut shortages {
            // Between the floors of evictable writes, below both, or just above the reserve.
            if let Fault::Shortage(_, percent, _) = &mut shortage.fault
                && rng.chance(2, 3)
            {
                *percent = *pick(rng, &[190, 140, 115, 115]);
            }
        }
        let end = nanos(plan.chaos);
        plan.faults.extend(shortages.into_iter().filter(|shortage| shortage.at < end));
        plan.faults.order_by_key(|fault| fault.at);
        plan
    }

    /// Extends the faults by a stop of all members, and by changes of a leader.
    fn add_takeovers(&mut self, rng: &mut Rng) {
        let mut at = nanos(self.chaos) + SECOND;
        self.chaos += Duration::from_secs(12);
        let stop = 2 * SECOND + rng.below(3 * SECOND);
        self.faults.push(Scheduled { at, fault: Fault::Blackout(stop) });
        at += stop + 2 * SECOND;
        while at < nanos(self.chaos) {
            let leader = Target::Leader(a_group(self, rng));
            let fault = match rng.chance(1, 4) {
                true => Fault::Pause(leader, rng.below(4 * SECOND)),
                false => Fault::Crash(leader, MS + rng.below(500 * MS)),
            };
            self.faults.push(Scheduled { at, fault });
            at += SECOND / 2 + rng.below(2 * SECOND);
        }
    }

    /// Makes all clocks correct, or all but one. A fifth of the plans keep their own clocks.
    fn set_clocks(&mut self, rng: &mut Rng) {
        if rng.chance(1, 5) {
            return;
        }
        self.clocks.fill((0, 0));
        self.faults.retain(|scheduled| !matches!(scheduled.fault, Fault::Jump(..)));
        let member = len_usize(rng.below(len_u64(self.members)));
        let error_ms = *pick(rng, &[-3_600_000, -5_000, 3_000, 8_000, 60_000, 80_000_000]);
        match rng.below(4) {
            0 => self.clocks[member].1 = error_ms,
            1 => {
                let at = rng.below(nanos(self.chaos));
                self.faults.push(Scheduled { at, fault: Fault::Jump(member, error_ms) });
            }
            _ => {}
        }
    }
}
