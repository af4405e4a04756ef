//! Tests of the window of chunks, of probes, and of the spool.

use bytes::Bytes;

use super::snapshots::state;
use super::*;
use crate::extensions::Extensions;
use crate::ids::SnapshotId;
use crate::raft::message::SnapshotProbe;

#[test]
fn only_the_chunks_that_a_probe_reports_missing_are_resent() {
    let (mut raft, id) = with_chunks_in_flight();
    let probe = probe(&mut raft);
    assert_eq!(respond(&mut raft, probe, (3, 1)), Effects::default(), "the store is slow");

    assert_eq!(chunks(&respond(&mut raft, probe, (2, 2))), [2]);
    assert_eq!(respond(&mut raft, probe, (2, 2)), Effects::default(), "it predates the resend");
    assert_eq!(step(&mut raft, at(0), from(3, 2, accepted(3))).unloads, [id]);
}

#[test]
fn only_a_probe_and_no_late_acknowledgement_restarts_a_snapshot() {
    let (mut raft, id) = with_chunks_in_flight();
    for chunk in [2, 1, 0] {
        let fx = step(&mut raft, at(0), from(3, 2, Body::SnapshotNext { id, chunk }));
        assert_eq!(fx, Effects::default());
    }
    let probe = probe(&mut raft);
    let fx = respond(&mut raft, probe, (0, 0));
    assert!(fx.unloads == [id] && matches!(fx.loads[..], [(_, 0)]), "{fx:?}");
}

#[test]
fn without_probes_one_chunk_is_in_flight_and_its_timeout_doubles() {
    let (mut raft, id) = with_first_chunk_acknowledged(false);
    let fx = load(&mut raft, id, 1);
    assert_eq!((chunks(&fx), fx.loads), (vec![1], vec![]));
    let resends = (1..=50).filter(|second| !tick(&mut raft, at(second * 1000)).sends.is_empty());
    assert_eq!(resends.collect::<Vec<u64>>(), [4, 12, 28, 44]);

    raft.on_peer_lost(MemberId(3));
    assert_eq!(chunks(&tick(&mut raft, at(50_100))), [1]);
}

/// For every log that a follower can report, and every compaction point.
#[test]
fn the_spool_and_the_log_together_match_as_the_whole_log_does() {
    let mut raft = leader(membership(&[1, 2, 3], &[]), &[1, 1, 1]);
    for _ in 0..3 {
        raft.propose(Bytes::new(), &mut Effects::default()).unwrap();
    }
    store(&mut raft, at(0));
    step(&mut raft, at(0), from(2, 2, accepted(7)));
    raft.take_committed(usize::MAX);
    let whole = raft.log.clone();
    for cut in (1..=7).map(LogIndex) {
        raft.spool_up_to(at(0), cut, Duration::MAX, &mut Effects::default());
        raft.cut(cut, &mut Effects::default());
        raft.check();
        for index in (0..=8).map(LogIndex) {
            assert_eq!(raft.term_at(index), whole.term_at(index));
            for term in (0..=3).map(Term) {
                assert_eq!(raft.agree_at_most(index, term), whole.agree_at_most(index, term));
            }
        }
    }
}

/// A catch-up would take a share of the window that the peer's other catch-ups need.
#[test]
fn a_backlog_begins_a_catch_up_only_once_it_is_committed() {
    let (mut raft, mut fx) = (with_three_applied(), Effects::default());
    step(&mut raft, at(0), from(3, 2, accepted(3)));
    let data = Bytes::from(vec![0; settings().append_bytes]);
    for _ in 0..10 {
        raft.propose(data.clone(), &mut fx).unwrap();
    }
    store(&mut raft, at(0));
    flush(&mut raft);
    raft.on_beat_due(at(0), &mut fx);
    assert_eq!(raft.catch_ups().count(), 0);

    for index in 4..=13 {
        step(&mut raft, at(0), from(2, 2, accepted(index)));
        flush(&mut raft);
    }
    raft.on_beat_due(at(0), &mut fx);
    assert_eq!(Vec::from_iter(raft.catch_ups()), [(MemberId(3), false)]);
}

#[test]
fn a_replica_counts_as_absent_for_the_spool_until_it_acknowledges_an_entry() {
    for has_acknowledged in [false, true] {
        let mut raft = with_three_applied();
        if has_acknowledged {
            step(&mut raft, at(0), from(3, 2, accepted(1)));
        }
        raft.spool_up_to(at(0), LogIndex(3), Duration::ZERO, &mut Effects::default());
        assert_eq!(raft.spooled_bytes() > 0, has_acknowledged);
    }
}

#[test]
fn a_compaction_that_spools_nothing_drops_the_spool() {
    let (mut raft, mut fx) = (with_three_applied(), Effects::default());
    raft.spool_up_to(at(0), LogIndex(1), Duration::MAX, &mut fx);
    raft.cut(LogIndex(1), &mut fx);
    raft.cut(LogIndex(2), &mut fx);
    assert_eq!(fx.spools, [SpoolTask::Append(vec![vec![entry(1, 1)]]), SpoolTask::Drop]);
}

#[test]
fn a_damaged_spool_is_replaced_by_a_snapshot_that_is_no_restart() {
    let (mut raft, mut fx) = (with_three_applied(), Effects::default());
    step(&mut raft, at(0), from(3, 2, accepted(1)));
    raft.spool_up_to(at(0), LogIndex(3), Duration::MAX, &mut Effects::default());
    raft.cut(LogIndex(3), &mut Effects::default());
    flush(&mut raft);
    set_pace(&mut raft, true);
    flush(&mut raft);

    raft.on_spool_read(ReplicaId(3), Vec::new(), &mut fx);
    assert_eq!((fx.spools, fx.loads.len()), (vec![SpoolTask::Drop], 1));
    assert_eq!(Vec::from_iter(raft.transfers().map(|transfer| transfer.restarts)), [0]);
}

#[test]
fn a_suspended_follower_holds_back_compaction_only_after_a_snapshot() {
    let mut raft = with_three_applied();
    step(&mut raft, at(0), from(3, 2, accepted(1)));
    assert_eq!(raft.needed_index(at(0), true), Some(LogIndex(1)));
    raft.set_flow(ReplicaId(3), Flow::Snapshots, &mut Effects::default());
    assert_eq!(raft.needed_index(at(0), true), Some(LogIndex(3)));

    let (mut raft, _) = with_chunks_in_flight();
    raft.set_flow(ReplicaId(3), Flow::Snapshots, &mut Effects::default());
    step(&mut raft, at(0), from(3, 2, accepted(3)));
    assert_eq!(raft.needed_index(at(0), false), Some(LogIndex(3)));
}

#[test]
fn a_compaction_restarts_a_snapshot_only_if_it_deletes_the_entries_after_it() {
    for is_spooled in [true, false] {
        let ((mut raft, id), mut fx) = (with_chunks_in_flight(), Effects::default());
        raft.propose(Bytes::new(), &mut Effects::default()).unwrap();
        store(&mut raft, at(0));
        step(&mut raft, at(0), from(2, 2, accepted(4)));
        raft.take_committed(usize::MAX);
        if is_spooled {
            raft.spool_up_to(at(0), LogIndex(4), Duration::MAX, &mut fx);
        }
        raft.cut(LogIndex(4), &mut fx);
        assert_eq!(fx.unloads, Vec::from_iter((!is_spooled).then_some(id)));
        let restarts: Vec<u32> = raft.transfers().map(|transfer| transfer.restarts).collect();
        assert_eq!(restarts, [u32::from(!is_spooled)]);
    }
}

fn set_pace(raft: &mut Raft, is_linked: bool) {
    let heartbeat = Duration::from_millis(100);
    let pace = Pace { window_bytes_max: 100, heartbeat, is_linked, may_read: true };
    raft.set_pace(MemberId(3), pace);
}

fn with_three_applied() -> Raft {
    let mut raft = leader(membership(&[1, 2, 3], &[]), &[1, 1]);
    flush(&mut raft);
    step(&mut raft, at(0), from(2, 2, accepted(3)));
    raft.take_committed(usize::MAX);
    raft
}

/// A leader that sends a snapshot of three chunks to replica 3.
fn with_first_chunk_acknowledged(is_linked: bool) -> (Raft, SnapshotId) {
    let (mut raft, mut fx) = (with_three_applied(), Effects::default());
    raft.cut(LogIndex(3), &mut fx);
    raft.begin_snapshot(ReplicaId(3), &mut fx);
    let [(id, 0)] = fx.loads[..] else { panic!("{fx:?}") };
    set_pace(&mut raft, is_linked);
    assert_eq!(load(&mut raft, id, 0).loads, []);
    step(&mut raft, at(0), from(3, 2, Body::SnapshotNext { id, chunk: 1 }));
    (raft, id)
}

fn with_chunks_in_flight() -> (Raft, SnapshotId) {
    let (mut raft, id) = with_first_chunk_acknowledged(true);
    assert_eq!(load(&mut raft, id, 1).loads, [(id, 2)]);
    assert_eq!(chunks(&load(&mut raft, id, 2)), [2]);
    (raft, id)
}

fn load(raft: &mut Raft, id: SnapshotId, chunk: u64) -> Effects {
    let mut fx = Effects::default();
    raft.on_loaded(id, chunk, Bytes::from_static(b"chunk"), chunk == 2, &state(3, 2), &mut fx);
    fx
}

/// Returns the effects of replica 3's response to the heartbeat.
fn tick(raft: &mut Raft, now: Instant) -> Effects {
    raft.on_beat_due(now, &mut Effects::default());
    let response = BeatAnswer { round: raft.heartbeat_round(), last_index: LogIndex(0) };
    step(raft, now, from(3, 2, Body::BeatAnswer(response)))
}

fn probe(raft: &mut Raft) -> SnapshotProbe {
    match tick(raft, at(0)).sends[..] {
        [(_, Message { body: Body::SnapshotProbe { probe, .. }, .. })] => probe,
        ref other => panic!("{other:?}"),
    }
}

fn respond(raft: &mut Raft, probe: SnapshotProbe, (received, staged): (u64, u64)) -> Effects {
    let extensions = Extensions::default();
    step(raft, at(0), from(3, 2, Body::ProbeResponse { probe, received, staged, extensions }))
}

fn chunks(fx: &Effects) -> Vec<u64> {
    let number = |(_, message): &(MemberId, Message)| match message.body {
        Body::Snapshot { chunk, .. } => chunk,
        _ => panic!("{message:?}"),
    };
    fx.sends.iter().map(number).collect()
}
