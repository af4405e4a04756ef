//! Transactions under faults. `SIM_TRANSACTIONS_SEEDS` says how many seeds (40), `SIM_FIRST` the
//! first (0).

mod common {
    pub(crate) mod seeds;
}

use sim::coverage::{Rare, Table};
use sim::swarm::{Options, Suite, run_many};

fn transactions() -> Options {
    Options { suite: Suite::Transactions, ..Options::default() }
}

/// Transactions are atomic and strictly serializable, and leave no lock behind.
#[test]
fn every_seed_passes() {
    common::seeds::every_seed_passes(("SIM_TRANSACTIONS_SEEDS", 40), &transactions());
}

/// The plans reach what they are for.
#[test]
fn transactions_meet_locks_and_faults() {
    let mut table = Table::default();
    run_many(40..56, 2, &transactions(), |report| {
        assert!(report.passed(), "{report}");
        table.add(&report.reached);
        true
    });
    let wanted = [
        Rare::TxnOneShard,
        Rare::TxnMoreShards,
        Rare::TxnReleased,
        Rare::TxnConflict,
        Rare::TxnLocked,
        Rare::TxnUnknown,
        Rare::InquiryAborts,
        Rare::ReadLocked,
        Rare::WriteLocked,
        Rare::ScanReserved,
        Rare::OrderFollowed,
    ];
    assert!(table.missed().all(|rare| !wanted.contains(&rare)), "{table}");
}

/// Backups and recoveries are whole, and the clusters that are founded from them pass all checks.
/// `swarm --backups` runs more seeds.
#[test]
fn every_seed_with_backups_passes() {
    let mut table = Table::default();
    // In seed 16 a transaction stays open for longer than a backup waits.
    for seeds in [0..10, 16..17] {
        run_many(seeds, 2, &Options { suite: Suite::Backups, ..Options::default() }, |report| {
            assert!(report.passed() && report.unjudged.is_empty(), "{report}");
            table.add(&report.reached);
            true
        });
    }
    let wanted = [
        Rare::BackupTaken,
        Rare::BackupByClient,
        Rare::BackupRepeated,
        Rare::BackupOverStart,
        Rare::BackupOpen,
        Rare::BackupEnded,
        Rare::BackupOrphaned,
        Rare::BackupsAtOnce,
        Rare::BackupDisplaced,
        Rare::HoldMetPart,
        Rare::HoldRefused,
        Rare::HoldExpired,
        Rare::SalvageAhead,
        Rare::SalvageBehind,
        Rare::HeirOfBackup,
        Rare::HeirOfDisks,
        Rare::HeirOfTooFewDisks,
        Rare::Heir16To64,
        Rare::Heir16To4,
        Rare::HeirCarriedOut,
        Rare::HeirDropped,
    ];
    assert!(table.missed().all(|rare| !wanted.contains(&rare)), "{table}");
}
