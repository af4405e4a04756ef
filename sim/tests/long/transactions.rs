//! Transactions under faults.

use sim::coverage::{CoveragePoint, Table};
use sim::swarm::{Options, Suite, run_many};

use crate::reach::pass_and_serve;

fn transactions() -> Options {
    Options { suite: Suite::Transactions, ..Options::default() }
}

/// Transactions are atomic and strictly serializable, and leave no lock behind.
#[test]
fn every_seed_passes() {
    pass_and_serve(Suite::Transactions, 10);
}

/// The plans reach the coverage points for conflicts, locks and faults during transactions.
#[test]
fn transactions_meet_locks_and_faults() {
    let mut table = Table::default();
    run_many(40..56, 2, &transactions(), |report| {
        assert!(report.passed(), "{report}");
        table.add(&report.reached);
        true
    });
    let expected = [
        CoveragePoint::TxnOneShard,
        CoveragePoint::TxnMoreShards,
        CoveragePoint::TxnReleased,
        CoveragePoint::TxnWhileHeld,
        CoveragePoint::IncrementPrepared,
        CoveragePoint::IncrementRefused,
        CoveragePoint::TxnConflict,
        CoveragePoint::TxnLocked,
        CoveragePoint::TxnUnknown,
        CoveragePoint::InquiryAborts,
        CoveragePoint::ReadLocked,
        CoveragePoint::WriteLocked,
        CoveragePoint::ScanReserved,
        CoveragePoint::OrderFollowed,
    ];
    assert!(table.missed().all(|rare| !expected.contains(&rare)), "{table}");
}
