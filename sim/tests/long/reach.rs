//! Runs plans that must reach coverage points.

use sim::coverage::{CoveragePoint, Table};
use sim::plan::Plan;
use sim::swarm::{Options, Suite, run_plans};

use crate::common;

/// Runs a suite's seeds, which must pass and also get work done. Returns what they have reached.
pub(crate) fn pass_and_serve(suite: Suite, seeds: u64) -> Table {
    let totals = common::seeds::every_seed_passes(suite, seeds);
    // The safety checks alone would pass if no request were ever answered.
    assert!(
        totals.answered_requests * 100 >= totals.requests * ANSWERED_MIN,
        "{} of {} requests were answered",
        totals.answered_requests,
        totals.requests
    );
    assert!(totals.ended_streams > 0, "no stream ended cleanly");
    assert!(totals.watched_changes > 0, "no watch reported a change");
    totals.coverage
}

/// Runs plans, which must pass and together reach the `required` points.
pub(crate) fn pass_and_reach(plans: impl Iterator<Item = Plan> + Send, required: &[CoveragePoint]) {
    pass_until_reached(plans, usize::MAX, required);
}

/// Like `pass_and_reach`, but stops after `least` plans once all points are reached. A change to
/// core changes what each seed reaches, so rare points need spare plans.
pub(crate) fn pass_until_reached(
    plans: impl Iterator<Item = Plan> + Send,
    least: usize,
    required: &[CoveragePoint],
) {
    let (mut table, mut count) = (Table::default(), 0);
    run_plans(plans, 2, &Options::default(), |report| {
        assert!(report.passed() && report.unchecked.is_empty(), "{report}");
        table.add(&report.reached);
        count += 1;
        count < least || table.missed().any(|point| required.contains(&point))
    });
    let missed: Vec<_> = table.missed().filter(|point| required.contains(point)).collect();
    assert!(missed.is_empty(), "not reached: {missed:?}");
}

/// Of the requests whose handlers respond at once, at least this percentage must be answered, even
/// under faults.
const ANSWERED_MIN: u64 = 70;
