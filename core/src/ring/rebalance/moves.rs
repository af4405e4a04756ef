//! Moves replicas from the fullest members to the emptiest, while one of them misses its share.

use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Ordering::{self, Greater, Less};

use super::Balance;
use crate::ordered::Order as _;
use crate::ring::shards::Share;

/// One replica changes its member.
#[derive(Clone, Copy)]
struct Move {
    shard: usize,
    from: u16,
    to: u16,
}

/// A member, and how it, or its zone, compares with the two ends of its share.
#[derive(Clone, Copy)]
struct Level {
    place: u16,
    to_least: Ordering,
    to_most: Ordering,
}

/// Which moves a search may use.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cost {
    /// Those that only revise a choice of this plan, and so add no copy.
    Free,
    Any,
}

impl Balance<'_> {
    /// Gives each zone its share (step 2).
    pub(super) fn balance_zones(&mut self) {
        self.balance(|this| {
            let levels = this.zones.iter().flat_map(|zone| {
                let total = this.total_in(zone);
                zone.places.iter().map(move |&place| Level::of(place, total, zone.share))
            });
            levels.collect()
        });
    }

    /// Gives each member of a zone its share of what the zone holds (step 3).
    pub(super) fn balance_members(&mut self, zone: usize) {
        let shares = self.shares_in(&self.zones[zone], self.total_in(&self.zones[zone]));
        self.balance(|this| {
            let members = this.zones[zone].places.iter().zip(&shares);
            members.map(|(&it, &share)| Level::of(it, this.load(it).shards.len(), share)).collect()
        });
    }

    fn balance(&mut self, levels: impl Fn(&Self) -> Vec<Level>) {
        for cost in [Cost::Free, Cost::Any] {
            while let Some(chain) = self.improvement(&levels(self), cost) {
                for Move { shard, from, to } in chain {
                    self.remove(shard, from);
                    self.add(shard, to);
                }
            }
        }
    }

    /// Moves that reduce the imbalance: by two if possible, and else by one.
    fn improvement(&self, levels: &[Level], cost: Cost) -> Option<Vec<Move>> {
        let select = |test: fn(&Level) -> bool| -> Vec<u16> {
            levels.iter().filter(|level| test(level)).map(|level| level.place).collect()
        };
        let too_full = select(|level| level.to_most == Greater);
        let too_empty = select(|level| level.to_least == Less);
        self.chain(&too_full, &too_empty, cost)
            .or_else(|| self.chain(&too_full, &select(|level| level.to_most == Less), cost))
            .or_else(|| self.chain(&select(|level| level.to_least == Greater), &too_empty, cost))
    }

    /// The shortest series of moves that takes one replica from a donor and gives one to a
    /// recipient. It has several only if the recipients already hold all that the donors could
    /// give.
    fn chain(&self, donors: &[u16], recipients: &[u16], cost: Cost) -> Option<Vec<Move>> {
        if donors.is_empty() || recipients.iter().all(|&place| self.load(place).is_absent) {
            return None;
        }
        let (is_donor, is_recipient) = (self.flags(donors), self.flags(recipients));
        let mut donors = donors.to_vec();
        donors.order_by_key(|&place| u64::MAX - self.load(place).fullness());
        let is_other = |&place: &u16| !is_donor[usize::from(place)] && !self.load(place).is_absent;
        let mut others: Vec<u16> = self.order.all().filter(is_other).collect();
        others.order_by_key(|&it| (!is_recipient[usize::from(it)], self.load(it).fullness()));

        // The move by which the search has reached each member.
        let mut reached: Vec<Option<Move>> = vec![None; self.loads.len()];
        let mut queue = VecDeque::from(donors);
        while let Some(from) = queue.pop_front() {
            let earlier = |last: &Move| reached[usize::from(last.from)];
            let mut chain: Vec<Move> =
                core::iter::successors(reached[usize::from(from)], earlier).collect();
            for &to in &others {
                if reached[usize::from(to)].is_some() {
                    continue;
                }
                let Some(next) = self.best_move((from, to), &chain, cost) else { continue };
                if is_recipient[usize::from(to)] {
                    chain.push(next);
                    return Some(chain);
                }
                reached[usize::from(to)] = Some(next);
                queue.push_back(to);
            }
        }
        None
    }

    /// Whether each member is among `places`.
    fn flags(&self, places: &[u16]) -> Vec<bool> {
        let mut flags = vec![false; self.loads.len()];
        places.iter().for_each(|&place| flags[usize::from(place)] = true);
        flags
    }

    /// The cheapest move between two members. A chain moves no shard twice, because each move is
    /// checked against the shard's present zones.
    fn best_move(&self, (from, to): (u16, u16), chain: &[Move], cost: Cost) -> Option<Move> {
        let (old_zone, new_zone) = (self.load(from).zone, self.load(to).zone);
        let copies = |shard: usize| {
            let before = &self.shards[shard].before;
            i8::from(!before.contains(&to)) - i8::from(!before.contains(&from))
        };
        let is_possible = |&shard: &usize| {
            (cost == Cost::Any || copies(shard) <= 0)
                && !self.shards[shard].is_stuck
                && !self.shards[shard].held.contains(&to)
                && chain.iter().all(|earlier| earlier.shard != shard)
                && (old_zone == new_zone
                    || self.in_zone(shard, new_zone) < self.in_zone(shard, old_zone))
        };
        // Distance varies the choice, so that new members do not all receive the same shards.
        let rank = |&shard: &usize| {
            (copies(shard), self.shards[shard].is_moving, self.order.distance(shard, to))
        };
        let shard = self.load(from).shards.iter().copied().filter(is_possible).min_by_key(rank)?;
        Some(Move { shard, from, to })
    }
}

impl Level {
    fn of(place: u16, replicas: usize, share: Share) -> Self {
        Self { place, to_least: replicas.cmp(&share.least), to_most: replicas.cmp(&share.most) }
    }
}
