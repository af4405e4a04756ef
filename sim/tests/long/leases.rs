//! Semaphores, locks, elections and expiring keys under faults.

use sim::coverage::CoveragePoint;
use sim::plan::Plan;
use sim::swarm::{Options, Suite, run_many};

use crate::reach::pass_and_serve;

fn leases() -> Options {
    Options { suite: Suite::Leases, ..Options::default() }
}

/// Mutual exclusion holds under all faults of clocks, members and links, and no lease is held
/// forever.
#[test]
fn every_seed_passes() {
    pass_and_serve(Suite::Leases, 10);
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

/// No permit is granted beyond the number of its time, while that number changes under faults.
#[test]
fn semaphores_are_resized() {
    let seeds = (0..).filter(|seed| Plan::leases(*seed).workload.resizers > 0);
    let mut resized = 0;
    for seed in seeds.take(3) {
        run_many(seed..seed + 1, 1, &leases(), |report| {
            assert!(report.passed(), "{report}");
            resized += report.reached.count(CoveragePoint::Resized);
            true
        });
    }
    assert!(resized > 20, "{resized} resizes");
}
