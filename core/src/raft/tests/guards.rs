//! Tests of the guards that keep the invariants of a replica when a peer, the store or the caller
//! gives it input that random faults do not produce.

use super::snapshots::{snapshot, state};
use super::*;

/// Invariant 5.
#[test]
fn an_append_whose_entries_are_out_of_sequence_is_dropped() {
    let gap = vec![entry(2, 2), entry(4, 2)];
    let falling_term = vec![entry(2, 2), entry(3, 1)];
    let future_term = vec![entry(2, 3)];
    for entries in [gap, falling_term, future_term] {
        let mut raft = follower();
        let fx = step(&mut raft, at(0), from(2, 2, append((1, 1), 0, entries)));
        assert_eq!(fx, fault(2, "an append whose entries are not in sequence"));
    }
}

/// Invariant 4.
#[test]
fn an_acknowledgement_beyond_the_log_commits_nothing() {
    let mut raft = leader(membership(&[1, 2, 3], &[]), &[]);
    let fx = step(&mut raft, at(0), from(2, 2, accepted(2)));
    assert_eq!(fx, fault(2, "acknowledged entries that were never sent"));
    assert_eq!(raft.commit(), LogIndex(0));
}

/// Section 6.4: such a response would confirm the leadership for reads that have not begun.
#[test]
fn a_response_to_a_future_round_is_dropped() {
    let mut raft = leader(membership(&[1, 2, 3], &[]), &[]);
    let answer = BeatAnswer { round: raft.heartbeat_round() + 1, last_index: LogIndex(1) };
    let fx = step(&mut raft, at(0), from(2, 2, Body::BeatAnswer(answer)));
    assert_eq!(fx, fault(2, "a response to a heartbeat round that was never sent"));
}

#[test]
fn a_message_with_the_receivers_own_id_is_dropped() {
    let (_, message) = from(1, 3, append((1, 1), 2, vec![entry(2, 3)]));
    let fx = step(&mut follower(), at(0), (MemberId(2), message));
    assert_eq!(fx, fault(2, "a raft message for another replica"));
}

#[test]
fn a_second_leader_of_a_term_is_not_followed() {
    for mut raft in [follower(), leader(membership(&[1, 2, 3], &[]), &[1])] {
        let fx = step(&mut raft, at(0), from(3, 2, append((1, 1), 2, vec![entry(2, 2)])));
        assert_eq!(fx, fault(3, "two leaders in one term"));
    }
}

/// The vote of an earlier term must not count as a vote in the store's term.
#[test]
fn a_store_of_a_later_term_clears_the_vote() {
    let durable = Durable {
        term: Term(1),
        vote: Some(ReplicaId(2)),
        commit: LogIndex(0),
        cut_index: LogIndex(0),
        cut_term: Term(0),
        membership: membership(&[1, 2, 3], &[]),
        entries: vec![entry(1, 1)],
    };
    let (id, mut fx) = ((GROUP, ReplicaId(1)), Effects::default());
    let raft = Raft::new(id, settings(), durable, &state(5, 3), Rng::new(1), at(0), &mut fx);
    raft.check();
    assert_eq!(fx.records, [vote_record(3, None), raft.compaction_record()]);
}

/// Invariant 1.
#[test]
fn the_compaction_point_never_moves_back() {
    let mut raft = applied_up_to_3();
    raft.cut(LogIndex(2), &mut Effects::default());
    let mut fx = Effects::default();
    raft.cut(LogIndex(1), &mut fx);
    assert_eq!((fx, raft.log().cut_index()), (Effects::default(), LogIndex(2)));
}

/// Invariant 1. The store answers a duplicate chunk of a finished snapshot with its current state.
#[test]
fn a_repeated_report_of_an_installation_changes_nothing() {
    for index in [2, 3] {
        let (mut raft, mut fx) = (applied_up_to_3(), Effects::default());
        assert_eq!(step(&mut raft, at(0), from(2, 2, snapshot(0, false))).installs.len(), 1);
        raft.on_installed(&state(index, 2), &mut fx);
        assert_eq!((fx, raft.handed()), (Effects::default(), LogIndex(3)), "at {index}");
    }
}

#[test]
fn a_learner_is_not_asked_to_take_over_and_would_decline() {
    let (mut raft, mut fx) = (leader(membership(&[1, 2], &[3]), &[]), Effects::default());
    assert_eq!(raft.transfer(at(0), ReplicaId(3), &mut fx), Err(ProposeRefused::BadMembership));

    let mut learner = with_log(membership(&[2, 3], &[1]), 2, &[1]);
    step(&mut learner, at(0), from(2, 2, append((1, 1), 0, vec![])));
    assert!(!learner.would_take_over(at(0), MemberId(2)));
    assert_eq!(step(&mut learner, at(0), from(2, 2, Body::TimeoutNow)), Effects::default());
}

#[test]
fn a_membership_without_distinct_voters_is_refused() {
    let mut raft = leader(membership(&[1, 2, 3], &[]), &[]);
    step(&mut raft, at(0), from(2, 2, accepted(1)));
    let replicas = |ids: &[u64]| ids.iter().copied().map(replica).collect();
    let table: [(&[u64], &[u64]); 4] =
        [(&[], &[]), (&[1, 2, 2], &[]), (&[1, 2], &[4, 4]), (&[1, 2], &[2])];
    for (voters, learners) in table {
        let mut fx = Effects::default();
        let result =
            raft.change_membership(at(0), replicas(voters), replicas(learners), 1, &mut fx);
        assert_eq!(result, Err(ProposeRefused::BadMembership), "{voters:?} {learners:?}");
    }
}

/// A follower of replica 2 in term 2, with one entry of term 1.
fn follower() -> Raft {
    let mut raft = three(2, &[1]);
    step(&mut raft, at(0), from(2, 2, append((1, 1), 0, vec![])));
    raft
}

fn applied_up_to_3() -> Raft {
    let mut raft = three(2, &[2; 3]);
    step(&mut raft, at(0), from(2, 2, append((3, 2), 3, vec![])));
    raft.take_committed(usize::MAX);
    raft
}

fn fault(member: u64, what: &'static str) -> Effects {
    Effects { faults: vec![(MemberId(member), what)], ..Effects::default() }
}
