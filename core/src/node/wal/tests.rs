use alloc::vec;

use super::*;
use crate::config::Limits;
use crate::ids::{ReplicaId, Term};
use crate::raft::message::Body;

const ONE: GroupId = GroupId(1);
const OTHER: GroupId = GroupId(2);

/// A WAL whose first batch is durable.
fn started() -> Wal {
    let mut wal = Wal::new(&Tail::default(), 1 << 20);
    wal.start(Checkpoint::default());
    let first = wal.seal().expect("the checkpoint").seq;
    assert!(wal.is_starting());
    assert!(wal.on_stored(first));
    wal
}

fn acknowledgement(group: GroupId) -> (MemberId, RaftMessage) {
    let (from, to, term) = (ReplicaId(1), ReplicaId(2), Term(1));
    (MemberId(2), RaftMessage { group, from, to, term, body: Body::TimeoutNow })
}

/// Writes a record for a group, and holds an acknowledgement back for it.
fn write(wal: &mut Wal, group: GroupId) -> LogSeq {
    let seq = wal.append_for(group, &mut vec![Record::Replica { group, replica: ReplicaId(1) }]);
    let mut messages = vec![acknowledgement(group)];
    wal.hold_until_durable(seq, &mut messages);
    assert_eq!(messages, []);
    seq
}

fn writers(wal: &mut Wal) -> Option<Vec<GroupId>> {
    Some(wal.pop_writers()?.iter().collect())
}

#[test]
fn an_acknowledgement_waits_for_its_own_batch() {
    let mut wal = started();
    let first = write(&mut wal, ONE);
    wal.seal();
    let second = write(&mut wal, OTHER);
    wal.seal();
    assert_eq!((wal.pop_acknowledgements(), writers(&mut wal)), (None, None));

    for (seq, group) in [(first, ONE), (second, OTHER)] {
        assert!(!wal.on_stored(seq));
        assert_eq!(wal.pop_acknowledgements(), Some(vec![acknowledgement(group)]));
        assert_eq!(writers(&mut wal), Some(vec![group]));
        assert_eq!((wal.pop_acknowledgements(), writers(&mut wal)), (None, None));
        wal.check();
    }
    assert_eq!(wal.unstored_bytes(), 0);

    let mut late = vec![acknowledgement(ONE)];
    wal.hold_until_durable(first, &mut late);
    assert_eq!(late, [acknowledgement(ONE)]);
}

#[test]
fn a_stalled_disk_collects_a_bounded_number_of_duplicates() {
    let mut wal = started();
    let seq = write(&mut wal, ONE);
    wal.hold_until_durable(seq, &mut vec![acknowledgement(ONE); 2 * HELD_MAX]);
    wal.hold_until_durable(seq, &mut vec![acknowledgement(OTHER)]);
    wal.seal();
    wal.on_stored(seq);
    let held = wal.pop_acknowledgements().unwrap();
    assert_eq!((held.len(), held.last()), (HELD_MAX + 1, Some(&acknowledgement(OTHER))));
}

#[test]
fn a_dropped_replica_acknowledges_nothing_and_keeps_its_state_until_the_drop_is_durable() {
    let mut wal = started();
    write(&mut wal, ONE);
    let seq = write(&mut wal, OTHER);
    wal.forget_group(ONE);
    let kept = Record::Replica { group: OTHER, replica: ReplicaId(1) };
    assert_eq!(wal.seal().unwrap().records, [kept, Record::Dropped { group: ONE }]);
    assert_eq!(wal.pop_dropped(), None);

    wal.on_stored(seq);
    assert_eq!(wal.pop_acknowledgements(), Some(vec![acknowledgement(OTHER)]));
    assert_eq!(writers(&mut wal), Some(vec![OTHER]));
    assert_eq!((wal.pop_dropped(), wal.pop_dropped()), (Some(ONE), None));
}

#[test]
fn entries_that_a_compaction_has_kept_cause_no_further_sync() {
    let limits = Limits { log_bytes: 4000, ..Limits::default() };
    let mut wal = started();
    let syncs = |wal: &mut Wal, memory| wal.begin_store_sync(&limits, memory, || true);
    assert!(!syncs(&mut wal, 1000));
    assert!(syncs(&mut wal, 1001));
    assert!(!syncs(&mut wal, 9000), "one sync at a time");

    wal.on_compacted(1100);
    assert!(!syncs(&mut wal, 1349));
    assert!(syncs(&mut wal, 1350));
}

#[test]
fn a_partial_compaction_opens_one_segment_and_is_repeated_with_room() {
    let limits = Limits::default();
    let mut wal = started();
    for opens_segment in [true, false] {
        wal.request_compaction(0);
        assert!(wal.begin_store_sync(&limits, 0, || false));
        assert!(wal.is_freeing_space());
        assert_eq!(wal.wants_segment(), opens_segment);
        if opens_segment {
            wal.open_segment(Checkpoint::default());
            let seq = wal.seal().unwrap().seq;
            wal.on_stored(seq);
        }
        wal.on_compacted(0);
        assert!(!wal.is_compacting());
    }

    wal.repeat_partial_compaction(|| false);
    assert!(!wal.is_compacting());
    wal.repeat_partial_compaction(|| true);
    assert!(wal.begin_store_sync(&limits, 0, || true) && wal.wants_segment());
}
