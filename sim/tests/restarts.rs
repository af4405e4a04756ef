//! Readiness, clean shutdowns, rolling restarts, and upgrades of members with different releases.

use sim::coverage::{CoveragePoint, Table};
use sim::plan::{Fault, Plan};
use sim::swarm::{Options, run_plan};

/// Runs the first `count` plans, which must pass and together reach the `required` points.
fn run(plans: impl Iterator<Item = Plan>, count: usize, required: &[CoveragePoint]) {
    let mut table = Table::default();
    for plan in plans.take(count) {
        let report = run_plan(&plan, &Options::default());
        assert!(report.passed() && report.unchecked.is_empty(), "{report}");
        table.add(&report.reached);
    }
    let missed: Vec<_> = table.missed().filter(|point| required.contains(point)).collect();
    assert!(missed.is_empty(), "not reached: {missed:?}");
}

/// Members restart one by one as each becomes ready, and no write fails.
#[test]
fn a_rolling_restart_fails_no_write() {
    let is_checked = |plan: &Plan| {
        plan.faults
            .iter()
            .any(|scheduled| matches!(&scheduled.fault, Fault::RollingRestart(it) if it.is_checked))
    };
    let required = [
        CoveragePoint::CleanShutdown,
        CoveragePoint::CleanStart,
        CoveragePoint::RestartChecked,
        CoveragePoint::RestartWithVoterDown,
        CoveragePoint::ReadyAfterCrash,
    ];
    run((0..1_000).map(Plan::steady).filter(is_checked), 4, &required);
}

/// The cluster's format waits for every registered member, and readiness stays truthful, while
/// members are upgraded, fail, join and leave.
#[test]
fn the_format_waits_for_the_last_older_member() {
    let required = [
        CoveragePoint::Upgraded,
        CoveragePoint::UpgradeAwaitsDown,
        CoveragePoint::UpgradeAwaitsJoining,
        CoveragePoint::UpgradeAwaitsLeaving,
        CoveragePoint::UpgradeAwaitsLeader,
        CoveragePoint::OlderMemberRefused,
        CoveragePoint::RestartUnderFaults,
        CoveragePoint::ReadyAgain,
        CoveragePoint::UnreadyNoMajority,
        CoveragePoint::UnreadyNoLeader,
    ];
    let plans = (0..1_000).map(Plan::churning).filter(|plan| plan.releases.has_older_members());
    run(plans, 8, &required);
}
