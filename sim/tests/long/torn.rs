//! Disks that lose synced writes, and restored copies of running members.

use sim::coverage::CoveragePoint;
use sim::plan::{Fault, Plan};
use sim::swarm::Suite;

use crate::reach::pass_and_serve;

/// A member that lost the end of its log is brought up to date. If the other members do not have
/// the entries either, the entries are reported as lost, and are never served.
#[test]
fn every_seed_passes() {
    let table = pass_and_serve(Suite::Torn, 10);
    let is_reported = table.missed().all(|point| point != CoveragePoint::EndLost);
    assert!(is_reported, "no run reported that a member lost the end of its log");
}

/// Every plan loses synced writes, but no more than the design tolerates.
#[test]
fn plans_lose_synced_writes() {
    let forgets = |plan: &Plan| plan.faults.iter().any(|f| matches!(f.fault, Fault::Forget(..)));
    assert!((0..100).map(Plan::torn).all(|plan| forgets(&plan) && plan.is_within_budget()));
}
