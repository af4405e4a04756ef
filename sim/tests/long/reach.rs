//! Runs plans that must reach coverage points.

use sim::coverage::{CoveragePoint, Table};
use sim::plan::Plan;
use sim::swarm::{Options, run_plans};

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
