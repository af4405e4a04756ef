//! Runs one test on a queue and on a shared proc.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use libring::raw::work::Outcome;
use libring::simulation::{Sim, Simulation};
use libring::{Bytes, Node, Proc, Queue, QueueSettings, WorkerOptions};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::{HOUR, NOW, shared, workers};
use crate::common::hosts::{client, seconds, small};

/// A client of the member `m1`. The body of a job is its run time in milliseconds.
pub(super) struct Fixture {
    pub(super) sim: Sim,
    pub(super) node: Node,
    pub(super) proc: Proc,
    queue: Option<Queue<Bytes>>,
    /// The runs that have begun.
    spans: Arc<Mutex<Vec<Span>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) start: Duration,
    pub(super) end: Duration,
    pub(super) failures: u32,
}

pub(super) fn on_both_kinds(attempts: u32, test: impl AsyncFn(Fixture)) {
    for is_queue in [true, false] {
        Simulation::new().tick(Duration::from_millis(5)).run(async |sim| {
            let node = client(&sim.cluster_with(1, &small())).await;
            let queue: Option<Queue<Bytes>> = is_queue.then(|| node.queue("jobs"));
            let name = if let Some(queue) = &queue {
                let settings = QueueSettings::new().attempts(attempts).backoff(NOW, NOW);
                queue.configure(settings).await.unwrap();
                "queue:jobs"
            } else {
                let settings = shared().max_reclaims(attempts);
                node.topic("jobs").proc_with("work", settings).create().await.unwrap();
                "work"
            };
            let proc = node.topic("jobs").existing_proc(name);
            test(Fixture { sim, node, proc, queue, spans: Arc::default() }).await;
        });
    }
}

impl Fixture {
    pub(super) async fn add(&self, count: usize, ms: u64) {
        self.node.topic("jobs").commit_all(vec![ms.to_string(); count]).await.unwrap();
    }

    /// Claims jobs as a worker that then dies.
    pub(super) async fn abandon(&self, count: usize) {
        for _ in 0..count {
            drop(self.proc.claim(1, seconds(1)).await.unwrap().unwrap());
        }
    }

    /// Starts a worker. That of a shared proc has an output.
    pub(super) async fn work(&self, slots: usize) {
        let prepared = if let Some(queue) = &self.queue {
            queue.prepare_work(&WorkerOptions::new().concurrency(slots)).await.unwrap()
        } else {
            let settings = workers(shared()).concurrency(slots).to(&["out"]);
            self.node.prepare_work("work", settings).await.unwrap()
        };
        let (offer, mut runs) = mpsc::unbounded_channel();
        prepared.start(move |run| drop(offer.send(run)), drop);
        let sim = self.sim.clone();
        let spans = Arc::clone(&self.spans);
        tokio::spawn(async move {
            while let Some(run) = runs.recv().await {
                assert!(run.begin(drop));
                let claim = run.claim();
                let ms = str::from_utf8(&claim.records()[0].body).unwrap().parse().unwrap();
                let time = Duration::from_millis(ms);
                let start = sim.now();
                let span = Span { start, end: start + time, failures: claim.reclaims };
                spans.lock().unwrap().push(span);
                tokio::spawn(async move {
                    sleep(time).await;
                    run.finish(Outcome::Succeeded(vec!["done".into()]), drop);
                });
            }
        });
    }

    pub(super) fn spans(&self) -> Vec<Span> {
        self.spans.lock().unwrap().clone()
    }

    pub(super) async fn finish(&self) -> Vec<Span> {
        self.node.wait_for_procs(&[self.proc.name()], HOUR).await.unwrap();
        self.spans()
    }
}
