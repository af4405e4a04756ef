//! What an adapter for another scheduler needs of a worker, in virtual time.

use std::time::Duration;

use libring::simulation::{Sim, Simulation};
use libring::{Job, JobOptions, Queue, QueueSettings, Worker, WorkerOptions};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::{HOUR, MINUTE, NOW};
use crate::common::hosts::{client, seconds, small};

/// A job's attempt, which ends when the sender is dropped.
type Started = (u32, oneshot::Sender<()>);

fn on_a_queue(test: impl AsyncFn(Sim, Queue<String>)) {
    Simulation::new().tick(Duration::from_millis(50)).limit(3 * HOUR).run(async |sim| {
        let queue = client(&sim.cluster_with(1, &small())).await.queue("jobs");
        queue.configure(QueueSettings::new().backoff(NOW, NOW)).await.unwrap();
        test(sim, queue).await;
    });
}

async fn bridge(queue: &Queue<String>, slots: usize) -> (Worker, mpsc::Receiver<Started>) {
    let (starts, started) = mpsc::channel(16);
    let handler = async move |job: Job<String>| {
        let (end, ended) = oneshot::channel();
        starts.send((job.attempt, end)).await?;
        ended.await.ok();
        Ok(())
    };
    let options = WorkerOptions::new().bridge().concurrency(slots).max_run_time(Duration::MAX);
    (queue.work(options, handler).await.unwrap(), started)
}

#[test]
fn a_long_job_runs_once_through_an_outage() {
    on_a_queue(async |sim, queue| {
        queue.add("long".into()).await.unwrap();
        let (_worker, mut started) = bridge(&queue, 2).await;
        let (_, end) = started.recv().await.unwrap();

        sim.crash("m1");
        sleep(MINUTE).await;
        sim.restart("m1");
        assert!(timeout(HOUR + MINUTE, started.recv()).await.is_err());
        assert!(!end.is_closed(), "the handler was cancelled");

        drop(end);
        queue.wait_until_done(MINUTE).await.unwrap();
        let totals = queue.status().await.unwrap().unwrap().totals;
        assert_eq!((totals.completed, totals.failed), (1, 0));
    });
}

#[test]
fn jobs_of_dead_workers_run_together() {
    on_a_queue(async |_, queue| {
        queue.add_many(["a", "b"].map(|it| (it.into(), JobOptions::new()))).await.unwrap();
        for _ in 0..4 {
            drop(queue.proc().claim(1, MINUTE).await.unwrap().unwrap());
        }

        let (_worker, mut started) = bridge(&queue, 2).await;
        let (first, second) = (started.recv().await.unwrap(), started.recv().await.unwrap());
        assert_eq!((first.0, second.0), (3, 3));
    });
}

#[test]
fn the_concurrency_changes_while_handlers_run() {
    on_a_queue(async |_, queue| {
        queue.add_many(["a", "b", "c"].map(|it| (it.into(), JobOptions::new()))).await.unwrap();
        let (worker, mut started) = bridge(&queue, 1).await;
        let first = started.recv().await.unwrap();
        assert!(worker.set_concurrency(4097).is_err());

        worker.set_concurrency(2).unwrap();
        let second = started.recv().await.unwrap();
        worker.set_concurrency(0).unwrap();
        drop((first, second));
        assert!(timeout(seconds(30), started.recv()).await.is_err());
        assert_eq!(queue.status().await.unwrap().unwrap().counts.waiting, 1);

        worker.set_concurrency(1).unwrap();
        assert_eq!(started.recv().await.unwrap().0, 1);
    });
}
