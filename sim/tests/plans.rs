//! Replays the plans in `tests/plans`. Each once failed, or is the only plan that detects one of
//! the bugs in `sim/planted`. Plans are saved rather than seeds, because a seed's plan changes with
//! the generator.

use std::fs;
use std::path::{Path, PathBuf};

use sim::plan::Plan;
use sim::swarm::{Options, commands, run_plans};

/// Defines a test for each plan, and the list of those plans. A file has `-` in place of `_`.
macro_rules! plans {
    ($($(#[$comment:meta])* $test:ident,)*) => {
        const TESTED: &[&str] = &[$(stringify!($test)),*];

        $($(#[$comment])*
        #[test]
        fn $test() {
            passes(&file_of(stringify!($test)));
        })*
    };
}

plans! {
    /// Initial members that were removed while away can never rejoin.
    churn_7,
    /// Initial members that were removed while away can never rejoin.
    churn_14,
    /// A new leader of the registry reads too early, and misses its predecessor's write.
    churn_26,
    /// A joining member bootstraps a cluster of its own.
    churn_60,
    /// Initial members that were removed while away return without an address.
    churn_78,
    /// A replica's state is dropped before the WAL records the drop.
    churn_100,
    /// A replica keeps a partly received snapshot after entries have overtaken it.
    churn_1016,
    /// Requests are lost if they arrive while the number of the peer's starts is being stored.
    churn_2000123,
    /// Requests are lost if they arrive while the number of the peer's starts is being stored.
    churn_2000634,
    /// A cluster is announced before it is durable.
    churn_4000048,
    churn_4000224,
    /// A new member reports a peer's fault, because a message has overtaken its first table.
    churn_7100004,
    churn_production_874,
    /// Detects planted bugs in the correction of clocks.
    clocks_3,
    /// A compaction copies a damaged replica's log into the room that its sync has used.
    damage_1140287,
    /// Two snapshots that would each fit fill a follower's disk together, again and again.
    full_caches_7100005,
    /// A follower that was paused accepts more entries in one turn than it has room for, and copies
    /// a part of them into the room that its sync has used.
    queues_137,
    /// A replica with a full disk applies an old entry with a large allowance. It also stores
    /// entries that it cannot apply yet, and whose rows are larger than they are.
    queues_141,
    /// The commit of a prepared transaction fills a disk.
    queues_239,
    /// A replica with a full disk applies an old entry with a large allowance.
    queues_435,
    /// A job's progress is refused for lack of headroom, although no disk is full.
    queues_71019,
    /// The copies of delayed jobs fill the disks, without any call.
    queues_delayed,
    /// The errors of failed jobs use up the reserve.
    queues_failing,
    /// A recovery commits a transaction whose job fell due while it was prepared.
    queues_restored,
    /// A member's first write goes to a former leader that is silent.
    steady_1086,
    /// A wiped initial member writes a genesis of its own.
    steady_2100433,
    steady_stops_30,
    /// Detects planted bugs in the rules for a WAL that has lost its end.
    tails_10,
    /// A worker gets no records from a recreated proc, although the proc has some.
    topics_10,
    /// A commit that waits for a lock uses up a busy leader's capacity, and so blocks the
    /// transaction steps behind it.
    topics_824,
}

#[test]
fn every_plan_has_a_test() {
    let tested: Vec<PathBuf> = TESTED.iter().copied().map(file_of).collect();
    let entries = fs::read_dir(FOLDER).expect("the folder is part of the sources");
    let files = entries.map(|entry| entry.expect("the folder can be listed").path());
    let missing: Vec<PathBuf> = files.filter(|file| !tested.contains(file)).collect();
    assert!(missing.is_empty(), "add {missing:?} to `plans!`");
}

fn passes(path: &Path) {
    let text = fs::read_to_string(path).expect("the plan file can be read");
    let plan = Plan::parse(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let replay = commands(&format!("--plan-file {}", path.display()), plan.seed);
    run_plans(std::iter::once(plan), 1, &Options::default(), |report| {
        assert!(report.passed() && report.unchecked.is_empty(), "{report}\n{replay}");
        true
    });
}

fn file_of(test: &str) -> PathBuf {
    Path::new(FOLDER).join(test.replace('_', "-")).with_extension("json")
}

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/plans");
