//! Logical clients that use topics and procs. `oracle/topic.rs` checks the replies.
//!
//! | topics | work |
//! |---|---|
//! | `t0`, `t1`, `t2` | a two-stage pipeline with competing workers; also plain commits |
//! | `t2`, `t3`, `t4` | procs and subscriptions of all kinds are created and destroyed |
//! | `t5` | dead letters |
//! | others | features of protocol version 6: see `topic/workers.rs` and `topic/producers.rs` |
//!
//! All clients except the pipeline's workers act in bursts on one topic, which produces many lock
//! conflicts with few calls.

use std::ops::Bound;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{
    Action, Claimed, GivenOptions, Reply, Source, TopicAction, TransactionAction,
};
use ring_core::ids::{len_u64, len_usize};
use ring_core::rng::Rng;
use ring_core::shard::topic::command::{
    Excess, OnMaxReclaims, ProcRules, Retention, TopicCommand, TopicOp, TopicOutcome,
};
use ring_core::shard::topic::id::{ClaimToken, LogId, Offset, Position};
use ring_core::shard::topic::query::{TopicAnswer, TopicQuery};
use ring_core::shard::transaction::command::Op;

use crate::check::history::{self, Key};
use crate::lock;
use crate::plan::Plan;
use crate::rng::{RngStream, substream};
use crate::workload::pick;
use crate::workload::transaction::burst_every;
use crate::world::Sim;
use crate::world::call::{Ask, Ended, Pending};
use crate::world::clock::Nanos;
use crate::world::net::nanos;

mod procs;
mod producers;
mod sharing;
mod workers;

/// A topic client, which calls any running node.
pub(crate) struct TopicUser {
    sim: Arc<Sim>,
    scene: Arc<Scene>,
    rng: Rng,
    home: usize,
    timeout: Duration,
    /// The token of the client's most recent claim.
    token: Option<ClaimToken>,
    /// Whether the client is a queue user: a client that uses the features of protocol version 6.
    is_new: bool,
}

/// The state that the users of a run share.
pub(crate) struct Scene {
    /// The proc and the output topic of each pipeline stage. In a plan with queue users, the job
    /// queue is a third stage.
    pub(crate) stages: Vec<(Source, Bytes)>,
    /// The shared proc on the topic `jobs`, and its options.
    jobs: (Source, GivenOptions),
    /// The topics `q:1` and `q2`.
    scratch: [Bytes; 2],
    held: Bytes,
    idle: Bytes,
    /// A partition in the last shard, for the keys that queue users write in transactions.
    last_partition: String,
    first_value: u64,
    pub(crate) dead_letters: Bytes,
    /// The topics `t0` to `t4`.
    topics: Vec<Bytes>,
    partitions: Vec<String>,
    /// The RNG that chooses the topic and the work of each burst.
    bursts: Rng,
    burst_every: Nanos,
    round_trip: Duration,
    /// Whether some commits are large enough to span several storage blocks.
    has_large_records: bool,
    /// True in a *mixed* plan. There, other kinds of clients write the same keys, and old claims
    /// are reused.
    is_mixed: bool,
    /// The first claims of the run.
    old_claims: Mutex<Vec<Claimed>>,
    last_number: Mutex<u64>,
    /// The subscriptions that were left open, each with its machine and that machine's start count.
    subscriptions: Mutex<Vec<(Source, usize, u64)>>,
}

impl Scene {
    pub(crate) fn new(plan: &Plan) -> Self {
        let mut rng = RngStream::TopicScene.of(plan.seed);
        let partitions: Vec<String> = (0..4).map(|n| plan.partition(n)).collect();
        let name = |n: usize| {
            let place = n + usize::from(rng.chance(1, 4));
            Bytes::from(format!("{{{}}}t{n}", partitions[place % 4]))
        };
        let mut topics: Vec<Bytes> = (0..6).map(name).collect();
        let dead_letters = topics.remove(5);
        let round_trip = 2 * plan.latency.1 + Duration::from_nanos(plan.pace.sync);
        let mut stage = |n: usize, on_max_reclaims| {
            let timeout = 8 * round_trip + Duration::from_millis(100 + rng.below(900));
            let rules = ProcRules {
                max_reclaims: 2,
                reclaim_timeout: Some(nanos(timeout)),
                on_max_reclaims,
            };
            let (topic, name) = (topics[n].clone(), format!("stage{n}").into());
            (Source { topic, name, create: Some((Offset::All, rules)) }, topics[n + 1].clone())
        };
        let mut stages = vec![
            stage(0, OnMaxReclaims::DeadLetter(dead_letters.clone())),
            stage(1, OnMaxReclaims::Continue),
        ];
        let queues = &mut RngStream::SharedProcScene.of(plan.seed);
        let [jobs, done, first, second, held, idle] =
            ["jobs", "done.v1", "q:1", "q2", "held", "idle"]
                .map(|name| Bytes::from(format!("{{{}}}{name}", pick(queues, &partitions))));
        let timeout = 8 * round_trip + Duration::from_millis(100 + queues.below(900));
        let options =
            workers::job_options(timeout, pick(queues, &[2, 5, 100]), dead_letters.clone());
        let jobs = workers::source(&jobs, String::from("jobs"));
        stages.extend((plan.workload.queue_users > 0).then(|| (jobs.clone(), done)));
        Self {
            stages,
            jobs: (jobs, options),
            scratch: [first, second],
            held,
            idle,
            last_partition: plan
                .partition(u64::from(plan.former_shards.unwrap_or(plan.shards)) - 1),
            first_value: plan.workload.first_value,
            dead_letters,
            topics,
            partitions,
            bursts: rng.fork(substream::TOPIC_BURSTS),
            burst_every: burst_every(plan, BURSTS),
            round_trip,
            has_large_records: plan.limits.log_bytes > 1 << 20 && rng.chance(1, 3),
            is_mixed: plan.workload.is_mixed,
            old_claims: Mutex::default(),
            last_number: Mutex::new(plan.workload.first_value),
            subscriptions: Mutex::default(),
        }
    }
}

impl TopicUser {
    /// Creates a client. Topic users are numbered first, then queue users.
    pub(crate) fn new(sim: &Arc<Sim>, scene: &Arc<Scene>, plan: &Plan, number: usize) -> Self {
        let rng = RngStream::TopicUsers.of(plan.seed).fork(sim.now()).fork(len_u64(number));
        let is_quiet = sim.oracle(|oracle| oracle.is_quiet());
        let timeout = if is_quiet { QUIET_TIMEOUT } else { plan.workload.timeout };
        let (sim, scene) = (Arc::clone(sim), Arc::clone(scene));
        let is_new = number >= plan.workload.topic_users && plan.workload.queue_users > 0;
        Self { sim, scene, rng, home: 0, timeout, token: None, is_new }
    }

    /// Takes part in each burst that begins while this client is idle, until `until`.
    pub(crate) async fn work(mut self, until: Nanos) {
        while let Some(mut burst_rng) = self.next_burst(until).await {
            let (place, name) = (len_usize(burst_rng.below(7) % 5), burst_rng.below(2));
            let topic = self.scene.topics[place].clone();
            for _ in 0..2 {
                self.roam();
                match self.rng.below(if place < 2 { 9 } else { 22 }) {
                    0 | 1 => self.commit_plainly(&topic).await,
                    2..=4 => self.commit_to_many(&topic).await,
                    5..=7 => self.read(&topic).await,
                    8 => self.remove(&topic).await,
                    9 => self.subscribe(&topic).await,
                    10..=15 => self.change_proc(place, name).await,
                    _ => self.use_procs(place, name).await,
                }
            }
        }
    }

    /// Commits through the last machine continuously until `until`, so that any fault of that
    /// machine interrupts a commit.
    pub(crate) async fn produce(mut self, until: Nanos) {
        self.home = self.sim.machines.len() - 1;
        while self.sim.now() < until {
            self.commit_plainly(&self.scene.topics[3].clone()).await;
            self.sim.time.sleep(Duration::from_millis(300)).await;
        }
    }

    /// Waits for the next burst, and returns the RNG that chooses the burst's work. Returns `None`
    /// at once if the burst would not begin before `until`.
    async fn next_burst(&mut self, until: Nanos) -> Option<Rng> {
        let every = self.scene.burst_every;
        let burst = Some(self.sim.now() / every + 1).filter(|burst| burst * every < until)?;
        self.sim.time.sleep(Duration::from_nanos(burst * every - self.sim.now())).await;
        self.pause(6).await;
        Some(self.scene.bursts.fork(burst))
    }

    /// Creates another client of the same node, to make a concurrent call.
    fn fork(&mut self) -> Self {
        let (sim, scene) = (Arc::clone(&self.sim), Arc::clone(&self.scene));
        Self { sim, scene, rng: Rng::new(self.rng.next()), token: None, ..*self }
    }

    /// Sends up to three commits without waiting between them.
    async fn commit_plainly(&mut self, topic: &Bytes) {
        let mut calls = Vec::new();
        for _ in 0..=self.rng.below(3) {
            let commit = TopicCommand::Commit { bodies: self.bodies() };
            calls.push(self.begin(topic, Action::Topic(TopicAction::Write(commit))));
        }
        let mut ids = Vec::new();
        for call in calls {
            if let Ended::Answered(Ok(Reply::Topic(TopicOutcome::Appended(id)))) =
                self.end(call).await
            {
                ids.push(id);
            }
        }
        if !ids.is_sorted() {
            self.fail(
                "LOG",
                format!("commits of one caller to {topic:?} are out of order: {ids:?}"),
            );
        }
    }

    /// Commits to several topics. The next call may reach one of the topics before the
    /// transaction's decision does.
    async fn commit_to_many(&mut self, topic: &Bytes) {
        let mut topics = vec![topic.clone()];
        for _ in 0..=self.rng.below(3) {
            topics.push(pick(&mut self.rng, &self.scene.topics));
        }
        let mut ops: Vec<_> = topics.iter().map(|topic| append(topic, self.bodies())).collect();
        // Add a contended key, so that a lock conflict aborts some attempts after their records
        // have been assigned positions.
        if self.rng.chance(1, 2) {
            ops.push(self.put(&self.scene.partitions[2], "last", &self.number().to_string()));
        }
        self.transact(ops).await;
        let topic = pick(&mut self.rng, &topics);
        self.roam();
        match self.rng.below(3) {
            0 => self.commit_plainly(&topic).await,
            1 => self.read(&topic).await,
            _ => drop(self.ask(&topic, TopicQuery::Info).await),
        }
    }

    async fn read(&mut self, topic: &Bytes) {
        let limit = pick(&mut self.rng, &[1, 2, 5, 100]);
        let query = match self.rng.below(10) {
            0 => TopicQuery::Info,
            1 | 2 => {
                let end =
                    self.sim.oracle(|oracle| oracle.last_record(topic)).map_or(0, |id| id.seq + 1);
                let from = if self.rng.chance(1, 3) { end } else { self.rng.below(end + 1) };
                TopicQuery::Follow { from, limit, generation: Some(0) }
            }
            3 => {
                let query = pick(
                    &mut self.rng,
                    &[TopicQuery::DescribeAll, TopicQuery::InspectAll { after: Bytes::new() }],
                );
                let partition = pick(&mut self.rng, &self.scene.partitions);
                let shard = Some(self.sim.oracle(|oracle| oracle.home_of(&partition)));
                let after = pick(&mut self.rng, &[Bytes::new(), topic.clone()]);
                self.call(&after, TopicAction::Ask { query, shard }).await;
                return;
            }
            _ => TopicQuery::Page {
                from: self.a_bound(topic),
                to: self.a_bound(topic),
                reverse: self.rng.chance(1, 2),
                limit,
            },
        };
        self.ask(topic, query).await;
    }

    /// Reads all retained records of a topic, page by page.
    async fn read_all(&self, topic: &Bytes) {
        let range =
            |from| TopicQuery::Page { from, to: Bound::Unbounded, reverse: false, limit: 1_000 };
        let mut from = Bound::Unbounded;
        while let Some(TopicAnswer::Records { rest, .. }) = self.ask(topic, range(from)).await
            && !rest.is_empty()
        {
            from = Bound::Included(Position::Seq(rest.start));
        }
    }

    async fn remove(&mut self, topic: &Bytes) {
        let mut limit = |most| self.rng.chance(1, 2).then(|| self.rng.below(most));
        let excess = Excess { age: limit(4_000_000_000), bytes: limit(300), count: limit(20) };
        let interval = 100_000_000 + self.rng.below(2_000_000_000);
        let command = match self.rng.below(6) {
            0 => TopicCommand::Retain(None),
            2 if self.is_new && excess != Excess::default() => {
                TopicCommand::RetainFinished(Retention { excess, interval })
            }
            1 | 2 => TopicCommand::Retain(Some(Retention { excess, interval })),
            _ => TopicCommand::Collect(excess),
        };
        self.call(topic, TopicAction::Write(command)).await;
    }

    /// Builds a put of `key` or, in a mixed plan, of a key that all clients write.
    fn put(&self, partition: &str, key: &str, value: &str) -> Op<Bytes> {
        let (key, value) = match self.scene.is_mixed {
            true => ("k0", format!("{key}:{value}")),
            false => (key, value.to_owned()),
        };
        let put = history::Op::Put {
            key: Key::new(partition, key),
            value: history::Value::from(&*value),
        };
        self.sim.oracle(|oracle| oracle.watches.on_writing(&put));
        let (partition, key) = (partition.to_owned().into(), key.to_owned().into());
        Op::Put { partition, key, value: value.into() }
    }

    async fn transact(&self, mut ops: Vec<Op<Bytes>>) -> Ended {
        let number = self
            .sim
            .oracle(|oracle| oracle.on_transaction(self.home, nanos(self.timeout), &mut ops));
        let action = Action::Transaction(TransactionAction::Commit { ops });
        let ended = self.end(self.begin(&Bytes::new(), action)).await;
        self.sim.oracle(|oracle| oracle.on_transaction_ended(number, &ended, self.sim.now()));
        ended
    }

    async fn ask(&self, topic: &Bytes, query: TopicQuery) -> Option<TopicAnswer> {
        let ended = self.call(topic, TopicAction::Ask { query, shard: None }).await;
        if let Ended::Answered(Ok(Reply::TopicAnswer(answer))) = ended {
            Some(*answer)
        } else {
            None
        }
    }

    async fn call(&self, topic: &Bytes, action: TopicAction) -> Ended {
        self.end(self.begin(topic, Action::Topic(action))).await
    }

    fn begin(&self, topic: &Bytes, action: Action) -> (u64, Pending) {
        let number = self.sim.oracle(|oracle| oracle.on_topic_call(topic, &action));
        let partition = String::from_utf8_lossy(topic).into_owned();
        self.note(format!("call {number}: {partition} {action:?}"));
        let ask = Ask { timeout: self.timeout, partition, action };
        (number, self.sim.machines[self.home].inbox.call(ask))
    }

    async fn end(&self, (number, pending): (u64, Pending)) -> Ended {
        let ended = pending.await;
        let clock = lock(&self.sim.machines[self.home].clock).clone();
        self.note(format!("call {number}: {ended:?}"));
        self.sim.oracle(|oracle| oracle.on_topic_ended(number, &ended, &clock, self.sim.now()));
        ended
    }

    fn note(&self, mut words: String) {
        words.truncate(400);
        self.sim.note(self.home, words);
    }

    fn fail(&self, check: &'static str, problem: String) {
        self.sim.oracle(|oracle| oracle.fail(check, problem));
    }

    /// Sleeps for a random time of at most `round_trips` round trips.
    async fn pause(&mut self, round_trips: u32) {
        let time = self.rng.duration(Duration::ZERO, round_trips * self.scene.round_trip);
        self.sim.time.sleep(time).await;
    }

    /// Switches to a random running node.
    fn roam(&mut self) {
        let homes = self.sim.serving();
        if !homes.is_empty() {
            self.home = pick(&mut self.rng, &homes);
        }
    }

    /// Switches to a random running member.
    fn roam_members(&mut self) {
        let mut homes = self.sim.serving();
        homes.retain(|home| *home < self.sim.members);
        self.home = pick(&mut self.rng, &homes);
    }

    fn a_bound(&mut self, topic: &Bytes) -> Bound<Position> {
        let position = self.a_position(topic);
        pick(
            &mut self.rng,
            &[Bound::Included(position), Bound::Excluded(position), Bound::Unbounded],
        )
    }

    /// A position at a record, next to a record, or slightly in the future.
    fn a_position(&mut self, topic: &Bytes) -> Position {
        let last = self.sim.oracle(|oracle| oracle.last_record(topic)).unwrap_or_default();
        let seq = self.rng.below(last.seq + 4);
        let near = self.sim.oracle(|oracle| oracle.log_at(topic, seq)).unwrap_or(last);
        let ms = near.ms.saturating_add_signed(pick(&mut self.rng, &[0, 0, 0, -1, 1, 2_000]));
        pick(
            &mut self.rng,
            &[Position::Seq(seq), Position::Ms(ms), Position::Id(LogId { ms, seq })],
        )
    }

    fn bodies(&mut self) -> Vec<Bytes> {
        let is_large = self.scene.has_large_records && self.rng.chance(1, 20);
        let (count, most) = if is_large { (4, 36_000) } else { (1 + self.rng.below(3), 20) };
        let body = |_| {
            let padding = ".".repeat(len_usize(self.rng.below(most)));
            Bytes::from(format!("{}{padding}", self.number()))
        };
        (0..count).map(body).collect()
    }

    /// Returns a unique number for a record's body.
    fn number(&self) -> u64 {
        let mut last = lock(&self.scene.last_number);
        *last += 1;
        *last
    }
}

fn append(topic: &Bytes, bodies: Vec<Bytes>) -> Op<Bytes> {
    Op::Topic { topic: topic.clone(), op: TopicOp::Append { ms: None, bodies } }
}

/// The number of bursts in the fault phase.
const BURSTS: u64 = 16;
/// The timeout of a call in a healthy cluster.
const QUIET_TIMEOUT: Duration = Duration::from_secs(15);
