//! Power cuts of members' disks: every acknowledged write survives.

use std::env;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::json;
use tests::churn::Churn;
use tests::disks::{Disk, cut_power};
use tests::journal::{Journal, Put};
use tests::load::{self, Load, Shape};
use tests::members::Members;
use tests::native;
use tests::skip::skip;
use tokio::runtime::Runtime;

/// Cuts the power of one, two or all three members under load (`RING_POWER_CUTS` times, 3 by
/// default). After each cut, the affected members restart, and other members run only if they are
/// needed for a majority. This majority must have every acknowledged write. Then all members
/// resume. Finally the power of all members is cut once more, and all data is read.
#[test]
fn no_acknowledged_write_is_lost_to_power_cuts() {
    let Some((mut members, disks)) = on_disks("no_acknowledged_write_is_lost_to_power_cuts") else {
        return;
    };
    let cuts = cuts();
    let runtime = Runtime::new().expect("worker threads can be started");
    members.start_all();
    let client = runtime.block_on(members.client());
    let file = members.dir().join("history.jsonl");
    let file = env::var_os("RING_HISTORY").map_or(file, Into::into);
    let journal = Arc::new(Journal::create(&file, json!({ "cuts": cuts, "shards": SHARDS })));
    let load = Load::start(&runtime, &client, &journal, LOAD);
    let churn = Churn::start(&runtime, &client);

    let mut checked = 0;
    for cut in 0..cuts {
        wait_puts(&journal);
        let hit = VICTIMS[cut % VICTIMS.len()];
        let spared: Vec<usize> = (0..MEMBERS).filter(|k| !hit.contains(k)).collect();
        cut_members(&mut members, &disks, hit, &journal);
        // Leave out members that the majority does not need: their data proves nothing about the
        // cut.
        let away = &spared[..spared.len().min(MEMBERS - MAJORITY)];
        for k in away {
            journal.fault("kill -9", &members.name(*k));
            members.kill(*k);
        }
        for k in hit {
            members.start(*k);
        }
        for k in hit {
            members.wait_up(*k);
        }
        let acknowledged = journal.tally().acknowledged;
        let began = Instant::now();
        runtime.block_on(load::all_there(&client, &journal, &acknowledged[checked..]));
        eprintln!(
            "cut {cut}: {hit:?} lost power, {away:?} stayed down; {} acknowledged writes read \
             back in {:?}",
            acknowledged.len() - checked,
            began.elapsed(),
        );
        checked = acknowledged.len();
        members.start_all();
    }
    wait_puts(&journal);
    load.stop(&runtime);
    let churned = churn.stop(&runtime);

    cut_members(&mut members, &disks, &[0, 1, 2], &journal);
    members.start_all();
    let found = runtime.block_on(load::scan_all(&client, LOAD.partitions));
    runtime.block_on(churned.check(&client));
    journal.flush();
    let tally = journal.tally();
    tally.check(&found);
    eprintln!(
        "{} power cuts: {} writes acknowledged and all found, {} unknown, {} failed",
        cuts + 1,
        tally.acknowledged.len(),
        tally.unknown,
        tally.failed.len(),
    );
}

/// If the disks ignore syncs, the members lose acknowledged writes, and the check detects this.
/// Otherwise the test above would prove nothing.
#[test]
fn a_power_cut_of_disks_that_lie_is_seen() {
    const NAME: &str = "a_power_cut_of_disks_that_lie_is_seen";
    let Some((mut members, disks)) = on_disks(NAME) else {
        return;
    };
    let Some(faults) = native::faults() else {
        return skip(NAME, "needs Linux and a C compiler");
    };
    members.set_env("LD_PRELOAD", faults);
    members.set_env("RING_FAULT_DIR", members.dir().canonicalize().expect("the path exists"));
    members.set_env("RING_FAULT", "nosync");
    let runtime = Runtime::new().expect("worker threads can be started");
    members.start_all();
    let client = runtime.block_on(members.client());
    let journal = Arc::new(Journal::create(&members.dir().join("history.jsonl"), json!({})));
    let load = Load::start(&runtime, &client, &journal, LOAD);
    wait_puts(&journal);
    cut_members(&mut members, &disks, &[0, 1, 2], &journal);
    drop(load);
    drop(client);

    members.clear_env();
    for k in 0..MEMBERS {
        members.start(k);
    }
    // Members with partial data may refuse to start, which counts as detecting the loss.
    let mut up = true;
    for k in 0..MEMBERS {
        if !members.program(k).prints_before_exit(" is up: ") {
            members.take(k).wait_exit().refused(6, &[]);
            up = false;
        }
    }
    if up {
        let client = runtime.block_on(members.client());
        let found = runtime.block_on(load::scan_all(&client, LOAD.partitions));
        let is_lost = |put: &&Put| !found.contains_key(&(put.partition.clone(), put.key.clone()));
        let lost = journal.tally().acknowledged.iter().filter(is_lost).count();
        assert!(lost > 0, "nothing was synced, yet all {} writes survived", found.len());
        eprintln!("{lost} acknowledged writes are lost");
    }
}

/// A cluster with one disk per member, not yet started. `None` if the machine does not support
/// that.
fn on_disks(test: &str) -> Option<(Members, Vec<Disk>)> {
    let members = Members::new(3, SHARDS);
    let mounted: Result<Vec<Disk>, String> =
        (0..MEMBERS).map(|k| Disk::mount(&members.disk(k), DISK_BYTES)).collect();
    // Try a power cut before the test depends on it.
    let usable = mounted.and_then(|disks| {
        cut_power(&disks)?;
        disks.iter().try_for_each(Disk::power_on)?;
        Ok(disks)
    });
    match usable {
        Ok(disks) => Some((members, disks)),
        Err(why) => {
            skip(test, &why);
            None
        }
    }
}

/// Cuts the power of these members' disks at the same moment, and mounts the disks again. The
/// members stay down.
///
/// The members are suspended first, because a real power cut would stop the CPU too. A process that
/// kept running could get false results: a sync in progress can succeed although the kernel has
/// discarded its data.
fn cut_members(members: &mut Members, disks: &[Disk], hit: &[usize], journal: &Journal) {
    for k in hit {
        journal.fault("power cut", &members.name(*k));
        members.program(*k).freeze();
    }
    cut_power(hit.iter().map(|k| &disks[*k])).unwrap_or_else(|e| panic!("{e}"));
    for k in hit {
        members.kill(*k);
        disks[*k].power_on().unwrap_or_else(|e| panic!("{e}"));
    }
}

/// Waits until every partition has acknowledged a write, and then for `PUTS` more writes.
fn wait_puts(journal: &Journal) {
    journal.await_puts(&load::partitions(LOAD.partitions));
    let _: Duration = journal.wait_puts();
    journal.wait_acknowledged(PUTS);
}

fn cuts() -> usize {
    let text = env::var("RING_POWER_CUTS").unwrap_or_else(|_| String::from("3"));
    text.parse().expect("RING_POWER_CUTS is a number")
}

const MEMBERS: usize = 3;
const MAJORITY: usize = 2;
const SHARDS: u32 = 8;
const LOAD: Shape = Shape { partitions: 8, writers: 8, bytes_max: 6_000 };
/// The minimum number of acknowledged puts between two cuts.
const PUTS: usize = 1_000;
/// The members affected by each cut, in order.
const VICTIMS: [&[usize]; 7] = [&[0, 1, 2], &[0], &[1, 2], &[1], &[0, 1], &[2], &[0, 2]];
/// The size of each disk. Its image is sparse, so unwritten blocks take no space.
const DISK_BYTES: u64 = 8 << 30;
