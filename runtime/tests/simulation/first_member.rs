//! A member without `join` that starts without its data, in each way to embed and store it.

use libring::simulation::Sim;
use libring::{Data, Halt, Node, OpenError, Options};
use tokio::time::{sleep, timeout};

use super::quick;
use crate::common::hosts::{seconds, small};

fn member(host: &str, data: Data) -> Options {
    Options { name: host.into(), listen: Some(format!("{host}:7000")), data, ..small() }
}

fn on_disk(directory: &str) -> Options {
    member("a", Data::Dir(directory.into()))
}

/// Grows a cluster from `a`, stores a key, and stops `a`. Returns the other two members.
async fn without_first(sim: &Sim) -> Vec<Node> {
    let first = sim.on("a", Node::open(on_disk("lost"))).await.unwrap();
    let mut others = Vec::new();
    for host in ["b", "c"] {
        let options = Options { join: vec!["a:7000".into()], ..member(host, Data::Memory) };
        others.push(sim.on(host, Node::open(options)).await.unwrap());
    }
    sleep(seconds(5)).await;
    first.partition("accounts").put("balance", "100").await.unwrap();
    sim.on("a", first.close()).await.unwrap();
    sleep(seconds(sim.random() % 20)).await;
    others
}

async fn assert_refused(sim: &Sim, options: Options) {
    let error = sim.on("a", Node::open(options)).await.unwrap_err();
    assert!(matches!(error, OpenError::Halted(Halt::OtherCluster { .. })), "{error}");
}

#[test]
fn the_open_fails_and_join_then_replaces_the_member() {
    let wildcard = Options { listen: Some("0.0.0.0:7000".into()), gossip: false, ..on_disk("new") };
    let shared = Options { shared: true, ..on_disk("new") };
    for options in [on_disk("new"), member("a", Data::Memory), wildcard, shared] {
        quick().seeds(2).run(async |sim| {
            let _others = without_first(&sim).await;
            assert_refused(&sim, options.clone()).await;

            let (join, advertise) = (vec!["b:7000".into()], Some("a:7000".into()));
            let joining = Options { join, advertise, gossip: true, ..options.clone() };
            let node = sim.on("a", Node::open(joining)).await.unwrap();
            assert!(node.partition("accounts").get("balance").await.unwrap().is_some());
        });
    }
}

#[test]
fn late_peers_halt_the_second_cluster_which_keeps_its_data() {
    quick().seeds(3).run(async |sim| {
        let _others = without_first(&sim).await;
        sim.partition(&["a"], &["b", "c"]);
        let second = sim.on("a", Node::open(on_disk("new"))).await.unwrap();
        second.partition("orders").put("17", "apples").await.unwrap();

        sim.heal();
        assert!(matches!(second.halted().await, Halt::OtherCluster { .. }));
        sim.on("a", second.close()).await.unwrap();
        assert_refused(&sim, on_disk("new")).await;
        assert_refused(&sim, on_disk("new")).await;

        sim.crash("b");
        sim.crash("c");
        let second = sim.on("a", Node::open(on_disk("new"))).await.unwrap();
        assert!(second.partition("orders").get("17").await.unwrap().is_some());
    });
}

/// A list halts, and members that discover each other join, whenever their former peers dial.
#[test]
fn two_initial_members_without_their_data_start_no_second_cluster() {
    quick().seeds(2).run(async |sim| {
        let addresses = ["a", "b"].map(|host| format!("{host}:7000"));
        let discovers = sim.seed().is_multiple_of(2);
        let start = async |host: &str, directory: &str| {
            let mut options = member(host, Data::Dir(directory.into()));
            if discovers {
                (options.join, options.expect) = (addresses.clone().into(), Some(2));
            } else {
                options.members =
                    ["a", "b"].map(String::from).into_iter().zip(addresses.clone()).collect();
            }
            timeout(seconds(30), sim.on(host, Node::open(options))).await
        };
        let first = tokio::join!(biased; start("a", "lost"), start("b", "lost"));
        let mut others = Vec::new();
        for host in ["c", "d", "e"] {
            let options = Options { join: addresses.clone().into(), ..member(host, Data::Memory) };
            others.push(sim.on(host, Node::open(options)).await.unwrap());
        }
        others[0].set_replication(5).await.unwrap();
        sleep(seconds(20)).await;
        others[0].partition("accounts").put("balance", "100").await.unwrap();
        sim.crash("a");
        sim.crash("b");
        drop(first);
        sleep(seconds(10 + sim.random() % 10)).await;

        let opened: [_; 2] = tokio::join!(biased; start("a", "new"), start("b", "new")).into();
        let is_halt = |it: &_| matches!(it, Ok(Err(OpenError::Halted(Halt::OtherCluster { .. }))));
        assert_eq!(opened.iter().any(is_halt), !discovers);
        let nodes: Vec<Node> = opened.into_iter().flatten().flatten().collect();
        assert_eq!(nodes.len(), if discovers { 2 } else { 0 });
        for node in nodes {
            assert!(node.partition("accounts").get("balance").await.unwrap().is_some());
        }
    });
}

#[test]
fn a_sole_member_in_memory_closes_before_its_first_election() {
    quick().run(async |sim| {
        let node = Node::open(Options { data: Data::Memory, ..small() }).await.unwrap();
        let begun = sim.now();
        node.close().await.unwrap();
        assert!(sim.now() - begun < small().timers.heartbeat);
    });
}

#[test]
fn only_the_first_start_at_a_fixed_address_waits() {
    let silent = Options { listen: None, ..on_disk("data") };
    let shared = Options { shared: true, ..silent.clone() };
    let any_port = Options { listen: Some("a:0".into()), ..on_disk("data") };
    let cases = [(on_disk("data"), true), (silent, false), (shared, false), (any_port, false)];
    for (options, waits) in cases {
        quick().run(async |sim| {
            for is_first in [true, false] {
                let begun = sim.now();
                let node = sim.on("a", Node::open(options.clone())).await.unwrap();
                assert_eq!(sim.now() - begun > seconds(1), waits && is_first, "{options:?}");
                sim.on("a", node.close()).await.unwrap();
            }
        });
    }
}
