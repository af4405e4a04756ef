//! Disks that lose synced writes, and restored copies of running members. `SIM_TORN_SEEDS` sets the
//! number of seeds (10) and `SIM_FIRST` the first (0).

use sim::coverage::{CoveragePoint, Reached};
use sim::plan::{Fault, Plan};
use sim::swarm::{Options, Suite, run_many};

use crate::common;

fn torn() -> Options {
    Options { suite: Suite::Torn, ..Options::default() }
}

/// A member that lost the end of its log is brought up to date. If the other members do not have
/// the entries either, the entries are reported as lost, and are never served.
#[test]
fn every_seed_passes() {
    common::seeds::every_seed_passes(("SIM_TORN_SEEDS", 10), &torn());
}

/// Every plan loses synced writes, but no more than the design tolerates. Some runs report the
/// loss.
#[test]
fn losses_are_noticed() {
    let forgets = |plan: &Plan| plan.faults.iter().any(|f| matches!(f.fault, Fault::Forget(..)));
    assert!((0..100).map(Plan::torn).all(|plan| forgets(&plan) && plan.is_within_budget()));
    let mut told = 0;
    run_many(0..10, 2, &torn(), |report| {
        let reached: &Reached = &report.reached;
        told += reached.count(CoveragePoint::EndLost);
        true
    });
    assert!(told > 0, "no run reported that a member lost the end of its log");
}
