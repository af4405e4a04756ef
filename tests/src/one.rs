//! A single-member cluster whose WAL is small enough to roll over within a hundred writes. This
//! module also has the fixed workload of the program `one`, and the checks that follow it.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use libring::{Data, Limits, Node, Options, Partition, Range, Timers};

use crate::churn;

/// The options of the cluster.
#[must_use]
pub fn options(dir: &Path) -> Options {
    Options {
        data: Data::Dir(dir.to_path_buf()),
        shards: 2,
        limits: Limits { segment_bytes: 4 << 10, log_bytes: 16 << 10, ..Limits::default() },
        timers: Timers {
            election_min: Duration::from_millis(10),
            election_max: Duration::from_millis(20),
            heartbeat: Duration::from_millis(5),
            ..Timers::default()
        },
        ..Options::default()
    }
}

/// The partition of the `k`th write.
#[must_use]
pub fn partition(node: &Node, k: u64) -> Partition {
    node.partition(&format!("p{}", k % PARTITIONS))
}

/// The key of the `k`th write.
#[must_use]
pub fn key(k: u64) -> String {
    format!("key {k}")
}

/// The value of the `k`th write.
#[must_use]
pub fn value(k: u64) -> String {
    let filler = "x".repeat(usize::try_from(k * 37 % 200).expect("less than 200"));
    format!("value {k} {filler}")
}

/// Whether the program replaces its large value before the `k`th write, and begins a compaction.
#[must_use]
pub fn churns(k: u64) -> bool {
    k % 40 == 10
}

/// Opens the cluster on a directory and checks its contents: it has every write in `acknowledged`,
/// no other write except those in `tried`, and the right value for each.
///
/// # Errors
/// A description of the mismatch.
pub async fn check(
    dir: &Path,
    acknowledged: &BTreeSet<u64>,
    tried: &BTreeSet<u64>,
) -> Result<(), String> {
    check_all(dir, acknowledged, tried, &BTreeSet::new()).await
}

/// As [`check`], for a directory written by the program `one`. Also checks that the program's large
/// value is up to date.
///
/// # Errors
/// A description of the mismatch.
pub async fn check_program(
    dir: &Path,
    acknowledged: &BTreeSet<u64>,
    tried: &BTreeSet<u64>,
) -> Result<(), String> {
    check_all(dir, acknowledged, tried, acknowledged).await
}

async fn check_all(
    dir: &Path,
    acknowledged: &BTreeSet<u64>,
    tried: &BTreeSet<u64>,
    of_program: &BTreeSet<u64>,
) -> Result<(), String> {
    let node = Node::open(options(dir)).await.map_err(|e| format!("does not start again: {e}"))?;
    let mut found = BTreeSet::new();
    for place in 0..PARTITIONS {
        let mut scan = partition(&node, place).scan(Range::all());
        while let Some(item) = scan.next().await.map_err(|e| format!("cannot be read: {e}"))? {
            let k = tried.iter().find(|k| *k % PARTITIONS == place && key(**k) == item.key);
            let k = k.ok_or_else(|| format!("{item:?} was never written to p{place}"))?;
            if value(*k) != item.value {
                return Err(format!("{item:?} has the wrong value"));
            }
            found.insert(*k);
        }
    }
    let lost: Vec<&u64> = acknowledged.difference(&found).collect();
    if !lost.is_empty() {
        return Err(format!("writes {lost:?} were acknowledged and are lost"));
    }
    check_large(&node, of_program).await?;
    node.close().await.map_err(|e| format!("does not close: {e}"))
}

/// Checks that the large value is intact, and not older than its last acknowledged version.
async fn check_large(node: &Node, acknowledged: &BTreeSet<u64>) -> Result<(), String> {
    let found = node.partition(LARGE).get(LARGE).await;
    let found = found.map_err(|e| format!("cannot be read: {e}"))?.map(|found| found.value);
    let number = found.as_ref().and_then(|value| value.first_chunk().copied());
    let number = number.map(u64::from_be_bytes);
    if found.map(Vec::from) != number.map(churn::value) {
        return Err(format!("the large value {number:?} is damaged"));
    }
    match acknowledged.iter().copied().rfind(|&k| churns(k)) {
        last if last > number => Err(format!("the large value is {number:?}, after {last:?}")),
        _ => Ok(()),
    }
}

/// The partition and the key of the large value.
pub const LARGE: &str = "large";
const PARTITIONS: u64 = 4;
