use super::*;
use crate::ids::{LogIndex, Term};
use crate::node::fixture::Is::{Absent, Defective, Sick, Sound};
use crate::node::fixture::{Fixture, SHARD};
use crate::raft::message::Entry;

/// Runs `ticks` ticks, during which the store completes nothing. Returns the last instant.
fn stall(health: &mut Health, fixture: &Fixture, ticks: u32) -> Instant {
    let (timers, mut now) = (&fixture.config.timers, fixture.now);
    health.sample(now, &fixture.wal, &[Output::Store(StoreTask::Persist)]);
    for _ in 0..ticks {
        now = now + timers.heartbeat;
        health.on_tick(now, (Vec::new(), &HealthReport::default()), timers, &mut Vec::new());
        health.note_spared(now, fixture.members(), &fixture.replicas, timers);
    }
    now
}

#[test]
fn a_stall_fails_the_checks_only_if_the_others_are_a_healthy_majority() {
    // The other members, and the length of the stall in ticks.
    let table = [
        ([Sound, Sound], 150, true),
        ([Sound, Sound], 50, false),
        ([Sound, Absent], 150, false),
        ([Sound, Sick(Sickness::StoreStalled)], 150, false),
        ([Sound, Defective(Defect::Damaged)], 150, false),
        ([Sound, Defective(Defect::Diverged)], 150, true),
    ];
    for ([second, third], ticks, expected) in table {
        let fixture = Fixture::leader([Sound, second, third]);
        let mut health = Health::new(&fixture.config.timers);
        let now = stall(&mut health, &fixture, ticks);
        assert!(health.is_stalled());
        let fails = health.fails_check(now, Duration::ZERO, &fixture.config.timers);
        assert_eq!(fails, expected, "{second:?} {third:?} {ticks}");
    }
}

#[test]
fn a_dispensable_member_passes_its_checks_unless_it_is_stalled() {
    let timers = Timers::default();
    let now = Instant(0) + timers.election_max * WINDOW;
    for (sickness, fails) in [(None, false), (Some(Sickness::WalStalled), true)] {
        let health = Health { spared_since: Some(Instant(0)), sickness, ..Health::new(&timers) };
        assert_eq!(health.fails_check(now, Duration::ZERO, &timers), fails, "{sickness:?}");
    }
}

#[test]
fn a_stalled_member_campaigns_late_but_in_the_end() {
    let (now, timers) = (Instant(7), Timers::default());
    let late = Some(now + timers.election_max * CAMPAIGN_DELAY);
    // Whether it was stalled, whether it is, and whether the group has a leader.
    let table = [
        (false, false, true, None),
        (false, true, false, late),
        (true, true, true, late),
        (true, true, false, None),
        (true, false, false, Some(now)),
    ];
    for (was_stalled, is_stalled, has_leader, expected) in table {
        let sickness = is_stalled.then_some(Sickness::WalStalled);
        let health = Health { was_stalled, sickness, ..Health::new(&timers) };
        assert_eq!(health.campaign_delay(now, has_leader, &timers), expected);
    }
}

#[test]
fn a_stalled_member_takes_heartbeats_but_no_entries_beyond_its_limit() {
    let mut fixture = Fixture::leader([Sound; 3]);
    fixture.replicas.count_bytes(SHARD);
    let mut health = Health::new(&fixture.config.timers);
    let used = len_u64(fixture.replicas.memory_bytes());
    let admits = |health: &Health, log_bytes, entries: &[Entry]| {
        let (prev_index, prev_term, entries) = (LogIndex(0), Term(0), entries.to_vec());
        let append = Body::Append { prev_index, prev_term, commit: prev_index, entries };
        health.admits(&append, &fixture.replicas, &Limits { log_bytes, ..Limits::default() })
    };
    let entry = [fixture.group().raft.log().entry(LogIndex(1)).unwrap().clone()];
    assert!(admits(&health, used, &entry));

    stall(&mut health, &fixture, 50);
    assert!(admits(&health, used + 1, &entry));
    assert!(!admits(&health, used, &entry));
    assert!(admits(&health, used, &[]));
}

#[test]
fn a_report_is_sent_when_it_changes_and_repeated_unless_it_is_empty() {
    let timers = Timers::default();
    let (mut health, mut last) = (Health::new(&timers), HealthReport::default());
    let mut sent = Vec::new();
    for tick in 0..40 {
        let defects = (2..15).contains(&tick).then_some((GroupId(1), Defect::Unreadable));
        let (now, own) = (Instant(0) + timers.heartbeat * tick, (Vec::from_iter(defects), &last));
        if let Some(report) = health.on_tick(now, own, &timers, &mut Vec::new()) {
            sent.push((tick, report.defects.len()));
            last = report;
        }
    }
    assert_eq!(sent, [(2, 1), (12, 1), (15, 0)]);
}
