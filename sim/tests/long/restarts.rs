//! Readiness, clean shutdowns, rolling restarts, and upgrades of members with different releases.

use sim::coverage::CoveragePoint;
use sim::plan::Plan;

use crate::reach::{pass_and_reach, pass_until_reached};

/// Members restart one by one as each becomes ready, and no write fails.
#[test]
fn a_rolling_restart_fails_no_write() {
    let required = [
        CoveragePoint::CleanShutdown,
        CoveragePoint::CleanStart,
        CoveragePoint::RestartChecked,
        CoveragePoint::RestartWithVoterDown,
        CoveragePoint::ReadyAfterCrash,
    ];
    pass_and_reach(
        (0..1_000).map(Plan::steady).filter(Plan::has_checked_restart).take(4),
        &required,
    );
}

/// The cluster's format waits for every registered member, and readiness stays truthful, while
/// members are upgraded, fail, join and leave.
#[test]
fn the_format_waits_for_the_last_older_member() {
    let required = [
        CoveragePoint::Upgraded,
        CoveragePoint::UpgradeAwaitsDown,
        CoveragePoint::UpgradeAwaitsJoining,
        CoveragePoint::UpgradeAwaitsLeaving,
        CoveragePoint::UpgradeAwaitsLeader,
        CoveragePoint::OlderMemberRefused,
        CoveragePoint::RestartUnderFaults,
        CoveragePoint::ReadyAgain,
        CoveragePoint::OfferDeclined,
        CoveragePoint::UnreadyNoMajority,
        CoveragePoint::UnreadyNoLeader,
    ];
    let plans = (0..1_000).map(Plan::churning).filter(|plan| plan.releases.has_older_members());
    pass_until_reached(plans.take(60), 8, &required);
}

/// Members return to the previous release under faults, also while a finalization is under way.
#[test]
fn an_upgrade_is_reversible_until_it_is_finalized() {
    let required = [
        CoveragePoint::Downgraded,
        CoveragePoint::DowngradedInFinalization,
        CoveragePoint::Finalized,
        CoveragePoint::FinalizationRefused,
        CoveragePoint::FinalizationUnknown,
        CoveragePoint::FinalizationObstructed,
        CoveragePoint::OlderMemberRefused,
    ];
    pass_until_reached((0..60).map(Plan::rollbacks), 8, &required);
}
