//! A distributed lock with fencing tokens, a semaphore, and a leader election.
//!
//! Run it with `cargo run -p libring --example lock`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;

use libring::{Data, Node, Options};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    run().await
}

async fn run() -> Result<(), Box<dyn Error>> {
    let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;

    // The node keeps renewing the lease until the program releases or drops it.
    let lock = node.lock("backup");
    let first = lock.exclusive().await?;
    let first_token = first.token();
    assert!(lock.try_exclusive().await?.is_none());
    first.release().await?;

    // Tokens increase, so a resource can reject the late writes of an earlier holder.
    let second = lock.exclusive().await?;
    assert!(second.token() > first_token);
    println!("fencing tokens: {}, then {}", first_token.0, second.token().0);
    second.release().await?;

    // At most two callers in the cluster run this closure at once. Losing the lease cancels the
    // closure.
    let report = node.semaphore("reports", 2).run(async |_lease| "saved").await?;
    println!("the report is {report}");

    // Every node can read the value that the leader publishes.
    let election = node.election("scheduler");
    let leadership = election.elect("10.0.0.1:8080").await?;
    let leader = election.observe().next().await?.ok_or("there is no leader")?;
    println!("{} leads", str::from_utf8(&leader.value)?);
    leadership.release().await?;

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
