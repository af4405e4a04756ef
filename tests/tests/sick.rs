//! The disk of one member of three hangs. The member is reported, and its shards keep working.

use std::collections::BTreeMap;
use std::fs;
use std::time::Instant;

use libring::diagnostics::Sickness;
use libring::{MemberId, Partition};
use ring_core::rng::Rng;
use tests::members::Members;
use tests::skip::skip;
use tests::{WAIT_TIMEOUT, native};
use tokio::runtime::Runtime;

#[test]
fn a_member_with_a_hung_read_hands_over_and_recovers() {
    let Some(mut members) = start() else {
        return skip("a_member_with_a_hung_read", "needs Linux and a C compiler");
    };
    let runtime = Runtime::new().expect("worker threads can be started");
    let partition = runtime.block_on(led_by_first(&members));
    // These values are too large to be cached when the compaction writes them to tables.
    let mut rng = Rng::new(1);
    for key in 0..30 {
        let value: Vec<u8> = (0..2500).flat_map(|_| rng.next().to_le_bytes()).collect();
        runtime.block_on(partition.put(format!("k{key}"), value)).expect("all disks work");
    }
    members.run(&["compact"]).ok();

    let hang = members.dir().join("hang-read");
    fs::write(&hang, "").expect("the directory is writable");
    for key in 0..30 {
        let found = runtime.block_on(partition.get(format!("k{key}")));
        assert!(found.expect("another member serves the read").is_some());
    }
    assert_reported(&members, Sickness::StoreStalled);
    let client = runtime.block_on(members.client());
    let loads = runtime.block_on(client.shard_loads(MemberId(1))).expect("it omits the sizes");
    assert!(loads.len() == 3 && loads.iter().all(|load| load.bytes.is_none()), "{loads:?}");
    runtime.block_on(partition.put("k", "v")).expect("another member leads");

    fs::remove_file(&hang).expect("the file exists");
    drop(members.program(0).wait_line("is no longer sick"));
    members.stop(0);
}

#[test]
fn a_member_with_a_hung_fsync_hands_over_and_ends_at_sigterm() {
    let Some(members) = start() else {
        return skip("a_member_with_a_hung_fsync", "needs Linux and a C compiler");
    };
    let runtime = Runtime::new().expect("worker threads can be started");
    let partition = runtime.block_on(led_by_first(&members));

    fs::write(members.dir().join("hang-sync"), "").expect("the directory is writable");
    runtime.block_on(partition.put("k", "1")).expect("the others are a majority");
    assert_reported(&members, Sickness::WalStalled);
    runtime.block_on(partition.put("k", "2")).expect("another member leads");

    members.program(0).terminate();
    let exit = members.program(0).wait_exit();
    assert!(exit.code.is_some_and(|code| code != 0), "{exit:?}");
    assert!(exit.stderr.contains("a thread of this node does not end"), "{exit:?}");
}

/// Starts three members, the first on a disk that can hang.
fn start() -> Option<Members> {
    let mut members = Members::new(3, 3).with_metrics().with_args(&["--log", "info"]);
    let dir = members.dir().to_path_buf();
    members.set_env("LD_PRELOAD", native::hang()?);
    members.set_env("RING_HANG_DIR", dir);
    members.start(0);
    members.clear_env();
    members.start_all();
    members.wait_up(0);
    Some(members)
}

/// Waits until each member leads a shard, and returns a partition in that of the first.
async fn led_by_first(members: &Members) -> Partition {
    let client = members.client().await;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        members.wait_led();
        let mut led: BTreeMap<MemberId, Partition> = BTreeMap::new();
        for number in 0..16 {
            let partition = client.partition(&format!("p{number}")).with_deadline(WAIT_TIMEOUT);
            let leader = partition.info().await.expect("all members are up").leader;
            led.extend(leader.map(|leader| (leader, partition)));
        }
        if led.len() == 3 {
            return led.remove(&MemberId(1)).expect("each member leads");
        }
        assert!(Instant::now() < deadline, "the leaders do not spread");
    }
}

/// Waits until the first member leads nothing, and its log output, its metrics and the status give
/// the cause.
fn assert_reported(members: &Members, sickness: Sickness) {
    let text = format!("is sick: {sickness}");
    assert!(members.program(0).wait_line(&text).contains("member-1"));
    let metric = format!("ring_sick{{cause=\"{}\"}}", sickness.code());
    assert_eq!(members.metrics(0)[&metric], 1);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let status = members.run(&["status"]);
        if status.stdout.starts_with("at risk")
            && status.stdout.contains(&format!("! member-1 {text}"))
            && members.metrics(0)["ring_replicas_leading"] == 0
        {
            status.ok();
            return;
        }
        assert!(Instant::now() < deadline, "{status:?}");
    }
}
