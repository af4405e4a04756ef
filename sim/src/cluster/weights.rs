//! Checks that a converged cluster has placed its replicas by weight. The rules are bounds, which
//! hold for any layout that the placement may choose.
//!
//! 1. The registry lists each active member with its configured weight.
//! 2. An active member of weight 0 has no replica, unless no member with a weight is active.
//! 3. A member has between 0.9 and 1.1 times its share of the replicas, rounded down. It may always
//!    have its share rounded up. If members share zones, this holds within each zone.

use ring_core::ids::{GroupId, MemberId, len_u64};
use ring_core::ordered::{OrdMap, OrdSet};
use ring_core::registry::{Assignment, Table};

use super::Cluster;
use crate::world::machine::Machine;

impl Cluster {
    /// Describes a violation of rule 1 or 3. No replica may be moving.
    pub(super) fn unrest_of_weights(&self, table: &Table) -> Option<String> {
        if self.plan.weights.is_empty() {
            return None;
        }
        let mut zones: OrdMap<_, Vec<(MemberId, u64)>> = OrdMap::new();
        for (member, listed) in table.active() {
            let config = &self.machine_of(member).config;
            if listed != config.weight {
                return Some(format!("{member} has weight {}, not {listed}", config.weight));
            }
            if listed > 0 {
                let zone = config.zone.as_ref().ok_or(member);
                zones.entry(zone).or_default().push((member, u64::from(listed)));
            }
        }
        let mut pools: Vec<_> = zones.into_values().collect();
        if pools.iter().all(|pool| pool.len() == 1) {
            pools = vec![pools.concat()];
        }
        pools.iter().find_map(|pool| unfair_share(table, pool))
    }

    fn machine_of(&self, member: MemberId) -> &Machine {
        let m = self.sim.oracle(|oracle| oracle.machine_of(member));
        &self.sim.machines[m.expect("the active members were compared with the machines")]
    }
}

/// The active members that may have a replica (rule 2).
pub(super) fn eligible(table: &Table) -> OrdSet<MemberId> {
    let is_weightless = table.active().all(|(_, weight)| weight == 0);
    table.active().filter(|&(_, weight)| weight > 0 || is_weightless).map(|(id, _)| id).collect()
}

/// Rule 3, for members that divide their replicas among themselves.
fn unfair_share(table: &Table, pool: &[(MemberId, u64)]) -> Option<String> {
    let shards = || table.groups.iter().filter(|it| it.group != GroupId::DIRECTORY);
    let votes = |shard: &Assignment, id| shard.voters.iter().any(|voter| voter.member == id);
    let count = |id| len_u64(shards().filter(|shard| votes(shard, id)).count());
    let most = len_u64(shards().filter(|it| pool.iter().any(|(id, _)| votes(it, *id))).count());
    let replicas = pool.iter().map(|(id, _)| count(*id)).sum();
    let weights: Vec<u64> = pool.iter().map(|(_, weight)| *weight).collect();
    pool.iter().find_map(|&(id, weight)| {
        let (share, unit) = share_of(weight, &weights, replicas, most);
        let bounds = share * 9 / (unit * 10)..=(share * 11 / (unit * 10)).max(share.div_ceil(unit));
        (!bounds.contains(&count(id))).then(|| {
            format!("{id} has {} replicas, but its share among {pool:?} is {bounds:?}", count(id))
        })
    })
}

/// The share of one of the `weights`, as a fraction. No share exceeds `most`, and the other members
/// divide the excess.
fn share_of(weight: u64, weights: &[u64], replicas: u64, most: u64) -> (u64, u64) {
    let total = weights.iter().sum();
    let is_capped = |weight: u64| replicas * weight >= most * total;
    if is_capped(weight) {
        return (most, 1);
    }
    let rest: Vec<u64> = weights.iter().copied().filter(|other| !is_capped(*other)).collect();
    match len_u64(weights.len() - rest.len()) {
        0 => (replicas * weight, total),
        capped => share_of(weight, &rest, replicas - capped * most, most),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_excess_of_a_heavy_member_goes_to_the_others() {
        let weights = [100, 10, 1, 1, 2];
        let shares = weights.map(|weight| share_of(weight, &weights, 12, 4));
        assert_eq!(shares, [(4, 1), (4, 1), (4, 4), (4, 4), (8, 4)]);
    }
}
