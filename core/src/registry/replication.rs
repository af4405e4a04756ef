//! The replication factor as set in a running cluster.

use serde::{Deserialize, Serialize};

use crate::config::REPLICAS;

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
