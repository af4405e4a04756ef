//! Disks that lose synced writes, and restored copies of running members. `SIM_TORN_SEEDS` sets the
//! number of seeds (10) and `SIM_FIRST` the first (0).

use sim::coverage::CoveragePoint;
use sim::plan::{Fault, Plan};
use sim::swarm::{Options, Suite};

use crate::common;

fn torn() -> Options {
    Options { suite: Suite::Torn, ..Options::default() }
}

/// A member that lost the end of its log is brought up to date. If the other members do not have
/// the entries either, the entries are reported as lost, and are never served.
#[test]
fn every_seed_passes() {
    let table = common::seeds::every_seed_passes(("SIM_TORN_SEEDS", 10), &torn());
    let is_reported = table.missed().all(|point| point != CoveragePoint::EndLost);
    assert!(is_reported, "no run reported that a member lost the end of its log");
}

/// Every plan loses synced writes, but no more than the design tolerates.
#[test]
fn plans_lose_synced_writes() {
    let forgets = |plan: &Plan| plan.faults.iter().any(|f| matches!(f.fault, Fault::Forget(..)));
    assert!((0..100).map(Plan::torn).all(|plan| forgets(&plan) && plan.is_within_budget()));
}
