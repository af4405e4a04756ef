//! Plans that lower the limits and constants of core. `swarm --small-limits` runs more seeds.

use std::time::Duration;

use ring_core::caps::Cap;
use ring_core::config::Limits;
use sim::coverage::Table;
use sim::plan::{JobLoad, Plan};
use sim::swarm::{Options, Suite, run_plans};

/// Runs pass while they are at their lowered limits. A new limit fails this test until a plan
/// reaches it.
///
/// A change to core changes what each seed reaches. If the chosen plans then miss a limit, the test
/// searches further seeds, and `--nocapture` shows those that are worth adding to `SEEDS`.
#[test]
fn lowered_limits_are_reached() {
    let further = (0..60).flat_map(|seed| SUITES.map(|suite| (suite, seed)));
    let seeds = SEEDS.into_iter().chain(further.filter(|seed| !SEEDS.contains(seed)));
    let plans = seeds.map(|(suite, seed)| {
        Options { suite, small_limits: true, ..Options::default() }.plan_of(seed)
    });
    let chosen = [crowded_reads(), slow_snapshots(), competing_scans(), copied_jobs()];
    let plans = chosen.into_iter().chain(plans);
    let mut table = Table::default();
    let mut missed: Vec<String> = table.missed_limits().collect();
    run_plans(plans, 2, &Options::default(), |report| {
        assert!(report.passed() && report.unchecked.is_empty(), "{report}");
        table.add(&report.reached);
        let before = std::mem::replace(&mut missed, table.missed_limits().collect());
        if missed != before {
            eprintln!("seed {} reaches a new limit; still missed: {missed:?}", report.plan.seed);
        }
        !missed.is_empty()
    });
    assert!(missed.is_empty(), "not reached: {missed:?}");
}

/// Generated plans seldom combine a low transfer rate with snapshots of many chunks.
fn slow_snapshots() -> Plan {
    let mut plan = Plan::mixed(0);
    (plan.limits.transfer_bytes, plan.limits.chunk_bytes) = (4 << 10, 256);
    plan
}

/// Plans with lowered limits have no queues.
fn copied_jobs() -> Plan {
    let mut plan = Plan::steady(1).with_jobs();
    plan.set_job_load(JobLoad::Delayed);
    plan.caps.insert(Cap::QueueFailures, 1);
    plan.calm()
}

/// Scans of many pages overlap on one member, and take each other's cursor.
fn competing_scans() -> Plan {
    let mut plan = Plan::steady(1).calm();
    plan.chaos = Duration::from_secs(5);
    plan.limits = Limits { cursors: 1, scan_keys: 1, ..Limits::default() };
    let workload = &mut plan.workload;
    (workload.mix, workload.rate, workload.watchers) = ([0, 1, 0, 0, 0, 0, 1], 200, 0);
    plan
}

/// Reads of many keys reach a slow store together with reads that use up the budget of its run.
fn crowded_reads() -> Plan {
    let mut plan = Plan::steady(1).calm();
    (plan.chaos, plan.pace.store) = (Duration::from_secs(10), 20_000_000);
    plan.caps.extend([(Cap::MeasuredKeys, 2), (Cap::RunBytes, 256)]);
    let workload = &mut plan.workload;
    (workload.key_users, workload.watchers) = (8, 0);
    (workload.mix, workload.rate, workload.padding) = ([4, 1, 0, 0, 0, 0, 4], 200, 2048);
    plan
}

const SUITES: [Suite; 5] =
    [Suite::Churn, Suite::Leases, Suite::Mixed, Suite::Steady, Suite::Topics];

const SEEDS: [(Suite, u64); 23] = [
    (Suite::Churn, 11),
    (Suite::Churn, 16),
    (Suite::Leases, 0),
    (Suite::Leases, 11),
    (Suite::Leases, 25),
    (Suite::Mixed, 2),
    (Suite::Mixed, 3),
    (Suite::Mixed, 4),
    (Suite::Mixed, 11),
    (Suite::Mixed, 13),
    (Suite::Mixed, 26),
    (Suite::Mixed, 27),
    (Suite::Mixed, 28),
    (Suite::Steady, 12),
    (Suite::Steady, 53),
    (Suite::Steady, 54),
    (Suite::Steady, 58),
    (Suite::Steady, 59),
    (Suite::Steady, 108),
    (Suite::Topics, 11),
    (Suite::Topics, 17),
    (Suite::Topics, 23),
    (Suite::Topics, 49),
];
