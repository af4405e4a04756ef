//! Backups and recoveries under faults.

use sim::coverage::CoveragePoint;
use sim::swarm::{Options, Suite};

use crate::reach::pass_until_reached;

/// Backups and recoveries are complete, and the clusters restored from them pass all checks.
/// `swarm --backups` runs more seeds.
#[test]
fn every_seed_with_backups_passes() {
    let options = Options { suite: Suite::Backups, ..Options::default() };
    let required = [
        CoveragePoint::BackupTaken,
        CoveragePoint::BackupByClient,
        CoveragePoint::BackupRepeated,
        CoveragePoint::BackupOverStart,
        CoveragePoint::BackupOpen,
        CoveragePoint::BackupEnded,
        CoveragePoint::BackupOrphaned,
        CoveragePoint::BackupsAtOnce,
        CoveragePoint::BackupDisplaced,
        CoveragePoint::HoldMetPart,
        CoveragePoint::HoldRefused,
        CoveragePoint::HoldExpired,
        CoveragePoint::SalvageAhead,
        CoveragePoint::SalvageBehind,
        CoveragePoint::HeirOfBackup,
        CoveragePoint::HeirOfDisks,
        CoveragePoint::HeirOfTooFewDisks,
        CoveragePoint::Heir16To64,
        CoveragePoint::Heir16To4,
        CoveragePoint::HeirCarriedOut,
        CoveragePoint::HeirDropped,
        CoveragePoint::HeirClaims,
        CoveragePoint::HeirSchedule,
    ];
    pass_until_reached((0..200).map(|seed| options.plan_of(seed)), 11, &required);
}
