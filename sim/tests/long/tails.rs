//! WALs that lose their ends while other members are down.

use sim::coverage::CoveragePoint;
use sim::plan::Plan;

use crate::common::seeds::seeds;
use crate::reach::pass_and_reach;

/// No acknowledged write is lost, and every shard continues once all members have returned.
#[test]
fn every_seed_passes() {
    let required = [
        CoveragePoint::WalGarbled,
        CoveragePoint::WalCutBeforeMark,
        CoveragePoint::DoubtOutlastedStart,
        CoveragePoint::DoubtEnded,
        CoveragePoint::LastWritesAway,
        CoveragePoint::SnapshotInstalled,
        CoveragePoint::OrderFollowed,
    ];
    pass_and_reach(seeds(30).map(Plan::tails), &required);
}
