//! Six members in three zones survive the loss of each zone.

use std::sync::Arc;
use std::time::Instant;

use serde_json::{Value, json};
use tests::journal::Journal;
use tests::load::{self, Load, Shape};
use tests::members::Members;
use tests::network::Network;
use tests::skip::skip;
use tokio::runtime::Runtime;

/// Kills each zone in turn, and then cuts it off. Writes to every shard must resume without that
/// zone, and a client keeps its locks.
#[test]
fn no_shard_stops_and_no_lease_is_lost_with_a_zone() {
    let network = match Network::new(6) {
        Ok(network) => network,
        Err(why) => return skip("no_shard_stops_and_no_lease_is_lost_with_a_zone", &why),
    };
    let mut members = Members::new(6, 8).in_zones(3).in_network(network);
    members.start_all();
    await_spread(&members);
    let runtime = Runtime::new().expect("worker threads can be started");
    let client = runtime.block_on(members.client());
    let partitions = load::partitions(LOAD.partitions);
    let acquire = |name: &String| runtime.block_on(client.lock(name).exclusive());
    let leases: Vec<_> = partitions.iter().map(|it| acquire(it).expect("it is free")).collect();
    let journal = Arc::new(Journal::create(&members.dir().join("history.jsonl"), json!({})));
    let load = Load::start(&runtime, &client, &journal, LOAD);
    let await_writes = |zone: usize, fault: &str| {
        journal.await_puts(&partitions);
        eprintln!("zone-{zone} {fault}: all shards take writes after {:?}", journal.wait_puts());
    };
    for zone in 0..3 {
        let lost = [zone, zone + 3];
        lost.into_iter().for_each(|k| members.kill(k));
        await_writes(zone, "killed");
        let status = members.run(&["--timeout", "1s", "status"]);
        assert!(status.stdout.contains("does not survive the loss"), "{status:?}");
        members.start_all();
        await_spread(&members);

        lost.into_iter().for_each(|k| members.network().cut(k));
        await_writes(zone, "cut off");
        lost.into_iter().for_each(|k| members.network().heal(k));
        await_spread(&members);
    }
    load.stop(&runtime);
    assert!(leases.iter().all(libring::Lease::is_held));
    journal.tally().check(&runtime.block_on(load::scan_all(&client, LOAD.partitions)));
}

/// Waits until the cluster is healthy, each member leads a shard, and any zone can be lost.
fn await_spread(members: &Members) {
    let deadline = Instant::now() + tests::WAIT_TIMEOUT;
    loop {
        let exit = members.run(&["--json", "--timeout", "2s", "status"]);
        let status: Value = serde_json::from_str(&exit.stdout).unwrap_or_default();
        let zones = (&status["zones"]["count"], &status["zones"]["survives_any_loss"]);
        let leads = |k: usize| status["members"][k]["leads"].as_u64() > Some(0);
        if status["state"] == "healthy" && (0..6).all(leads) && zones == (&json!(3), &json!(true)) {
            return;
        }
        assert!(Instant::now() < deadline, "{exit:?}");
    }
}

const LOAD: Shape = Shape { partitions: 32, writers: 32, bytes_max: 0 };
