//! A job queue whose workers and members are killed: each job takes effect exactly once.

mod tasks;

use std::collections::BTreeMap;
use std::env;
use std::process::Command;
use std::time::{Duration, Instant};

use libring::{CommitOptions, Headers, Node, Offset, OnMaxReclaims, ProcSettings, Range, Topic};
use tests::WAIT_TIMEOUT;
use tests::members::Members;
use tests::program::Program;

use self::tasks::Tasks;

/// Kills one of three workers and one of four members with SIGKILL, `RING_CYCLES` times (3 by
/// default). Then a worker is suspended until its claim on a job has timed out, and the shard of
/// the dead-letter topic loses its majority. Every second worker uses a single connection.
/// The same workers also run the [`Tasks`].
#[tokio::test(flavor = "multi_thread")]
async fn each_job_takes_effect_once_while_workers_and_members_are_killed() {
    let cycles = env::var("RING_CYCLES").map_or(3, |text| text.parse().expect("a number"));
    let mut queue = Queue::start(cycles).await;
    let mut workers = [(); 3].map(|()| queue.worker());
    for cycle in 0..cycles {
        queue.kill_once(cycle, &mut workers[cycle % 3]).await;
    }
    queue.drain().await;
    queue.tasks.check().await;

    let [first, second, third] = workers;
    second.kill();
    third.kill();
    let other = queue.suspend_past_the_claim(&first).await;
    other.kill();
    queue.lose_the_dead_letter_shard(&first).await;

    queue.drain().await;
    queue.check().await;
}

struct Queue {
    members: Members,
    client: Node,
    tasks: Tasks,
    /// The partition to which the jobs write their effects. `dead` is the dead-letter topic.
    effects: String,
    dead: String,
    /// Two members that form a majority in the dead-letter topic's shard, but not in the shards
    /// that hold the jobs and their effects.
    majority: [usize; 2],
    /// The maximum number of attempts per job.
    attempts: u32,
    /// The names of all committed jobs.
    sent: Vec<String>,
    /// The number of workers that have been started.
    workers: usize,
}

impl Queue {
    async fn start(cycles: usize) -> Self {
        // Each of the two kills of a cycle can cost a job one attempt.
        let attempts = SPARE_ATTEMPTS + 2 * u32::try_from(cycles).expect("few cycles");
        let mut members = Members::new(4, 8);
        members.start_all();
        let client = members.client().await;
        // Each shard has a replica on all members but one.
        let spare = async |name: &str| {
            let replicas = client.partition(name).info().await.expect("all run").replicas;
            let spare = (0..4).find(|k| !replicas.iter().any(|id| id.0 == k + 1));
            usize::try_from(spare.expect("three replicas")).expect("below 4")
        };
        let mut found = vec![(spare("jobs").await, String::new())];
        for name in (0..100).map(|n| format!("n{n}")) {
            let member = spare(&name).await;
            if found.iter().all(|(other, _)| *other != member) {
                found.push((member, name));
            }
            if found.len() == 3 {
                break;
            }
        }
        let [(a, _), (b, effects), (_, dead)] = found.try_into().expect("placements differ");
        let settings = ProcSettings::new()
            .shared()
            .reclaim_timeout(Duration::from_secs(1))
            .backoff(Duration::from_millis(5), Duration::from_millis(50))
            .max_reclaims(attempts)
            .on_max_reclaims(OnMaxReclaims::DeadLetter(dead.clone().into()));
        client.topic("jobs").proc_with("work", settings).create().await.expect("all run");
        Self {
            tasks: Tasks::start(&client, &effects).await,
            members,
            client,
            effects,
            dead,
            majority: [a, b],
            attempts,
            sent: Vec::new(),
            workers: 0,
        }
    }

    fn worker(&mut self) -> Program {
        self.workers += 1;
        let mode = if self.workers.is_multiple_of(2) { "single" } else { "direct" };
        let mut command = Command::new(env!("CARGO_BIN_EXE_worker"));
        command.args([&self.members.addresses(), &self.effects, mode]);
        let worker = Program::spawn(command);
        let _: String = worker.wait_line("ready");
        worker
    }

    /// Kills a member and a worker while jobs are being committed. The worker is killed only after
    /// it has begun a job of this cycle.
    async fn kill_once(&mut self, cycle: usize, worker: &mut Program) {
        let (began, mut batch) = (Instant::now(), 0);
        let mut feed = || {
            batch += 1;
            // A poison job uses all its attempts. In every cycle, these would dominate the load.
            let is_included = |kind: &&&str| **kind != "poison" || cycle.is_multiple_of(5);
            let jobs = KINDS.iter().filter(is_included).enumerate();
            let jobs: Vec<_> =
                jobs.map(|(n, kind)| format!("{kind}/{cycle}/{batch}.{n}")).collect();
            self.sent.extend(jobs.clone());
            let (jobs, tasks) = (send(self.client.topic("jobs"), jobs), self.tasks.add_batch());
            tokio::spawn(async { tokio::join!(tasks, jobs).0 })
        };
        while !worker.output().contains(&format!("/{cycle}/")) {
            assert!(began.elapsed() < WAIT_TIMEOUT, "the worker gets no job: {}", worker.output());
            feed().await.expect("the jobs are committed");
        }
        let feeding = feed();
        self.members.kill(cycle % 4);
        worker.kill();
        feeding.await.expect("the jobs are committed");
        *worker = self.worker();
        self.members.start(cycle % 4);
        self.members.wait_up(cycle % 4);
    }

    /// Suspends the only worker in the middle of a job, until a new worker has finished that job.
    /// Returns the new worker.
    async fn suspend_past_the_claim(&mut self, worker: &Program) -> Program {
        self.send("stale/0").await;
        let _: String = worker.wait_line("holding the stale job");
        worker.freeze();
        let other = self.worker();
        self.drain().await;
        worker.thaw();
        let late = worker.wait_line("the late commit");
        assert!(late.ends_with("Err(Topic(Fenced))"), "{late}");
        other
    }

    /// A job fails its last attempt while the dead-letter topic's shard has no majority. Other jobs
    /// must still be processed.
    async fn lose_the_dead_letter_shard(&mut self, worker: &Program) {
        self.majority.into_iter().for_each(|k| self.members.kill(k));
        let effects = self.client.partition(&self.effects);
        let mut changes = effects.watch(Range::prefix("plain/outage")).await.expect("a majority");
        self.send("poison/outage").await;
        let last = format!("started poison/outage after {} failures", self.attempts - 1);
        let _: String = worker.wait_line(&last);
        self.send("plain/outage").await;
        let changed = tokio::time::timeout(WAIT_TIMEOUT, changes.next()).await;
        changed.expect("a later job is not blocked").expect("its shard has a majority");
        let proc = self.client.topic("jobs").existing_proc("work");
        assert!(proc.status().await.expect("a majority").info.lag >= 1, "the failed job is kept");
        self.members.start_all();
    }

    async fn send(&mut self, job: &str) {
        self.sent.push(job.into());
        send(self.client.topic("jobs"), vec![job.into()]).await;
    }

    /// Waits until all jobs are appended and finished.
    async fn drain(&self) {
        let mut jobs = self.client.topic("jobs").tail(Offset::All).await.expect("a majority");
        for _ in &self.sent {
            let next = tokio::time::timeout(WAIT_TIMEOUT, jobs.next()).await;
            next.expect("no scheduled job is lost").expect("a majority");
        }
        self.client.wait_for_procs(&["work"], WAIT_TIMEOUT).await.expect("all jobs finish");
    }

    async fn check(mut self) {
        self.sent.sort_unstable();
        let jobs = self.client.topic("jobs");
        assert_eq!(jobs.scheduled().await.expect("all run").records, 0);
        let mut appended: Vec<_> = records(&jobs).await.into_iter().map(|(job, _)| job).collect();
        appended.sort_unstable();
        assert!(appended == self.sent, "{} of {} jobs", appended.len(), self.sent.len());

        // Each effect adds an `x` to the job's outcome, and each dead letter adds a `d`.
        let mut outcomes: BTreeMap<String, String> = BTreeMap::new();
        let mut effects = self.client.partition(&self.effects).scan(Range::all());
        while let Some(item) = effects.next().await.expect("all run") {
            outcomes.insert(text(&item.key), text(&item.value));
        }
        for (job, headers) in records(&self.client.topic(&self.dead)).await {
            let attempts = headers.get(Headers::DEAD_ATTEMPTS).map(text);
            let attempts: u32 = attempts.expect("an origin").parse().expect("a number");
            assert!(attempts >= self.attempts, "{job} is dead after {attempts} attempts");
            outcomes.entry(job).or_default().push('d');
        }
        assert!(outcomes.keys().eq(&self.sent), "{} of {} jobs", outcomes.len(), self.sent.len());
        for (job, outcome) in &outcomes {
            assert_eq!(outcome, if job.starts_with("poison") { "d" } else { "x" }, "{job}");
        }
        eprintln!("{} jobs, each finished once", outcomes.len());
    }
}

/// Commits each job exactly once. Retries are safe, because each job has a deduplication key.
async fn send(topic: Topic, jobs: Vec<String>) {
    for job in jobs {
        let mut options = CommitOptions::new().dedupe(job.clone());
        if job.starts_with("scheduled") {
            options = options.delay(Duration::from_millis(300));
        }
        let began = Instant::now();
        while let Err(error) = topic.commit_with(job.clone(), options.clone()).await {
            assert!(began.elapsed() < WAIT_TIMEOUT, "{job}: {error}");
        }
    }
}

async fn records(topic: &Topic) -> Vec<(String, Headers)> {
    let (mut all, mut records) = (Vec::new(), topic.range(..));
    while let Some((log, headers)) = records.next_with_headers().await.expect("all run") {
        all.push((text(&log.body), headers));
    }
    all
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The jobs of one batch. `tests/src/bin/worker.rs` defines their behaviour.
const KINDS: [&str; 10] = [
    "scheduled",
    "slow",
    "plain",
    "flaky",
    "plain",
    "poison",
    "plain",
    "scheduled",
    "plain",
    "plain",
];
/// The attempts that a job has in addition to those that kills can use up.
const SPARE_ATTEMPTS: u32 = 20;
