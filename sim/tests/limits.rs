//! Plans that lower the limits and constants of core. `swarm --small-limits` runs more seeds.

use sim::coverage::Table;
use sim::swarm::{Options, Suite, run_seed};

/// Runs pass while they are at their lowered limits. A new limit fails this test until a seed
/// reaches it.
#[test]
fn lowered_limits_are_reached() {
    let mut table = Table::default();
    for (suite, seed) in SEEDS {
        let report = run_seed(seed, &Options { suite, small_limits: true, ..Options::default() });
        assert!(report.passed() && report.unchecked.is_empty(), "{report}");
        table.add(&report.reached);
    }
    assert_eq!(table.missed_limits().collect::<Vec<_>>(), NOT_REACHED);
}

const SEEDS: [(Suite, u64); 12] = [
    (Suite::Churn, 0),
    (Suite::Churn, 1),
    (Suite::Leases, 0),
    (Suite::Leases, 1),
    (Suite::Leases, 3),
    (Suite::Mixed, 0),
    (Suite::Mixed, 2),
    (Suite::Mixed, 3),
    (Suite::Steady, 0),
    (Suite::Steady, 2),
    (Suite::Topics, 0),
    (Suite::Transactions, 1),
];

/// The limits that none of these seeds reaches.
const NOT_REACHED: [&str; 25] = [
    "Decisions",
    "ShardRecords",
    "ScheduledTopics",
    "Retentions",
    "BusiestNames",
    "KeyPageBytes",
    "PartitionSeeks",
    "ManyBytes",
    "MeasuredKeys",
    "LongReads",
    "BatchKeys",
    "append_bytes",
    "append_entries",
    "appends_in_flight",
    "calls",
    "calls_bytes",
    "clients",
    "cursors",
    "headers_bytes",
    "history_bytes",
    "reads",
    "scan_bytes",
    "strangers",
    "transfer_bytes",
    "watch_bytes",
];
