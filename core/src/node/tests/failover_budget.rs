//! The budget of failover times. Each failure passes through several timers, and their sum must
//! leave a default lease and a default claim alive. The manual lists the same sums.

extern crate std;

use alloc::format;

use super::*;
use crate::config::Timers;
use crate::node::link::{AVOID, GATEWAY_PERIODS, SILENCE, STAGGER};
use crate::semaphore::outage_max;
use crate::shard::topic::command::ProcRules;

const DEFAULT_LEASE: Duration = Duration::from_secs(10);

/// Each failure as the manual names it, with the time until a call succeeds again.
fn budget() -> [(&'static str, Duration); 6] {
    let Timers { election_max, redial_min, retry, .. } = Timers::default();
    // A client checks its gateway once per `election_max`. Its only address may be the gateway's.
    let leave_gateway = election_max + election_max * GATEWAY_PERIODS + AVOID;
    [
        ("A leader freezes or is cut off", election_max * 2 + retry),
        (
            "A connection is lost silently",
            election_max * SILENCE + election_max / 2 + redial_min + retry,
        ),
        ("A gateway's process ends", STAGGER + retry),
        ("A gateway freezes", leave_gateway + retry),
        ("A load balancer then picks it twice more", leave_gateway + STAGGER * 3 + retry),
        ("A gateway is cut off from a leader", retry * 2 + leave_gateway + retry),
    ]
}

#[test]
fn every_failover_fits_into_a_default_lease_and_a_default_claim() {
    let claim = Duration::from_nanos(ProcRules::<Bytes>::default().reclaim_timeout.unwrap());
    for (failure, time) in budget() {
        assert!(time < outage_max(DEFAULT_LEASE), "{failure}: {time:?}");
        assert!(time < claim * 2 / 3, "{failure}: {time:?}");
    }
}

#[test]
fn the_manual_lists_the_same_sums() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/membership.md");
    let manual = std::fs::read_to_string(path).unwrap();
    let seconds = |time: Duration| format!("{:.2} s", time.as_secs_f64());
    for (failure, time) in budget() {
        let row = manual.lines().find(|line| line.starts_with(&format!("| {failure} |")));
        let sum = format!("| {} |", seconds(time));
        assert!(row.is_some_and(|row| row.ends_with(&sum)), "{failure} {sum}");
    }
    let allowance = seconds(outage_max(DEFAULT_LEASE));
    assert!(manual.contains(&allowance), "{allowance}");
}
