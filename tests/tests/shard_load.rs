//! The command shows where the data and the calls are, and how far a transfer has come.

use std::time::Instant;

use libring::Partition;
use ring_core::rng::Rng;
use serde_json::{Value, json};
use tests::WAIT_TIMEOUT;
use tests::members::Members;
use tokio::runtime::Runtime;

#[test]
fn the_large_and_busy_shard_is_found_and_a_queue_names_it() {
    let mut members = Members::new(3, 4);
    members.start_all();
    let runtime = Runtime::new().expect("worker threads can be started");
    let partition = runtime.block_on(fill(&members));
    let shard = runtime.block_on(partition.info()).expect("all members are up").shard.0;
    assert!(json_of(&members, &["status"]).get("load").is_none());

    runtime.spawn(async move { while partition.get("absent").await.is_ok() {} });
    wait_for(&members, &["status", "--load"], |status| {
        let rows = status["load"]["shards"].as_array().expect("a list");
        let above = |key: &str, bound: u64| -> Value {
            let rows = rows.iter().filter(|row| row[key].as_u64().is_none_or(|it| it > bound));
            rows.map(|row| row["shard"].clone()).collect()
        };
        above("bytes", 2 << 20) == json!([shard]) && above("calls_per_second", 10) == json!([shard])
    });
    assert!(members.run(&["status", "--load"]).stdout.contains("CALLS/S"));

    for queue in ["p", "{p}mails", "{p}hooks"] {
        members.run(&["queue", "add", queue, "x"]).ok();
        assert_eq!(json_of(&members, &["queue", "status", queue])["shard"], shard);
    }
    let status = members.run(&["queue", "status", "p"]);
    let line = status.ok().lines().find_map(|line| line.strip_prefix("shard "));
    assert_eq!(line.expect("the shard is named").trim(), shard.to_string());
}

#[test]
fn a_throttled_transfer_shows_its_progress() {
    let limits = ["--limits", "transfer_bytes=4KiB"];
    let mut members = Members::joining(2, 1).with_metrics().with_args(&limits);
    members.start(0);
    members.wait_up(0);
    let runtime = Runtime::new().expect("worker threads can be started");
    drop(runtime.block_on(fill(&members)));
    // The new replica needs a snapshot only once the Raft log is compacted.
    members.run(&["compact"]).ok();

    members.start_all();
    wait_for(&members, &["status"], |status| {
        status["transfers"]
            .as_array()
            .expect("a list")
            .iter()
            .any(|row| row["shard"] == 1 && row["to"] == "member-2" && row["snapshot_bytes"] != 0)
    });
    assert!(members.run(&["status"]).ok().contains("\nTRANSFER "));
    assert!(members.run(&["status", "--load"]).ok().contains(" of about "));
    let metrics = members.metrics(0);
    assert!(metrics["ring_transfers"] > 0 && metrics.contains_key("ring_spooled_bytes"));
    assert_eq!(metrics["ring_transfers_restarted"], 0);
}

/// Writes 4 MiB to the partition `p`.
async fn fill(members: &Members) -> Partition {
    let partition = members.client().await.partition("p");
    let mut rng = Rng::new(1);
    for key in 0..64 {
        let value: Vec<u8> = (0..8192).flat_map(|_| rng.next().to_le_bytes()).collect();
        partition.put(format!("k{key}"), value).await.expect("a majority is up");
    }
    partition
}

fn wait_for(members: &Members, words: &[&str], is_expected: impl Fn(&Value) -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let output = json_of(members, words);
        if is_expected(&output) {
            return;
        }
        assert!(Instant::now() < deadline, "{output}");
    }
}

fn json_of(members: &Members, words: &[&str]) -> Value {
    let exit = members.run(&[words, &["--json", "--timeout", "30s"]].concat());
    serde_json::from_str(&exit.stdout).unwrap_or_else(|_| panic!("{exit:?}"))
}
