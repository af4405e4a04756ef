//! Tests of damaged replicas and their refills.

use bytes::Bytes;

use super::snapshots::state;
use super::*;
use crate::extensions::Extensions;
use crate::ids::SnapshotId;

#[test]
fn a_damaged_replica_votes_and_acknowledges_but_applies_nothing() {
    let mut raft = damaged_follower();
    let fx = step(&mut raft, at(0), from(2, 2, append((5, 2), 6, vec![entry(6, 2)])));
    assert_eq!(fx.promises, [to(2, 2, accepted(6))]);
    assert_eq!(raft.take_committed(usize::MAX), []);
    assert_eq!(tick(&mut raft).sends, [to(2, 2, need_snapshot(3, 2))]);
    assert_eq!(step(&mut raft, at(0), from(2, 2, Body::TimeoutNow)), Effects::default());

    let vote = Body::Vote { last_index: LogIndex(6), last_term: Term(2), transfer: true };
    let fx = step(&mut raft, at(0), from(3, 3, vote));
    assert_eq!(fx.promises, [to(3, 3, Body::VoteAnswer { granted: true })]);
}

#[test]
fn a_refill_keeps_every_acknowledged_entry() {
    for index in 1..=5 {
        let mut raft = damaged_follower();
        let (id, last_term, data) = (SnapshotId(9), Term(2), Bytes::new());
        let snapshot =
            Body::Snapshot { id, index: LogIndex(index), last_term, chunk: 0, data, last: true };
        let mut fx = step(&mut raft, at(0), from(2, 2, snapshot));
        assert_eq!(fx.installs.is_empty(), index < 3, "at {index}");
        if index >= 3 {
            raft.on_installed(&state(index, 2), &mut fx);
            let later: Vec<Entry> = (index + 1..=5).map(|index| entry(index, 2)).collect();
            assert_eq!((raft.is_damaged(), raft.take_committed(usize::MAX)), (false, later));
        }
    }
}

#[test]
fn a_leader_commits_the_requested_index_only_if_the_term_matches() {
    let mut raft = leader(membership(&[1, 2, 3], &[]), &[1, 1]);
    for (index, term, commit) in [(3, 1, 0), (3, 2, 0), (2, 1, 2)] {
        let fx = step(&mut raft, at(0), from(3, 2, need_snapshot(index, term)));
        assert_eq!((raft.commit(), fx.loads), (LogIndex(commit), vec![]));
    }
    raft.take_committed(usize::MAX);
    assert_eq!(step(&mut raft, at(0), from(3, 2, need_snapshot(2, 1))).loads.len(), 1);
}

#[test]
fn a_late_acknowledgement_does_not_end_a_refill() {
    let (mut raft, id) = refilling();
    assert_eq!(step(&mut raft, at(0), from(3, 2, accepted(3))).unloads, []);
    raft.on_loaded(id, 0, Bytes::new(), true, &state(3, 2), &mut Effects::default());
    assert_eq!(step(&mut raft, at(0), from(3, 2, accepted(3))).unloads, [id]);
}

#[test]
fn a_refill_ends_if_its_request_is_not_repeated() {
    let (mut raft, id) = refilling();
    assert_eq!(step(&mut raft, at(500), from(3, 2, accepted(3))).unloads, [id]);
}

#[test]
fn one_replica_is_refilled_at_a_time() {
    let (mut raft, _) = refilling();
    assert_eq!(step(&mut raft, at(0), from(2, 2, need_snapshot(3, 2))), Effects::default());
}

#[test]
fn a_damaged_leader_transfers_to_an_undamaged_voter_that_has_its_log() {
    let ((mut raft, id), mut fx) = (refilling(), Effects::default());
    raft.propose(Bytes::new(), &mut fx).unwrap();
    raft.on_damaged(&mut fx);
    assert_eq!(fx.unloads, [id]);
    assert_eq!(raft.propose(Bytes::new(), &mut fx), Err(ProposeRefused::Transferring));

    for (voter, expected) in [(3, vec![]), (2, vec![to(2, 2, Body::TimeoutNow)])] {
        step(&mut raft, at(0), from(voter, 2, accepted(4)));
        let mut sends = tick(&mut raft).sends;
        sends.retain(|(_, message)| !matches!(message.body, Body::Beat(_)));
        assert_eq!(sends, expected);
    }
}

#[test]
fn a_damaged_leader_changes_no_membership() {
    let ((mut raft, _), mut fx) = (refilling(), Effects::default());
    raft.on_damaged(&mut fx);
    let result = raft.change_membership(at(0), vec![replica(1), replica(2)], vec![], 1, &mut fx);
    assert_eq!(result, Err(ProposeRefused::Transferring));
}

#[test]
fn a_damaged_leader_does_not_transfer_to_a_silent_voter() {
    let ((mut raft, _), mut fx) = (refilling(), Effects::default());
    raft.on_damaged(&mut fx);
    raft.on_beat_due(at(5000), &mut fx);
    assert!(!fx.sends.contains(&to(2, 2, Body::TimeoutNow)));
}

#[test]
fn only_a_sound_leader_sends_a_refill() {
    for soundness in [Soundness::Suspect, Soundness::Damaged] {
        let mut raft = leader(membership(&[1, 2, 3], &[]), &[1, 1]);
        step(&mut raft, at(0), from(2, 2, accepted(3)));
        raft.take_committed(usize::MAX);
        raft.set_soundness(soundness);
        let fx = step(&mut raft, at(0), from(3, 2, need_snapshot(2, 1)));
        assert_eq!(fx.loads, [], "{soundness:?}");
    }
}

#[test]
fn a_suspended_follower_with_all_entries_is_offered_a_snapshot_only_if_it_is_damaged() {
    let (mut raft, mut fx) = (leader(membership(&[1, 2, 3], &[]), &[1, 1]), Effects::default());
    step(&mut raft, at(0), from(3, 2, accepted(3)));
    raft.take_committed(usize::MAX);
    raft.set_flow(ReplicaId(3), Flow::Snapshots, &mut fx);
    raft.offer_snapshot(ReplicaId(3), &mut fx);
    assert_eq!(fx.loads, []);

    assert_eq!(step(&mut raft, at(0), from(3, 2, need_snapshot(2, 1))).loads, []);
    raft.offer_snapshot(ReplicaId(3), &mut fx);
    assert_eq!(fx.loads.len(), 1);
}

/// It has compacted two entries, applied three, and committed five.
fn damaged_follower() -> Raft {
    let (mut raft, mut fx) = (three(2, &[2; 5]), Effects::default());
    step(&mut raft, at(0), from(2, 2, append((5, 2), 3, vec![])));
    raft.take_committed(usize::MAX);
    raft.cut(LogIndex(2), &mut fx);
    raft.on_damaged(&mut fx);
    step(&mut raft, at(0), from(2, 2, append((5, 2), 5, vec![])));
    raft
}

/// A leader that has begun to refill replica 3 at index 3.
fn refilling() -> (Raft, SnapshotId) {
    let mut raft = leader(membership(&[1, 2, 3], &[]), &[1, 1]);
    step(&mut raft, at(0), from(2, 2, accepted(3)));
    raft.take_committed(usize::MAX);
    let fx = step(&mut raft, at(0), from(3, 2, need_snapshot(2, 1)));
    (raft, fx.loads[0].0)
}

fn tick(raft: &mut Raft) -> Effects {
    let mut fx = Effects::default();
    raft.on_beat_due(at(0), &mut fx);
    fx
}

fn need_snapshot(index: u64, term: u64) -> Body {
    let extensions = Extensions::default();
    Body::NeedSnapshot { index: LogIndex(index), last_term: Term(term), extensions }
}
