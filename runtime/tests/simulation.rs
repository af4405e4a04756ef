//! Tests of `libring::simulation`: its faults, its replay and its reports.

mod faults;
mod first_member;
mod leaving;
mod lost_responses;
mod mirrors;
mod reports;
mod rotation;
mod shared_members;
mod timeline;
mod verdict;
mod waiting;

use std::cell::RefCell;
use std::error::Error;
use std::time::Duration;

use libring::simulation::{Sim, Simulation};
use libring::{Claim, Node, Options, ProcessorSettings};
use tokio::time::sleep;

use crate::common::hosts::{client, client_options, open, seconds, small};

type Outcome = Result<(), Box<dyn Error>>;

fn quick() -> Simulation {
    Simulation::new().tick(Duration::from_millis(10))
}

/// Takes a lock, writes a key and commits a job, again and again, while it processes such jobs.
async fn work(options: Options) {
    let node = open(options).await;
    let copy = |claim: Claim| async move { Ok(vec![claim.records()[0].body.clone()]) };
    let settings = ProcessorSettings::new(&["in"]).to(&["out"]);
    let _processor = loop {
        if let Ok(processor) = node.processor_with("copy", settings.clone(), copy).await {
            break processor;
        }
        sleep(seconds(1)).await;
    };
    loop {
        if let Ok(_lease) = node.lock("turn").exclusive().await {
            drop(node.partition("counts").increment("turns", 1).await);
            drop(node.topic("in").commit("job").await);
        }
        sleep(seconds(1)).await;
    }
}

/// Runs two workers under chaos. Returns the digest.
async fn workers_under_chaos(sim: &Sim, members: &Options, time: Duration) -> u64 {
    let join = sim.cluster_with(3, members);
    let options = Options { secret: members.secret.clone(), ..client_options(&join) };
    for name in ["a", "b"] {
        let options = options.clone();
        sim.host(name, move || work(options.clone()));
    }
    sim.chaos(time).await;
    sleep(seconds(15)).await;
    let node = Node::open(options).await.unwrap();
    assert!(node.topic("out").length().await.unwrap() > 0, "no job was processed");
    sim.digest()
}

/// The digest of each run: the first seed twice, and then each other one.
fn digests(simulation: Simulation, members: &Options) -> Vec<u64> {
    let digests = RefCell::new(Vec::new());
    simulation.tick(Duration::from_millis(10)).run(async |sim| {
        let digest = workers_under_chaos(&sim, members, seconds(30)).await;
        digests.borrow_mut().push(digest);
    });
    digests.into_inner()
}

#[test]
fn a_seed_replays_alone_and_beside_other_simulations() {
    let series = || digests(Simulation::new().seeds(2), &small());
    let (ours, theirs) = std::thread::scope(|scope| {
        let other = scope.spawn(series);
        (series(), other.join().unwrap())
    });
    assert_eq!(ours, theirs);
    assert!(ours[1..].windows(2).all(|pair| pair[0] != pair[1]), "seeds differ: {ours:?}");
    assert_eq!(digests(Simulation::new().seed(2), &small())[0], ours[2]);
}

#[test]
fn a_seed_replays_with_a_secret() {
    let secret = libring::Secret::new("0123456789abcdef0123456789abcdef").unwrap();
    let digests = digests(Simulation::new(), &Options { secret: Some(secret), ..small() });
    assert_eq!(digests[0], digests[1]);
}
