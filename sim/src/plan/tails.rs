//! Plans in which WALs lose their ends while other members are down, lag or change.

use std::time::Duration;

use ring_core::ids::{len_u64, len_usize};
use ring_core::ordered::Order as _;
use ring_core::rng::Rng;

use super::faults::{Kind, Theme, a_group, draw};
use super::steady::{clock, plan_about};
use super::{Change, Fault, MS, Plan, SECOND, Scheduled, Target, churn, pick};
use crate::rng::RngStream;
use crate::world::clock::Nanos;
use crate::world::disk::Tear;
use crate::world::net::nanos;

impl Plan {
    /// A plan in which the ends of WALs are garbled, zeroed and cut. A third of the seeds change
    /// the voters directly, and another third by joins and leaves. Half have short Raft logs.
    #[must_use]
    pub fn tails(seed: u64) -> Self {
        let rng = &mut RngStream::TailsPlan.of(seed);
        let mut plan = plan_about(*pick(rng, &[Theme::Snapshots, Theme::Any]), seed).calm();
        plan.chaos = Duration::from_secs(40);
        plan.workload.rate = plan.workload.rate.min(50);
        plan.pace.polls_readiness = true;
        match seed % 3 {
            1 => add_reshapes(&mut plan, rng),
            2 => add_churn(&mut plan, rng),
            _ => {}
        }
        let mut at = 3 * SECOND;
        while at + 2 * SECOND < nanos(plan.chaos) {
            let longest = *pick(rng, &[3 * SECOND, 6 * SECOND, 14 * SECOND]);
            let faults = episode(&plan, at, longest, rng);
            plan.faults.extend(faults);
            at += longest + 2 * SECOND + rng.below(4 * SECOND);
        }
        let end = nanos(plan.chaos);
        plan.faults.retain(|fault| fault.at <= end);
        plan.faults.order_by_key(|fault| fault.at);
        plan
    }
}

fn add_reshapes(plan: &mut Plan, rng: &mut Rng) {
    for second in (2..plan.chaos.as_secs()).step_by(2) {
        let fault = draw(plan, Kind::Reshape, rng);
        // A member that has ever been a sole voter would be spared.
        if matches!(&fault, Fault::Reshape(_, voters, ..) if voters.len() > 1) {
            plan.faults.push(Scheduled { at: second * SECOND + rng.below(2 * SECOND), fault });
        }
    }
}

/// Members join and leave, but none is lost for ever: a member in doubt may wait for any other.
fn add_churn(plan: &mut Plan, rng: &mut Rng) {
    plan.spares = 2;
    plan.shards = plan.shards.min(4);
    plan.clocks = (0..plan.members + plan.spares + plan.clients).map(|_| clock(rng)).collect();
    plan.timers.replace_after = Duration::from_secs(3 + rng.below(20));
    for Scheduled { at, fault } in churn::changes(plan, rng) {
        if let Fault::Churn(Change::Join(..)) = fault {
            plan.faults.push(Scheduled { at, fault });
        } else if let Fault::Churn(Change::Leave(target, _)) = fault {
            plan.faults.push(Scheduled { at, fault: Fault::Churn(Change::Leave(target, 3)) });
        }
    }
}

/// Some members stop early, and so lag. Then the victims lose their ends, and most of the members
/// that have those writes stop too, for about `longest`. The victims and the laggards return first.
fn episode(plan: &Plan, at: Nanos, longest: Nanos, rng: &mut Rng) -> Vec<Scheduled> {
    let count = plan.members + plan.spares;
    let mut machines: Vec<usize> = (0..count).collect();
    for place in (1..count).rev() {
        machines.swap(place, len_usize(rng.below(len_u64(place) + 1)));
    }
    let minority = 1 + len_usize(rng.below(u64::from(plan.replication / 2)));
    let (victims, others) = machines.split_at(minority);
    let (laggards, holders) = others.split_at(len_usize(rng.below(len_u64(count / 2) + 1)));
    let lag = 100 * MS + rng.below(2 * SECOND);
    let torn_at = at + lag;
    let mut faults = Vec::new();
    let mut add = |at, fault| faults.push(Scheduled { at, fault });
    for &machine in laggards {
        add(at, absence(machine, lag + rng.below(SECOND / 2), rng));
    }
    for &machine in victims {
        let target = match rng.below(6) {
            0 => Target::Leader(a_group(plan, rng)),
            _ => Target::Machine(machine),
        };
        add(torn_at, Fault::Tear(target, tear(rng), 5 * MS + rng.below(SECOND / 2)));
        // The next segment hides the signs, so a further start depends on the recorded doubt.
        for _ in 0..rng.below(3) {
            let (target, down) = (Target::Machine(machine), 5 * MS + rng.below(200 * MS));
            let again = match rng.below(3) {
                0 => Fault::Tear(target, tear(rng), down),
                1 => Fault::Shutdown(target, down),
                _ => Fault::PowerCut(target, down),
            };
            add(torn_at + SECOND / 2 + rng.below(longest / 2), again);
        }
    }
    for &machine in holders {
        if rng.chance(4, 5) {
            let long = longest - rng.below(SECOND);
            add(torn_at + *pick(rng, &[1, 1, 1, SECOND / 2]), absence(machine, long, rng));
        }
    }
    let kind = *pick(rng, &[Kind::Slow, Kind::Reset, Kind::BadLink, Kind::Pause, Kind::Blink]);
    add(at + rng.below(longest), draw(plan, kind, rng));
    faults
}

fn absence(machine: usize, long: Nanos, rng: &mut Rng) -> Fault {
    let target = Target::Machine(machine);
    match rng.below(4) {
        0 => Fault::Isolate(target, long),
        1 => Fault::PowerCut(target, long),
        _ => Fault::Crash(target, long),
    }
}

fn tear(rng: &mut Rng) -> Tear {
    let most = *pick(rng, &[512, 4 << 10, 64 << 10, 1 << 30]);
    let bytes = 1 + rng.below(most);
    *pick(rng, &[Tear::Flipped, Tear::Garbled(bytes), Tear::Zeroed(bytes), Tear::Cut(bytes)])
}
