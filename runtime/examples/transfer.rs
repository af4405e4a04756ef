//! Concurrent transfers between two partitions. Each transaction preserves the total.
//!
//! Run it with `cargo run -p libring --example transfer`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;

use libring::{Bytes, Data, Node, Options};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    run().await
}

async fn run() -> Result<(), Box<dyn Error>> {
    let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;
    node.partition("checking").put("ada", "100").await?;

    tokio::try_join!(save(&node, 30), save(&node, 20))?;
    assert!(save(&node, 80).await.is_err(), "only 50 are left");

    for account in ["checking", "savings"] {
        let found = node.partition(account).get("ada").await?;
        let balance = parse_balance(found.map(|found| found.value))?;
        assert_eq!(balance, 50);
        println!("{account}: {balance}");
    }
    node.close().await?;
    Ok(())
}

/// Moves `amount` from checking to savings. After a conflict, `transact` runs the closure again.
async fn save(node: &Node, amount: u64) -> Result<(), Box<dyn Error>> {
    node.transact(async |t| {
        let checking = parse_balance(t.get("checking", "ada").await?)?;
        let savings = parse_balance(t.get("savings", "ada").await?)?;
        let left = checking.checked_sub(amount).ok_or("not enough money")?;
        t.put("checking", "ada", left.to_string());
        t.put("savings", "ada", (savings + amount).to_string());
        Ok::<_, Box<dyn Error>>(())
    })
    .await
}

fn parse_balance(value: Option<Bytes>) -> Result<u64, Box<dyn Error>> {
    value.map_or(Ok(0), |value| Ok(str::from_utf8(&value)?.parse()?))
}

#[test]
fn runs() -> Result<(), Box<dyn Error>> {
    main()
}

#[test]
fn runs_in_virtual_time() {
    libring::simulation::Simulation::new().seeds(3).run(async |_| run().await);
}
