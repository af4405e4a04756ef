//! Chooses the members and the preferred leader of each shard.

use alloc::vec::Vec;
use core::time::Duration;

use super::majority::Majority;
use super::plan::Placement;
use super::progress::Obstacles;
use super::table::{Assignment, Table, former_name};
use super::zones::Zones;
use crate::ids::{GroupId, MemberId, len_usize};
use crate::ordered::{OrdMap, Order as _};
use crate::ring::{Holding, choose_leaders, rebalance};

/// How the registry controller places the shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Policy {
    pub(crate) replicas: u32,
    /// How long an order waits for an absent new voter, before it gets another.
    pub(crate) recipient_timeout: Duration,
}

impl Policy {
    pub(super) fn place(
        &self,
        table: &Table,
        zones: &Zones,
        obstacles: &Obstacles,
    ) -> impl Placement + use<> {
        let members = self.members(table, zones, obstacles);
        let placement = move |shard: GroupId| {
            members.get(len_usize(shard.prev().0.into())).cloned().unwrap_or_default()
        };
        Limited { placement, replicas: self.replicas, zones: zones.clone() }
    }

    /// The members that should hold each shard.
    fn members(&self, table: &Table, zones: &Zones, obstacles: &Obstacles) -> Vec<Vec<MemberId>> {
        let zone_of = |id| zones.of(id);
        let by_name = table.members.iter().map(|it| (it.name.as_str(), it.id)).collect();
        let holding = |shard| holding(shard, table, &by_name, obstacles);
        let holdings: Vec<Holding> = shards(table).iter().map(holding).collect();
        let is_absent = |id| !obstacles.is_here(id);
        let replicas = len_usize(self.replicas.into());
        let mut all = rebalance(table.active(), (zone_of, is_absent), &holdings, replicas);
        // Keep the order of the voters, which `choose_leaders` alone decides.
        for (members, shard) in all.iter_mut().zip(shards(table)) {
            let position = |id| shard.voters.iter().position(|voter| voter.member == id);
            members.order_by_key(|&id| position(id).unwrap_or(usize::MAX));
        }
        all
    }

    /// Spreads the preferred leaders over the voters that the table has now. That needs no order.
    pub(super) fn choose_leaders(table: &mut Table) {
        let voters = |shard: &Assignment| shard.voters.iter().map(|voter| voter.member).collect();
        let voters: Vec<Vec<MemberId>> = shards(table).iter().map(voters).collect();
        let leaders = choose_leaders(table.active(), &voters);
        for (shard, leader) in table.groups.iter_mut().skip(1).zip(leaders) {
            shard.voters.order_by_key(|voter| Some(voter.member) != leader);
        }
    }
}

/// A placement with the replication factor and the zones that it was computed for.
pub(super) struct Limited<P> {
    pub(super) placement: P,
    pub(super) replicas: u32,
    pub(super) zones: Zones,
}

impl<P: Placement> Placement for Limited<P> {
    fn members_of(&self, group: GroupId) -> Vec<MemberId> {
        self.placement.members_of(group)
    }

    fn replicas_max(&self) -> usize {
        len_usize(self.replicas.into())
    }

    fn zone_of(&self, member: MemberId) -> Option<&str> {
        self.zones.of(member)
    }
}

/// The first group is the registry's.
fn shards(table: &Table) -> &[Assignment] {
    table.groups.get(1..).unwrap_or_default()
}

fn holding(
    shard: &Assignment,
    table: &Table,
    by_name: &OrdMap<&str, MemberId>,
    obstacles: &Obstacles,
) -> Holding {
    let voters = shard.voters.iter().map(|voter| voter.member);
    let holders = voters.filter(|&id| !obstacles.is_overdue(shard, id)).collect();
    // A retiring replica needs no copy, and a member that has taken a name takes over its replicas.
    let successor = |id| by_name.get(former_name(&table.member(id)?.name)?).copied();
    let favoured = shard.replicas().map(|it| successor(it.member).unwrap_or(it.member)).collect();
    let is_stuck = shard.majority(|id| obstacles.is_here(id)) == Majority::Lost;
    Holding { holders, favoured, is_moving: !shard.settled, is_stuck }
}
