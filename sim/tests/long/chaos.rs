//! Runs many seeds, each a cluster with its own faults.

use std::time::Duration;

use sim::swarm::{Options, Suite, run_seed};

use crate::reach::pass_and_serve;

/// Safety holds under faults, and everything finishes when they end.
#[test]
fn every_seed_passes() {
    pass_and_serve(Suite::Any, 10);
}

/// Without faults, almost no outcome is unknown. A cluster that reported every outcome as unknown
/// would pass all other checks.
#[test]
fn calm_seeds_pass() {
    let options =
        Options { calm: true, chaos: Some(Duration::from_secs(20)), ..Options::default() };
    for seed in 0..12 {
        let report = run_seed(seed, &options);
        assert!(report.passed(), "{report}");
    }
}
