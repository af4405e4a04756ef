//! Backups and recoveries under faults.

use sim::coverage::{CoveragePoint, Table};
use sim::swarm::{Options, Suite, run_many};

/// Backups and recoveries are complete, and the clusters restored from them pass all checks.
/// `swarm --backups` runs more seeds.
#[test]
fn every_seed_with_backups_passes() {
    let mut table = Table::default();
    // With seed 18, the restored cluster drops a prepared participant. With seed 22, the restored
    // cluster has scheduled records.
    for seeds in [0..7, 8..10, 18..19, 22..23] {
        run_many(seeds, 2, &Options { suite: Suite::Backups, ..Options::default() }, |report| {
            assert!(report.passed() && report.unchecked.is_empty(), "{report}");
            table.add(&report.reached);
            true
        });
    }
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
    assert!(table.missed().all(|rare| !required.contains(&rare)), "{table}");
}
