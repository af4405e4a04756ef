//! The checks of a healthy worker in a healthy cluster. The seed chooses the slots and the jobs.
//!
//! 1. A live worker uses up no attempt without beginning a handler.
//! 2. No slot stays idle for long while a job could start.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use libring::simulation::Sim;
use libring::{Job, JobOptions, Node, Queue, QueueSettings, WorkerOptions};
use tokio::time::sleep;

use crate::scenario::{seconds, until};

/// What the handlers of a queue have seen.
#[derive(Default)]
struct Load {
    /// The jobs that could start, apart from those that must run alone.
    waiting: u64,
    running: u64,
}

/// `node` is a client on `host`.
pub(crate) async fn check(sim: &Sim, host: &str, node: &Node) {
    check_attempts(sim, host, node).await;
    check_slots(sim, node, 0, seconds(1)).await;
    check_slots(sim, node, 6, seconds(20)).await;
}

/// No handler fails, so no attempt may. One job takes longer to download than its stall timeout.
async fn check_attempts(sim: &Sim, host: &str, node: &Node) {
    let queue: Queue<String> = node.queue("downloads");
    queue.configure(QueueSettings::new().attempts(1).stall_timeout(seconds(1))).await.unwrap();
    let jobs = 2 + sim.random() % 8;
    let large = sim.random() % jobs;
    for job in 0..jobs {
        let size = if job == large { 4 << 20 } else { 1 << (sim.random() % 19) };
        queue.add("x".repeat(size)).await.unwrap();
    }
    let options = WorkerOptions::new().concurrency(1 << (sim.random() % 6));
    let worker = queue.work(options, async |_| Ok(())).await.unwrap();
    let finished = until("a large job has not run", async || {
        let totals = queue.status().await.unwrap().unwrap().totals;
        assert_eq!(totals.failed, 0, "a live worker has used up an attempt without a handler");
        totals.completed == jobs
    });
    tokio::select! { biased; () = finished => {}, () = throttle(sim, host) => {} }
    worker.stop().await;
}

/// Slows a host's downloads to one socket buffer in each `STEP`.
async fn throttle(sim: &Sim, host: &str) {
    loop {
        sim.pause(host, STEP);
        sleep(STEP + Duration::from_millis(1)).await;
    }
}

/// Adds bursts of jobs behind `suspects` jobs that must run alone.
async fn check_slots(sim: &Sim, node: &Node, suspects: u64, idle_max: Duration) {
    let queue = queue_with_suspects(node, suspects).await;
    let slots = 2 + sim.random() % 30;
    let load = Arc::new(Mutex::new(Load::default()));
    let shared = Arc::clone(&load);
    let options = WorkerOptions::new().concurrency(slots.try_into().unwrap());
    let worker = queue.work(options, move |job: Job<String>| {
        let load = Arc::clone(&shared);
        async move {
            load.lock().unwrap().waiting -= u64::from(job.attempt == 1);
            load.lock().unwrap().running += 1;
            sleep(Duration::from_millis(job.data.parse().unwrap())).await;
            load.lock().unwrap().running -= 1;
            Ok(())
        }
    });
    let worker = worker.await.unwrap();
    for burst in 0..2 {
        sleep(Duration::from_millis(sim.random() % 7000)).await;
        queue.pause().await.unwrap();
        for job in 0..=sim.random() % (2 * slots) {
            let options = match sim.random() % 2 {
                0 => JobOptions::new(),
                _ => JobOptions::new().key(format!("{burst}.{job}")),
            };
            load.lock().unwrap().waiting += 1;
            queue.add_with((sim.random() % 3000).to_string(), options).await.unwrap();
        }
        queue.resume().await.unwrap();
        let mut full_at = sim.now();
        while load.lock().unwrap().waiting > 0 {
            if load.lock().unwrap().running == slots {
                full_at = sim.now();
            }
            let idle = sim.now() - full_at;
            assert!(idle <= idle_max, "a slot is idle for {idle:?} while a job could start");
            sleep(STEP / 10).await;
        }
    }
    worker.stop_within(Duration::ZERO).await;
}

/// Creates a queue whose jobs take 6 s each, and have timed out before their last attempt.
async fn queue_with_suspects(node: &Node, suspects: u64) -> Queue<String> {
    let name = format!("slots-{suspects}");
    let queue: Queue<String> = node.queue(&name);
    let settings = QueueSettings::new().attempts(2).backoff(Duration::ZERO, Duration::ZERO);
    queue.configure(settings.stall_timeout(seconds(3))).await.unwrap();
    let proc = node.topic(&name).existing_proc(&format!("queue:{name}"));
    for _ in 0..suspects {
        queue.add(String::from("6000")).await.unwrap();
        drop(proc.claim(1, seconds(1)).await.unwrap());
    }
    until("a claim has not timed out", async || proc.status().await.unwrap().pending == 0).await;
    queue
}

const STEP: Duration = Duration::from_millis(100);
