//! Many idle worker nodes: what a job costs, and how soon it starts.

use std::time::Duration;

use libring::simulation::{Sim, Simulation};
use libring::{
    JobError, JobOptions, Node, ProcSettings, ProcessorSettings, QueueSettings, Rate, WorkerOptions,
};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{Texts, add, keyed, millis};
use crate::common::hosts::{client, seconds, small};

#[derive(Clone, Copy, Debug)]
enum Kind {
    Queue,
    SharedProc,
}

/// Worker nodes on the hosts `w0`, `w1` and so on, which begin to wait in that order.
#[derive(Clone, Copy, Debug)]
struct Setup {
    kind: Kind,
    members: usize,
    workers: u64,
    concurrency: u16,
    run_time: Duration,
}

struct Fleet {
    setup: Setup,
    producer: Node,
    queue: Texts,
    /// The worker of each start.
    starts: mpsc::UnboundedReceiver<u64>,
}

const KINDS: [Kind; 2] = [Kind::Queue, Kind::SharedProc];
const SETUP: Setup =
    Setup { kind: Kind::Queue, members: 1, workers: 20, concurrency: 2, run_time: Duration::ZERO };

impl Setup {
    fn run(self, test: impl AsyncFn(&Sim, &mut Fleet)) {
        Simulation::new().seeds(1).run(async |sim| {
            let join = sim.cluster_with(self.members, &small());
            let producer = client(&join).await;
            producer.partition("p").put("leader", "elected").await.unwrap();
            let (started, starts) = mpsc::unbounded_channel();
            for number in 0..self.workers {
                let join = join.clone();
                let started = started.clone();
                sim.host(&format!("w{number}"), move || {
                    self.work(number, join.clone(), started.clone())
                });
                sleep(millis(20)).await;
            }
            sleep(seconds(1)).await;
            let queue = producer.queue("mail");
            test(&sim, &mut Fleet { setup: self, producer, queue, starts }).await;
        });
    }

    async fn work(self, number: u64, join: Vec<String>, started: mpsc::UnboundedSender<u64>) {
        let node = client(&join).await;
        let run = move || {
            let _ = started.send(number); // The test may have ended.
            sleep(self.run_time)
        };
        match self.kind {
            Kind::Queue => {
                let options = WorkerOptions::new().concurrency(self.concurrency.into());
                let handler = move |_| succeed::<(), JobError>(run());
                let queue: Texts = node.queue("mail");
                let _worker = queue.work(options, handler).await.unwrap();
                std::future::pending().await
            }
            Kind::SharedProc => {
                let settings = ProcessorSettings::new(&["mail"])
                    .proc(ProcSettings::new().shared())
                    .concurrency(self.concurrency.into());
                let handler = move |_| succeed(run());
                let _processor = node.processor_with("work", settings, handler).await.unwrap();
                std::future::pending().await
            }
        }
    }
}

async fn succeed<T: Default, E>(run: impl Future<Output = ()>) -> Result<T, E> {
    run.await;
    Ok(T::default())
}

impl Fleet {
    /// Adds jobs concurrently, each with its own write.
    async fn add(&self, jobs: u64) {
        let mut calls = JoinSet::new();
        for _ in 0..jobs {
            let queue = self.queue.clone();
            let topic = self.producer.topic("mail");
            match self.setup.kind {
                Kind::Queue => {
                    calls.spawn(async move { add(&queue, "a", JobOptions::new()).await })
                }
                Kind::SharedProc => calls.spawn(async move { topic.commit("a").await.unwrap() }),
            };
        }
        calls.join_all().await;
    }

    async fn expect_starts(&mut self, jobs: u64, limit: Duration) {
        let all = async {
            for _ in 0..jobs {
                self.starts.recv().await.unwrap();
            }
        };
        assert!(timeout(limit, all).await.is_ok(), "a job waits for {limit:?}: {:?}", self.setup);
    }

    async fn writes(&self) -> u64 {
        let mut writes = 0;
        for member in self.producer.members() {
            writes += self.producer.activity(member.id).await.unwrap().writes_served;
        }
        writes
    }

    /// Checks that the jobs since `writes` returned `before` have cost at most 5 writes each.
    async fn check_cost(&self, before: u64, jobs: u64) {
        sleep(self.setup.run_time + millis(300)).await;
        let writes = self.writes().await - before;
        assert!(writes <= 5 * jobs, "{jobs} jobs cost {writes} writes: {:?}", self.setup);
    }
}

#[test]
fn a_job_costs_at_most_five_writes_with_100_idle_nodes() {
    for kind in KINDS {
        Setup { kind, workers: 100, ..SETUP }.run(async |_, fleet| {
            let before = fleet.writes().await;
            for _ in 0..10 {
                fleet.add(1).await;
                fleet.expect_starts(1, millis(80)).await;
                sleep(millis(50)).await;
            }
            fleet.check_cost(before, 10).await;
        });
    }
}

/// In a large fleet, the node that has waited longest may have lost its session.
#[test]
fn a_job_is_cheap_after_a_long_idle_time() {
    for concurrency in [2, 1] {
        Setup { workers: 3, concurrency, ..SETUP }.run(async |_, fleet| {
            for _ in 0..8 {
                sleep(seconds(10)).await;
                fleet.producer.partition("p").put("session", "kept").await.unwrap();
            }
            let before = fleet.writes().await;
            fleet.add(1).await;
            fleet.expect_starts(1, millis(80)).await;
            fleet.check_cost(before, 1).await;
        });
    }
}

#[test]
fn a_stream_of_jobs_is_cheap_on_three_members() {
    for concurrency in [1, 16] {
        Setup { members: 3, concurrency, ..SETUP }.run(async |_, fleet| {
            let before = fleet.writes().await;
            for _ in 0..200 {
                fleet.add(1).await;
            }
            fleet.expect_starts(200, millis(300)).await;
            fleet.check_cost(before, 200).await;
        });
    }
}

#[test]
fn a_burst_reaches_as_many_nodes_as_it_needs() {
    for kind in KINDS {
        Setup { kind, workers: 40, concurrency: 1, run_time: millis(500), ..SETUP }.run(
            async |_, fleet| {
                for jobs in [40, 5] {
                    let before = fleet.writes().await;
                    fleet.add(jobs).await;
                    fleet.expect_starts(jobs, millis(150)).await;
                    fleet.check_cost(before, jobs).await;
                }
            },
        );
    }
}

#[test]
fn a_backlog_behind_a_limit_wakes_few_nodes() {
    let rate = Rate::new(10, seconds(1)).burst(1);
    let limits = [
        (QueueSettings::new().rate(rate), JobOptions::new()),
        (QueueSettings::new().max_running(1), JobOptions::new()),
        (QueueSettings::new(), keyed("acme")),
    ];
    for (settings, options) in limits {
        SETUP.run(async |_, fleet| {
            fleet.queue.configure(settings.clone()).await.unwrap();
            let before = fleet.writes().await;
            for _ in 0..20 {
                add(&fleet.queue, "a", options.clone()).await;
            }
            fleet.expect_starts(20, millis(2500)).await;
            fleet.check_cost(before, 20).await;
        });
    }
}

#[test]
fn a_job_passes_frozen_and_silent_nodes() {
    let faults: [fn(&Sim, &str); 2] = [|sim, host| sim.pause(host, seconds(60)), Sim::power_cut];
    for kind in KINDS {
        for fault in faults {
            Setup { kind, ..SETUP }.run(async |sim, fleet| {
                (0..SETUP.workers - 1).for_each(|number| fault(sim, &format!("w{number}")));
                fleet.add(1).await;
                fleet.expect_starts(1, millis(700)).await;
            });
        }
    }
}

#[test]
fn a_rate_and_a_burst_pass_frozen_nodes() {
    for settings in [QueueSettings::new().rate(Rate::new(10, seconds(1))), QueueSettings::new()] {
        Setup { concurrency: 1, run_time: seconds(5), ..SETUP }.run(async |sim, fleet| {
            fleet.queue.configure(settings.clone()).await.unwrap();
            for number in (0..SETUP.workers).step_by(2) {
                sim.pause(&format!("w{number}"), seconds(60));
            }
            fleet.add(10).await;
            fleet.expect_starts(10, seconds(3)).await;
        });
    }
}

#[test]
fn crashed_nodes_delay_no_job() {
    for kind in KINDS {
        Setup { kind, ..SETUP }.run(async |sim, fleet| {
            (0..SETUP.workers - 1).for_each(|number| sim.crash(&format!("w{number}")));
            sleep(millis(20)).await;
            fleet.add(1).await;
            fleet.expect_starts(1, millis(80)).await;
        });
    }
}
