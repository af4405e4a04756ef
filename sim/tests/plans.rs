//! Replays the plans in `tests/plans`. Each once failed, or is the only plan that detects one of
//! the bugs in `sim/planted`. Plans are saved rather than seeds, because a seed's plan changes with
//! the generator.

use std::fs;
use std::path::{Path, PathBuf};

use sim::plan::Plan;
use sim::swarm::{Options, commands, run_plans};

use crate::common::seeds::Totals;

/// Each bug that one of these plans has found also has its own test in core.
#[test]
fn steady() {
    every_plan_passes("steady");
}

/// - 26: a new leader of the registry reads too early, and misses its predecessor's write.
/// - 7, 14: initial members that were removed while away can never rejoin; 78: they return without
///   an address.
/// - 60: a joining member bootstraps a cluster of its own.
/// - 29, 41, 65: a member leaves while another is lost, so the majority is gone; 88: a member
///   leaves before another's loss is detected.
/// - 100: a replica's state is dropped before the WAL records the drop.
/// - 1016: a replica keeps a partly received snapshot after entries have overtaken it.
/// - 2000123, 2000634: requests are lost if they arrive while the peer's start counter (its number
///   of process starts) is being stored.
/// - 4000048: a cluster is announced before it is durable.
#[test]
fn churn() {
    every_plan_passes("churn");
}

/// - 824: a commit that waits for a lock uses up a busy leader's capacity, and so blocks the
///   transaction steps behind it.
/// - 10: a worker gets no records from a recreated proc, although the proc has some.
#[test]
fn topics() {
    every_plan_passes("topics");
}

/// - `delayed`: the copies of delayed jobs fill the disks, without any call.
/// - `failing`: the errors of failed jobs use up the reserve.
/// - 137: a follower that was paused accepts more entries in one turn than it has room for, and
///   copies a part of them into the room that its sync has used.
/// - 141, 435: a replica with a full disk applies an old entry with a large allowance. In 141 it
///   also stores entries that it cannot apply yet, and whose rows are larger than they are.
/// - 239: the commit of a prepared transaction fills a disk.
/// - 71019: a job's progress is refused for lack of headroom, although no disk is full.
/// - `restored`: a recovery commits a transaction whose job fell due while it was prepared.
#[test]
fn queues() {
    every_plan_passes("queues");
}

/// - 1140287: a compaction copies a damaged replica's log into the room that its sync has used.
#[test]
fn damage() {
    every_plan_passes("damage");
}

#[test]
fn every_plan_has_a_test() {
    let tested = ["steady", "churn", "topics", "queues", "damage"].map(files).concat();
    let missing: Vec<PathBuf> = files("").into_iter().filter(|it| !tested.contains(it)).collect();
    assert!(missing.is_empty(), "no test replays {missing:?}");
}

fn every_plan_passes(kind: &str) {
    let load = |path: PathBuf| {
        let text = fs::read_to_string(&path).expect("the plan file can be read");
        let plan = Plan::parse(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        (path, plan)
    };
    let saved: Vec<(PathBuf, Plan)> = files(kind).into_iter().map(load).collect();
    assert!(!saved.is_empty(), "no plan is for {kind}");
    let mut totals = Totals::default();
    run_plans(saved.iter().map(|(_, plan)| plan.clone()), 2, &Options::default(), |report| {
        let (path, _) = saved.iter().find(|(_, plan)| *plan == report.plan).expect("it was saved");
        let replay = commands(&format!("--plan-file {}", path.display()), report.plan.seed);
        assert!(report.passed() && report.unchecked.is_empty(), "{report}\n{replay}");
        totals.add(&report);
        true
    });
    totals.print(&format!("saved {kind}"), &format!("{} plans", saved.len()));
}

/// The plan files whose names begin with `kind`.
fn files(kind: &str) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/plans");
    let entries = fs::read_dir(folder).expect("the folder is part of the sources");
    let entries = entries.map(|entry| entry.expect("the folder can be listed"));
    let of_kind = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(kind));
    let mut files: Vec<PathBuf> = of_kind.map(|entry| entry.path()).collect();
    files.sort();
    files
}
