//! The lower parts, for tests without a node: member 1 of three, with one shard.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::cluster::Cluster;
use super::link::Links;
use super::peers::{Members, Peers};
use super::replica::Group;
use super::replicas::{NewReplica, Replicas};
use super::wal::Wal;
use crate::config::Config;
use crate::disk::{DiskLevel, DiskSpace};
use crate::ids::{Boot, ClusterId, ConnId, GroupId, LogIndex, LogSeq, MemberId, Term};
use crate::raft::message::{Message, Replica};
use crate::raft::{Durable, Effects};
use crate::registry::Table;
use crate::registry::genesis::{Founder, Genesis};
use crate::rng::Rng;
use crate::shard::PAYLOAD_VERSION;
use crate::time::Instant;
use crate::wal::{Recovered, Tail};
use crate::wire::health::{Defect, HealthReport, Sickness};
use crate::wire::message::Identity;

pub(super) const SHARD: GroupId = GroupId(1);
pub(super) const MIB: u64 = 1 << 20;

pub(super) struct Fixture {
    pub(super) now: Instant,
    pub(super) config: Config,
    pub(super) wal: Wal,
    pub(super) peers: Peers,
    pub(super) replicas: Replicas,
    own_disk: Option<(DiskSpace, DiskLevel)>,
}

/// What is known of one member.
#[derive(Clone, Copy, Debug)]
pub(super) enum Is {
    Sound,
    Absent,
    /// It has this many MiB free, of a reserve of 256 MiB.
    Free(u64),
    Sick(Sickness),
    Defective(Defect),
}

impl Fixture {
    /// Member 1 leads, and all replicas have caught up. `states` describes the members 1 to 3.
    pub(super) fn leader(states: [Is; 3]) -> Self {
        Self::leader_with(states, &[])
    }

    /// As `leader`, which has committed entries with this data after its no-op.
    pub(super) fn leader_with(states: [Is; 3], entries: &[Bytes]) -> Self {
        Self::led_by(&[1], states, entries)
    }

    /// Member 1 leads after member 2, whose entry it has not applied.
    pub(super) fn successor(states: [Is; 3]) -> Self {
        Self::led_by(&[2, 1], states, &[])
    }

    /// Member 2 leads.
    pub(super) fn follower(states: [Is; 3]) -> Self {
        Self::led_by(&[2], states, &[])
    }

    pub(super) fn members(&self) -> Members<'_> {
        Members::new(&self.peers, self.own_disk)
    }

    /// The bootstrapped cluster as member 1 knows it, with the first table or without any.
    pub(super) fn cluster(&self, has_table: bool) -> Cluster {
        let table = has_table.then(|| Table::of_genesis(&genesis()).into());
        let recovered =
            Recovered { genesis: Some(genesis()), founded: true, table, ..Recovered::default() };
        Cluster::new(MemberId(1), &self.config, (&recovered, &[]), false)
    }

    pub(super) fn group(&self) -> &Group {
        &self.replicas[&SHARD]
    }

    pub(super) fn voter(&self, member: u64) -> Replica {
        self.group().raft.membership().on_member(MemberId(member)).unwrap()
    }

    fn led_by(leaders: &[usize], states: [Is; 3], entries: &[Bytes]) -> Self {
        let config = Config::default();
        let (now, mut all) = elect(leaders, entries, &config);
        let replicas = all.swap_remove(0);
        let names = (1..=3).map(|id| (MemberId(id), (id.to_string(), id.to_string()))).collect();
        let links = Links::new(config.timers.clone(), 8, 8);
        let peers = Peers::new(MemberId(1), names, links, &Recovered::default());
        let wal = Wal::new(&Tail::default(), config.limits.segment_bytes);
        let mut fixture = Self { now, config, wal, peers, replicas, own_disk: None };
        for (state, member) in states.into_iter().zip(1..) {
            fixture.describe(MemberId(member), state);
        }
        fixture
    }

    fn describe(&mut self, member: MemberId, state: Is) {
        let (mut health, mut own_disk) = (HealthReport::default(), None);
        match state {
            Is::Absent => return,
            Is::Sound => {}
            Is::Free(mib) => own_disk = Some((disk(mib), disk(mib).level_after(DiskLevel::Normal))),
            Is::Sick(sickness) => (health.sickness, health.is_strained) = (Some(sickness), true),
            Is::Defective(defect) => health.defects.push((SHARD, defect)),
        }
        if member == MemberId(1) {
            self.own_disk = own_disk;
            return self.peers.set_own_health(health);
        }
        self.connect(member);
        self.peers.on_health_report(self.now, member, health, &self.config.timers);
        if let Some(disk) = own_disk {
            self.peers.on_disk_report(self.now, member, disk, &self.config.timers);
        }
    }

    fn connect(&mut self, member: MemberId) {
        let conn = ConnId(member.0);
        let own = Identity {
            cluster_name: "ring".into(),
            cluster: None,
            member: MemberId(1),
            name: "1".into(),
            boot: Boot(1),
            earlier: Vec::new(),
            birth: 1,
            agreement: 0,
            ring: crate::ring::parameters(),
        };
        self.peers.on_connected(self.now, (conn, None), &own, &mut Vec::new());
        self.peers.hold_until(conn, (member, Boot(1), PAYLOAD_VERSION.into()), LogSeq(0));
        assert_eq!(self.peers.set_up(conn, member), None);
    }
}

pub(super) fn genesis() -> Genesis {
    let founder = |id: u64| Founder {
        id: MemberId(id),
        name: id.to_string(),
        address: id.to_string(),
        birth: id,
    };
    let members = (1..=3).map(founder).collect();
    Genesis { cluster: ClusterId(1), name: "ring".into(), members, shards: 1, replication: 3 }
}

/// A large disk with this many MiB free.
pub(super) fn disk(free_mib: u64) -> DiskSpace {
    DiskSpace::new(free_mib * MIB, 100_000 * MIB)
}

/// The replicas of three members, after each of `leaders` has won an election and committed
/// `entries`, and the time then.
fn elect(leaders: &[usize], entries: &[Bytes], config: &Config) -> (Instant, Vec<Replicas>) {
    let genesis = genesis();
    let mut all: Vec<Replicas> = (1..=3).map(|id| empty(MemberId(id), &genesis, config)).collect();
    let mut network: Vec<(usize, MemberId, Message)> = Vec::new();
    let mut batch = LogSeq(0);
    let mut step = |now: Instant, member: usize, input: Option<(MemberId, Message)>| {
        let raft = &mut all[member - 1].get_mut(&SHARD).unwrap().raft;
        let mut fx = Effects::default();
        match input {
            Some((from, message)) => raft.on_message(now, from, message, &mut fx),
            None if raft.is_leader() => {
                for data in entries {
                    raft.propose(data.clone(), &mut fx).unwrap();
                }
            }
            None => raft.on_wakeup(now, &mut fx),
        }
        raft.flush(&mut fx);
        // Each record is durable at once.
        while !core::mem::take(&mut fx.records).is_empty() {
            batch = batch.next();
            raft.on_recorded(batch);
            raft.on_stored(now, batch, &mut fx);
            raft.flush(&mut fx);
        }
        let sent = fx.sends.into_iter().chain(fx.promises);
        Vec::from_iter(sent.map(|(to, it)| (to.0 as usize, MemberId(member as u64), it)))
    };
    let mut now = Instant(0);
    for &leader in leaders {
        now = now + config.timers.election_max * 2;
        // The first step campaigns, and the second proposes.
        for _ in 0..2 {
            network.extend(step(now, leader, None));
            while !network.is_empty() {
                let (to, from, message) = network.remove(0);
                network.extend(step(now, to, Some((from, message))));
            }
        }
    }
    let leader = leaders.last().unwrap();
    assert!(all[leader - 1].led(SHARD).is_some_and(|group| group.raft.commit() > LogIndex(0)));
    (now, all)
}

fn empty(member: MemberId, genesis: &Genesis, config: &Config) -> Replicas {
    let membership = genesis.membership(SHARD);
    let replica = membership.on_member(member).unwrap().id;
    let durable = Durable {
        term: Term(0),
        vote: None,
        commit: LogIndex(0),
        cut_index: LogIndex(0),
        cut_term: Term(0),
        membership,
        entries: vec![],
    };
    let new =
        NewReplica { group: SHARD, replica, durable, rng: Rng::new(member.0), is_preferred: false };
    let mut replicas = Replicas::new(&[], &config.limits);
    replicas.add(Instant(0), new, (config, &genesis.layout()), &mut Vec::new()).unwrap();
    replicas
}
