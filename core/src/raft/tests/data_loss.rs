//! Tests of the numbered rules in `raft/data_loss.rs`, one at a time. `lost.rs` runs them together.

use super::*;
use crate::ids::SnapshotId;

fn beat(commit: u64, round: u64) -> Body {
    Body::Beat(Beat { commit: LogIndex(commit), round })
}

fn asked_for_vote(index: u64, term: u64) -> Body {
    Body::Vote { last_index: LogIndex(index), last_term: Term(term), transfer: false }
}

fn granted(fx: &Effects) -> bool {
    fx.promises.iter().any(|(_, message)| message.body == Body::VoteAnswer { granted: true })
}

/// Replica 1 leads with entries up to 3, which replica 2 has acknowledged.
fn leader_and_follower() -> Raft {
    let mut raft = leader(membership(&[1, 2, 3], &[]), &[1, 1]);
    flush(&mut raft);
    step(&mut raft, at(0), from(2, 2, accepted(3)));
    assert_eq!(raft.commit(), LogIndex(3));
    raft
}

/// Rule 1: an acknowledgement stops counting when its connection closes.
#[test]
fn an_acknowledgement_counts_only_for_its_connection() {
    let mut raft = leader_and_follower();
    let propose = |raft: &mut Raft| {
        let mut fx = Effects::default();
        let index = raft.propose(bytes::Bytes::from_static(b"x"), &mut fx).unwrap();
        flush(raft);
        index
    };
    let index = propose(&mut raft);
    step(&mut raft, at(0), from(2, 2, accepted(4)));
    raft.on_peer_lost(MemberId(2));
    store(&mut raft, at(0));
    assert_eq!((index, raft.commit()), (LogIndex(4), LogIndex(3)), "the old ack is ignored");

    raft.on_peer_linked(MemberId(2));
    let fx = flush(&mut raft);
    assert_eq!(fx.sends, [to(2, 2, append((4, 2), 3, vec![]))], "the follower is probed again");
    let fx = step(&mut raft, at(0), from(2, 2, accepted(4)));
    assert_eq!((raft.commit(), fx.losses), (LogIndex(4), vec![]));
}

/// Rule 1: the leader notices that a follower has lost acknowledged entries, and reports this once.
#[test]
fn a_lost_tail_is_reported_and_resent() {
    let mut raft = leader_and_follower();
    raft.on_peer_lost(MemberId(2));
    raft.on_peer_linked(MemberId(2));
    flush(&mut raft);
    let rejected = |prev: u64| Body::Rejected {
        prev_index: LogIndex(prev),
        hint_index: LogIndex(1),
        hint_term: Term(1),
    };
    let fx = step(&mut raft, at(0), from(2, 2, rejected(3)));
    let loss = Loss::End { member: MemberId(2), had: LogIndex(3), has: LogIndex(1) };
    assert_eq!(fx.losses, [loss]);
    let fx = flush(&mut raft);
    let [(_, Message { body: Body::Append { prev_index, entries, .. }, .. })] = &fx.sends[..]
    else {
        panic!("{fx:?}")
    };
    assert_eq!((*prev_index, entries.len()), (LogIndex(1), 2));
    assert_eq!(step(&mut raft, at(0), from(2, 2, rejected(1))).losses, []);
}

/// Rule 2: a leader that runs an earlier release wrongly assumes that this replica has entry 5.
#[test]
fn a_leader_that_counts_lost_entries_gets_no_response_for_a_while() {
    let mut raft = three(2, &[1, 2]);
    assert_eq!(step(&mut raft, at(0), from(2, 2, beat(5, 7))).sends, []);
    assert_eq!(step(&mut raft, at(10), from(2, 2, append((5, 2), 5, vec![]))).sends, []);
    assert_eq!(step(&mut raft, at(1999), from(2, 2, beat(2, 8))).sends, []);
    assert_eq!(step(&mut raft, at(2000), from(2, 2, beat(2, 9))).sends.len(), 1);
    // The leader of a new term has probed again, and gets a response.
    step(&mut raft, at(2010), from(2, 2, beat(5, 10)));
    assert_eq!(step(&mut raft, at(2020), from(3, 3, beat(0, 1))).sends.len(), 1);
}

/// Rule 2: the claim that has caused a silence does not cause another, so a probe gets its answer.
#[test]
fn a_probe_for_a_lost_entry_is_rejected_after_one_silence() {
    let mut raft = three(2, &[1, 1, 1]);
    step(&mut raft, at(0), from(2, 2, beat(3, 1)));
    let probe = || from(2, 2, append((3, 2), 3, vec![]));
    assert_eq!(step(&mut raft, at(0), probe()).sends, []);

    let (prev_index, hint_index, hint_term) = (LogIndex(3), LogIndex(3), Term(1));
    let rejected = to(2, 2, Body::Rejected { prev_index, hint_index, hint_term });
    assert_eq!(step(&mut raft, at(2000), probe()).sends, [rejected]);
}

/// Rule 2: a heartbeat does not commit stale entries that have reappeared in place of the
/// acknowledged entries.
#[test]
fn a_beat_commits_no_entry_that_came_back() {
    let mut raft = three(2, &[1, 1, 1]);
    step(&mut raft, at(0), from(2, 2, beat(3, 1)));
    assert_eq!(raft.commit(), LogIndex(0));
    // The leader probes for entry 3 of term 2, which this replica once acknowledged.
    assert_eq!(step(&mut raft, at(0), from(2, 2, append((3, 2), 3, vec![]))).sends, []);
    let mut raft = three(2, &[1, 1, 2]);
    step(&mut raft, at(0), from(2, 2, beat(3, 1)));
    assert_eq!(raft.commit(), LogIndex(3));
}

/// Rule 3: entry 9 is committed somewhere, so a replica that lacks it may not lead.
#[test]
fn a_replica_that_knows_of_a_commit_elects_no_candidate_without_it() {
    let mut raft = three(2, &[1, 2]);
    step(&mut raft, at(0), from(2, 2, append((8, 2), 9, vec![])));
    assert!(!granted(&step(&mut raft, at(3000), from(3, 3, asked_for_vote(8, 2)))));
    let ask = Body::PreVote { last_index: LogIndex(8), last_term: Term(2) };
    let fx = step(&mut raft, at(3000), from(3, 4, ask));
    assert_eq!(fx.sends, [to(3, 3, Body::PreVoteAnswer { granted: false })]);

    let mut fx = Effects::default();
    raft.on_election_timeout(at(5000), &mut fx);
    assert_eq!(fx.losses, [Loss::Waits { holder: MemberId(2) }]);
    assert_eq!((raft.role(), fx.sends.len()), (Role::Follower, 0));
    assert!(granted(&step(&mut raft, at(5000), from(2, 4, asked_for_vote(9, 2)))));
}

/// Rule 4: after an unclean shutdown a replica delays its vote, and campaigns only in a much later
/// term.
#[test]
fn after_an_end_that_was_not_clean_the_others_elect() {
    let restarted = || {
        let mut raft = three(4, &[1, 4]);
        raft.doubt_own_log(at(0));
        raft
    };
    let mut raft = restarted();
    assert!(!granted(&step(&mut raft, at(999), from(2, 5, asked_for_vote(2, 4)))));
    // Replica 3's pre-vote reveals a longer log, so candidates with shorter logs get no vote until
    // four election timeouts have passed.
    let better = Body::PreVote { last_index: LogIndex(4), last_term: Term(4) };
    step(&mut raft, at(999), from(3, 6, better));
    assert!(!granted(&step(&mut raft, at(3999), from(2, 6, asked_for_vote(3, 4)))));
    assert!(granted(&step(&mut raft, at(4000), from(2, 7, asked_for_vote(3, 4)))));

    let mut raft = restarted();
    assert!(raft.deadline() >= at(1000), "the replica does not campaign either");
    let mut fx = Effects::default();
    raft.on_wakeup(raft.deadline(), &mut fx);
    let asked: Vec<Term> = fx.sends.iter().map(|(_, message)| message.term).collect();
    assert_eq!(asked, [Term(20); 2], "the replica skips terms that it may have used");
    step(&mut raft, at(2000), from(2, 20, Body::PreVoteAnswer { granted: true }));
    assert_eq!((raft.role(), raft.term()), (Role::Candidate, Term(20)));
}

/// Rule 4 does not apply if there is no other voter, or no entry that could be lost.
#[test]
fn a_voter_alone_or_without_a_log_does_not_wait() {
    let mut alone = with_log(membership(&[1], &[]), 4, &[1, 4]);
    let before = alone.clone();
    alone.doubt_own_log(at(0));
    assert_eq!(alone, before);
    let mut new = three(0, &[]);
    let before = new.clone();
    new.doubt_own_log(at(0));
    assert_eq!(new, before);
}

/// Rule 5: a replica is quarantined if it has committed entry 2 and the leader has a different
/// entry at that index.
#[test]
fn a_replica_whose_commits_the_group_lost_is_quarantined() {
    let forgotten = || {
        let mut raft = three(1, &[1, 1]);
        step(&mut raft, at(0), from(2, 1, append((2, 1), 2, vec![])));
        assert_eq!(raft.commit(), LogIndex(2));
        raft
    };
    let other = |index| Entry { term: Term(2), ..entry(index, 2) };
    let behind = append((1, 1), 3, vec![other(2), other(3)]);
    let beyond = append((2, 2), 3, vec![other(3)]);
    let snapshot = Body::Snapshot {
        id: SnapshotId(1),
        index: LogIndex(2),
        last_term: Term(2),
        chunk: 0,
        data: bytes::Bytes::new(),
        last: true,
    };
    for contradiction in [behind, beyond, snapshot] {
        let mut raft = forgotten();
        let fx = step(&mut raft, at(10), from(3, 2, contradiction));
        let (replica, first) = (raft.id(), LogIndex(2));
        let loss = Loss::Forgotten { replica, first, last: first };
        assert_eq!(fx.losses, [loss]);
        assert_eq!((fx.sends, fx.promises, raft.is_quarantined()), (vec![], vec![], true));
        assert_eq!(raft.log().last_index(), LogIndex(2), "the replica keeps its log");

        assert_eq!(step(&mut raft, at(10), from(2, 9, asked_for_vote(99, 8))), Effects::default());
        let mut fx = Effects::default();
        raft.on_wakeup(at(9000), &mut fx);
        assert_eq!((fx, raft.role()), (Effects::default(), Role::Follower));
    }
    // The quarantine survives a restart. Otherwise a later snapshot would replace entries that only
    // this replica has.
    let mut raft = three(1, &[1, 1]);
    let loss = Loss::Forgotten { replica: raft.id(), first: LogIndex(2), last: LogIndex(2) };
    let mut fx = Effects::default();
    raft.quarantine(loss, &mut fx);
    assert_eq!(fx.losses, [loss]);
    let snapshot = Body::Snapshot {
        id: SnapshotId(1),
        index: LogIndex(99),
        last_term: Term(2),
        chunk: 0,
        data: bytes::Bytes::new(),
        last: true,
    };
    assert_eq!(step(&mut raft, at(10), from(2, 3, snapshot)), Effects::default());

    // Matching entries do not count as a conflict.
    let mut raft = forgotten();
    step(&mut raft, at(10), from(3, 2, append((1, 1), 2, vec![entry(2, 1), other(3)])));
    assert!(!raft.is_quarantined());
}

/// A replica that lacks committed entries ignores `TimeoutNow`. A leader that runs release 0.1.0
/// can send this message, wrongly assuming that the replica has the whole log.
#[test]
fn a_replica_that_lacks_committed_entries_refuses_a_transfer() {
    for (commit, stands) in [(3, false), (2, true)] {
        let mut raft = three(1, &[1, 1]);
        step(&mut raft, at(0), from(2, 1, append((2, 1), commit, vec![])));
        let fx = step(&mut raft, at(10), from(2, 1, Body::TimeoutNow));
        assert_eq!(raft.role() == Role::Candidate, stands, "{fx:?}");
        assert_eq!(fx.losses.is_empty(), stands);
    }
}

/// A replica that lacks committed entries still forgets a silent leader, because the others may be
/// electing a new one.
#[test]
fn a_replica_that_cannot_campaign_forgets_a_silent_leader() {
    let mut raft = three(1, &[1, 1]);
    step(&mut raft, at(0), from(2, 1, append((2, 1), 3, vec![])));
    assert!(raft.leader().is_some());
    let mut fx = Effects::default();
    raft.on_wakeup(at(9000), &mut fx);
    assert_eq!((raft.leader(), fx.leader_changed, raft.role()), (None, true, Role::Follower));
}

/// Rule 4 ends only when its timeouts have passed and a leader is known. Until then the rule also
/// applies after the next restart.
#[test]
fn the_unclean_shutdown_rule_ends_with_a_leader() {
    let mut raft = three(1, &[1, 1]);
    assert!(raft.is_sure(at(0)), "the shutdown was clean");
    raft.doubt_own_log(at(0));
    assert!(!raft.is_sure(at(9000)), "no leader is known");
    step(&mut raft, at(3000), from(2, 1, append((2, 1), 2, vec![])));
    assert!(!raft.is_sure(at(3000)) && raft.is_sure(at(4000)));
}
