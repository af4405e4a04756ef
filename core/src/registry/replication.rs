//! The number of replicas, once it was set in a running cluster, and where shards go under it.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::plan::Placement;
use super::table::{Assignment, Table};
use crate::config::REPLICAS;
use crate::ids::{GroupId, MemberId, len_usize};

/// A number of replicas that takes the place of the genesis' number, or is asked to.
///
/// It is stored in one value with the table, so each table is planned under the number in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Replication {
    /// Counts the cluster's settings, from 1. The director takes only the next serial, so a late
    /// or repeated wish changes nothing.
    pub serial: u64,
    /// Replicas of each shard.
    pub replicas: u32,
}

impl Replication {
    /// The setting that follows `last`, or the genesis.
    #[must_use]
    pub fn after(last: Option<Self>, replicas: u32) -> Self {
        Self { serial: last.map_or(1, |last| last.serial.saturating_add(1)), replicas }
    }

    /// Whether a director could have written it.
    pub(crate) fn is_sound(self) -> bool {
        self.serial > 0 && REPLICAS.contains(&self.replicas)
    }
}

/// A placement, with the number of replicas that it was made for.
pub(crate) struct Limited<P> {
    pub(crate) placement: P,
    pub(crate) replicas: u32,
}

impl<P: Placement> Placement for Limited<P> {
    fn members_of(&self, group: GroupId) -> Vec<MemberId> {
        self.placement.members_of(group)
    }

    fn replicas_max(&self) -> usize {
        len_usize(self.replicas.into())
    }
}

/// A placement under which a shard sheds replicas only while all members that keep it are here.
///
/// Without this, five voters of which two have just died could become those two and a third. The
/// shard's leader counts a dead voter as present for an election time-out.
pub(super) struct Cautious<'a, P, H> {
    pub(super) placement: P,
    pub(super) table: &'a Table,
    pub(super) is_here: H,
}

impl<P: Placement, H: Fn(&MemberId) -> bool> Placement for Cautious<'_, P, H> {
    fn members_of(&self, group: GroupId) -> Vec<MemberId> {
        let members = self.placement.members_of(group);
        let sheds = |shard: &Assignment| shard.voters.len() > self.replicas_max();
        match self.table.group(group).is_some_and(sheds) && !members.iter().all(&self.is_here) {
            // A group that is placed nowhere stays as it is.
            true => Vec::new(),
            false => members,
        }
    }

    fn replicas_max(&self) -> usize {
        self.placement.replicas_max()
    }
}
