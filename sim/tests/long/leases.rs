//! Semaphores, locks, elections and expiring keys under faults. `SIM_LEASES_SEEDS` sets the number
//! of seeds (10) and `SIM_FIRST` the first (0).

use sim::coverage::CoveragePoint;
use sim::plan::Plan;
use sim::swarm::{Options, Suite, run_many};

use crate::common;

fn leases() -> Options {
    Options { suite: Suite::Leases, ..Options::default() }
}

/// Mutual exclusion holds under all faults of clocks, members and links, and no lease is held
/// forever.
#[test]
fn every_seed_passes() {
    common::seeds::every_seed_passes(("SIM_LEASES_SEEDS", 10), &leases());
}

/// The plans cover holders that wait, and holders that lose their leases.
#[test]
fn leases_are_held_and_lost() {
    assert!((0..100).map(Plan::leases).any(|plan| plan.clocks.iter().any(|(drift, _)| *drift > 0)));
    let (mut held, mut waited, mut lost) = (0, 0, 0);
    run_many(10..14, 2, &leases(), |report| {
        assert!(report.passed(), "{report}");
        held += report.leases.held;
        waited += report.leases.waited;
        lost += report.reached.count(CoveragePoint::LeaseLost);
        true
    });
    assert!(held > 500 && waited > 50 && lost > 10, "{held} held, {waited} waited, {lost} lost");
}
