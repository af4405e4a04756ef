//! Queues beside the procs and records of the topic API.

use std::time::Duration;

use libring::JobState::{Dead, Delayed, Waiting};
use libring::errors::TopicError;
use libring::{
    Error, Headers, JobError, JobOptions, Offset, OnMaxReclaims, ProcSettings, QueueSettings,
};

use super::{DAY, Manual, add, counts, drained, keyed, reaches, seconds, with_queue};

#[test]
fn a_queue_is_not_created_beside_other_workers_or_on_a_serial_proc() {
    with_queue(async |_, node, queue| {
        let topic = node.topic("mail");
        topic.proc_with("pool", ProcSettings::new().shared()).create().await.unwrap();
        topic.proc_with("audit", ProcSettings::new()).create().await.unwrap();
        let refused = Err(Error::Topic(TopicError::HasWorkers));
        assert_eq!(queue.add("a".into()).await.map(drop), refused);
        assert_eq!(queue.pause().await, refused);
        let transaction = node.transaction();
        transaction.add(&queue, "a".into()).unwrap();
        assert_eq!(transaction.commit().await, refused);
        let serial = queue.with_proc("audit").add("a".into()).await;
        assert_eq!(serial, Err(Error::Topic(TopicError::WrongKind)));
        assert_eq!(topic.length().await, Err(Error::Topic(TopicError::NoTopic)));
        assert_eq!(node.queues().await, Ok(Vec::new()));
    });
}

#[test]
fn an_adopted_proc_keeps_its_options_its_position_and_its_dead_letter_topic() {
    with_queue(async |_, node, queue| {
        let letters = OnMaxReclaims::DeadLetter("letters".into());
        let settings = ProcSettings::new().shared().max_reclaims(2).on_max_reclaims(letters);
        let proc = node.topic("mail").proc_with("pool", settings);
        node.topic("mail").commit_all(["done", "old"]).await.unwrap();
        proc.claim(1, seconds(1)).await.unwrap().unwrap().ack().await.unwrap();

        let queue = queue.with_proc("pool");
        let mut worker = Manual::start(&queue).await;
        let options = queue.status().await.unwrap().unwrap().options;
        assert_eq!((options.attempts, options.dead_letter), (Some(2), Some("letters".into())));
        worker.expect("old").await.complete();
        queue.add_many(["a1", "a2", "a3"].map(|it| (it.into(), keyed("a")))).await.unwrap();
        worker.expect("a1").await.fail(JobError::new("first"));
        worker.expect("a1").await.fail(JobError::new("second"));
        worker.expect("a2").await.fail(JobError::permanent("gone"));
        let third = worker.expect("a3").await;
        let mut letters = node.topic("letters").tail(Offset::All).await.unwrap();
        for (body, error) in [("a1", "second"), ("a2", "gone")] {
            let (letter, headers) = letters.next_with_headers().await.unwrap().unwrap();
            assert_eq!(letter.body, body);
            assert_eq!(headers.get(Headers::DEAD_ERROR), Some(error.as_bytes()));
        }

        queue.configure(QueueSettings::new().keep_dead(DAY)).await.unwrap();
        let id = third.job.id;
        third.fail(JobError::permanent("kept"));
        reaches(&queue, id, Dead).await;
        assert_eq!(counts(&queue).await, [(Dead, 1)]);
        assert_eq!(node.topic("letters").length().await, Ok(2));
    });
}

#[test]
fn the_topic_api_finds_feeds_and_claims_from_a_queue() {
    with_queue(async |_, node, queue| {
        queue.add_many(["a1", "a2"].map(|it| (it.into(), keyed("a")))).await.unwrap();
        let proc = node.find_proc("queue:mail").await.unwrap();
        assert_eq!((proc.topic().name(), proc.name()), ("mail", queue.proc().name()));
        let claim = proc.claim(9, seconds(1)).await.unwrap().unwrap();
        assert_eq!(claim.records().len(), 1);
        assert!(proc.claim(9, Duration::ZERO).await.unwrap().is_none(), "the key is ordered");
        claim.reclaim_with(Some(seconds(1)), Some("busy")).await.unwrap();

        let id = node.topic("mail").commit("record").await.unwrap();
        let mut worker = Manual::start(&queue).await;
        assert_eq!(worker.expect("record").await.complete().id, id);
        assert_eq!(worker.expect("a1").await.complete().attempt, 2);
        worker.expect("a2").await.complete();
        node.wait_for_procs(&["queue:mail"], seconds(5)).await.unwrap();
    });
}

#[test]
fn a_second_proc_has_its_own_jobs_and_keeps_the_topic() {
    with_queue(async |_, node, queue| {
        let later = add(&queue, "later", JobOptions::new().delay(DAY)).await;
        let second = queue.clone().with_proc("second");
        second.configure(QueueSettings::new()).await.unwrap();
        let id = add(&queue, "both", keyed("a")).await;
        reaches(&second, later, Delayed).await;
        assert_eq!(second.remove(later).await, Ok(true));
        let mut worker = Manual::start(&second).await;
        assert_eq!(worker.expect("both").await.complete().id, id);
        drained(&second).await;
        assert_eq!(counts(&queue).await, [(Delayed, 1), (Waiting, 1)]);

        assert_eq!(queue.destroy().await, Ok(true));
        assert_eq!(node.topic_statuses().await.unwrap().len(), 1);
        add(&second, "after", keyed("a")).await;
        worker.expect("after").await.complete();
    });
}
