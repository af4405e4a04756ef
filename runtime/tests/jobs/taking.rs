//! Taking jobs from several queues.

use libring::{Failure, TakenJob};

use super::*;

/// The payloads of a take that does not wait, which completes its jobs.
async fn take(node: &Node, queues: &[Texts], count: usize) -> String {
    let mut texts = Vec::new();
    for job in node.take(queues, count, Duration::ZERO).await.unwrap() {
        texts.push(job.data.clone());
        job.complete().await.unwrap();
    }
    texts.join(" ")
}

async fn take_one(node: &Node, queue: &Texts) -> TakenJob<String> {
    node.take(std::slice::from_ref(queue), 1, seconds(100)).await.unwrap().pop().expect("a job")
}

async fn add_all(queue: &Texts, texts: &str, priority: i8) {
    for text in texts.split(' ') {
        add(queue, text, JobOptions::new().priority(priority)).await;
    }
}

#[test]
fn the_most_urgent_jobs_come_first_and_equal_priorities_take_turns() {
    with_queue(async |_, node, _| {
        let queues = ["a", "b", "c"].map(|name| node.queue(name));
        add_all(&queues[0], "a1 a2 a3", 0).await;
        add_all(&queues[1], "b1 b2", 0).await;
        add_all(&queues[2], "low", -1).await;
        add_all(&queues[2], "high", 4).await;

        assert_eq!(take(node, &queues, 1).await, "high");
        assert_eq!(take(node, &queues, 3).await, "a1 b1 a2");
        assert_eq!(take(node, &queues, 9).await, "b2 a3 low");
        assert_eq!(take(node, &queues, 9).await, "");
    });
}

#[test]
fn a_take_waits_for_the_first_job_of_a_queue_that_it_creates() {
    with_queue(async |sim, node, queue| {
        let (queues, began) = ([node.queue("other"), queue.clone()], sim.now());
        assert!(node.take(&queues, 5, seconds(20)).await.unwrap().is_empty());
        assert!((seconds(20)..seconds(21)).contains(&(sim.now() - began)));

        let later = async {
            sleep(seconds(100)).await;
            queue.add("a".into()).await.unwrap();
            sim.now()
        };
        let (jobs, added_at) = tokio::join!(node.take(&queues, 5, Duration::MAX), later);
        let job = jobs.unwrap().pop().unwrap();
        assert!(sim.now() - added_at < millis(200));
        assert_eq!((job.queue(), &*job.data, job.attempt), ("mail", "a", 1));
    });
}

#[test]
fn a_job_stays_held_until_it_is_ended_and_then_shows_its_earlier_delivery() {
    with_keeping_queue(async |_, node, queue| {
        let id = queue.add("a".into()).await.unwrap();
        let job = take_one(node, &queue).await;
        sleep(seconds(300)).await;
        assert!(job.is_held() && !job.was_delivered);
        job.release().await.unwrap();

        let job = take_one(node, &queue).await;
        assert_eq!((job.attempt, job.was_delivered), (1, true));
        drop(job);
        take_one(node, &queue).await.fail(JobError::new("no")).await.unwrap();

        let job = take_one(node, &queue).await;
        assert_eq!((job.attempt, job.last_error.as_deref()), (2, Some("no")));
        job.set_result("sent").unwrap();
        job.complete().await.unwrap();
        assert_eq!(ended(&queue, id).await.result.unwrap(), "sent");
    });
}

#[test]
fn jobs_that_the_program_never_received_keep_their_places() {
    for priority in [0, 2] {
        with_queue(async |_, node, queue| {
            add_all(&queue, "a b c d", priority).await;
            let (untyped, queues) = ([node.queue("mail")], [queue]);
            for count in [3, 1, 2] {
                drop(node.take_runs(&untyped, count, seconds(1)).await.unwrap());
            }
            for micros in [0, 100, 1_000] {
                let take = node.take_runs(&untyped, 2, seconds(1));
                drop(timeout(Duration::from_micros(micros), take).await);
            }
            until("all have returned", seconds(1), async || {
                counts(&queues[0]).await == [(Waiting, 4)]
            })
            .await;

            let jobs = node.take(&queues, 9, seconds(1)).await.unwrap();
            let seen: Vec<_> =
                jobs.iter().map(|it| (&*it.data, it.attempt, it.was_delivered)).collect();
            assert_eq!(seen, ["a", "b", "c", "d"].map(|data| (data, 1, false)));
        });
    }
}

#[test]
fn a_cancelled_job_is_no_longer_held() {
    with_keeping_queue(async |_, node, queue| {
        let id = queue.add("a".into()).await.unwrap();
        let job = take_one(node, &queue).await;
        assert!(queue.cancel(id).await.unwrap());

        until("it is known", seconds(4), async || !job.is_held()).await;
        assert_eq!(job.complete().await, Err(TopicError::Fenced.into()));
        assert_eq!(ended(&queue, id).await.state, Dead);
    });
}

#[test]
fn a_job_is_not_held_while_its_claim_cannot_be_extended() {
    simulation().run(async |sim| {
        let node = client(&sim.cluster_with(1, &small())).await;
        let queue: Texts = node.queue("mail");
        queue.add("a".into()).await.unwrap();
        let job = take_one(&node, &queue).await;

        sim.power_cut("m1");
        sleep(seconds(10)).await;
        assert!(!job.is_held());
        let failure = node.take(std::slice::from_ref(&queue), 1, seconds(1)).await.unwrap_err();
        assert_eq!(failure, Failure::Deadline.into());

        // The claim's time stands still while its shard is down.
        sim.restart("m1");
        until("it is held again", seconds(9), async || job.is_held()).await;
        job.complete().await.unwrap();
    });
}

#[test]
fn a_close_releases_the_held_jobs_and_ends_the_takes() {
    simulation().run(async |sim| {
        let join = sim.cluster_with(1, &small());
        let (first, second) = (client(&join).await, client(&join).await);
        let queue: Texts = first.queue("mail");
        queue.add("a".into()).await.unwrap();
        let job = take_one(&first, &queue).await;

        let queues = [queue];
        let (waited, closed) = tokio::join!(first.take(&queues, 1, DAY), first.clone().close());
        assert_eq!((waited.unwrap_err().kind(), closed), (libring::ErrorKind::Closed, Ok(())));
        assert!(!job.is_held());

        let began = sim.now();
        let again = take_one(&second, &second.queue("mail")).await;
        assert_eq!((again.attempt, again.was_delivered), (1, true));
        assert!(sim.now() - began < seconds(1));
    });
}

#[test]
fn a_taker_counts_as_a_worker_until_it_is_unused() {
    with_queue(async |_, node, queue| {
        queue.add("a".into()).await.unwrap();
        let workers = async || queue.status().await.unwrap().unwrap().workers;
        let job = take_one(node, &queue).await;
        sleep(seconds(60)).await;
        assert_eq!(workers().await, Some(1));

        job.complete().await.unwrap();
        until("it has ended", seconds(10), async || workers().await == Some(0)).await;
    });
}

#[test]
fn a_destroyed_queue_fails_one_take() {
    with_queue(async |_, node, queue| {
        let queues = [queue.clone()];
        assert_eq!(take(node, &queues, 1).await, "");
        let (taken, _) = tokio::join!(node.take(&queues, 1, seconds(60)), queue.destroy());
        assert_eq!(taken.unwrap_err(), TopicError::NoProc.into());

        assert_eq!(take(node, &queues, 1).await, "");
        assert!(queue.status().await.unwrap().is_some());
    });
}

#[test]
fn a_payload_that_cannot_be_decoded_fails_its_attempt() {
    with_queue(async |_, node, queue| {
        let id = node.queue::<bytes::Bytes>("mail").add(vec![0xff].into()).await.unwrap();
        queue.add("a".into()).await.unwrap();
        assert_eq!(take_one(node, &queue).await.data, "a");
        let failed = node.queue::<bytes::Bytes>("mail").get(id).await.unwrap().unwrap();
        assert_eq!((failed.state, failed.attempts), (Retrying, 1));
    });
}

#[test]
fn wrong_arguments_are_refused() {
    with_queue(async |_, node, queue| {
        let take = async |queues: &[Texts], count| node.take(queues, count, DAY).await;
        assert_refused(take(&[], 1).await, "from no queue");
        assert_refused(take(&[queue.clone(), queue.clone()], 1).await, "twice");
        assert_refused(take(std::slice::from_ref(&queue), 0).await, "of no job");
        assert_refused(take(&[queue, node.queue("a b")], 1).await, "name");
    });
}
