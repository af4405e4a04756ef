//! Key-value operations on a cluster of one: put, get, compare-and-set, counter, scan, TTL and
//! watch.
//!
//! Run it with `cargo run -p libring --example kv`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use libring::{Data, Expect, Node, Options, Range};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    run().await
}

async fn run() -> Result<(), Box<dyn Error>> {
    // `Data::Dir("some/directory".into())` keeps the data on disk.
    let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;
    let users = node.partition("users");
    users.put("ada", "countess").await?;
    users.put("alan", "logician").await?;

    // The write succeeds only if the key has not changed since the read.
    let ada = users.get("ada").await?.ok_or("ada is missing")?;
    let expect = Expect::Revision(ada.revision);
    let compared = users.compare_and_set("ada", expect, Some("programmer".into())).await?;
    assert!(compared.swapped);

    assert_eq!(node.partition("visits").increment("ada", 1).await?, 1);

    let mut scan = users.scan(Range::prefix("a"));
    while let Some(item) = scan.next().await? {
        println!("{} is a {}", str::from_utf8(&item.key)?, str::from_utf8(&item.value)?);
    }

    // A watch reports the put, and then the expiry as a removal.
    let sessions = node.partition("sessions");
    let mut watch = sessions.watch(Range::all()).await?;
    sessions.put_with_ttl("ada", "logged in", Duration::from_millis(200)).await?;
    assert!(watch.next().await?.value.is_some());
    assert!(watch.next().await?.value.is_none());
    println!("the session has expired");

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
