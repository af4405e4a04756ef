//! Unreadable parts of stores, among other faults.

use sim::coverage::CoveragePoint;
use sim::swarm::{Options, Suite};

use crate::common::seeds::seeds;
use crate::reach::pass_until_reached;

/// No process halts, and every replica ends sound and equal to the others.
#[test]
fn every_seed_passes_and_each_kind_of_repair_occurs() {
    let options = Options { suite: Suite::Damage, ..Options::default() };
    let required = [
        CoveragePoint::ReplicaRefilled,
        CoveragePoint::LeaderDamaged,
        CoveragePoint::RegistryDamaged,
        CoveragePoint::StartedDamaged,
        CoveragePoint::HashedUnderLoad,
        CoveragePoint::OneSoundCopy,
        CoveragePoint::NoSoundCopy,
        CoveragePoint::DivergenceFound,
    ];
    let plans = seeds(48).map(|seed| options.plan_of(seed));
    pass_until_reached(plans, seeds(12).count(), &required);
}
