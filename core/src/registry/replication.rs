//! The replication factor as set in a running cluster, and its effect on shard placement.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::plan::Placement;
use super::zones::Zones;
use crate::config::REPLICAS;
use crate::ids::{GroupId, MemberId, len_usize};

/// A current or requested replication factor that overrides the factor in the genesis.
///
/// It is stored under the same key as the registry's table, so each table is planned with the
/// factor in effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Replication {
    /// The sequence number of this setting, from 1. The registry controller accepts only the next
    /// number, so a late or duplicate request changes nothing.
    pub serial: u64,
    /// The number of replicas of each shard.
    pub replicas: u32,
}

impl Replication {
    /// The setting that follows `last`. `last` is `None` if the factor from the genesis still
    /// applies.
    #[must_use]
    pub fn after(last: Option<Self>, replicas: u32) -> Self {
        Self { serial: last.map_or(1, |last| last.serial.saturating_add(1)), replicas }
    }

    /// Whether a registry controller could have written this setting.
    pub(crate) fn is_sound(self) -> bool {
        self.serial > 0 && REPLICAS.contains(&self.replicas)
    }
}

/// A placement with the replication factor and the zones that it was computed for.
pub(super) struct Limited<P> {
    pub(super) placement: P,
    pub(super) replicas: u32,
    pub(super) zones: Zones,
    pub(super) is_mixed: bool,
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

    fn is_mixed(&self) -> bool {
        self.is_mixed
    }
}
