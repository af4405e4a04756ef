//! More trials of job queues than the default run has, and job queues in simulated clusters.

use sim::coverage::{CoveragePoint, Table};
use sim::plan::{Fault, Party, Phase, Plan, Scheduled, Target};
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
    let required = [
        CoveragePoint::JobTimedOut,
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
        CoveragePoint::ResultRefused,
        CoveragePoint::WaitAnswered,
    ];
    pass_until_reached(plans, 18, &[&required[..], &TRACKING].concat());
}

/// Only about one random plan in two hundred reaches this point, so these plans stall the callers
/// of prepared transactions again and again.
#[test]
fn a_prepared_ack_outlasts_its_claim_in_a_cluster() {
    let options = Options { suite: Suite::Topics, queues: true, ..Options::default() };
    let stall = |second| Scheduled {
        at: second * SECOND,
        fault: Fault::Pause(Target::Party(Party::Caller, Phase::Prepared), 2 * SECOND),
    };
    let with_stalls = |plan: Plan| {
        let faults = (0..plan.chaos.as_secs()).step_by(3).map(stall).collect();
        Plan { faults, ..plan }
    };
    let plans = (100..200).map(|seed| options.plan_of(seed)).filter(|plan| plan.shards > 1);
    pass_until_reached(plans.map(with_stalls), 1, &[CoveragePoint::JobPinned]);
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

const SECOND: u64 = 1_000_000_000;
