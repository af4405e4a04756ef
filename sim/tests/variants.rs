//! Runs one seed of each variant of a suite that its first two seeds lack.

use sim::plan::Plan;
use sim::swarm::{Options, Suite, run_many};

/// Defines a module for each field of [`Options`], with a test for each suite. The seeds differ,
/// because a seed also selects the limits to lower.
macro_rules! variants {
    ($($option:ident { $($test:ident: $suite:ident $seed:literal,)* })*) => {
        $(mod $option {
            use super::*;

            $(#[test]
            fn $test() {
                passes($seed, &Options { $option: true, ..options_of(Suite::$suite) });
            })*
        })*
    };
}

variants! {
    small_limits {
        steady: Steady 2,
        churn: Churn 3,
        transactions: Transactions 4,
        topics: Topics 5,
        mixed: Mixed 6,
        backups: Backups 7,
        production: Production 8,
        damage: Damage 9,
    }
    single_connection {
        steady: Steady 3,
        churn: Churn 2,
        mixed: Mixed 5,
    }
}

#[test]
fn tuned() {
    first_passes(Suite::Any, |plan| plan.tuning.is_some());
}

#[test]
fn rolling_restart() {
    first_passes(Suite::Steady, Plan::has_checked_restart);
}

#[test]
fn topics_with_readers() {
    first_passes(Suite::Topics, |plan| plan.workload.reader_drivers > 0);
}

fn first_passes(suite: Suite, is_variant: impl Fn(&Plan) -> bool) {
    let options = options_of(suite);
    let seed = (2..100).find(|seed| is_variant(&options.plan_of(*seed)));
    passes(seed.expect("the suite has the variant"), &options);
}

fn passes(seed: u64, options: &Options) {
    run_many(seed..seed + 1, 1, options, |report| {
        assert!(report.passed() && report.unchecked.is_empty(), "{report}");
        true
    });
}

fn options_of(suite: Suite) -> Options {
    Options { suite, ..Options::default() }
}
