//! The hash ring: which slot a name has, which members the slots and the shards fall to, and what a change of the
//! members means for one of them.
//!
//! XXH64 with seed 0 of a name gives 64 bits; the upper 16 are its *slot*, one of 65,536. Shards divide the slots into
//! equal ranges. A [`Placement`] is a pure function of the set of (member id, weight): for each slot an order of
//! members. A [`ShardPlacement`] does the same for the replicas of the shards. A [`RingView`] is the present placement
//! as one member sees it, with what it tracks.
//!
//! # How slots are placed
//!
//! By weighted rendezvous hashing, bounded, as a stable matching. Each pair of slot and member has one distance, which
//! no other member changes (`ranking.rs`). Without bounds each slot falls to its nearest member. With bounds the nearest
//! pairs are matched first, as long as the member has room: as slots and members go by the same distance, this is
//! the one stable matching (Gale and Shapley 1962). The bound, 1.10 of the share, is that of consistent hashing with
//! bounded loads (Mirrokni, Thorup and Zadimoghaddam 2016); a join pushes out only the furthest slots of members that
//! are full.
//!
//! It is computed from the members' side: each proposes to slots in the order of its own ranking, which is about 15
//! proposals a slot in all, for any number of members. Hashing every pair takes as many as there are members.
//!
//! Candidates were measured with 20 sets of equal weight: the busiest member of any set over its share; slots that a
//! leave moved, over what the one that left had, on average; the time to make a placement (`bench ring` has the
//! present figures of the choice).
//!
//! | | busiest, of 10 | of 100 | of 1,000 | leave, of 10 | of 100 | of 1,000 | ms, of 1,000 |
//! |---|---|---|---|---|---|---|---|
//! | **this** | 1.02 | 1.10 | 1.10 | 1.00 | 1.00 | 1.37 | 10 |
//! | the same without bounds | 1.02 | 1.09 | 1.39 | 1.00 | 1.00 | 1.00 | the same |
//! | ring with 100 points a member | 1.21 | 1.43 | 1.82 | 1.00 | 1.00 | 1.00 | 46 |
//! | the same with a bound of 1.10 | 1.10 | 1.10 | 1.10 | 1.03 | 1.24 | 1.44 | 49 |
//! | multi-probe with 21 probes (Appleton and O'Reilly 2015) | 1.21 | 1.22 | 1.60 | 1.00 | 1.00 | 1.00 | 70 |
//! | Maglev (Eisenbud and others 2016) | 1.00 | 1.00 | 1.01 | 1.02 | 1.56 | 6.71 | 7 |
//!
//! A slot's next is who gets it when its owner leaves, for more than 99 of 100 slots.
//!
//! # Limits
//!
//! A member whose share is less than ten slots is bounded by its share rounded up, which may be more than 1.10 of it.

use twox_hash::XxHash64;

use crate::ids::GroupId;

mod placement;
mod ranking;
mod shards;
#[cfg(test)]
mod tests;
mod view;

pub use placement::{MEMBERS_PLACED_MAX, Placement};
pub use shards::ShardPlacement;
pub use view::{Place, RingEvent, RingView, TrackError, TrackId};

/// Number of slots.
pub const SLOTS: u32 = 1 << 16;

/// The slot of a name.
#[must_use]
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

/// The shard of a semaphore, a topic or the name of a proc: `{partition}rest` lives in the shard of
/// that partition, any other name by itself.
pub(crate) fn home_shard(name: &[u8], shards: u32) -> GroupId {
    match (name.first(), name.iter().position(|&byte| byte == b'}')) {
        (Some(b'{'), Some(end @ 2..)) => shard_of(&name[1..end], shards),
        _ => shard_of(name, shards),
    }
}

/// A number that is the same in two members if they place slots and shards alike. Compared in the handshake.
#[must_use]
pub fn parameters() -> u64 {
    XxHash64::oneshot(0, PARAMETERS)
}

/// Changes whenever a golden test of the placements does.
const PARAMETERS: &[u8] =
    b"1: xxh64, seed 0, upper 16 bits; 3 rounds; slots 1.10; shards 0.90 to 1.10, 32 near";
