//! The generation of the [read cache](crate::read_cache): whether every write of the cluster must
//! pass through this member.

use super::replica::Group;
use super::replicas::Replicas;
use crate::ids::len_usize;

/// Numbers the periods in which this member leads the only replica of every group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Solitude {
    /// The number of the current period, or 0 outside of one.
    generation: u64,
    last: u64,
    is_over: bool,
}

impl Solitude {
    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    /// Ends the current period, because a state or a clock has changed by other means than entries.
    pub(super) fn interrupt(&mut self) {
        self.generation = 0;
    }

    /// Ends the current period, and lets no other begin.
    pub(super) fn end(&mut self) {
        (self.generation, self.is_over) = (0, true);
    }

    /// Runs at the end of each turn, before its outputs leave.
    pub(super) fn review(&mut self, replicas: &Replicas, shards: u32) {
        // The registry is a group too.
        if self.is_over || replicas.len() != len_usize(shards.into()) + 1 {
            self.generation = 0;
        } else if self.generation != 0 {
            if !replicas.changed().all(is_alone) {
                self.generation = 0;
            }
        } else if replicas.values().all(is_alone) {
            self.last += 1;
            self.generation = self.last;
        }
    }

    pub(super) fn check(&self, replicas: &Replicas) {
        let is_sound = self.generation == 0 || replicas.values().all(is_alone);
        assert!(is_sound, "the read cache has a generation, but a group has other replicas");
    }
}

fn is_alone(group: &Group) -> bool {
    group.serves_reads() && group.raft.leads_alone()
}
