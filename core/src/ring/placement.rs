//! The assignment of *slots*, the 65,536 parts of the hash ring, to members. `ranking.rs` defines
//! the *distance* between a slot and a member.

use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::mem;
use core::ops::Range;

use super::ranking::{Distance, Ranking};
use super::{SLOTS, slot_of};
use crate::ids::MemberId;
use crate::ordered::Order as _;

/// A preference order of the members for each slot: the owner, then its successors.
///
/// A pure function of the set of members and weights. Two placements are equal if they have the
/// same members and weights.
///
/// 1. Each slot has one owner, if there is a member.
/// 2. No member owns more than [`bound`](Self::bound) slots.
/// 3. The matching is stable: no slot and member would both prefer each other to their current
///    matches. A member that has reached its bound *refuses* all slots that are further away than
///    the furthest slot that it owns.
/// 4. After the owner, a slot's order lists the members that do not refuse the slot, and then the
///    members that refuse it. Each of the two groups is sorted by distance.
#[derive(Clone)]
pub struct Placement {
    /// The members that own slots, sorted by id.
    members: Vec<Member>,
    /// The owner of each slot, as an index into `members`; empty if there are no members.
    owners: Vec<u16>,
    /// The second member in each slot's order; empty if there are fewer than two members.
    seconds: Vec<u16>,
}

/// A member of a placement.
#[derive(Clone)]
pub(super) struct Member {
    pub(super) id: MemberId,
    pub(super) weight: u16,
    pub(super) ranking: Ranking,
    pub(super) bound: u32,
    load: u32,
    /// The member refuses slots beyond this distance; `Distance::NONE` if it is below its bound.
    closed_at: Distance,
}

impl Placement {
    /// Places the slots on a set of members.
    ///
    /// Clients and members of weight 0 own nothing. If a member is listed twice, the higher weight
    /// counts. If there are more than [`MEMBERS_PLACED_MAX`] members, those with the lowest ids are
    /// used.
    #[must_use]
    pub fn new(set: impl IntoIterator<Item = (MemberId, u16)>) -> Self {
        Self::of(members(set, SLOTS))
    }

    /// Whether this is the placement for `set`. Much cheaper than computing a placement.
    #[must_use]
    pub fn is_of(&self, set: impl IntoIterator<Item = (MemberId, u16)>) -> bool {
        able(set).into_iter().eq(self.members())
    }

    pub(super) fn of(members: Vec<Member>) -> Self {
        if members.is_empty() {
            return Self { members, owners: Vec::new(), seconds: Vec::new() };
        }
        Matching::new(members).finish()
    }

    /// The members that can own slots, with their weights, sorted by id.
    pub fn members(&self) -> impl ExactSizeIterator<Item = (MemberId, u16)> + '_ {
        self.members.iter().map(|member| (member.id, member.weight))
    }

    /// The owner of a name, or `None` if there are no members.
    #[must_use]
    pub fn owner_of(&self, name: &[u8]) -> Option<MemberId> {
        self.owner(slot_of(name))
    }

    /// The owner of a slot, or `None` if there are no members.
    #[must_use]
    pub fn owner(&self, slot: u16) -> Option<MemberId> {
        self.at(&self.owners, slot)
    }

    /// The first `count` members of a slot's order, or all if there are fewer.
    #[must_use]
    pub fn owners(&self, slot: u16, count: usize) -> Vec<MemberId> {
        if count > 2 {
            let mut order: Vec<_> = (0..).zip(&self.members).collect();
            order.sort_by_cached_key(|&(place, member)| self.preference(slot, place, member));
            return order.iter().take(count).map(|(_, member)| member.id).collect();
        }
        self.owner(slot).into_iter().chain(self.second(slot)).take(count).collect()
    }

    /// The first member of a slot's order that is neither its owner nor in `skip`.
    #[must_use]
    pub fn next(&self, slot: u16, skip: &[MemberId]) -> Option<MemberId> {
        let second = self.second(slot)?;
        if !skip.contains(&second) {
            return Some(second);
        }
        let owner = self.owner(slot);
        let rest = (0..)
            .zip(&self.members)
            .filter(|(_, member)| Some(member.id) != owner && !skip.contains(&member.id));
        let next = rest.min_by_key(|&(place, member)| self.preference(slot, place, member));
        next.map(|(_, member)| member.id)
    }

    /// How many slots a member owns.
    #[must_use]
    pub fn load(&self, member: MemberId) -> u32 {
        self.place(member).map_or(0, |place| self.members[place].load)
    }

    /// The maximum number of slots that a member may own.
    #[must_use]
    pub fn bound(&self, member: MemberId) -> u32 {
        self.place(member).map_or(0, |place| self.members[place].bound)
    }

    /// The slots of a member, as merged half-open ranges in ascending order.
    #[must_use]
    pub fn slots(&self, member: MemberId) -> Vec<Range<u32>> {
        let mut slots = Vec::new();
        for slot in (0..=u16::MAX).filter(|&slot| self.owner(slot) == Some(member)) {
            add_slot(&mut slots, slot);
        }
        slots
    }

    /// The slots that a member owns in exactly one of `self` and `old`, in ascending order.
    pub(super) fn won_or_lost(&self, old: &Self, member: MemberId) -> Vec<u16> {
        let (now, before) = (self.place(member).map(small), old.place(member).map(small));
        if now.or(before).is_none() {
            return Vec::new();
        }
        let owns = |owners: &[u16], place: Option<u16>, slot: u16| {
            place.is_some_and(|place| owners[usize::from(slot)] == place)
        };
        // Branch-free, because slot ownership is random.
        let (mut slots, mut count) = (vec![0; SLOT_COUNT], 0);
        for slot in 0..=u16::MAX {
            slots[count] = slot;
            count += usize::from(owns(&self.owners, now, slot) != owns(&old.owners, before, slot));
        }
        slots.truncate(count);
        slots
    }

    fn second(&self, slot: u16) -> Option<MemberId> {
        self.at(&self.seconds, slot)
    }

    fn at(&self, table: &[u16], slot: u16) -> Option<MemberId> {
        table.get(usize::from(slot)).map(|&place| self.members[usize::from(place)].id)
    }

    fn place(&self, member: MemberId) -> Option<usize> {
        self.members.binary_search_by_key(&member, |member| member.id).ok()
    }

    /// The sort key for a slot's order; lower comes first.
    fn preference(&self, slot: u16, place: u16, member: &Member) -> (bool, bool, Distance) {
        let distance = member.ranking.distance_of(slot, place);
        (self.owners[usize::from(slot)] != place, distance > member.closed_at, distance)
    }
}

impl PartialEq for Placement {
    fn eq(&self, other: &Self) -> bool {
        self.members().eq(other.members())
    }
}

impl Eq for Placement {}

impl Hash for Placement {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.members.len().hash(state);
        self.members().for_each(|member| member.hash(state));
    }
}

impl fmt::Debug for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.members()).finish()
    }
}

/// Deferred acceptance (Gale and Shapley 1962): members propose to slots, nearest first. A slot
/// keeps the nearest proposal and rejects its previous holder. Slots and members rank each other by
/// the same distance, so there is only one stable matching, and the order of proposals does not
/// matter.
struct Matching {
    members: Vec<Member>,
    /// How far each member has got in its ranking of the slots, which lists the nearest slot first.
    proposed: Vec<u32>,
    /// The two nearest proposals that each slot has had.
    nearest: Vec<[Distance; 2]>,
    /// The number of slots with fewer than two proposals.
    open_slots: u32,
    /// The current maximum distance of a proposal, raised step by step. Without this limit, members
    /// with room would propose to many distant slots and be rejected.
    limit: u64,
    /// The members that must start proposing, or resume after losing a slot.
    proposers: Vec<usize>,
}

impl Matching {
    fn new(members: Vec<Member>) -> Self {
        Self {
            proposed: vec![0; members.len()],
            nearest: vec![[Distance::NONE; 2]; SLOT_COUNT],
            open_slots: SLOTS,
            limit: 0,
            proposers: Vec::new(),
            members,
        }
    }

    /// Runs the matching, and determines the second member of each slot's order.
    ///
    /// Matches within the limit are final, because any later proposal has a greater distance than
    /// all earlier proposals. A slot's two nearest proposals are from its owner and from the next
    /// member that does not refuse it.
    fn finish(mut self) -> Placement {
        while self.open_slots > 0 {
            let willing = |place: &usize| self.has_room(*place) && self.proposed[*place] < SLOTS;
            let open = (0..self.members.len()).filter(willing);
            let weight: u64 = open.map(|place| u64::from(self.members[place].weight)).sum();
            if weight == 0 {
                break;
            }
            // A member of weight 1 is on average at distance 2^60 from a slot, so each step adds
            // about two proposals per slot.
            self.limit = self.limit.saturating_add((2 << 60) / weight);
            self.proposers.extend(0..self.members.len());
            while let Some(place) = self.proposers.pop() {
                self.propose(place);
            }
        }
        for place in 0..self.members.len() {
            if !self.has_room(place) {
                let last = u16::try_from(self.proposed[place] - 1).expect("a rank");
                let Member { ranking, closed_at, .. } = &mut self.members[place];
                *closed_at = ranking.distance(last, ranking.slot(last), small(place));
            }
        }
        let seconds = if self.members.len() > 1 { self.seconds().collect() } else { Vec::new() };
        let owners = self.nearest.iter().map(|[owner, _]| owner.member()).collect();
        Placement { owners, seconds, members: self.members }
    }

    /// Lets a member propose until it reaches its bound or the distance limit.
    fn propose(&mut self, place: usize) {
        while self.has_room(place)
            && let Ok(rank) = u16::try_from(self.proposed[place])
        {
            let ranking = &self.members[place].ranking;
            let slot = ranking.slot(rank);
            let distance = ranking.distance(rank, slot, small(place));
            if distance.0 > self.limit {
                return;
            }
            self.proposed[place] += 1;
            self.on_proposal(slot, distance);
        }
    }

    fn on_proposal(&mut self, slot: u16, distance: Distance) {
        let [nearest, second] = &mut self.nearest[usize::from(slot)];
        if distance > *second {
            return;
        }
        if *second == Distance::NONE && *nearest != Distance::NONE {
            self.open_slots -= 1;
        }
        if distance > *nearest {
            *second = distance;
            return;
        }
        *second = mem::replace(nearest, distance);
        let sent_on = *second;
        self.members[usize::from(distance.member())].load += 1;
        if sent_on != Distance::NONE {
            let place = usize::from(sent_on.member());
            if !self.has_room(place) {
                self.proposers.push(place);
            }
            self.members[place].load -= 1;
        }
    }

    fn has_room(&self, place: usize) -> bool {
        let member = &self.members[place];
        member.load < member.bound
    }

    /// The second member of each slot's order. If all members but the owner refuse the slot, the
    /// nearest refusing member is second.
    fn seconds(&self) -> impl Iterator<Item = u16> + '_ {
        (0..=u16::MAX).zip(&self.nearest).map(|(slot, &[owner, second])| {
            if second != Distance::NONE {
                return second.member();
            }
            let all = (0..).zip(&self.members);
            let others = all.filter(|&(place, _)| place != owner.member());
            let distances = others.map(|(place, member)| member.ranking.distance_of(slot, place));
            distances.min().expect("there are two members").member()
        })
    }
}

/// The members of `set` that can own slots, sorted by id, each with its bound out of `slots`.
pub(super) fn members(set: impl IntoIterator<Item = (MemberId, u16)>, slots: u32) -> Vec<Member> {
    let set = able(set);
    let total = set.iter().map(|&(_, weight)| u64::from(weight)).sum();
    let member = |(id, weight)| {
        let ranking = Ranking::new(id, weight);
        let bound = bound(slots, weight, total, ranking.rounding);
        Member { id, weight, ranking, bound, load: 0, closed_at: Distance::NONE }
    };
    set.into_iter().map(member).collect()
}

/// The members of a set that can own slots, sorted by id.
fn able(set: impl IntoIterator<Item = (MemberId, u16)>) -> Vec<(MemberId, u16)> {
    let mut set: Vec<(MemberId, u16)> =
        set.into_iter().filter(|(id, weight)| *weight > 0 && !id.is_client()).collect();
    set.order_by(|a, b| a.0.cmp(&b.0).then(b.1.cmp(&a.1)));
    set.dedup_by_key(|(id, _)| *id);
    set.truncate(MEMBERS_PLACED_MAX);
    set
}

/// The maximum number of slots that a member may own, out of `slots`: 1.10 times its share, minus
/// up to two slots depending on `rounding`. The bound is at least the share rounded up, so that
/// there is always room for all slots.
///
/// If all members used the same rounding, a single join could lower the bounds of all members by
/// one, and every full member would lose a slot at once.
fn bound(slots: u32, weight: u16, total: u64, rounding: u16) -> u32 {
    let share = u64::from(slots) * u64::from(weight);
    let most = ((share * 11) << 16) / (total * 10) + u64::from(rounding);
    let bound = (most >> 16).saturating_sub(1).max(share.div_ceil(total));
    u32::try_from(bound).expect("at most 1.10 times 65,536")
}

/// Appends a slot to a list of ascending ranges.
pub(super) fn add_slot(slots: &mut Vec<Range<u32>>, slot: u16) {
    let slot = u32::from(slot);
    match slots.last_mut() {
        Some(last) if last.end == slot => last.end += 1,
        Some(_) | None => slots.push(slot..slot + 1),
    }
}

pub(super) fn small(place: usize) -> u16 {
    u16::try_from(place).expect("a placement has at most MEMBERS_PLACED_MAX members")
}

/// Maximum number of members that own slots.
pub const MEMBERS_PLACED_MAX: usize = 65_535;

const SLOT_COUNT: usize = 1 << 16;
