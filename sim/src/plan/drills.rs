//! A *drill* changes the stores of the healthy, idle cluster at the end of a run. Clients would
//! get wrong replies from a diverged replica, and their writes could destroy a shard whose every
//! copy is unreadable. `cluster/drills.rs` carries the drills out.

use ring_core::ids::{GroupId, len_u64, len_usize};
use ring_core::rng::Rng;
use serde::{Deserialize, Serialize};

use super::faults::a_group;
use super::{Plan, pick};
use crate::rng::RngStream;

/// A drill. It numbers a shard's voters modulo their count, and its own rows from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Drill {
    /// One replica silently diverges, is found by a comparison, and is refilled.
    Diverge {
        /// The shard.
        shard: GroupId,
        /// The voter that diverges.
        voter: usize,
        /// The row.
        row: usize,
        /// What happens to the row.
        edit: RowEdit,
    },
    /// A row of every replica becomes unreadable. Later, one replica is readable again.
    SpoilAll {
        /// The shard.
        shard: GroupId,
        /// The voter whose fault is transient.
        voter: usize,
        /// The distance between the rows of two voters. With 0, all lose the same row.
        stride: usize,
        /// Whether reads meet the rows, and not only a scrub.
        is_read: bool,
    },
}

/// A change that leaves no trace, as that of a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RowEdit {
    /// The row disappears.
    Lose,
    /// A bit of its value flips.
    Change,
    /// Another row appears after it.
    Add,
}

impl Drill {
    /// The rows that the drills write to a shard.
    pub(crate) const ROWS: usize = 12;

    pub(crate) fn shard(self) -> GroupId {
        let (Self::Diverge { shard, .. } | Self::SpoilAll { shard, .. }) = self;
        shard
    }
}

impl Plan {
    /// Adds drills to half of the plans.
    pub(super) fn add_drills(&mut self) {
        let rng = &mut RngStream::Drills.of(self.seed);
        if rng.chance(1, 2) {
            return;
        }
        let shard = a_group(self, rng);
        let diverge = |row, edit, rng: &mut Rng| Drill::Diverge {
            shard,
            voter: below(VOTERS, rng),
            row,
            edit,
        };
        for edit in [RowEdit::Lose, RowEdit::Change, RowEdit::Add] {
            self.drills.push(diverge(below(Drill::ROWS, rng), edit, rng));
        }
        if rng.chance(1, 2) {
            // One of these rows begins a step of the comparison, and one ends a step. A lost or
            // added row would move the later boundaries, and so reveal itself anyway.
            self.limits.scan_keys = STEP_ROWS;
            let first = below(Drill::ROWS - STEP_ROWS, rng);
            let rows = first..first + STEP_ROWS;
            self.drills.extend(rows.map(|row| diverge(row, RowEdit::Change, rng)));
        }
        let (voter, stride) = (below(VOTERS, rng), *pick(rng, &[0, 1, 2]));
        self.drills.push(Drill::SpoilAll { shard, voter, stride, is_read: rng.chance(1, 2) });
    }
}

fn below(bound: usize, rng: &mut Rng) -> usize {
    len_usize(rng.below(len_u64(bound)))
}

/// A step of a comparison covers at most `scan_keys` rows, if that is a multiple of four.
const STEP_ROWS: usize = 8;
/// A multiple of every number of voters.
const VOTERS: usize = 60;
