//! Plans in which one member's wall clock is minutes to years wrong, and is corrected again.

use std::ops::Range;

use ring_core::ids::{len_u64, len_usize};
use ring_core::ordered::Order as _;
use ring_core::rng::Rng;

use super::faults::a_group;
use super::{Fault, MS, Plan, SECOND, Scheduled, Target, pick};
use crate::rng::RngStream;
use crate::world::clock::Nanos;
use crate::world::net::nanos;

impl Plan {
    /// Gives one member a wrong clock in a plan with restores, job queues or topics, or in one
    /// whose cluster grows from that member alone.
    #[must_use]
    pub fn clocks(seed: u64) -> Self {
        let rng = &mut RngStream::ClocksPlan.of(seed);
        let mut plan = match seed % 8 {
            1 | 5 => Self::mixed(seed).with_jobs(),
            6 => Self::topics(seed).with_jobs(),
            3 | 7 => Self::read_cache(seed),
            _ => Self::caches(seed),
        };
        plan.workload.keepers = plan.workload.keepers.max(2);
        plan.clocks.fill((0, 0));
        plan.faults.retain(|scheduled| !matches!(scheduled.fault, Fault::Jump(..)));
        let member = len_usize(rng.below(len_u64(plan.members)));
        plan.misset_clock(member, rng, SECOND..nanos(plan.chaos));
        plan.faults.order_by_key(|fault| fault.at);
        plan
    }

    /// Whether at most one member's clock differs from true time, and all members run a release
    /// that corrects clocks.
    pub(crate) fn has_one_wrong_clock(&self) -> bool {
        let count = self.members + self.spares;
        let jumps = |machine: usize| {
            self.faults.iter().any(|it| matches!(it.fault, Fault::Jump(of, _) if of == machine))
        };
        let wrong = (0..count).filter(|&at| self.clocks[at].1 != 0 || jumps(at)).count();
        let drifts = self.clocks[..count].iter().any(|(drift, _)| *drift != 0);
        let rolls_back = self.faults.iter().any(|it| matches!(it.fault, Fault::Downgrade(..)));
        let has_older = self.releases.has_older_members() || rolls_back;
        wrong <= 1 && !drifts && !has_older
    }

    /// A jump of all members' clocks, which none of them can notice as wrong.
    pub(super) fn jump_of_all(&self, at: Nanos, ms: i64) -> Vec<Scheduled> {
        let machines = 0..self.members + self.spares;
        machines.map(|machine| Scheduled { at, fault: Fault::Jump(machine, ms) }).collect()
    }

    /// Alternates between errors and the correct time, some of which begin with a restart. Leaders
    /// die meanwhile, so that the member takes over shards under each.
    fn misset_clock(&mut self, member: usize, rng: &mut Rng, times: Range<Nanos>) {
        let mut error = if rng.chance(1, 4) { *pick(rng, &ERRORS_MS) } else { 0 };
        self.clocks[member].1 = error;
        let mut at = times.start + rng.below(2 * SECOND);
        while at < times.end {
            let next = if error == 0 || rng.chance(1, 5) { *pick(rng, &ERRORS_MS) } else { 0 };
            self.faults.push(Scheduled { at, fault: Fault::Jump(member, next - error) });
            error = next;
            let targets = [Target::Machine(member), Target::Leader(a_group(self, rng))];
            let fault = Fault::Crash(*pick(rng, &targets), MS + rng.below(300 * MS));
            self.faults.extend(rng.chance(1, 2).then_some(Scheduled { at, fault }));
            at += 2 * SECOND + rng.below(4 * SECOND);
        }
        self.faults.push(Scheduled { at: times.end, fault: Fault::Jump(member, -error) });
    }
}

const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;
const ERRORS_MS: [i64; 9] = [
    -50 * 365 * DAY_MS,
    -365 * DAY_MS,
    -2 * DAY_MS,
    -60 * MINUTE_MS,
    -2 * MINUTE_MS,
    2 * MINUTE_MS,
    60 * MINUTE_MS,
    2 * DAY_MS,
    3 * 365 * DAY_MS,
];
