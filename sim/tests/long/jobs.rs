//! More trials of job queues than the default run has, and job queues in simulated clusters.

use sim::coverage::{CoveragePoint, Table};
use sim::swarm::{Options, Suite};

use crate::reach::pass_until_reached;

#[test]
fn every_trial_passes() {
    let mut table = Table::default();
    for seed in 100..200 {
        let trial = sim::jobs::trial(seed);
        table.add(&trial.unwrap_or_else(|it| panic!("{it}: replay with: jobs --seed {seed}")));
    }
    let required = [
        CoveragePoint::JobPinned,
        CoveragePoint::MarkedJobCompleted,
        CoveragePoint::CallAwaitedAdd,
        CoveragePoint::ParentBlockedAgain,
        CoveragePoint::FamilySplit,
        CoveragePoint::RefRevived,
        CoveragePoint::RefAwaitedIndex,
        CoveragePoint::WaitParked,
        CoveragePoint::WaitWoken,
    ];
    let is_required = |point: &_| required.contains(point) || TRACKING.contains(point);
    assert_eq!(Vec::from_iter(table.missed().filter(is_required)), []);
}

#[test]
fn queues_pass_in_clusters() {
    let suites = [Suite::Topics, Suite::Backups, Suite::Production];
    let plan_of = |suite, seed| Options { suite, queues: true, ..Options::default() }.plan_of(seed);
    let plans = (100..160).flat_map(|seed| suites.map(|suite| plan_of(suite, seed)));
    // About one plan in two hundred reaches `JobPinned`. This one does.
    let plans = [plan_of(Suite::Topics, 171)].into_iter().chain(plans);
    let required = [
        CoveragePoint::JobTimedOut,
        CoveragePoint::JobPinned,
        CoveragePoint::JobsResolved,
        CoveragePoint::JobsRestored,
        CoveragePoint::JobsDeferred,
        CoveragePoint::DeadJobRetried,
        CoveragePoint::CopyGranted,
        CoveragePoint::RunningJobCleared,
        CoveragePoint::QueueDestroyed,
        CoveragePoint::ScheduleFired,
        CoveragePoint::TimersChecked,
        CoveragePoint::JobCostChecked,
        CoveragePoint::FamilyRestored,
        CoveragePoint::FamilyMerged,
        CoveragePoint::ParentDelivered,
        CoveragePoint::RelationsWithheld,
        CoveragePoint::ResultRefused,
        CoveragePoint::WaitAnswered,
    ];
    pass_until_reached(plans, 18, &[&required[..], &TRACKING].concat());
}

/// What both trials and clusters must reach.
const TRACKING: [CoveragePoint; 9] = [
    CoveragePoint::ResultPublished,
    CoveragePoint::ResultDiscarded,
    CoveragePoint::FailureRecorded,
    CoveragePoint::RunningJobCancelled,
    CoveragePoint::FamilyCancelled,
    CoveragePoint::CallAwaitedAck,
    CoveragePoint::ParentReleased,
    CoveragePoint::RefTaken,
    CoveragePoint::RefRefused,
];
