//! Topics and procs under faults. `swarm --topics` runs more seeds.

use sim::coverage::CoveragePoint;
use sim::swarm::{Options, Suite};

use crate::reach::pass_and_reach;

/// No record is lost or repeated and each effect happens once. The plans must also reach their
/// coverage points.
#[test]
fn every_seed_passes() {
    let options = Options { suite: Suite::Topics, ..Options::default() };
    let expected = [
        CoveragePoint::ClaimAcked,
        CoveragePoint::ClaimTimedOut,
        CoveragePoint::ClaimPinned,
        CoveragePoint::ClaimUndelivered,
        CoveragePoint::AckRepeated,
        CoveragePoint::AckFenced,
        CoveragePoint::LogBuried,
        CoveragePoint::LogsExpired,
        CoveragePoint::LogsNeeded,
        CoveragePoint::TopicAhead,
        CoveragePoint::ClaimExtended,
        CoveragePoint::SeekFenced,
        CoveragePoint::LetterMoved,
        CoveragePoint::TopicDeleted,
        CoveragePoint::Deduplicated,
        CoveragePoint::TookSeveral,
        CoveragePoint::PendingFull,
        CoveragePoint::RetryGranted,
        CoveragePoint::RetryRetained,
        CoveragePoint::SharedTimedOut,
        CoveragePoint::SharedPinned,
        CoveragePoint::AckPassed,
        CoveragePoint::LetterMovedLate,
        CoveragePoint::TimedOutAgain,
        CoveragePoint::DedupeFreed,
        CoveragePoint::ScheduleAppended,
        CoveragePoint::ScheduleCancelled,
        CoveragePoint::CancelledLate,
        CoveragePoint::ScheduleDeleted,
        CoveragePoint::Incremented,
        CoveragePoint::WallTtlRead,
        CoveragePoint::LeaseEndedInDoubt,
        CoveragePoint::TxnMoreShards,
        CoveragePoint::TxnUnknown,
        CoveragePoint::WriteLocked,
        CoveragePoint::SnapshotInstalled,
    ];
    pass_and_reach((0..26).map(|seed| options.plan_of(seed)), &expected);
}
