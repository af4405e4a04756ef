//! All workloads on the same few keys, names and shards. `swarm --mixed` runs more seeds.

use sim::coverage::{CoveragePoint, Table};
use sim::swarm::{Options, Suite, run_many};

/// The features work together under faults, in plans that make them interact.
#[test]
fn every_seed_passes() {
    let mut table = Table::default();
    // Members join and leave in most of these plans.
    run_many(32..39, 2, &Options { suite: Suite::Mixed, ..Options::default() }, |report| {
        assert!(report.passed() && report.unchecked.is_empty(), "{report}");
        table.add(&report.reached);
        true
    });
    let expected = [
        CoveragePoint::AcquireRepeated,
        CoveragePoint::RepeatFailed,
        CoveragePoint::AcquireCancelled,
        CoveragePoint::OldToken,
        CoveragePoint::OldClaim,
        CoveragePoint::ReleasedAsksAgain,
        CoveragePoint::TxnReleased,
        CoveragePoint::WriteLocked,
        CoveragePoint::ClaimPinned,
        CoveragePoint::RetryGranted,
        CoveragePoint::ScheduleAppended,
        CoveragePoint::Incremented,
        CoveragePoint::HoldMetPart,
        CoveragePoint::SnapshotInstalled,
        CoveragePoint::SpoolRead,
        CoveragePoint::StoreBehindLog,
        CoveragePoint::RingChangedTwice,
        CoveragePoint::VotersChangedTwice,
    ];
    assert!(table.missed().all(|rare| !expected.contains(&rare)), "{table}");
}

/// Clients with a single connection lose their gateway, and no guarantee depends on it.
#[test]
fn clients_with_a_single_connection_pass() {
    let (options, mut moves) = (Options { single_connection: true, ..Options::default() }, 0);
    run_many(0..6, 2, &options, |report| {
        assert!(report.passed() && report.unchecked.is_empty(), "{report}");
        moves += report.reached.count(CoveragePoint::GatewayChanged);
        true
    });
    assert!(moves > 0, "no client lost its gateway");
}
