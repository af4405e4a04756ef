//! The hash ring: maps names to slots, and slots and shards to members, and reports how a
//! membership change affects one member.
//!
//! A name's *slot*, one of 65,536, is the upper 16 bits of its XXH64 hash with seed 0. Shards
//! divide the slots into equal ranges. A [`Placement`] is a pure function of the set of (member id,
//! weight), and gives each slot a preference order of members. A [`ShardPlacement`] does the same
//! for the replicas of the shards. A [`RingView`] is one member's current placement, together with
//! the names that it tracks.
//!
//! # How slots are placed
//!
//! Slots are placed by weighted rendezvous hashing with bounded loads, computed as a stable
//! matching. Each pair of slot and member has a distance that does not depend on other members
//! (`ranking.rs`). Without load bounds, each slot goes to its nearest member. With load bounds,
//! pairs of slot and member are matched in order of distance, and a pair is skipped if its member
//! is full. Slots and members rank each other by the same distance, so this is the unique stable
//! matching (Gale and Shapley 1962). The bound, 1.10 times the fair share, follows consistent
//! hashing with bounded loads (Mirrokni, Thorup and Zadimoghaddam 2016). When a member joins, the
//! only slots that move are those that it takes and the most distant slots of full members.
//!
//! The matching is computed from the members' side: each member proposes to slots in the order of
//! its own ranking. This takes about 15 proposals per slot, however many members there are. Plain
//! rendezvous hashing would compute a hash for every pair of slot and member.
//!
//! The table compares algorithms over 20 member sets of equal weight, with 10, 100 and 1,000
//! members. "Busiest" is the highest load in any set divided by the fair share. "Leave" is the
//! average number of slots moved by a departure, divided by the number of slots that the departing
//! member owned. "ms" is the time to compute a placement.
//!
//! | | busiest, 10 | 100 | 1,000 | leave, 10 | 100 | 1,000 | ms, 1,000 |
//! |---|---|---|---|---|---|---|---|
//! | **this** | 1.02 | 1.10 | 1.10 | 1.00 | 1.00 | 1.37 | 10 |
//! | the same without bounds | 1.02 | 1.09 | 1.39 | 1.00 | 1.00 | 1.00 | the same |
//! | ring with 100 points per member | 1.21 | 1.43 | 1.82 | 1.00 | 1.00 | 1.00 | 46 |
//! | the same with a bound of 1.10 | 1.10 | 1.10 | 1.10 | 1.03 | 1.24 | 1.44 | 49 |
//! | multi-probe with 21 probes | 1.21 | 1.22 | 1.60 | 1.00 | 1.00 | 1.00 | 70 |
//! | Maglev | 1.00 | 1.00 | 1.01 | 1.02 | 1.56 | 6.71 | 7 |
//!
//! Multi-probe hashing is from Appleton and O'Reilly 2015, and Maglev is from Eisenbud and
//! others 2016.
//!
//! For more than 99% of slots, the second member in the slot's order takes over when the owner
//! leaves.
//!
//! # Limits
//!
//! If a member's fair share is less than ten slots, its bound is that share rounded up, which may
//! exceed 1.10 times the share.

use twox_hash::XxHash64;

use crate::ids::GroupId;

mod placement;
mod ranking;
mod rebalance;
mod shards;
#[cfg(test)]
mod tests;
mod view;
mod zones;

pub use placement::{MEMBERS_PLACED_MAX, Placement};
pub(crate) use rebalance::{Holding, choose_leaders, rebalance};
pub use shards::ShardPlacement;
pub use view::{Place, RingEvent, RingView, TrackError, TrackId};

/// Number of slots.
pub const SLOTS: u32 = 1 << 16;

/// The slot of a name.
#[must_use]
#[inline]
pub fn slot_of(name: &[u8]) -> u16 {
    let [high, low, ..] = XxHash64::oneshot(0, name).to_be_bytes();
    u16::from_be_bytes([high, low])
}

/// The shard, out of `shards`, that holds a partition. The first shard is group 1.
#[must_use]
pub fn shard_of(partition: &[u8], shards: u32) -> GroupId {
    let place = u64::from(slot_of(partition)) * u64::from(shards) / u64::from(SLOTS);
    GroupId(u32::try_from(place).expect("a slot is less than SLOTS")).next()
}

/// The shard that holds the semaphore, topic or proc with this name. `{partition}rest` maps to the
/// shard of that partition; any other name is hashed as a whole.
#[must_use]
pub fn home_shard(name: &[u8], shards: u32) -> GroupId {
    shard_of(home_name(name), shards)
}

/// The part of a name that `home_shard` hashes.
pub(crate) fn home_name(name: &[u8]) -> &[u8] {
    match (name.first(), name.iter().position(|&byte| byte == b'}')) {
        (Some(b'{'), Some(end @ 2..)) => &name[1..end],
        _ => name,
    }
}

/// A fingerprint of the placement algorithms. Members compare it in the handshake, to check that
/// they place slots and shards identically.
#[must_use]
pub fn parameters() -> u64 {
    XxHash64::oneshot(0, PARAMETERS)
}

/// Describes the placement algorithms. It must be changed whenever the golden placements in the
/// tests change.
const PARAMETERS: &[u8] =
    b"1: xxh64, seed 0, upper 16 bits; 3 rounds; slots 1.10; shards 0.90 to 1.10, 32 near";
