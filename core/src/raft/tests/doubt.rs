//! Tests of the numbered rules in `raft/doubt.rs`.

use super::*;

/// Replica 1 has two entries of term 1, and is in doubt.
fn in_doubt() -> Raft {
    let mut raft = three(1, &[1, 1]);
    raft.begin_doubt();
    raft
}

fn bound(raft: &mut Raft, term: u64, floor: (u64, u64)) -> Effects {
    let mut fx = Effects::default();
    raft.bound_doubt(at(0), Term(term), (Term(floor.0), LogIndex(floor.1)), &mut fx);
    fx
}

fn grants_vote(raft: &Raft, term: u64, last_index: u64) -> bool {
    let body = Body::Vote { last_index: LogIndex(last_index), last_term: Term(1), transfer: false };
    !step(&mut raft.clone(), at(0), from(2, term, body)).promises.is_empty()
}

fn campaigns(raft: &Raft) -> bool {
    let mut fx = Effects::default();
    raft.clone().on_wakeup(at(5000), &mut fx);
    !fx.sends.is_empty()
}

#[test]
fn a_replica_without_a_floor_acknowledges_nothing() {
    let mut raft = in_doubt();
    let fx = step(&mut raft, at(0), from(2, 1, append((2, 1), 0, vec![entry(3, 1)])));
    assert_eq!(fx, Effects::default());
    assert!(!grants_vote(&raft, 2, 9) && !campaigns(&raft));
}

#[test]
fn a_replica_in_doubt_takes_the_highest_term() {
    let mut raft = in_doubt();
    assert_eq!(bound(&mut raft, 4, (1, 2)).records.last(), Some(&vote_record(4, Some(1))));

    let fx = step(&mut raft, at(0), from(2, 3, append((2, 1), 0, vec![entry(3, 3)])));
    assert_eq!(fx.promises, [], "a deposed leader gets no acknowledgement");
}

#[test]
fn a_replica_in_doubt_votes_no_more_in_that_term() {
    let mut raft = in_doubt();
    bound(&mut raft, 4, (1, 2));
    assert_eq!([4, 5].map(|term| grants_vote(&raft, term, 9)), [false, true]);
}

#[test]
fn only_a_log_that_has_reached_the_floor_gets_a_vote() {
    let mut raft = in_doubt();
    bound(&mut raft, 1, (1, 4));
    assert_eq!([3, 4].map(|last| grants_vote(&raft, 2, last)), [false, true]);
}

#[test]
fn a_replica_campaigns_only_once_its_log_has_reached_the_floor() {
    let mut raft = in_doubt();
    bound(&mut raft, 1, (1, 3));
    assert!(raft.is_in_doubt() && !campaigns(&raft));

    let fx = step(&mut raft, at(0), from(2, 1, append((2, 1), 0, vec![entry(3, 1)])));
    assert_eq!(fx.promises, [to(2, 1, accepted(3))]);
    assert!(!raft.is_in_doubt() && campaigns(&raft));
}

#[test]
fn the_lowest_floor_counts() {
    let mut raft = in_doubt();
    for index in [5, 4, 6] {
        bound(&mut raft, 1, (1, index));
    }
    assert_eq!([3, 4].map(|last| grants_vote(&raft, 2, last)), [false, true]);
}

#[test]
fn a_sole_voter_is_in_doubt_only_if_it_may_have_promoted_learners() {
    for learners in [&[][..], &[2]] {
        let mut raft = with_log(membership(&[1], learners), 1, &[1]);
        raft.begin_doubt();
        assert_eq!(raft.is_in_doubt(), !learners.is_empty());
    }
}
