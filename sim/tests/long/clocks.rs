//! One wrong wall clock. `swarm --clocks` runs more seeds.

use sim::coverage::CoveragePoint;
use sim::plan::Plan;

use crate::reach::pass_until_reached;

#[test]
fn one_wrong_clock_decides_nothing() {
    let required = [
        CoveragePoint::ClockAheadCorrected,
        CoveragePoint::ClockBehindCorrected,
        CoveragePoint::ClockBehindRegained,
        CoveragePoint::WrongClockCredited,
        CoveragePoint::WrongClockReturned,
    ];
    pass_until_reached((0..100).map(Plan::clocks), 16, &required);
}
