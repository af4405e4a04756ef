use alloc::vec::Vec;
use core::time::Duration;

use super::*;
use crate::ids::{Epoch, GroupId};
use crate::raft::{Durable, Effects, Settings};
use crate::rng::Rng;
use crate::store::StoreState;
use crate::time::Instant;

const GROUP: GroupId = GroupId(1);
const FIVE: &[u64] = &[1, 2, 3, 4, 5];

fn membership(voters: &[u64]) -> Membership {
    let voters = voters.iter().map(|&id| Replica { id: ReplicaId(id), member: MemberId(id) });
    Membership { voters: voters.collect(), ..Membership::default() }
}

fn raft(voters: &[u64]) -> Raft {
    raft_of(membership(voters))
}

/// Replica 1, with an empty log.
fn raft_of(membership: Membership) -> Raft {
    let (index, term) = (LogIndex(0), Term(0));
    let timeout = Duration::from_secs(1);
    let settings = Settings {
        election_min: timeout / 2,
        election_max: timeout,
        append_bytes: 1,
        append_entries: 1,
        appends_in_flight: 1,
        log_bytes_max: 1,
    };
    let store = StoreState {
        group: GROUP,
        index,
        term,
        membership: membership.clone(),
        stamp: 0,
        digest: 0,
        epoch: Epoch(0),
        version: 1,
        has_prepared_rewrites: false,
        is_damaged: false,
    };
    let (commit, cut_index, cut_term, entries) = (index, index, term, Vec::new());
    let durable = Durable { term, vote: None, commit, cut_index, cut_term, membership, entries };
    let fx = &mut Effects::default();
    Raft::new((GROUP, ReplicaId(1)), settings, durable, &store, Rng::new(1), Instant(0), fx)
}

/// The report of a sound replica whose log has `last` entries of term 1.
fn report(id: u64, last: u64, voters: &[u64]) -> ReplicaReport {
    ReplicaReport {
        group: GROUP,
        replica: ReplicaId(id),
        term: Term(id),
        last: (Term(1), LogIndex(last)),
        membership: membership(voters),
        is_in_doubt: false,
    }
}

/// The reports answer these calls, each before the next is sent.
fn answer(roll: &mut Roll, calls: &[u64], reports: &[ReplicaReport]) {
    for &call in calls {
        for report in reports {
            roll.note(MemberId(report.replica.0), report.clone(), call, call);
        }
    }
}

fn floor(roll: &Roll, voters: &[u64], first_late: Option<u64>) -> Option<u64> {
    roll.judge(&raft(voters), first_late, |_| false).map(|verdict| verdict.floor.1.0)
}

#[test]
fn at_first_all_other_voters_must_report() {
    let mut roll = Roll::new();
    answer(&mut roll, &[1, 2], &[2, 3, 4].map(|id| report(id, 5, FIVE)));
    assert_eq!(floor(&roll, FIVE, None), None);

    answer(&mut roll, &[3, 4], &[2, 3, 4, 5].map(|id| report(id, 10 - id, FIVE)));
    let expected = Verdict { term: Term(5), floor: (Term(1), LogIndex(8)) };
    assert_eq!(roll.judge(&raft(FIVE), None, |_| false), Some(expected));
}

/// Until the leader, replica 3, has seen this start, it may commit an entry with a lost
/// acknowledgement and that of replica 2, and then lose its own copy in a crash.
#[test]
fn a_report_that_precedes_the_first_of_another_voter_is_repeated() {
    let (mut roll, three) = (Roll::new(), &[1, 2, 3]);
    answer(&mut roll, &[1, 2], &[report(2, 4, three)]);
    answer(&mut roll, &[2, 3], &[report(3, 4, three)]);
    assert_eq!(floor(&roll, three, None), None);

    answer(&mut roll, &[3], &[report(2, 5, three)]);
    answer(&mut roll, &[1], &[report(2, 4, three)]);
    assert_eq!(floor(&roll, three, None), Some(5), "a late response replaces no newer one");
}

#[test]
fn a_majority_suffices_only_for_a_late_call() {
    let (mut roll, majority) = (Roll::new(), [2, 3, 4].map(|id| report(id, id, FIVE)));
    answer(&mut roll, &[1, 2], &majority);
    assert_eq!(floor(&roll, FIVE, Some(3)), None);

    answer(&mut roll, &[3], &majority);
    assert_eq!(floor(&roll, FIVE, Some(3)), Some(4));
}

/// Replica 4 may have been the only one of the three with a committed entry.
#[test]
fn a_voter_in_doubt_is_no_part_of_that_majority() {
    let mut roll = Roll::new();
    answer(&mut roll, &[3], &[2, 3, 4].map(|id| report(id, id, FIVE)));
    answer(&mut roll, &[4], &[ReplicaReport { is_in_doubt: true, ..report(4, 1, FIVE) }]);
    assert_eq!(floor(&roll, FIVE, Some(3)), None);
}

/// Replica 5 may never return, and no other could then reach its last entry.
#[test]
fn the_floor_comes_only_from_that_majority() {
    let mut roll = Roll::new();
    answer(&mut roll, &[1], &[report(5, 9, FIVE)]);
    answer(&mut roll, &[3], &[2, 3, 4].map(|id| report(id, id, FIVE)));
    assert_eq!(floor(&roll, FIVE, Some(3)), Some(4));
}

#[test]
fn a_voter_in_both_halves_of_a_joint_membership_is_awaited_once() {
    let joint = Membership { outgoing: membership(&[1, 2, 3]).voters, ..membership(&[1, 2, 4]) };
    assert_eq!(Roll::new().asked(&raft_of(joint)), membership(&[2, 3, 4]).voters);
}

#[test]
fn the_voters_are_those_of_the_most_up_to_date_log() {
    let (mut roll, old, new) = (Roll::new(), &[1, 2, 3], &[1, 3, 4]);
    answer(&mut roll, &[1, 2], &[report(2, 3, old), report(3, 4, new)]);
    assert_eq!(floor(&roll, old, Some(1)), None);

    answer(&mut roll, &[3, 4], &[report(3, 4, new), report(4, 6, new)]);
    assert_eq!(floor(&roll, old, None), Some(6));
}

#[test]
fn neither_a_learner_nor_another_replica_of_a_member_counts() {
    let (mut roll, three) = (Roll::new(), &[1, 2, 3]);
    for call in [1, 2] {
        roll.note(MemberId(3), report(9, 7, three), call, call);
        answer(&mut roll, &[call], &[report(2, 4, three), report(4, 8, three)]);
    }
    assert_eq!(floor(&roll, three, Some(1)), None);

    answer(&mut roll, &[3], &[report(3, 5, three)]);
    assert_eq!(floor(&roll, three, None), Some(5));
}

#[test]
fn a_replica_that_has_become_the_only_voter_waits_for_the_best_log() {
    let mut roll = Roll::new();
    answer(&mut roll, &[1], &[report(2, 7, &[1])]);
    assert_eq!(floor(&roll, &[1, 2, 3], None), Some(7));
}

#[test]
fn a_sole_voter_asks_the_learners_that_it_may_have_promoted() {
    let raft = raft_of(Membership { learners: membership(&[2, 3]).voters, ..membership(&[1]) });
    let floor = |roll: &Roll| roll.judge(&raft, Some(1), |_| false).map(|it| it.floor.1.0);
    for (voters, expected) in [(&[1][..], 0), (&[1, 2, 3], 4)] {
        let mut roll = Roll::new();
        answer(&mut roll, &[1, 2], &[report(2, 0, &[1])]);
        assert_eq!(floor(&roll), None);

        answer(&mut roll, &[3, 4], &[report(3, 4, voters), report(2, 0, &[1])]);
        answer(&mut roll, &[5], &[report(3, 4, voters), report(2, 0, &[1])]);
        assert_eq!(floor(&roll), Some(expected));
    }
}

#[test]
fn an_exempt_voter_counts_as_having_reported() {
    let (mut roll, three) = (Roll::new(), &[1, 2, 3]);
    answer(&mut roll, &[1, 2], &[report(2, 4, three)]);
    let verdict = roll.judge(&raft(three), None, |member| member == MemberId(3));
    assert_eq!(verdict.map(|it| it.floor), Some((Term(1), LogIndex(4))));
}
