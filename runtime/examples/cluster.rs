//! Three members in one process. A write survives the loss of the member that made it.
//!
//! Run it with `cargo run -p libring --example cluster`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use libring::{Data, Node, OpenError, Options};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    run().await
}

async fn run() -> Result<(), Box<dyn Error>> {
    let a = start("a", Vec::new()).await?;
    let seed = a.address().ok_or("a does not listen")?.to_string();
    let b = start("b", vec![seed.clone()]).await?;
    let c = start("c", vec![seed]).await?;

    // Replicas move to new members in the background.
    while !is_replicated(&a) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    a.partition("users").put("ada", "countess").await?;

    // Two of three replicas are a majority, so the partition stays available.
    a.close().await?;
    let ada = b.partition("users").get("ada").await?.ok_or("ada is missing")?;
    assert_eq!(ada.value, "countess");
    println!("without a, b reads: {}", str::from_utf8(&ada.value)?);

    b.close().await?;
    c.close().await?;
    Ok(())
}

/// Starts a member on a free port. Without seeds, it bootstraps a new cluster.
async fn start(name: &str, seeds: Vec<String>) -> Result<Node, OpenError> {
    let options = Options {
        name: name.into(),
        data: Data::Memory,
        listen: Some("127.0.0.1:0".into()),
        join: seeds,
        ..Options::default()
    };
    Node::open(options).await
}

/// Whether the registry reports three replicas of every shard, with no move in progress.
fn is_replicated(node: &Node) -> bool {
    node.registry().is_some_and(|registry| {
        registry.groups.iter().all(|group| group.settled && group.voters.len() == 3)
    })
}

#[test]
fn runs() -> Result<(), Box<dyn Error>> {
    main()
}

#[test]
fn runs_in_virtual_time() {
    libring::simulation::Simulation::new().seeds(3).run(async |_| run().await);
}
