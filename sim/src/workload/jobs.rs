//! Logical clients of job queues. `oracle/jobs.rs` checks the replies.
//!
//! | module | clients |
//! |---|---|
//! | this one | producers, which add jobs directly and in transactions |
//! | `workers` | workers, which complete, fail, postpone and abandon jobs |
//! | `takers` | clients that take jobs from several queues |
//! | `manager` | settings, schedules, `retry`, `remove`, `clear`, `destroy` and lists |
//! | `tracker` | refs, children, `wait` and `cancel` |
//! | `heavy` | loads that fill a disk |
//! | `idle` | idle workers on every node |

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Reply, Source, TopicAction, TransactionAction};
use ring_core::ids::{len_u64, len_usize};
use ring_core::rng::Rng;
use ring_core::shard::topic::command::{Due, ProcOp, TopicCommand, TopicOp, TopicOutcome};
use ring_core::shard::topic::job::command::{JobCommand, NewJob, default_proc};
use ring_core::shard::transaction::command::Op;

use super::pick;
use crate::check::history::{self, Key};
use crate::jobs::SECOND_PROC;
use crate::lock;
use crate::plan::{JobLoad, Plan};
use crate::rng::RngStream;
use crate::world::Sim;
use crate::world::call::{Ask, Ended};
use crate::world::clock::Nanos;
use crate::world::net::nanos;

mod heavy;
mod idle;
mod manager;
mod takers;
mod tracker;
mod workers;

/// A client of job queues, which calls any running node.
pub(crate) struct JobUser {
    sim: Arc<Sim>,
    scene: Arc<Scene>,
    rng: Rng,
    home: usize,
    timeout: Duration,
}

/// The state that the job users of a run share.
pub(crate) struct Scene {
    /// The queues of the ordinary work. The last may be a second queue on the first topic.
    pub(crate) queues: Vec<Source>,
    /// The queues that only a heavy load uses.
    heavy: Vec<Source>,
    /// The queue whose timers and costs are measured in the healthy cluster.
    paced: Source,
    partitions: Vec<String>,
    load: JobLoad,
    /// The plan has no faults, so only a lack of space can delay a call.
    is_calm: bool,
    /// The capacity of each disk, or 0 if it is not limited.
    disk_bytes: u64,
    /// The average pause between two actions of a user.
    period: Duration,
    /// The longest time that a write takes in an idle, healthy cluster.
    round_trip: Duration,
    last_number: AtomicU64,
}

impl Scene {
    pub(crate) fn new(plan: &Plan) -> Self {
        let mut rng = RngStream::JobScene.of(plan.seed);
        let partitions: Vec<String> = (0..4).map(|n| plan.partition(n)).collect();
        let mut queue = |name: &str| {
            let topic = Bytes::from(format!("{{{}}}queue.{name}", pick(&mut rng, &partitions)));
            Source { name: default_proc(&topic).into(), topic, create: None }
        };
        let mut queues = Vec::from(["a", "b"].map(&mut queue));
        let heavy = Vec::from(["h0", "h1", "h2", "h3"].map(&mut queue));
        let paced = queue("paced");
        if rng.chance(1, 4) {
            queues.push(Source { name: SECOND_PROC.into(), ..queues[0].clone() });
        }
        let machine_time = Duration::from_nanos(2 * plan.pace.sync + 2 * plan.pace.store);
        Self {
            queues,
            heavy,
            paced,
            partitions,
            load: plan.workload.job_load,
            is_calm: plan.faults.is_empty() && !plan.unreliable,
            disk_bytes: plan.disk_bytes.unwrap_or(0),
            period: (plan.chaos / ACTIONS).max(Duration::from_millis(200)),
            round_trip: 2 * plan.latency.1 + machine_time,
            last_number: AtomicU64::new(plan.workload.first_value),
        }
    }
}

impl JobUser {
    pub(crate) fn new(sim: &Arc<Sim>, scene: &Arc<Scene>, plan: &Plan, number: usize) -> Self {
        let rng = RngStream::JobUsers.of(plan.seed).fork(sim.now()).fork(len_u64(number));
        let is_quiet = sim.oracle(|oracle| oracle.is_quiet());
        let timeout = if is_quiet { QUIET_TIMEOUT } else { plan.workload.timeout };
        Self { sim: Arc::clone(sim), scene: Arc::clone(scene), rng, home: 0, timeout }
    }

    /// Adds jobs until `until`.
    pub(crate) async fn produce(mut self, until: Nanos) {
        while let Some(queue) = self.next_action(until).await {
            match self.rng.below(8) {
                0 | 1 => {
                    let mut ops = vec![self.addition(&queue), self.put()];
                    let other = pick(&mut self.rng, &self.scene.queues);
                    if self.rng.chance(1, 3) {
                        ops.push(self.addition(&other));
                    }
                    self.transact(ops).await;
                }
                // As a client of 0.3.0 does.
                2 => {
                    let commit = TopicCommand::Commit { bodies: vec![self.payload()] };
                    self.call(&queue, TopicAction::Write(commit)).await;
                }
                _ => {
                    let jobs = self.jobs();
                    self.write(&queue, JobCommand::Add { jobs, dedupe: None }).await;
                }
            }
        }
    }

    /// Pauses, and chooses a node and a queue. Returns `None` at `until`.
    async fn next_action(&mut self, until: Nanos) -> Option<Source> {
        let pause = nanos(self.rng.duration(Duration::ZERO, 2 * self.scene.period));
        let left = until.saturating_sub(self.sim.now());
        self.sim.time.sleep(Duration::from_nanos(pause.min(left))).await;
        self.roam();
        (pause < left).then(|| pick(&mut self.rng, &self.scene.queues))
    }

    fn addition(&mut self, Source { topic, name, .. }: &Source) -> Op<Bytes> {
        let op = TopicOp::Add { ms: None, name: name.clone(), jobs: self.jobs() };
        Op::Topic { topic: topic.clone(), op }
    }

    fn jobs(&mut self) -> Vec<NewJob<Bytes>> {
        let wall_ms = lock(&self.sim.machines[self.home].clock).now(self.sim.now()).wall_ms;
        let dues = [
            Due::After(0),
            Due::After(700),
            Due::After(5_000),
            Due::At(wall_ms - 9),
            Due::At(wall_ms + 2_000),
        ];
        let count = pick(&mut self.rng, &[1, 1, 2, 4]);
        let job = |_| {
            let mut job = plain(self.payload());
            job.key = self.rng.chance(2, 3).then(|| self.key());
            job.priority = pick(&mut self.rng, &[0, 0, 0, 0, -1, 1, 5]);
            job.due = self.rng.chance(1, 4).then(|| pick(&mut self.rng, &dues));
            job
        };
        (0..count).map(job).collect()
    }

    fn payload(&mut self) -> Bytes {
        let is_large = self.scene.load == JobLoad::Large && self.rng.chance(1, 4);
        let len = self.rng.below(if is_large { LARGE_BYTES_MAX } else { 20 });
        self.unique(len)
    }

    /// Text that no other call of the run has, with this much padding.
    fn unique(&self, padding: u64) -> Bytes {
        let number = self.scene.last_number.fetch_add(1, Ordering::Relaxed);
        format!("j{number}{}", ".".repeat(len_usize(padding))).into()
    }

    fn key(&mut self) -> Bytes {
        pick(&mut self.rng, &["a", "a", "b", "c"]).into()
    }

    /// A put in any shard, which makes most transactions span several.
    fn put(&mut self) -> Op<Bytes> {
        let partition = pick(&mut self.rng, &self.scene.partitions);
        let key = pick(&mut self.rng, &["job0", "job1", "job2"]);
        let value = self.unique(0);
        let put =
            history::Op::Put { key: Key::new(&partition, key), value: history::parse(&value) };
        self.sim.oracle(|oracle| oracle.watches.on_writing(&put));
        Op::Put { partition: partition.into(), key: key.into(), value }
    }

    async fn transact(&self, mut ops: Vec<Op<Bytes>>) {
        let timeout = nanos(self.timeout);
        let number = self.sim.oracle(|oracle| oracle.on_transaction(self.home, timeout, &mut ops));
        let ended = self.submit(&[], Action::Transaction(TransactionAction::Commit { ops })).await;
        self.sim.oracle(|oracle| oracle.on_transaction_ended(number, &ended, self.sim.now()));
    }

    async fn write(&self, queue: &Source, command: JobCommand<Bytes>) -> Ended {
        self.call(queue, TopicAction::Job { name: queue.name.clone(), command }).await
    }

    async fn change(&self, queue: &Source, op: ProcOp<Bytes>) -> Ended {
        self.call(queue, TopicAction::Proc { name: queue.name.clone(), op }).await
    }

    async fn call(&self, queue: &Source, action: TopicAction) -> Ended {
        self.submit(&queue.topic, Action::Topic(action)).await
    }

    async fn submit(&self, topic: &[u8], action: Action) -> Ended {
        let partition = String::from_utf8_lossy(topic).into_owned();
        self.note(format!("{partition} {action:?}"));
        let ask = Ask { timeout: self.timeout, partition, action };
        let ended = self.sim.machines[self.home].inbox.call(ask).await;
        self.note(format!("{ended:?}"));
        self.sim.oracle(|oracle| oracle.on_job_call_ended(&ended));
        ended
    }

    fn note(&self, mut words: String) {
        words.truncate(300);
        self.sim.note(self.home, words);
    }

    /// Creates another client of the same node, to make a concurrent call.
    fn fork(&mut self) -> Self {
        let rng = Rng::new(self.rng.next());
        Self { sim: Arc::clone(&self.sim), scene: Arc::clone(&self.scene), rng, ..*self }
    }

    /// Switches to a random running node.
    fn roam(&mut self) {
        let homes = self.sim.serving();
        if !homes.is_empty() {
            self.home = pick(&mut self.rng, &homes);
        }
    }
}

fn plain(body: Bytes) -> NewJob<Bytes> {
    let mut job = NewJob::default();
    job.body = body;
    job
}

fn outcome_of(ended: &Ended) -> Option<TopicOutcome> {
    if let Ended::Answered(Ok(Reply::Topic(outcome))) = ended { Some(*outcome) } else { None }
}

/// The approximate number of actions of each user in the fault phase.
const ACTIONS: u32 = 25;
/// The size of the largest payload under [`JobLoad::Large`].
const LARGE_BYTES_MAX: u64 = 48 << 10;
/// The timeout of a call in a healthy cluster.
const QUIET_TIMEOUT: Duration = Duration::from_secs(15);
