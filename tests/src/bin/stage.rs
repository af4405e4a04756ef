//! A client that commits records to the topic `one`, and runs consumers that copy the records to
//! `two` and from there to `three`.
//!
//! `stage ADDRESSES`

use std::io::Write;

use libring::{Claim, Node, Offset, OnMaxReclaims, Options, ProcSettings, ProcessorSettings};

#[tokio::main]
async fn main() {
    let addresses = std::env::args().nth(1).expect("stage ADDRESSES");
    let join = addresses.split(',').map(String::from).collect();
    let name = format!("stage-{}", std::process::id());
    let options = Options { name: name.clone(), client: true, join, ..Options::default() };
    let node = Node::open(options).await.expect("the members are running");
    let mut processors = Vec::new();
    for (from, to) in [("one", "two"), ("two", "three")] {
        let proc = ProcSettings::new()
            .reclaim_timeout(std::time::Duration::from_millis(500))
            .on_max_reclaims(OnMaxReclaims::Continue);
        let options = ProcessorSettings::new(&[from]).to(&[to]).count(3).proc(proc);
        let copy =
            async |claim: Claim| Ok(claim.records().iter().map(|log| log.body.clone()).collect());
        processors
            .push(node.processor_with(from, options, copy).await.expect("a majority is running"));
    }
    let mut done = node.topic("three").tail(Offset::Live).await.expect("a majority is running");
    for round in 1..u64::MAX {
        let bodies = [0, 1, 2, 3].map(|place| format!("{name}/{round}/{place}"));
        // A commit with an unknown outcome is not retried, so all bodies differ.
        let Ok(ids) = node.topic("one").commit_all(bodies.clone()).await else { continue };
        writeln!(std::io::stdout(), "committed {} {}", ids[0], bodies[0]).expect("stdout is open");
        while !matches!(done.next().await, Ok(Some(log)) if log.body == bodies[0]) {}
        writeln!(std::io::stdout(), "round {round} is through").expect("stdout is open");
    }
}
