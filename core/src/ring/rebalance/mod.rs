//! Places the shards after a change, starting from where their replicas are.
//!
//! The result has the balance of a [`ShardPlacement`](super::ShardPlacement), and a placement that
//! has it stays as it is. There are three steps:
//!
//! 1. Each shard gets the right number of replicas, spread over the zones. It keeps the
//!    holders that it can, and takes the emptiest members for the rest.
//! 2. Replicas move between zones, until each zone holds its share.
//! 3. Replicas move within each zone, until each member holds its share.
//!
//! The *imbalance* of a step is the number of replicas by which the zones or members miss their
//! shares. Every move reduces it by one or two, so planning ends.
//!
//! An absent member receives a replica only in step 1, and only if no other member could take it.
//! Shares do not depend on who is absent, so an absence alone moves nothing.
//!
//! | file | what it does |
//! |---|---|
//! | `moves.rs` | finds the moves of steps 2 and 3 |

mod moves;
#[cfg(test)]
mod tests;

use alloc::vec::Vec;

use super::SLOTS;
use super::placement::{Member, members};
use super::shards::{Order, Share, lead};
use super::zones::{ByZone, base_and_remainder, by_zone, shares_of_zones};
use crate::ids::{MemberId, len_u64};

/// Where a shard's replicas are.
#[derive(Clone, Debug, Default)]
pub(crate) struct Holding {
    /// The members that have a replica, or are receiving one.
    pub(crate) holders: Vec<MemberId>,
    /// The members that should fill a gap before any other, whatever they hold.
    pub(crate) favoured: Vec<MemberId>,
    /// Whether a further move would have to wait for an earlier one.
    pub(crate) is_moving: bool,
    /// Whether no move could succeed.
    pub(crate) is_stuck: bool,
}

/// The members that should hold each shard.
pub(crate) fn rebalance<'a>(
    set: impl IntoIterator<Item = (MemberId, u16)>,
    (zone_of, is_absent): (impl Fn(MemberId) -> Option<&'a str>, impl Fn(MemberId) -> bool),
    shards: &[Holding],
    replicas: usize,
) -> Vec<Vec<MemberId>> {
    let members = members(set, SLOTS);
    let zones = by_zone(&members, zone_of);
    let is_absent = members.iter().map(|member| is_absent(member.id)).collect();
    Balance::new(&members, zones, is_absent, shards, replicas.min(members.len())).plan()
}

/// The member that should lead each shard, among its `holders`, of which the first leads now. A
/// leader changes only if the shares require it.
pub(crate) fn choose_leaders(
    set: impl IntoIterator<Item = (MemberId, u16)>,
    holders: &[Vec<MemberId>],
) -> Vec<Option<MemberId>> {
    let members = members(set, SLOTS);
    let held: Vec<Vec<u16>> = holders.iter().map(|ids| places(&members, ids)).collect();
    let current = held.iter().enumerate().filter_map(|(shard, it)| Some((shard, *it.first()?)));
    let leaders = lead(&order(&members, held.len()), &held, &current.collect::<Vec<_>>());
    leaders.into_iter().map(|place| Some(members[usize::from(place?)].id)).collect()
}

/// A placement in the making. Members are indexes into `members`.
struct Balance<'a> {
    members: &'a [Member],
    order: Order<'a>,
    replicas: usize,
    /// The replicas of each shard in a zone that has the members for them, before the remainder.
    base: usize,
    /// If no two members share a zone, all count as one zone.
    zones: Vec<Zone>,
    loads: Vec<Load>,
    shards: Vec<Shard>,
}

struct Zone {
    places: Vec<u16>,
    share: Share,
}

/// What one member holds.
struct Load {
    zone: usize,
    is_absent: bool,
    /// Twice the middle of its share, plus one. It makes the members of all zones comparable.
    capacity: usize,
    shards: Vec<usize>,
}

struct Shard {
    /// The holders before this plan.
    before: Vec<u16>,
    held: Vec<u16>,
    favoured: Vec<u16>,
    is_moving: bool,
    is_stuck: bool,
}

impl<'a> Balance<'a> {
    fn new(
        members: &'a [Member],
        zones: Option<ByZone>,
        is_absent: Vec<bool>,
        holdings: &[Holding],
        replicas: usize,
    ) -> Self {
        let order = order(members, holdings.len());
        let zones = zones.unwrap_or_else(|| [(MemberId(0), order.all().collect())].into());
        let shares = shares_of_zones(members, &zones, holdings.len(), replicas);
        let (base, _) = base_and_remainder(&zones, replicas);
        let zones = zones.into_values().zip(shares).map(|(places, share)| Zone { places, share });
        let load = |is_absent| Load { zone: 0, is_absent, capacity: 0, shards: Vec::new() };
        let shard = |holding: &Holding| Shard {
            before: places(members, &holding.holders),
            held: Vec::new(),
            favoured: places(members, &holding.favoured),
            is_moving: holding.is_moving,
            is_stuck: holding.is_stuck,
        };
        let mut balance = Self {
            members,
            order,
            replicas,
            base,
            zones: zones.collect(),
            loads: is_absent.into_iter().map(load).collect(),
            shards: holdings.iter().map(shard).collect(),
        };
        for (index, zone) in balance.zones.iter().enumerate() {
            let middle = zone.share.least.midpoint(zone.share.most).max(1);
            for (&place, share) in zone.places.iter().zip(balance.shares_in(zone, middle)) {
                let load = &mut balance.loads[usize::from(place)];
                (load.zone, load.capacity) = (index, share.least + share.most + 1);
            }
        }
        for shard in 0..holdings.len() {
            for place in balance.shards[shard].before.clone() {
                balance.add(shard, place);
            }
        }
        balance
    }

    fn plan(mut self) -> Vec<Vec<MemberId>> {
        for shard in 0..self.shards.len() {
            if !self.is_complete(shard) {
                self.complete(shard);
            }
        }
        self.balance_zones();
        for zone in 0..self.zones.len() {
            self.balance_members(zone);
        }
        let id = |&place: &u16| self.members[usize::from(place)].id;
        self.shards.iter().map(|shard| shard.held.iter().map(id).collect()).collect()
    }

    fn is_complete(&self, shard: usize) -> bool {
        let is_spread = |(index, zone): (usize, &Zone)| {
            (self.base.min(zone.places.len())..=self.base + 1).contains(&self.in_zone(shard, index))
        };
        self.shards[shard].held.len() == self.replicas
            && self.zones.iter().enumerate().all(is_spread)
    }

    /// Chooses a shard's holders one by one (step 1).
    fn complete(&mut self, shard: usize) {
        for place in self.shards[shard].held.clone() {
            self.remove(shard, place);
        }
        for _ in 0..self.replicas {
            let Shard { before, held, favoured, .. } = &self.shards[shard];
            let cost = |place: &u16| {
                let (load, is_new) = (self.load(*place), !before.contains(place));
                // A move that must wait is worse than a poor spread, and that is worse than a copy.
                let need = (load.is_absent && is_new, self.in_zone(shard, load.zone), is_new);
                let choice = (load.is_absent, !favoured.contains(place), load.fullness());
                (need, choice, self.order.distance(shard, *place))
            };
            let best = self.order.all().filter(|place| !held.contains(place)).min_by_key(cost);
            self.add(shard, best.expect("there are no more replicas than members"));
        }
    }

    /// The shares of a zone's members, if the zone holds `total` replicas.
    fn shares_in(&self, zone: &Zone, total: usize) -> Vec<Share> {
        let weight = |&place: &u16| self.members[usize::from(place)].weight;
        let weights: Vec<u16> = zone.places.iter().map(weight).collect();
        Share::all(&weights, total.min(self.shards.len()), total)
    }

    /// The number of a shard's replicas in a zone.
    fn in_zone(&self, shard: usize, zone: usize) -> usize {
        self.shards[shard].held.iter().filter(|&&place| self.load(place).zone == zone).count()
    }

    fn total_in(&self, zone: &Zone) -> usize {
        zone.places.iter().map(|&place| self.load(place).shards.len()).sum()
    }

    fn load(&self, place: u16) -> &Load {
        &self.loads[usize::from(place)]
    }

    fn add(&mut self, shard: usize, place: u16) {
        self.shards[shard].held.push(place);
        self.loads[usize::from(place)].shards.push(shard);
    }

    fn remove(&mut self, shard: usize, place: u16) {
        self.shards[shard].held.retain(|&it| it != place);
        self.loads[usize::from(place)].shards.retain(|&it| it != shard);
    }
}

impl Load {
    /// The replicas of this member in relation to its share, as a fixed-point number.
    fn fullness(&self) -> u64 {
        (len_u64(2 * self.shards.len() + 1) << 20) / len_u64(self.capacity)
    }
}

fn order(members: &[Member], shards: usize) -> Order<'_> {
    Order::new(members, u32::try_from(shards).expect("a shard's number has 32 bits"))
}

/// The indexes of those `ids` that can hold replicas.
fn places(members: &[Member], ids: &[MemberId]) -> Vec<u16> {
    let place = |id| members.binary_search_by_key(id, |member| member.id).ok();
    ids.iter().filter_map(|id| u16::try_from(place(id)?).ok()).collect()
}
