//! A pipeline of two stages over three topics: lines, words, and words in upper case.
//!
//! Run it with `cargo run -p libring --example pipeline`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use libring::{Bytes, Claim, Data, Node, Options, ProcessorSettings};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    run().await
}

async fn run() -> Result<(), Box<dyn Error>> {
    let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;

    // The output of a stage commits atomically with the ack of its input, so each output record
    // appears exactly once.
    let split = |claim: Claim| async move {
        let words = claim.records().iter().flat_map(|line| line.body.split(|byte| *byte == b' '));
        Ok(words.map(Bytes::copy_from_slice).collect())
    };
    let shout = |claim: Claim| async move {
        Ok(claim.records().iter().map(|word| word.body.to_ascii_uppercase().into()).collect())
    };
    let settings = ProcessorSettings::new(&["lines"]).to(&["words"]);
    let first = node.processor_with("split", settings, split).await?;
    let settings = ProcessorSettings::new(&["words"]).to(&["loud"]);
    let second = node.processor_with("shout", settings, shout).await?;

    node.topic("lines").commit_all(["hello world", "hello again"]).await?;
    for stage in ["split", "shout"] {
        node.wait_for_procs(&[stage], Duration::from_secs(60)).await?;
    }

    let mut records = node.topic("loud").range(..);
    let mut words = Vec::new();
    while let Some(record) = records.next().await? {
        words.push(str::from_utf8(&record.body)?.to_owned());
    }
    assert_eq!(words, ["HELLO", "WORLD", "HELLO", "AGAIN"]);
    println!("{}", words.join(" "));

    first.stop().await;
    second.stop().await;
    node.close().await?;
    Ok(())
}

#[test]
fn runs() -> Result<(), Box<dyn Error>> {
    main()
}

#[test]
fn runs_in_virtual_time() {
    libring::simulation::Simulation::new().seeds(3).run(async |_| run().await);
}
