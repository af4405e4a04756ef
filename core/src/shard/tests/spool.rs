//! Tests of spools in the store.

use super::*;
use crate::raft::SpoolTask;
use crate::store::View;

#[test]
fn blocks_are_read_before_and_after_they_are_written() {
    let mut worker = with_spool();
    let (replica, from, to) = (ReplicaId(2), LogIndex(4), LogIndex(8));
    let expected = StoreDone::SpoolRead { group: GROUP, replica, blocks: blocks()[1..].to_vec() };
    for written in 1..=4 {
        assert_eq!(stored_blocks(&worker), written);
        let done = run(&mut worker, [spool(SpoolTask::Read { replica, from, to })]);
        assert!(done.contains(&expected));
    }
}

#[test]
fn trimming_dropping_and_restarting_delete_the_blocks() {
    for (task, left) in [
        (Some(spool(SpoolTask::Trim(LogIndex(2)))), 3),
        (Some(spool(SpoolTask::Drop)), 0),
        (Some(StoreTask::Drop { group: GROUP }), 0),
        (None, 0),
    ] {
        let mut worker = with_spool();
        run(&mut worker, [StoreTask::Persist]);
        assert_eq!(stored_blocks(&worker), 4);
        match task {
            Some(task) => drop(run(&mut worker, [task])),
            None => worker = Worker::new(worker.store().clone(), &Limits::default()).unwrap().0,
        }
        while worker.has_garbage() {
            run(&mut worker, []);
        }
        assert_eq!(stored_blocks(&worker), left);
    }
}

fn with_spool() -> Worker<MemoryStore> {
    let (mut worker, _) = Worker::new(MemoryStore::default(), &Limits::default()).unwrap();
    run(&mut worker, [create(), spool(SpoolTask::Append(blocks()))]);
    worker
}

/// Four blocks of two entries. Each takes one step to write.
fn blocks() -> Vec<Vec<Entry>> {
    let body = EntryBody::Data(vec![7; ENTRY_BYTES].into());
    let entries: Vec<Entry> = (1..=8).map(|index| entry(index, body.clone())).collect();
    entries.chunks(2).map(<[Entry]>::to_vec).collect()
}

fn spool(task: SpoolTask) -> StoreTask {
    StoreTask::Spool { group: GROUP, task }
}

fn stored_blocks(worker: &Worker<MemoryStore>) -> usize {
    let mut count = 0;
    let mut visit = |_: &[u8], value: &[u8]| {
        count += usize::from(value.len() > ENTRY_BYTES);
        true
    };
    worker.store().scan(&[0], &[255], false, &mut visit).unwrap();
    count
}

const ENTRY_BYTES: usize = 512 << 10;
