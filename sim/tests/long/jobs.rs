//! More trials of job queues than the default run has, and job queues in simulated clusters.

use sim::coverage::CoveragePoint;
use sim::swarm::{Options, Suite};

use crate::reach::pass_until_reached;

#[test]
fn every_trial_passes() {
    for seed in 100..200 {
        assert_eq!(sim::jobs::trial(seed), Ok(()), "replay with: jobs --seed {seed} --trials 1");
    }
}

#[test]
fn queues_pass_in_clusters() {
    let suites = [Suite::Topics, Suite::Backups, Suite::Production];
    let plan_of = |suite, seed| Options { suite, queues: true, ..Options::default() }.plan_of(seed);
    let plans = (100..160).flat_map(|seed| suites.map(|suite| plan_of(suite, seed)));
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
    ];
    pass_until_reached(plans, 18, &required);
}
