//! The moves that a registry controller orders, from one change until it is idle.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::super::*;
use super::controller::genesis;
use crate::ids::{GroupId, MemberId, Revision, Term};
use crate::ordered::{OrdMap, OrdSet};
use crate::time::Instant;

const SECOND: Duration = Duration::from_secs(1);

/// A controller, and groups that carry out each order whose new voters are present.
struct Cluster {
    director: Director,
    policy: Policy,
    now: Instant,
    table: Table,
    absent: OrdSet<MemberId>,
    /// Each shard's voters at its last settled order.
    voters: OrdMap<GroupId, Vec<MemberId>>,
    /// The recipient of each copy since the last change.
    copies: Vec<MemberId>,
    next_id: u64,
}

impl Cluster {
    fn new(members: u64, shards: u32, moving_max: u64) -> Self {
        let table = Table::of_genesis(&genesis(members, shards));
        let (replace_after, name_after) = (SECOND * 1_000_000, Duration::ZERO);
        let settings = DirectorSettings { replace_after, name_after, moving_max, members_max: 255 };
        let mut cluster = Self {
            director: Director::new(settings),
            policy: Policy { replicas: 3, recipient_timeout: SECOND * 2 },
            now: Instant(0),
            voters: table.groups.iter().map(|it| (it.group, members_of(it))).collect(),
            table,
            absent: OrdSet::new(),
            copies: Vec::new(),
            next_id: members + 1,
        };
        cluster.elect(1);
        cluster
    }

    /// A new controller takes over.
    fn elect(&mut self, term: u64) {
        let zones = self.director.zones().clone();
        self.director.on_lead(Some(Term(term)));
        assert_eq!(self.director.take_ask(), Some(Ask::Read));
        let stored = Stored { table: self.table.clone(), replication: None, zones };
        self.director.on_read_with(Some((stored, Revision(1))));
    }

    fn join(&mut self, weight: u16, zone: Option<String>) -> MemberId {
        let id = MemberId(self.next_id);
        self.next_id += 1;
        self.register(id, format!("m{}", id.0), weight, zone);
        id
    }

    fn register(&mut self, id: MemberId, name: String, weight: u16, zone: Option<String>) {
        self.director.request_zone(id, zone);
        let address = name.clone();
        self.director.ask(Change::Register(Registration {
            id,
            name,
            address,
            birth: id.0,
            weight,
        }));
    }

    fn replace(&mut self, old: MemberId) -> MemberId {
        let Registered { name, weight, .. } = self.table.member(old).unwrap().clone();
        let (new, zone) = (MemberId(self.next_id), self.director.zones().of(old).map(String::from));
        self.next_id += 1;
        self.absent.insert(old);
        self.register(new, name, weight, zone);
        new
    }

    fn lose(&mut self, member: MemberId) {
        self.absent.insert(member);
        self.director.ask(Change::Lose(member));
    }

    fn leave(&mut self, member: u64) {
        self.director.ask(Change::Leave { member: MemberId(member), force: false });
    }

    /// Runs one step of the controller, and returns whether it has written a table.
    fn plan(&mut self) -> bool {
        self.now = self.now + SECOND;
        for member in &self.table.members {
            self.director.on_presence(self.now, member.id, !self.absent.contains(&member.id));
        }
        self.director.drive_with(self.now, self.policy);
        if self.director.take_ask().is_none() {
            return false;
        }
        let next = self.director.on_written(Some(Revision(1))).unwrap();
        assert!(next.is_sound() && next.version > self.table.version, "{next:?}");
        for (before, after) in self.table.groups.iter().zip(&next.groups) {
            let mut new = after.target().filter(|it| before.replicas().all(|old| old != *it));
            assert!(new.all(|it| !self.absent.contains(&it.member)), "6: {before:?} to {after:?}");
        }
        self.table = next;
        true
    }

    fn carry_out(&mut self) -> bool {
        let mut has_settled = false;
        for order in self.table.groups.iter().filter(|it| !it.settled) {
            let (before, after) = (self.voters[&order.group].clone(), members_of(order));
            let new: Vec<MemberId> =
                after.iter().copied().filter(|it| !before.contains(it)).collect();
            if new.iter().all(|member| !self.absent.contains(member)) {
                self.copies.extend(new.into_iter().filter(|_| order.group != GroupId::DIRECTORY));
                self.voters.insert(order.group, after);
                self.director.ask(Change::Settle { group: order.group, order: order.order });
                has_settled = true;
            }
        }
        has_settled
    }

    /// Runs until nothing has changed for longer than any timeout, and returns the copies.
    fn run(&mut self) -> Vec<MemberId> {
        let mut idle = 0;
        for _ in 0..2_000 {
            idle = if self.plan() | self.carry_out() { 0 } else { idle + 1 };
            if idle > 3 {
                return core::mem::take(&mut self.copies);
            }
        }
        panic!("planning does not end: {:?}", self.table);
    }

    fn shards(&self) -> impl Iterator<Item = Vec<MemberId>> + Clone {
        self.table.groups[1..].iter().map(members_of)
    }

    fn held_by(&self, member: MemberId) -> usize {
        self.shards().filter(|voters| voters.contains(&member)).count()
    }

    /// The members that can hold replicas, by zone. If no two share a zone, all are in one.
    fn zones(&self) -> Vec<Vec<(MemberId, u16)>> {
        let able: Vec<(MemberId, u16)> = self.table.active().filter(|it| it.1 > 0).collect();
        let mut zones: OrdMap<_, Vec<(MemberId, u16)>> = OrdMap::new();
        for &member in &able {
            zones
                .entry(self.director.zones().of(member.0).ok_or(member.0))
                .or_default()
                .push(member);
        }
        if zones.len() == able.len() { [able].into() } else { zones.into_values().collect() }
    }

    /// The documented bounds of each member, given what its zone holds.
    fn bounds(&self) -> Vec<(MemberId, usize, usize)> {
        let mut bounds = Vec::new();
        for mut zone in self.zones() {
            let mut left: usize = zone.iter().map(|member| self.held_by(member.0)).sum();
            let cap = left.min(self.shards().count());
            zone.sort_by_key(|member| u16::MAX - member.1);
            let mut total: usize = zone.iter().map(|member| usize::from(member.1)).sum();
            for (id, weight) in zone {
                let share = left * usize::from(weight);
                if share >= cap * total {
                    (left, total) = (left - cap, total - usize::from(weight));
                    bounds.push((id, cap * 9 / 10, cap));
                } else {
                    let most = (share * 11 / (total * 10)).max(share.div_ceil(total));
                    bounds.push((id, share * 9 / (total * 10), most));
                }
            }
        }
        bounds
    }

    fn check_balance(&self) {
        assert_eq!(self.table.moving(), 0);
        for (member, least, most) in self.bounds() {
            assert!((least..=most).contains(&self.held_by(member)), "{member}: {least} to {most}");
        }
        let zones = self.zones();
        for voters in self.shards() {
            let count = |zone: &Vec<(MemberId, u16)>| {
                zone.iter().filter(|it| voters.contains(&it.0)).count()
            };
            assert_eq!(zones.iter().map(count).sum::<usize>(), self.bounds().len().min(3));
            let most = zones.iter().map(count).max().unwrap();
            assert!(zones.iter().all(|zone| count(zone) == zone.len() || count(zone) + 1 >= most));
        }
    }

    /// A lower bound on the copies from `before` to any placement with the present zone totals.
    fn copies_min(&self, before: &[Vec<MemberId>]) -> usize {
        let had = |member| before.iter().filter(|voters| voters.contains(&member)).count();
        let (mut bounds, zones) = (self.bounds(), self.zones());
        // A member must also hold what the others of its zone cannot.
        for zone in &zones {
            let is_in = |member| zone.iter().any(|it| it.0 == member);
            let room = bounds.iter().filter(|it| is_in(it.0)).map(|it| it.2 - self.held_by(it.0));
            let room: usize = room.sum();
            for (_, least, most) in bounds.iter_mut().filter(|it| is_in(it.0)) {
                *least = most.saturating_sub(room).max(*least);
            }
        }
        // Each zone receives what its members lack, and all that they cannot keep.
        let of_zone = |zone: &Vec<(MemberId, u16)>| {
            let bounds = bounds.iter().filter(|it| zone.iter().any(|member| member.0 == it.0));
            let lacking: usize = bounds.clone().map(|it| it.1.saturating_sub(had(it.0))).sum();
            let kept: usize = bounds.clone().map(|it| it.2.min(had(it.0))).sum();
            lacking.max(bounds.map(|it| self.held_by(it.0)).sum::<usize>().saturating_sub(kept))
        };
        // A shard keeps no more replicas in a zone than it has there afterwards.
        let kept = |(before, after): (&Vec<MemberId>, Vec<MemberId>)| -> usize {
            let count = |voters: &[MemberId], zone: &[(MemberId, u16)]| {
                zone.iter().filter(|it| voters.contains(&it.0)).count()
            };
            zones.iter().map(|zone| count(before, zone).min(count(&after, zone))).sum()
        };
        let gaps: Vec<usize> =
            before.iter().zip(self.shards()).map(|it| it.1.len() - kept(it)).collect();
        // A member cannot fill a gap in a shard that it holds.
        let of_member = |&(member, least, _): &(MemberId, usize, usize)| {
            let in_held = before.iter().zip(&gaps).filter(|(voters, _)| voters.contains(&member));
            least.saturating_sub(had(member)) + in_held.map(|(_, gaps)| gaps).sum::<usize>()
        };
        let sums = [zones.iter().map(of_zone).sum(), gaps.iter().sum()];
        bounds.iter().map(of_member).chain(sums).max().unwrap()
    }
}

fn members_of(group: &Assignment) -> Vec<MemberId> {
    group.voters.iter().map(|voter| voter.member).collect()
}

#[derive(Clone, Debug)]
enum Event {
    Join(u16, usize),
    Lose(usize),
    Replace(usize),
    /// A member restarts with another weight and zone.
    Configure(usize, u16, usize),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let (weight, zone, member) =
        (prop_oneof![3 => Just(1), 2 => 0..5_u16], 0..5_usize, 0..99_usize);
    let event = prop_oneof![
        4 => (weight.clone(), zone.clone()).prop_map(|(weight, zone)| Event::Join(weight, zone)),
        1 => member.clone().prop_map(Event::Lose),
        1 => member.clone().prop_map(Event::Replace),
        2 => (member, weight, zone).prop_map(|(it, weight, zone)| Event::Configure(it, weight, zone)),
    ];
    prop::collection::vec(event, 1..16)
}

impl Cluster {
    /// Begins a change, unless it would leave too few members. Returns the new member, if any.
    fn begin(&mut self, event: &Event, zones: usize) -> Option<MemberId> {
        let able: Vec<MemberId> = self.zones().concat().into_iter().map(|it| it.0).collect();
        let zone = |number: usize| (number < zones).then(|| format!("z{number}"));
        let member = |number: usize| able[number % able.len()];
        match *event {
            Event::Join(weight, number) => return Some(self.join(weight, zone(number))),
            Event::Replace(number) => return Some(self.replace(member(number))),
            Event::Lose(number) if able.len() > 3 => self.lose(member(number)),
            Event::Configure(number, weight, in_zone) if able.len() > 3 || weight > 0 => {
                let name = self.table.member(member(number)).unwrap().name.clone();
                self.register(member(number), name, weight, zone(in_zone));
            }
            Event::Lose(_) | Event::Configure(..) => {}
        }
        None
    }
}

proptest! {
    // The lower bound is simple, so a rare case could exceed it with the best possible plan.
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn each_change_ends_in_balance_and_moves_little_more_than_it_must(
        events in events(),
        zones in 0..5_usize,
        shards in 1..40_u32,
        moving_max in 1..9_u64,
    ) {
        let mut cluster = Cluster::new(3, shards, moving_max);
        for event in &events {
            let before: Vec<Vec<MemberId>> = cluster.shards().collect();
            let new = cluster.begin(event, zones);
            let copies = cluster.run();
            cluster.check_balance();
            let least = cluster.copies_min(&before);
            prop_assert!(copies.len() * 10 <= least * 12 + 10, "{} for {least}: {event:?}", copies.len());
            if let Event::Replace(_) = event {
                prop_assert!(copies.iter().all(|&recipient| Some(recipient) == new), "{copies:?}");
            }
        }
    }

    #[test]
    fn planning_ends_whenever_a_member_fails(
        events in events(),
        (zones, shards) in (0..5_usize, 1..40_u32),
        (victim, steps) in (0..99_usize, 0..4_usize),
        is_new_controller in any::<bool>(),
    ) {
        let mut cluster = Cluster::new(3, shards, 2);
        let (last, earlier) = events.split_last().unwrap();
        for event in earlier {
            cluster.begin(event, zones);
            cluster.run();
        }
        cluster.begin(last, zones);
        for _ in 0..=steps {
            cluster.carry_out();
            cluster.plan();
        }
        let active: Vec<(MemberId, u16)> = cluster.table.active().collect();
        let victim = active[victim % active.len()].0;
        cluster.absent.insert(victim);
        if is_new_controller {
            cluster.elect(2);
        }
        cluster.run();

        cluster.absent.remove(&victim);
        cluster.run();
        cluster.check_balance();
    }
}

/// The newcomer is the preferred leader of a shard, although its order is overdue.
#[test]
fn no_table_is_written_while_the_only_possible_recipient_is_absent() {
    let mut cluster = Cluster::new(3, 6, 2);
    let newcomer = cluster.replace(MemberId(1));
    cluster.plan();
    cluster.absent.insert(newcomer);
    cluster.run();
    assert!(!cluster.plan());
}

#[test]
fn a_cluster_grows_from_3_to_24_members_with_few_copies() {
    let mut cluster = Cluster::new(3, 16, 4);
    let mut copies = 0;
    for _ in 3..24 {
        cluster.join(1, None);
        copies += cluster.run().len();
        let members = cluster.table.members.len();
        let led = |id| cluster.shards().filter(|voters| voters[0] == id).count();
        assert!(cluster.table.members.iter().all(|it| led(it.id) <= 16_usize.div_ceil(members)));
    }
    assert_eq!(copies, 82);
}

#[test]
fn a_restart_moves_nothing_even_with_a_new_controller() {
    let mut cluster = Cluster::new(3, 16, 4);
    (0..4).for_each(|_| _ = (cluster.join(1, None), cluster.run()));
    let before = cluster.table.clone();
    for member in 1..=7 {
        cluster.absent = [MemberId(member)].into();
        cluster.elect(member + 1);
        cluster.run();
        assert_eq!(cluster.table, before);
    }
}

#[test]
fn a_rollout_finishes_although_a_member_has_crashed() {
    let mut cluster = Cluster::new(3, 16, 1);
    cluster.absent.insert(MemberId(1));
    cluster.join(1, None);
    cluster.run();
    for old in [2, 3] {
        cluster.join(1, None);
        cluster.plan();
        cluster.leave(old);
        cluster.run();
        assert_eq!(cluster.table.member(MemberId(old)), None);
    }
}

#[test]
fn a_connected_member_receives_its_replica_although_a_second_recipient_is_absent() {
    let mut cluster = Cluster::new(3, 4, 1);
    let crashed = cluster.join(1, None);
    cluster.join(1, None);
    cluster.plan();
    cluster.absent.insert(crashed);
    cluster.leave(1);
    cluster.leave(2);
    cluster.run();

    let staying = [MemberId(3), MemberId(5)];
    assert!(cluster.shards().all(|voters| staying.iter().all(|it| voters.contains(it))));
    assert!(cluster.shards().all(|voters| voters.len() == 3 && !voters.contains(&crashed)));
    let stuck = |id| cluster.table.stuck_leave(MemberId(id), |member| member != crashed);
    assert_eq!(stuck(1).or(stuck(2)).unwrap().awaited, [crashed]);
}

#[test]
fn a_retiring_voter_stays_if_its_successor_is_lost_while_it_restarts() {
    let mut cluster = Cluster::new(3, 4, 4);
    let successor = cluster.join(1, None);
    cluster.plan();
    let moving = cluster.table.groups[1..].iter().find(|shard| !shard.settled).unwrap();
    cluster.absent.insert(moving.retiring[0].member);
    cluster.lose(successor);
    cluster.run();
    assert!(cluster.shards().all(|voters| voters.len() == 3), "{:?}", cluster.table);
}

#[test]
fn an_order_gets_another_recipient_if_its_own_fails() {
    let mut cluster = Cluster::new(5, 16, 1);
    cluster.leave(1);
    cluster.run();
    cluster.join(1, None);
    cluster.run();
    cluster.leave(2);
    while !cluster.table.groups[1..].iter().any(|shard| !shard.settled) {
        cluster.carry_out();
        cluster.plan();
    }
    let order = cluster.table.groups[1..].iter().find(|shard| !shard.settled).unwrap();
    let is_new = |member: &MemberId| !cluster.voters[&order.group].contains(member);
    cluster.absent.insert(members_of(order).into_iter().find(is_new).unwrap());
    cluster.run();
    assert_eq!(cluster.table.member(MemberId(2)), None);
}

#[test]
fn a_leave_names_the_member_that_it_waits_for_and_blocks_no_order() {
    let mut cluster = Cluster::new(4, 16, 1);
    cluster.absent.insert(MemberId(1));
    cluster.leave(2);
    cluster.run();
    assert_eq!(cluster.table.moving(), 0);
    let stuck = cluster.table.stuck_leave(MemberId(2), |id| id != MemberId(1)).unwrap();
    assert_eq!(stuck.awaited, [MemberId(1)]);
    assert_eq!(cluster.table.stuck_leave(MemberId(2), |_| true), None);

    cluster.join(1, None);
    cluster.run();
    assert_eq!(cluster.table.member(MemberId(2)), None);
}

#[test]
fn the_table_alone_declares_no_moving_group_lost() {
    let mut cluster = Cluster::new(3, 1, 1);
    let here = |members: &'static [u64]| move |member: MemberId| members.contains(&member.0);
    let settled = cluster.table.groups[1].clone();
    assert_eq!(settled.majority(here(&[1, 2])), Majority::Present);
    assert_eq!(settled.majority(here(&[1, 4])), Majority::Lost);

    cluster.join(1, None);
    cluster.leave(3);
    while cluster.table.groups[1].settled {
        cluster.carry_out();
        cluster.plan();
    }
    let moving = &cluster.table.groups[1];
    assert_eq!(moving.majority(here(&[1, 2, 3, 4])), Majority::Present);
    // The group may already have switched to the voters 1, 2 and 4.
    assert_eq!(moving.majority(here(&[2, 4])), Majority::Uncertain);
    assert_eq!(moving.majority(here(&[1, 2])), Majority::Uncertain);
    // The copy to member 4 does not wait for member 1.
    assert_eq!(cluster.table.stuck_leave(MemberId(3), here(&[2, 3, 4])), None);
}

#[test]
fn missing_replicas_are_restored_before_any_other_moves() {
    let mut cluster = Cluster::new(6, 16, 1);
    let lost = MemberId(6);
    cluster.join(4, None);
    cluster.lose(lost);
    while cluster.plan() && cluster.held_by(lost) > 0 {
        let mut moving = cluster.table.groups.iter().filter(|group| !group.settled);
        assert!(moving.all(|group| group.retiring.iter().any(|it| it.member == lost)));
        cluster.carry_out();
    }
    assert_eq!(cluster.held_by(lost), 0);
}
