//! Evictions, and TTLs that count stops. `swarm --caches` runs more seeds.

use sim::coverage::CoveragePoint;
use sim::plan::Plan;

use crate::reach::pass_until_reached;

#[test]
fn evictions_and_missed_time_meet_every_rule() {
    let required = [
        CoveragePoint::IncrementExpires,
        CoveragePoint::ExpiryChanged,
        CoveragePoint::ExpiryMismatch,
        CoveragePoint::ExpiryResolved,
        CoveragePoint::ExpiryKeptClass,
        CoveragePoint::DueKeyRemovedFirst,
        CoveragePoint::StopCounted,
        CoveragePoint::Evicted,
        CoveragePoint::EvictionSkippedLock,
        CoveragePoint::EvictionSparedSmall,
        CoveragePoint::EvictionDeferred,
        CoveragePoint::EvictableKept,
        CoveragePoint::EvictableOutgrown,
        CoveragePoint::EvictableDowngraded,
        CoveragePoint::OverBudgetRefused,
        CoveragePoint::HeirEvictable,
    ];
    pass_until_reached((0..100).map(Plan::caches), 8, &required);
}

#[test]
fn floods_and_bursts_of_rewrites_fill_no_disk() {
    let required = [
        CoveragePoint::EvictableRefused,
        CoveragePoint::RewriteRefused,
        CoveragePoint::ExpiryResolved,
    ];
    pass_until_reached((0..100).map(Plan::full_caches), 8, &required);
}
