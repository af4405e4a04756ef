//! Bootstrap of members without a configured number of shards.

use super::*;
use crate::ring::shard_of;

const WHILE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
enum By {
    List,
    /// Peer discovery with `expect`. Every member's only seed is the first member.
    Number,
    Joining,
}

impl Cluster {
    fn founders(by: By, shards: [u32; 3]) -> Self {
        let mut cluster = Self::start(0);
        for (place, shards) in shards.into_iter().enumerate() {
            cluster.start_at(place, by, shards, Recovered::default());
        }
        cluster
    }

    /// Starts a new member at this index, or restarts the existing one.
    fn start_at(&mut self, place: usize, by: By, shards: u32, log: Recovered) {
        let (name, names) = (alloc::format!("m{place}"), ["m0", "m1", "m2"].map(String::from));
        let (address, join) = (name.clone(), names[..1].to_vec());
        let joins = Config { name, address, join, shards, ..Config::default() };
        let config = match by {
            By::List => Config { shards, ..config(&names, &joins.name) },
            By::Number => Config { expect: Some(3), ..joins },
            By::Joining => joins,
        };
        let (worker, store) = Worker::new(MemoryStore::new(), &config.limits).unwrap();
        self.next_request += 1;
        let restored = Restored { log, store, ..Restored::default() };
        let node = Node::new(config, restored, self.next_request * 1000, self.now).unwrap();
        self.break_links(|from, _| from == place);
        match self.members.get_mut(place) {
            Some(member) => *member = Member::new(node, worker),
            None => self.members.push(Member::new(node, worker)),
        }
    }

    #[track_caller]
    fn assert_shards(&mut self, shards: u32) {
        self.run(WHILE);
        for Member { node, halt, .. } in &self.members {
            assert_eq!(
                (halt, node.lifecycle.is_up(), node.cluster.shards()),
                (&None, true, shards)
            );
        }
    }

    /// Submits a call before the member knows the cluster, and asserts that the call reaches the
    /// right shard of a cluster with `shards` shards.
    #[track_caller]
    fn assert_early_call(&mut self, place: usize, shards: u32) {
        let request = self.submit(place, "a", Action::Info);
        self.assert_shards(shards);
        let reply = &self.members[place].replies[&request];
        let shard = shard_of(b"a", shards);
        assert!(matches!(reply, Ok(Reply::Info { info, .. }) if info.group == shard), "{reply:?}");
    }
}

#[test]
fn a_new_cluster_has_16() {
    for by in [By::List, By::Number] {
        Cluster::founders(by, [0, 16, 0]).assert_early_call(0, 16);
    }
}

#[test]
fn any_other_number_is_refused() {
    for by in [By::List, By::Number] {
        let mut cluster = Cluster::founders(by, [8, 0, 0]);
        cluster.run(WHILE);
        assert!(cluster.members.iter().any(|m| m.halt == Some(Halt::Agreement)), "{by:?}");
        assert!(cluster.members.iter().all(|m| m.node.cluster.genesis().is_none()), "{by:?}");
    }
}

#[test]
fn an_interrupted_bootstrap_is_finished_with_its_own_number() {
    for by in [By::List, By::Number] {
        let mut first = Cluster::founders(by, [64; 3]);
        first.assert_shards(64);
        let proposer = first.members[0].node.cluster.genesis().unwrap().proposer();
        // A crash has left the genesis (the cluster's initial configuration) either on the
        // proposer's disk alone or on all disks.
        for on_all in [false, true] {
            let mut cluster = Cluster::start(0);
            for place in 0..3 {
                let log = first.log_of(place);
                let holds = on_all || first.members[place].node.me() == proposer;
                let genesis = log.genesis.filter(|_| holds);
                let shards = if holds { 0 } else { 64 };
                cluster.start_at(place, by, shards, Recovered { genesis, founded: false, ..log });
            }
            cluster.assert_early_call(1, 64);
        }
    }
}

#[test]
fn early_calls_of_a_member_that_joins_reach_their_shard() {
    for given in [0, 2] {
        let mut cluster = Cluster::founders(By::List, [4; 3]);
        cluster.assert_shards(4);
        cluster.start_at(3, By::Joining, given, Recovered::default());
        cluster.assert_early_call(3, 4);
    }
}

#[test]
fn a_majority_serves_every_call_if_a_member_stops_right_after_the_bootstrap() {
    for (by, stopped) in [By::List, By::Number].into_iter().flat_map(|by| [(by, 0), (by, 2)]) {
        let mut cluster = Cluster::founders(by, [4; 3]);
        while !cluster.members.iter().all(|member| member.node.lifecycle.is_up()) {
            if !cluster.turn() {
                cluster.now.instant = cluster.now.instant + Duration::from_millis(10);
            }
        }
        cluster.net.isolated.insert(stopped);
        cluster.break_links(|from, _| from == stopped);
        let create = Action::Semaphore(crate::call::SemaphoreAction::Create { permits: 1 });
        assert!(matches!(cluster.call(1, create), Ok(Reply::Semaphore(_))), "{by:?} {stopped}");
    }
}
