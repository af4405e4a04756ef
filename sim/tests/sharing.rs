//! Callers that share holder names, tokens, proc names, claims and deduplication keys.

use sim::coverage::{CoveragePoint, Table};
use sim::plan::Plan;
use sim::swarm::{Options, run_plan};

/// Calls that share a name or a token overlap on one node and on several, and every caller gets the
/// outcome of its own call.
#[test]
fn overlapping_calls_pass() {
    let mut table = Table::default();
    for plan in (0..).map(Plan::mixed).filter(|plan| plan.workload.sharers > 0).take(3) {
        let report = run_plan(&plan, &Options::default());
        assert!(report.passed(), "{report}");
        table.add(&report.reached);
    }
    let required = [
        CoveragePoint::HolderOnOne,
        CoveragePoint::HolderOnTwo,
        CoveragePoint::TokenOnOne,
        CoveragePoint::TokenOnTwo,
        CoveragePoint::ClaimOnOne,
        CoveragePoint::ClaimOnTwo,
        CoveragePoint::DedupeOnOne,
        CoveragePoint::DedupeOnTwo,
        CoveragePoint::ProcOnOne,
        CoveragePoint::ProcOnTwo,
        CoveragePoint::StatusOfPeer,
        CoveragePoint::ReplicationRead,
        CoveragePoint::TtlRead,
    ];
    assert!(table.missed().all(|point| !required.contains(&point)), "{table}");
}
