//! Priorities, and order, concurrency and rates by key.

use std::time::Duration;

use libring::simulation::Sim;
use libring::{Job, JobError, JobOptions, JobState, KeySettings, QueueSettings, Rate};
use libring::{Queue, WorkerOptions};
use tokio::sync::mpsc;

use super::{DAY, Manual, Texts, add, keyed, millis, reaches, simulation, with_queue};
use crate::common::hosts::{client, seconds, small};

#[test]
fn jobs_start_by_priority_and_keys_take_turns() {
    with_queue(async |_, _, queue| {
        let per_key = KeySettings::new().concurrency(9);
        queue.configure(QueueSettings::new().per_key(per_key)).await.unwrap();
        add(&queue, "low", JobOptions::new().priority(-1)).await;
        for (data, key) in [("a1", "a"), ("a2", "a"), ("a3", "a"), ("b1", "b"), ("b2", "b")] {
            add(&queue, data, keyed(key)).await;
        }
        add(&queue, "high", JobOptions::new().priority(5)).await;
        let mut worker = Manual::with(&queue, WorkerOptions::new().concurrency(1)).await;
        for data in ["high", "a1", "b1", "a2", "b2", "a3", "low"] {
            worker.expect(data).await.complete();
        }
    });
}

#[test]
fn an_ordered_key_waits_for_its_started_job_until_that_is_finished_or_removed() {
    with_queue(async |_, _, queue| {
        let mut worker = Manual::start(&queue).await;
        let jobs = ["a1", "a2", "a3"].map(|data| (data.into(), keyed("a")));
        let ids = queue.add_many(jobs).await.unwrap().ids;
        worker.expect("a1").await.fail(JobError::new("busy"));
        add(&queue, "urgent", keyed("a").priority(5)).await;
        add(&queue, "b1", keyed("b")).await;
        worker.expect("b1").await.complete();
        worker.expect("a1").await.fail(JobError::postpone(seconds(2)));
        worker.expect("a1").await.fail(JobError::permanent("gone"));
        worker.expect("urgent").await.complete();

        worker.expect("a2").await.fail(JobError::retry_after(DAY, "busy"));
        reaches(&queue, ids[1], JobState::Retrying).await;
        assert_eq!(queue.retry(ids[0]).await, Ok(true));
        worker.expect_none_for(seconds(2)).await;
        let keys = queue.keys().await.unwrap();
        let keys: Vec<_> = keys.iter().map(|it| (it.waiting, it.running, it.retrying)).collect();
        assert_eq!(keys, [(2, 0, 1)]);
        assert_eq!(queue.remove(ids[1]).await, Ok(true));
        worker.expect("a3").await.complete();
        assert_eq!(worker.expect("a1").await.complete().attempt, 1);
    });
}

#[test]
fn an_override_replaces_the_limits_of_one_key_until_it_is_reset() {
    with_queue(async |_, _, queue| {
        let (key, limit) = (queue.key("a"), |jobs| KeySettings::new().concurrency(jobs));
        key.configure(limit(2)).await.unwrap();
        queue.add_many(vec![("a".into(), keyed("a")); 6]).await.unwrap();
        let mut worker = Manual::start(&queue).await;
        let mut running = vec![worker.expect("a").await, worker.expect("a").await];
        queue.add_many(vec![("b".into(), keyed("b")); 4]).await.unwrap();
        let mut others = vec![worker.expect("b").await];
        worker.expect_none_for(seconds(1)).await;

        queue.configure(QueueSettings::new().per_key(limit(3))).await.unwrap();
        others.extend([worker.expect("b").await, worker.expect("b").await]);
        key.pause().await.unwrap();
        running.pop().unwrap().complete();
        worker.expect_none_for(seconds(1)).await;
        let status = queue.keys().await.unwrap().remove(0);
        assert_eq!((status.is_paused, status.overrides), (true, limit(2)));
        assert_eq!((status.limits.concurrency, status.running, status.waiting), (2, 1, 4));

        key.resume().await.unwrap();
        running.push(worker.expect("a").await);
        worker.expect_none_for(seconds(1)).await;
        key.reset().await.unwrap();
        running.push(worker.expect("a").await);
        worker.expect_none_for(seconds(1)).await;
    });
}

#[test]
fn max_running_limits_all_workers_together() {
    with_queue(async |_, _, queue| {
        queue.configure(QueueSettings::new().max_running(2)).await.unwrap();
        queue.add_many(["a", "b", "c"].map(|key| (key.into(), keyed(key)))).await.unwrap();
        let mut worker = Manual::start(&queue).await;
        let (a, _b) = (worker.expect("a").await, worker.expect("b").await);
        Manual::start(&queue).await.expect_none_for(seconds(1)).await;
        a.complete();
        worker.expect("c").await;
    });
}

/// Checks the starts of a backlog of 3 s.
async fn check_rate(sim: &Sim, queue: &Texts, rate: Rate, options: JobOptions) {
    let [limit, burst] = [rate.limit, rate.burst].map(|it| usize::try_from(it).unwrap());
    for _ in 0..3 {
        queue.add_many(vec![(String::new(), options.clone()); limit]).await.unwrap();
    }
    let ((sender, mut started), sim) = (mpsc::unbounded_channel(), sim.clone());
    let handler = move |_: Job<String>| {
        sender.send(sim.now()).unwrap();
        async { Ok(()) }
    };
    let worker = queue.work(WorkerOptions::new().concurrency(64), handler).await.unwrap();
    let mut starts: Vec<Duration> = Vec::new();
    while starts.len() < 3 * limit {
        starts.push(started.recv().await.unwrap());
    }
    worker.stop().await;

    // A handler starts a few packets after the shard's grant.
    let shortest = starts.windows(limit + burst).map(|it| it[it.len() - 1] - it[0]).min().unwrap();
    assert!(shortest >= rate.per - millis(20), "{}: {shortest:?}", queue.name());
    let paced = &starts[burst - 1..];
    let time = (paced[paced.len() - 1] - paced[0]).as_secs_f64();
    let reached = f64::from(u32::try_from(paced.len() - 1).unwrap()) / time;
    assert!(reached >= 0.9 * f64::from(rate.limit), "{}: {reached} a second", queue.name());
}

#[test]
fn a_backlog_reaches_its_rate_and_never_exceeds_it() {
    simulation().run(async |sim| {
        let node = client(&sim.cluster_with(1, &small())).await;
        for limit in [5, 500] {
            let rate = Rate::new(limit, seconds(1));
            let whole: Queue<String> = node.queue(&format!("whole-{limit}"));
            whole.configure(QueueSettings::new().rate(rate)).await.unwrap();
            check_rate(&sim, &whole, rate, JobOptions::new()).await;

            let by_key: Queue<String> = node.queue(&format!("key-{limit}"));
            let per_key = KeySettings::new().rate(rate).concurrency(limit / 5);
            by_key.configure(QueueSettings::new().per_key(per_key)).await.unwrap();
            check_rate(&sim, &by_key, rate, keyed("a")).await;
        }
    });
}

#[test]
fn the_rate_of_a_key_outlives_its_jobs_and_a_raised_rate_applies_at_once() {
    with_queue(async |_, _, queue| {
        let rate = |per| KeySettings::new().rate(Rate::new(1, per));
        queue.key("a").configure(rate(DAY)).await.unwrap();
        let mut worker = Manual::start(&queue).await;
        add(&queue, "a1", keyed("a")).await;
        worker.expect("a1").await.complete();
        super::drained(&queue).await;
        add(&queue, "a2", keyed("a")).await;
        add(&queue, "b1", keyed("b")).await;
        worker.expect("b1").await.complete();
        worker.expect_none_for(seconds(2)).await;
        queue.key("a").configure(rate(seconds(1))).await.unwrap();
        worker.expect("a2").await.complete();
    });
}

#[test]
fn an_offer_that_the_host_does_not_begin_costs_no_start_of_the_rate() {
    with_queue(async |_, _, queue| {
        let rate = KeySettings::new().rate(Rate::new(1, seconds(600)));
        queue.key("ada").configure(rate).await.unwrap();
        add(&queue, "once", keyed("ada")).await;
        let (sender, mut offers) = mpsc::unbounded_channel();
        let blocked = queue.prepare_work(&WorkerOptions::new().concurrency(1)).await.unwrap();
        blocked.start(move |run| drop(sender.send(run)), drop);
        let _offer = offers.recv().await;

        assert_eq!(Manual::start(&queue).await.expect("once").await.job.attempt, 1);
    });
}
