//! Runs two seeds of every chaos suite. In the suites with job queues, every odd seed has them.
//! `SIM_SCALE=10` runs ten times as many seeds.

use sim::coverage::CoveragePoint;
use sim::swarm::Suite;

use crate::common::seeds::every_seed_passes;

/// Defines a test for each suite, and the list of those suites.
macro_rules! suites {
    ($($test:ident: $suite:ident,)*) => {
        const TESTED: &[Suite] = &[$(Suite::$suite),*];

        $(#[test]
        fn $test() {
            passes(Suite::$suite);
        })*
    };
}

suites! {
    any: Any,
    backups: Backups,
    caches: Caches,
    churn: Churn,
    clocks: Clocks,
    damage: Damage,
    deployments: Deployments,
    first_member: FirstMember,
    full_caches: FullCaches,
    leases: Leases,
    mixed: Mixed,
    production: Production,
    read_cache: ReadCache,
    replicas: Replicas,
    rollbacks: Rollbacks,
    shrinkage: Shrinkage,
    sick: Sick,
    steady: Steady,
    tails: Tails,
    takers: Takers,
    topics: Topics,
    torn: Torn,
    transactions: Transactions,
}

#[test]
fn every_suite_has_a_test() {
    let missing: Vec<Suite> = Suite::all().filter(|suite| !TESTED.contains(suite)).collect();
    assert!(missing.is_empty(), "add {missing:?} to `suites!`");
}

fn passes(suite: Suite) {
    let totals = every_seed_passes(suite, 2);
    let has_run_jobs = totals.coverage.missed().all(|point| point != CoveragePoint::JobDelivered);
    assert_eq!(has_run_jobs, suite.has_queues(), "whether {suite:?} has run jobs");
    // The safety checks alone would pass if no read ever hit, or no request were answered.
    let has_hit = totals.coverage.missed().all(|point| point != CoveragePoint::CacheHit);
    assert!(has_hit || suite != Suite::ReadCache, "no read has hit its cache");
    assert!(totals.requests == 0 || totals.answered_requests > 0);
}
