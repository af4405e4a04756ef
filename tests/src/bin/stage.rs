//! A client that commits records to the topic `one`, and runs consumers that copy the records to
//! `two` and from there to `three`.
//!
//! `stage ADDRESSES`

use std::io::Write;

use libring::{Claim, Node, Offset, OnMaxReclaims, Options, ProcessorOptions};

#[tokio::main]
async fn main() {
    let addresses = std::env::args().nth(1).expect("stage ADDRESSES");
    let join = addresses.split(',').map(String::from).collect();
    let name = format!("stage-{}", std::process::id());
    let options = Options { name: name.clone(), client: true, join, ..Options::default() };
    let node = Node::open(options).await.expect("the members are running");
    let mut processors = Vec::new();
    for (from, to) in [("one", "two"), ("two", "three")] {
        let mut options = ProcessorOptions { count: 3, ..ProcessorOptions::new(&[from], &[to]) };
        options.proc.reclaim_timeout = Some(std::time::Duration::from_millis(500));
        options.proc.on_max_reclaims = OnMaxReclaims::Continue;
        let copy = async |claim: Claim| Ok(claim.logs.into_iter().map(|log| log.body).collect());
        processors.push(node.processor(from, options, copy).await.expect("a majority is running"));
    }
    let mut done = node.topic("three").tail(Offset::Live).await.expect("a majority is running");
    for round in 1_u64.. {
        let bodies = [0, 1, 2, 3].map(|place| format!("{name}/{round}/{place}"));
        // A commit with an unknown outcome is not retried, so all bodies differ.
        let Ok(ids) = node.topic("one").commit_all(bodies.clone()).await else { continue };
        writeln!(std::io::stdout(), "committed {} {}", ids[0], bodies[0]).expect("stdout is open");
        while !matches!(done.next().await, Ok(Some(log)) if log.body == bodies[0]) {}
        writeln!(std::io::stdout(), "round {round} is through").expect("stdout is open");
    }
}
