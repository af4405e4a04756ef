//! Damages stores, but only so far that each group must recover: it keeps a majority of sound
//! voters, or one sound voter whose WAL has every applied entry.

use ring_core::ids::GroupId;
use ring_core::rng::Rng;
use ring_core::store::{Store, StoreError};

use crate::cluster::Cluster;
use crate::coverage::CoveragePoint;
use crate::plan::Integrity;
use crate::world::store::Extent;

/// Carries out a step on machine `m`. Returns false if it is not possible or not tolerated.
pub(super) fn begin(cluster: &mut Cluster, m: usize, step: Integrity) -> bool {
    match step {
        Integrity::Damage(group, extent) => {
            return may_damage(cluster, m, group)
                && (extent != Extent::Boundary || may_damage(cluster, m, GroupId(group.0 + 1)))
                && cluster.damage(m + 1, group, extent);
        }
        Integrity::DamageOthers(group, extent) => {
            let Some(others) = other_voters(cluster, m, group) else { return false };
            let hit = others.iter().filter(|other| cluster.damage(**other + 1, group, extent));
            if hit.count() < others.len() {
                return true;
            }
            cluster.sim.tracker(|tracker| tracker.reach(CoveragePoint::OneSoundCopy));
        }
        Integrity::Refill(group) if may_damage(cluster, m, group) => cluster.refill(m + 1, group),
        Integrity::Refill(_) => return false,
        Integrity::Scrub => cluster.sim.machines[m].store.scrub(),
        Integrity::Compare(group) => cluster.request_comparison(m + 1, group, m.is_multiple_of(2)),
    }
    true
}

/// The machines of a group's other voters, if the group could recover from machine `m` alone.
pub(super) fn other_voters(cluster: &Cluster, m: usize, group: GroupId) -> Option<Vec<usize>> {
    let sim = &cluster.sim;
    if !sim.oracle(|oracle| oracle.has_applied_entries(m, group)) || is_flawed(cluster, m, group) {
        return None;
    }
    let mut voters = cluster.voters(group);
    let allow_holes = voters.iter().all(|voter| sim.machines[*voter].store.allows_holes());
    voters.remove(voters.iter().position(|voter| *voter == m)?);
    allow_holes.then_some(voters)
}

/// Whether machine `m` has a spool or an incoming snapshot of the group.
pub(super) fn has_later_epoch(cluster: &Cluster, m: usize, group: GroupId) -> bool {
    cluster.sim.machines[m].store.range_of(group, Extent::LaterEpoch, &mut Rng::new(0)).is_some()
}

/// Fails the run if damage has halted machine `m`, or has prevented its start.
pub(super) fn check_survived(cluster: &Cluster, m: usize) {
    let state = cluster.sim.machines[m].state();
    let reason = state.halted.map(|halt| halt.to_string()).or(state.unrecoverable);
    if let Some(reason) = reason.filter(|reason| reason.contains(StoreError::damage("").cause())) {
        cluster.sim.oracle(|oracle| oracle.fail("REPAIR", format!("n{} is down: {reason}", m + 1)));
    }
}

fn may_damage(cluster: &Cluster, m: usize, group: GroupId) -> bool {
    let sim = &cluster.sim;
    if group.0 > cluster.plan().shards || !sim.machines[m].store.allows_holes() {
        return false;
    }
    let is_affected = |other: &usize| *other == m || is_flawed(cluster, *other, group);
    let voters = sim.oracle(|oracle| oracle.membership(group)).map_or(0, |it| it.voters.len());
    // The registry's voters may drop from five to three.
    let voters = if cluster.plan().churns() { voters.min(3) } else { voters };
    2 * (0..sim.members).filter(is_affected).count() < voters
}

fn is_flawed(cluster: &Cluster, m: usize, group: GroupId) -> bool {
    let machine = &cluster.sim.machines[m];
    let (state, has_flaw) = (machine.state(), machine.store.is_unreadable(group));
    !state.idle && (has_flaw || state.repairs.awaits_refill(group))
}
