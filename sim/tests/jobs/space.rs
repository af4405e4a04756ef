//! A job that stays unfinished does not keep the records of finished jobs.

use ring_core::shard::topic::id::Position;

use super::*;

#[test]
fn no_unfinished_job_holds_the_log() {
    let mut queue = Queue::with_budget(2);
    queue.configure(QueueSettings::new().stall_timeout(seconds(9000)));
    queue.add(&["", "running", "retrying", ""]);
    let claims = queue.take(4);
    let claim_of = |seq| claims.iter().find(|(_, id)| id.seq == seq).unwrap().0;
    queue.finish(claim_of(2), JobFailure::Retry(Some(3600 * SECOND)));
    queue.0.end(QUEUE, claim_of(3), Ending::Return).unwrap();
    queue.pause_key("paused", true);
    queue.add(&["paused", "", ""]); // Urgent jobs starve the last two.

    complete_urgent_jobs(&mut queue, 7);
    assert_eq!(first_after_minutes(&mut queue), 14);

    for seq in [0, 1] {
        queue.0.end(QUEUE, claim_of(seq), Ending::Ack).unwrap();
    }
    queue.pause_key("paused", false);
    queue.pass(3600);
    assert_eq!(queue.drain().len(), 5);
    assert_eq!(queue.0.shard.job_rows(), Ok(0));
}

#[test]
fn a_backlog_is_not_copied_for_fewer_finished_records() {
    let mut queue = Queue::new();
    queue.add(&["a"; 5]);
    complete_urgent_jobs(&mut queue, 4);
    assert_eq!(first_after_minutes(&mut queue), 0);
}

#[test]
fn a_seek_to_the_start_keeps_copied_jobs_in_their_order() {
    let mut queue = Queue::new();
    let [first, second] = queue.add(&["a"; 2]);
    complete_urgent_jobs(&mut queue, 2);
    assert_eq!(first_after_minutes(&mut queue), 4);
    let [last] = queue.add(&["a"]);

    assert!(queue.seek(Offset::All));
    assert_eq!(queue.drain(), [first, second, last]);
}

#[test]
fn a_seek_is_refused_while_a_delayed_job_is_only_a_copy() {
    let mut queue = Queue::new();
    queue.add_with([job("", 0, Some(3600))]);
    assert_eq!(first_after_minutes(&mut queue), 1);

    assert!(!queue.seek(Offset::All));
    assert!(queue.seek(Offset::Live));
}

/// The oracle models neither positions nor the limit, so the seeks go to the shard itself.
#[test]
fn a_seek_to_a_retained_record_succeeds_beside_copies_that_are_too_large_to_keep() {
    let mut queue = Queue::new();
    let mut large = job("a", 0, None);
    large.body = vec![0; 5 << 20].into();
    queue.add_with([large.clone(), large]);
    complete_urgent_jobs(&mut queue, 2);
    assert_eq!(first_after_minutes(&mut queue), 4);
    queue.add(&["a"; 2]);

    let mut jobs_after_seek = |seq| {
        let ops = vec![on_proc(QUEUE, ProcOp::Seek(Offset::After(Position::Seq(seq))))];
        let shard = &mut queue.0.shard;
        shard.apply(Some(&Command::Transaction(TransactionCommand::Transact { ops }))).unwrap();
        Vec::from_iter(shard.leader.list(QUEUE, None, None).unwrap().iter().map(|job| job.id.seq))
    };
    assert_eq!(jobs_after_seek(0), [0, 1, 4, 5], "it is refused");
    assert_eq!(jobs_after_seek(4), [5]);
}

fn complete_urgent_jobs(queue: &mut Queue, count: usize) {
    for _ in 0..count {
        queue.add_with([job("", 1, None)]);
        let (claim, _) = queue.take_one();
        queue.0.end(QUEUE, claim, Ending::Ack).expect("every check passes");
    }
}

/// The first retained record after the entries that the shard asks for within three minutes.
fn first_after_minutes(queue: &mut Queue) -> u64 {
    let mut left = seconds(180);
    while let Some(time) = queue.0.shard.next_due().filter(|time| *time <= left) {
        left -= time;
        queue.0.shard.pass(time);
        queue.0.tick().expect("every check passes");
    }
    queue.0.shard.leader.first_retained().expect("the topic exists")
}
