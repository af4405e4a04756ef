//! Checks every order in the committed registry tables (check PLANNER). The rules compare an order
//! with its predecessor, and use nothing of the planner.
//!
//! A member is *absent* if the controller that planned the table had no link to it.
//!
//! 1. A new replica is on an active member that is not absent.
//! 2. A lost member gains no vote, and the lost voters are a minority.
//! 3. A settled group gets no order while half of its voters are lost or absent.
//! 4. A shard has at most the set number of voters. Below that number it loses no voter that is not
//!    lost, unless it has as many as there are active members with a weight.
//! 5. A shard with more than that number shrinks only to voters that are lost or not absent.
//! 6. The registry has one, three or five voters. It shrinks to one only if at most two members may
//!    vote, and the second is its learner.
//!
//! # Limits
//!
//! A member is not absent if its link was up in any turn from the plan until the end of the write.
//! A controller knows the links only of registered members, so no member is absent for the table
//! that registers it, or for the cluster's first table.

use ring_core::ids::{GroupId, MemberId, len_usize};
use ring_core::ordered::{OrdMap, OrdSet};
use ring_core::raft::message::Replica;
use ring_core::registry::{Assignment, Standing, Table};

use super::{Checked, Oracle, violated};

/// The checker of orders.
#[derive(Debug, Default)]
pub(crate) struct Orders {
    /// By the version of a table: its controllers, and the members to which they had links.
    present: OrdMap<u64, OrdSet<MemberId>>,
    /// The last committed table.
    last: Option<Table>,
}

impl Orders {
    /// Records a turn in which a controller has planned a table, or was still writing it.
    pub(crate) fn on_planned(&mut self, version: u64, present: impl Iterator<Item = MemberId>) {
        self.present.entry(version).or_default().extend(present);
    }

    /// Checks the newest committed table, which was planned for this number of replicas. `initial`
    /// is the table of the genesis.
    fn on_committed(&mut self, initial: &Table, table: &Table, replicas: usize) -> Checked {
        let last = self.last.replace(table.clone());
        let before = last.as_ref().unwrap_or(initial);
        let mut changes = before.groups.iter().zip(&table.groups);
        changes.try_for_each(|(old, new)| {
            if old.order == new.order {
                return Ok(());
            }
            let Some(present) = self.present.get(&table.version) else {
                return violated("PLANNER", format!("no controller has planned {new:?}"));
            };
            let known = last.iter().flat_map(|last| &last.members).map(|member| member.id);
            let absent: Vec<MemberId> = known.filter(|id| !present.contains(id)).collect();
            let order = Order { old, new, table, absent: &absent, replicas };
            order.check().or_else(|problem| {
                let members = &table.members;
                let problem = format!(
                    "{problem}: {new:?} follows {old:?}, with {replicas} replicas, while \
                     {absent:?} are absent among {members:?}"
                );
                violated("PLANNER", problem)
            })
        })
    }
}

/// A new order, and what its controller knew.
struct Order<'a> {
    old: &'a Assignment,
    new: &'a Assignment,
    /// The table that issues the order.
    table: &'a Table,
    absent: &'a [MemberId],
    replicas: usize,
}

type Found = Result<(), &'static str>;

impl Order<'_> {
    fn check(&self) -> Found {
        let Self { old, new, .. } = self;
        let mut added = new.target().filter(|it| old.replicas().all(|known| known != *it));
        require(
            added.all(|it| self.has_standing(&it, Standing::Active) && !self.is_absent(&it)),
            "a replica is added on an absent or inactive member",
        )?;

        let mut lost = new.voters.iter().filter(|it| self.is_lost(it));
        require(2 * lost.clone().count() < new.voters.len(), "too many lost voters are kept")?;
        require(lost.all(|it| old.voters.contains(it)), "a lost member gains a vote")?;

        let available = old.voters.iter().filter(|it| !self.is_lost(it) && !self.is_absent(it));
        require(
            !old.settled || 2 * available.count() > old.voters.len(),
            "a group without a majority gets an order",
        )?;

        if new.group == GroupId::DIRECTORY { self.check_registry() } else { self.check_shard() }
    }

    fn check_shard(&self) -> Found {
        let Self { old, new, replicas, .. } = *self;
        let remaining = old.voters.iter().filter(|it| !self.is_lost(it)).count();
        let least = remaining.min(replicas).min(self.weighted_members());
        require(new.voters.len() >= least, "a shard loses a voter without a successor")?;
        require(new.voters.len() <= replicas, "a shard has too many voters")?;
        require(
            old.voters.len() <= replicas
                || new.voters.iter().all(|it| self.is_lost(it) || !self.is_absent(it)),
            "a shard shrinks to an absent voter",
        )
    }

    fn check_registry(&self) -> Found {
        let Self { old, new, .. } = self;
        require(
            [1, 3, 5].contains(&new.voters.len()),
            "the registry has a wrong number of voters",
        )?;
        let eligible = match self.weighted_members() {
            0 => self.table.active().count(),
            weighted => weighted,
        };
        let shrinks_to_one = old.voters.len() > 1 && new.voters.len() == 1;
        require(
            !shrinks_to_one || eligible == 1 || (eligible == 2 && new.learners.len() == 1),
            "the registry shrinks to one voter while it should wait",
        )
    }

    fn weighted_members(&self) -> usize {
        self.table.active().filter(|&(_, weight)| weight > 0).count()
    }

    fn is_absent(&self, replica: &Replica) -> bool {
        self.absent.contains(&replica.member)
    }

    fn is_lost(&self, replica: &Replica) -> bool {
        self.has_standing(replica, Standing::Lost)
    }

    fn has_standing(&self, replica: &Replica, standing: Standing) -> bool {
        self.table.member(replica.member).is_some_and(|member| member.standing == standing)
    }
}

fn require(holds: bool, problem: &'static str) -> Found {
    holds.then_some(()).ok_or(problem)
}

impl Oracle {
    /// Checks the new orders after an entry of the registry's group is first applied.
    pub(super) fn check_orders(&mut self) {
        let (Some((table, set)), Some(genesis)) = (self.stored().next(), &self.genesis) else {
            return;
        };
        let replicas = len_usize(set.map_or(genesis.replication, |set| set.replicas).into());
        let checked = self.orders.on_committed(&Table::of_genesis(genesis), &table, replicas);
        self.record(checked);
    }
}

#[cfg(test)]
mod tests;
