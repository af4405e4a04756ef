//! Hits in read caches. `swarm --read-cache` runs more seeds.

use sim::coverage::CoveragePoint;
use sim::plan::Plan;

use crate::reach::pass_until_reached;

#[test]
fn no_hit_is_stale_while_a_cluster_grows_and_shrinks() {
    let required = [
        CoveragePoint::CacheHit,
        CoveragePoint::CacheHitInPause,
        CoveragePoint::CacheHitInLaterGeneration,
    ];
    pass_until_reached((0..100).map(Plan::read_cache), 8, &required);
}
