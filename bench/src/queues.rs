//! `bench queues`: many workers on one shared proc, the cost of records that are not yet due, and
//! counters.
//!
//! Each part starts its own three members, and calls them from one client in this process. A *run*
//! processes a fixed number of no-op jobs that were committed earlier. Workers claim one job at a
//! time. The run ends when the response to the last ack arrives. The parts `workers` and `waiting`
//! consist of such runs. The part `increment` compares increments of one key with puts to 10,000
//! keys of the same partition. The part `jobs` compares a `Queue` with a shared processor.
//!
//! In `workers`, JetStream has a stream and a pull consumer with three replicas each, and syncs
//! every write. Each ack is explicit and confirmed. Workers of both systems either request each
//! job separately, or prefetch jobs, as libring's worker loop (a *processor*) does.
//!
//! Not measured: a network, failing jobs, commits during a run.

mod jetstream;
mod jobs;
mod payments;
mod waiting;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use libring::{
    Claim, CommitOptions, Error, Partition, Proc, ProcSettings, ProcessorSettings, Topic,
};
use serde_json::json;
use tokio::runtime::Runtime;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::cluster::load::{Call, Caller, Load, Span};
use crate::cluster::ring::Ring;
use crate::cluster::{self, Results, Servers, System};
use crate::process::{Directory, own_cpu};
use crate::report::{Columns, Section, float, median, range, show};
use crate::topics::bodies;

/// The parameters of the benchmark.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) parts: Vec<Part>,
    pub(crate) rounds: usize,
    /// The number of jobs in one run.
    pub(crate) jobs: u64,
    /// The number of scheduled records and the number of pending retries in the part `waiting`.
    pub(crate) scheduled: u64,
    pub(crate) retries: u64,
    /// The part `jobs` has backlogs of `scheduled` jobs. Those that take longer to build have this
    /// size: dead jobs, retrying jobs and keys.
    pub(crate) small_backlog: u64,
    /// The duration of one measurement of `increment`. The part `waiting` measures idle CPU time
    /// for four times this duration.
    pub(crate) window: Duration,
    /// Where data directories are made.
    pub(crate) data: PathBuf,
}

/// A part of the benchmark.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Part {
    /// 256 workers on one proc, compared with JetStream.
    Workers,
    /// The claim rate with and without scheduled records and pending retries.
    Waiting,
    /// Increments of one key, compared with puts.
    Increment,
    /// Transactions that pay into one account, by increment and by read and write.
    Payments,
    /// A queue with keys, rates and backlogs, compared with a shared processor.
    Jobs,
}

/// How workers get their jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fetch {
    Separately,
    Ahead,
}

/// The result of one run.
#[derive(Clone, Copy, Debug, serde::Serialize)]
struct Run {
    per_second: f64,
    /// CPU time of the servers and the client, in µs per job.
    cpu_us: f64,
}

/// Three members and their client. The fields are dropped in this order.
struct Members {
    client: Ring,
    servers: Servers,
    _dir: Directory,
}

struct Worker(Proc);

struct Counter(Partition);

pub(crate) fn run(plan: &Plan, ring: &Path) -> Result<Section, String> {
    let mut section = Section {
        name: String::from("queues"),
        title: String::from("shared procs, waiting records, increments and jobs"),
        about: vec![format!(
            "Three server processes on one disk, one client process with {WORKERS} workers or \
             callers; every write is synced. Medians of {} alternating rounds. A run has {} empty \
             jobs of {BODY_BYTES} bytes.",
            plan.rounds, plan.jobs
        )],
        tables: Vec::new(),
        notes: Vec::new(),
        figures: json!({}),
    };
    for part in &plan.parts {
        Runtime::new().map_err(|e| format!("no runtime: {e}"))?.block_on(async {
            match part {
                Part::Workers => workers(plan, ring, &mut section).await,
                Part::Waiting => waiting::run(plan, ring, &mut section).await,
                Part::Payments => payments::run(plan, ring, &mut section).await,
                Part::Jobs => jobs::run(plan, ring, &mut section).await,
                Part::Increment => increment(plan, ring, &mut section).await,
            }
        })?;
    }
    Ok(section)
}

async fn workers(plan: &Plan, ring: &Path, section: &mut Section) -> Result<(), String> {
    let members = Members::start(plan, ring, "workers").await?;
    let topic = members.client.topic(0, "jobs");
    fill(&topic, plan.jobs, None).await?;
    let systems = cluster::available(&[System::Ring, System::JetStream], &mut section.notes);
    let mut peer = None;
    if systems.contains(&System::JetStream) {
        peer = Some(jetstream::Stream::start(plan).await?);
        let version = crate::topics::jetstream::version().unwrap_or_default();
        section.about.push(format!("JetStream is {version}."));
    }
    let mut table =
        Columns::new(&[&["jobs are fetched", "system"][..], &RUN, &["rate / JetStream"]].concat());
    for (fetch, label) in [(Fetch::Separately, "separately"), (Fetch::Ahead, "ahead")] {
        let mut runs = vec![Vec::new(); systems.len()];
        for (round, k) in turns(plan.rounds, systems.len()) {
            // Each run has a new consumer, which reads the same records.
            let name = format!("{label}-{round}");
            runs[k].push(match (peer.as_ref().filter(|_| systems[k] != System::Ring), fetch) {
                (Some(peer), _) => peer.work(&name, fetch, plan.jobs).await?,
                (None, Fetch::Ahead) => members.process(&topic, &name, plan.jobs).await?,
                (None, Fetch::Separately) => {
                    members.work(&shared(&topic, &name).await?, plan.jobs).await?
                }
            });
        }
        for (system, ours) in systems.iter().zip(&runs) {
            let theirs = runs.get(1).map_or(&[][..], Vec::as_slice);
            let mut row = vec![String::from(label), String::from(system.name())];
            row.extend(cells(ours));
            row.push(ratio(ours, theirs, |run| run.per_second));
            table.rows.push(row);
            section.figures["workers"][label][system.name()] = json!(ours);
        }
    }
    section.tables.push(table);
    members.client.close().await
}

async fn increment(plan: &Plan, ring: &Path, section: &mut Section) -> Result<(), String> {
    let members = Members::start(plan, ring, "increment").await?;
    let Members { client, servers, .. } = &members;
    let span = Span { warmup: plan.window / 4, window: plan.window };
    let puts = Load { call: Call::Put, callers: WORKERS, keys: 10_000, value_bytes: 64 };
    let places = [("put", WORKERS), ("increment", WORKERS)];
    let mut results = Results::new();
    for (round, k) in turns(plan.rounds, places.len()) {
        let measured = if k == 0 {
            cluster::measure(servers, round, span, puts.callers(client)).await
        } else {
            let counters = (0..WORKERS).map(|_| Counter(client.partition(0).clone())).collect();
            cluster::measure(servers, round, span, counters).await
        };
        section.notes.extend(measured.problem(places[k]));
        results.entry((places[k], System::Ring)).or_default().push(measured);
    }
    let [puts, increments] = places.map(|place| &results[&(place, System::Ring)]);
    section.notes.push(format!(
        "Increments of one key reach {} of the put rate.",
        ratio(increments, puts, |measured| measured.per_second)
    ));
    let (table, figures) = cluster::rates(&results);
    section.tables.push(table);
    section.figures["increment"] = figures.into();
    members.client.close().await
}

impl Members {
    async fn start(plan: &Plan, ring: &Path, name: &str) -> Result<Self, String> {
        let dir = Directory::new(&plan.data, &format!("queues-{name}"))?;
        let mut servers = cluster::ring::start(ring, dir.path())?;
        let addresses = servers.addresses.clone();
        let client = cluster::connect(&mut servers, || Ring::connect(&addresses, 1)).await?;
        Ok(Self { client, servers, _dir: dir })
    }

    /// Measures a run in which each worker claims a job and then acks it.
    async fn work(&self, proc: &Proc, jobs: u64) -> Result<Run, String> {
        measure(&self.servers, jobs, repeat(jobs, || Worker(proc.clone()))).await
    }

    /// Measures a run of a new processor. The topic must have exactly `jobs` records.
    async fn process(&self, topic: &Topic, name: &str, jobs: u64) -> Result<Run, String> {
        let proc = shared(topic, name).await?;
        let state = Arc::new((AtomicU64::new(0), Notify::new()));
        let counted = Arc::clone(&state);
        let handler = move |_| {
            if counted.0.fetch_add(1, Ordering::Relaxed) + 1 == jobs {
                counted.1.notify_one();
            }
            std::future::ready(Ok(Vec::new()))
        };
        let work = async {
            let settings = ProcessorSettings::new(&[topic.name()]).shared().concurrency(WORKERS);
            let started = self.client.node().processor_with(name, settings, handler).await;
            let processor = started.map_err(text)?;
            state.1.notified().await;
            processor.stop().await; // Waits for the acks.
            Ok(())
        };
        let run = measure(&self.servers, jobs, work).await?;
        match proc.status().await.map_err(text)?.info.lag {
            0 => Ok(run),
            lag => Err(format!("a processor left {lag} jobs unfinished")),
        }
    }
}

impl Caller for Worker {
    async fn call(&mut self) -> Result<(), String> {
        claim(&self.0).await?.ack().await.map_err(text)
    }
}

impl Caller for Counter {
    async fn call(&mut self) -> Result<(), String> {
        self.0.increment("counter", 1).await.map(drop).map_err(text)
    }
}

/// Creates a shared proc with a backoff of one day, so no retry is due during the benchmark.
async fn shared(topic: &Topic, name: &str) -> Result<Proc, String> {
    let proc = topic.proc_with(name, ProcSettings::new().shared().backoff(DAY, DAY));
    proc.create().await.map_err(text)?;
    Ok(proc)
}

async fn claim(proc: &Proc) -> Result<Claim, String> {
    let claim = proc.claim(1, Duration::from_secs(10)).await.map_err(text)?;
    claim.ok_or_else(|| String::from("the proc has no job left"))
}

/// Commits `count` records, or schedules them if there is a `delay`.
async fn fill(topic: &Topic, count: u64, delay: Option<Duration>) -> Result<(), String> {
    let batch = bodies(BATCH, BODY_BYTES);
    for first in (0..count).step_by(BATCH.into()) {
        let bodies = (first..count).zip(&batch).map(|(_, body)| body.clone());
        let options = delay.map_or_else(CommitOptions::new, |it| CommitOptions::new().delay(it));
        topic.commit_all_with(bodies, options).await.map_err(text)?;
    }
    Ok(())
}

/// Makes `calls` calls in total with [`WORKERS`] concurrent callers.
async fn repeat<C: Caller>(calls: u64, mut caller: impl FnMut() -> C) -> Result<(), String> {
    let begun = Arc::new(AtomicU64::new(0));
    let mut callers: JoinSet<Result<(), String>> = JoinSet::new();
    for _ in 0..WORKERS {
        let (mut caller, begun) = (caller(), Arc::clone(&begun));
        callers.spawn(async move {
            while begun.fetch_add(1, Ordering::Relaxed) < calls {
                caller.call().await?;
            }
            Ok(())
        });
    }
    while let Some(ended) = callers.join_next().await {
        ended.map_err(|e| format!("a caller failed: {e}")).flatten()?;
    }
    Ok(())
}

async fn measure(
    servers: &Servers,
    jobs: u64,
    work: impl Future<Output = Result<(), String>>,
) -> Result<Run, String> {
    let cpu = || servers.cpu().into_iter().sum::<Duration>() + own_cpu();
    let (before, begun) = (cpu(), Instant::now());
    work.await?;
    Ok(Run {
        per_second: float(jobs) / begun.elapsed().as_secs_f64(),
        cpu_us: cpu().saturating_sub(before).as_secs_f64() * 1e6 / float(jobs),
    })
}

/// Yields `(round, contender)` in the order of measurement. Each round begins with a different
/// contender.
fn turns(rounds: usize, contenders: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..rounds)
        .flat_map(move |round| (0..contenders).map(move |k| (round, (round + k) % contenders)))
}

/// Formats the table cells for the columns that [`RUN`] lists.
fn cells(runs: &[Run]) -> [String; 4] {
    let rates = || runs.iter().map(|run| run.per_second);
    let (least, most) = range(rates());
    [median(rates()), least, most, median(runs.iter().map(|run| run.cpu_us))].map(show)
}

/// Computes the ratio `ours / theirs` for each round, and formats the median.
fn ratio<T>(ours: &[T], theirs: &[T], figure: fn(&T) -> f64) -> String {
    show(median(ours.iter().zip(theirs).map(|(ours, theirs)| figure(ours) / figure(theirs))))
}

fn text(error: Error) -> String {
    error.to_string()
}

const RUN: [&str; 4] = ["jobs/s", "min", "max", "CPU µs/job"];
const WORKERS: usize = 256;
const BODY_BYTES: usize = 100;
/// The number of records in one commit.
const BATCH: u16 = 5000;
/// The delay of scheduled records and of retries.
const DAY: Duration = Duration::from_secs(24 * 3600);
