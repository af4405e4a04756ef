//! Callers that share holder names, tokens, proc names, claims and deduplication keys.

use sim::coverage::CoveragePoint;
use sim::plan::Plan;

use crate::reach::pass_and_reach;

/// Calls that share a name or a token overlap on one node and on several, and every caller gets the
/// outcome of its own call.
#[test]
fn overlapping_calls_pass() {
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
    let plans = (0..).map(Plan::mixed).filter(|plan| plan.workload.sharers > 0);
    pass_and_reach(plans.take(3), &required);
}
