//! The cost of a `Queue`: keys, limits, and backlogs of jobs that do not run.
//!
//! The reference is a shared processor on plain records, in the first cluster. Its runs alternate
//! with those of each case. Unlike a queue, its topic has no retention rule. Each backlog has a
//! cluster of its own, which stops before the next one starts.
//!
//! Not measured: the size of a queue's summary in memory, apart from the process's memory.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use libring::{
    Bytes, Error, Job, JobCursor, JobError, JobFilter, JobOptions, JobState, LogId, Queue,
    QueueSettings, Rate, Topic, WorkerOptions,
};
use serde_json::json;
use tokio::sync::{Notify, mpsc};
use tokio::time::sleep;

use super::{BODY_BYTES, DAY, Members, Plan, RUN, Run, WORKERS};
use super::{cells, fill, measure, ratio, text, turns};
use crate::report::{Columns, Section, float, median, show};
use crate::topics::bodies;

/// What the cases share.
struct Bench<'a> {
    plan: &'a Plan,
    section: &'a mut Section,
    first: Members,
    /// The records of the reference.
    records: Topic,
    rates: Columns,
    backlogs: Columns,
    /// Figures that fit in neither table.
    others: Columns,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Backlog {
    /// Scheduled records of a topic, as the reference for memory.
    Records,
    Delayed,
    Dead,
    Retrying,
    OneKey,
    Keys,
}

/// The options of the job with a number.
type OptionsOf = fn(u64) -> JobOptions;

pub(super) async fn run(plan: &Plan, ring: &Path, section: &mut Section) -> Result<(), String> {
    let first = Members::start(plan, ring, "jobs").await?;
    let records = first.client.topic(0, "records");
    fill(&records, plan.jobs, None).await?;
    let ratios = ["rate / processor", "CPU / processor", "added/s"];
    let rates = Columns::new(&[&["jobs"][..], &RUN, &ratios].concat());
    let reads = ["get / key's get", "page of 256 / key's get"];
    let backlog = ["backlog", "size", "built in s", "PSS MiB, each", "PSS / records"];
    let backlogs = Columns::new(&[&backlog[..], &reads].concat());
    let others = Columns::new(&["figure", "measured"]);
    let mut bench = Bench { plan, section, first, records, rates, backlogs, others };

    bench.keys().await?;
    bench.limits().await?;
    let mut reference = None;
    for kind in BACKLOGS {
        let members = Members::start(plan, ring, &format!("jobs-{kind:?}")).await?;
        bench.backlog(&members, kind, &mut reference).await?;
        members.client.close().await?;
    }
    let Bench { section, first, rates, backlogs, others, .. } = bench;
    section.tables.extend([rates, backlogs, others]);
    first.client.close().await
}

impl Bench<'_> {
    async fn keys(&mut self) -> Result<(), String> {
        let cases: [(&str, OptionsOf); 3] = [
            ("plain", plain),
            ("over 1,000 keys", |number| own_key(number % 1000)),
            ("with a key each", own_key),
        ];
        for (number, (name, options)) in cases.into_iter().enumerate() {
            let queue = queue(&self.first, &format!("keys-{number}"));
            self.compare(name, (None, &queue), options).await?;
        }

        let (ordered, count) = (queue(&self.first, "ordered"), SAMPLES.min(self.plan.jobs));
        add(&ordered, count, one_key).await?;
        let run = measure(&self.first.servers, count, work(&ordered, count, || Ok(()))).await?;
        let partition = self.first.client.partition(0);
        let put = latency(async || partition.put("key", "value").await).await?;
        self.report("time of a job of one ordered key / a put", 1.0 / run.per_second / put);
        Ok(())
    }

    /// Measures the starts that follow the burst.
    async fn limits(&mut self) -> Result<(), String> {
        for limit in [5, 500] {
            let queue = queue(&self.first, &format!("limit-{limit}"));
            let rate = Rate::new(limit, Duration::from_secs(1));
            queue.configure(QueueSettings::new().rate(rate)).await.map_err(text)?;
            let paced = (self.plan.window * 2 * limit).as_secs().max(1);
            add(&queue, paced + u64::from(rate.burst), plain).await?;
            let run = work(&queue, paced + u64::from(rate.burst), || Ok(()));
            let reached = measure(&self.first.servers, paced, run).await?.per_second;
            let name = format!("starts / a limit of {limit} a second");
            self.report(&name, reached / f64::from(limit));
        }
        Ok(())
    }

    /// `reference` is the memory of the first backlog.
    async fn backlog(
        &mut self,
        members: &Members,
        kind: Backlog,
        reference: &mut Option<f64>,
    ) -> Result<(), String> {
        let (queue, begun) = (queue(members, "backlog"), Instant::now());
        let (size, sample) = kind.build(self.plan, &queue).await?;
        let built = begun.elapsed().as_secs_f64();
        sleep(self.plan.window * 2).await; // Let the stores finish their background work.
        let servers = &members.servers.servers;
        let pss = float(servers.iter().map(|server| server.memory().pss).sum()) / 1024.0 / 3.0;
        let mut reads = [f64::NAN; 2];
        if let Some((id, state)) = sample {
            let (partition, filter) = (members.client.partition(0), JobFilter::new().state(state));
            let key = latency(async || partition.get("key").await).await?;
            let page = async || queue.job_page(&filter, JobCursor::default(), 256).await;
            reads =
                [latency(async || queue.get(id).await).await? / key, latency(page).await? / key];
        }
        let figures = [built, pss, pss / *reference.get_or_insert(pss), reads[0], reads[1]];
        let label = [String::from(kind.name()), size.to_string()];
        self.backlogs.rows.push(label.into_iter().chain(figures.map(show)).collect());
        self.section.figures["jobs"]["backlogs"][kind.name()] =
            json!({ "size": size, "pss_mib": pss, "get": reads[0], "page": reads[1] });

        match kind {
            Backlog::Delayed | Backlog::Dead => {
                let name = format!("plain, beside {size} {}", kind.name());
                self.compare(&name, (Some(members), &queue), plain).await
            }
            Backlog::OneKey => self.fairness(&queue).await,
            Backlog::Records | Backlog::Retrying | Backlog::Keys => Ok(()),
        }
    }

    /// Alternates runs of a queue with runs of the reference. The queue is in the first cluster,
    /// unless `members` names another.
    async fn compare(
        &mut self,
        name: &str,
        (members, queue): (Option<&Members>, &Queue),
        options: OptionsOf,
    ) -> Result<(), String> {
        let (servers, jobs) = (&members.unwrap_or(&self.first).servers, self.plan.jobs);
        let [mut ours, mut theirs, mut added]: [Vec<Run>; 3] = Default::default();
        for (round, k) in turns(self.plan.rounds, 2) {
            if k == 0 {
                let proc = format!("reference-{}-{round}", self.rates.rows.len());
                theirs.push(self.first.process(&self.records, &proc, jobs).await?);
            } else {
                let adding = async { add(queue, jobs, options).await.map(drop) };
                added.push(measure(servers, jobs, adding).await?);
                ours.push(measure(servers, jobs, work(queue, jobs, || Ok(()))).await?);
            }
        }
        let mut row = vec![String::from(name)];
        row.extend(cells(&ours));
        row.push(ratio(&ours, &theirs, |run| run.per_second));
        row.push(ratio(&ours, &theirs, |run| run.cpu_us));
        row.push(show(median(added.iter().map(|run| run.per_second))));
        self.rates.rows.push(row);
        self.section.figures["jobs"]["rates"][name] =
            json!({ "queue": ours, "processor": theirs, "added": added });
        Ok(())
    }

    /// Measures jobs of another key in a queue whose backlog has one key.
    async fn fairness(&mut self, backlog: &Queue) -> Result<(), String> {
        let id = backlog.add_with(Bytes::new(), JobOptions::new().key(OTHER_KEY)).await;
        let (id, mut grants) = (id.map_err(text)?, 0);
        loop {
            let claim = super::claim(&backlog.proc()).await?;
            claim.ack().await.map_err(text)?;
            grants += 1;
            if claim.records()[0].id == id {
                break;
            }
        }
        self.report("grants until a job of another key starts", float(grants));
        let empty = time_to_start(&queue(&self.first, "empty")).await?;
        let behind = time_to_start(backlog).await?;
        self.report("its latency / that in an empty queue", behind / empty);
        Ok(())
    }

    fn report(&mut self, name: &str, figure: f64) {
        self.others.rows.push(vec![name.into(), show(figure)]);
        self.section.figures["jobs"][name] = json!(figure);
    }
}

impl Backlog {
    fn name(self) -> &'static str {
        match self {
            Self::Records => "scheduled records",
            Self::Delayed => "delayed jobs",
            Self::Dead => "dead jobs",
            Self::Retrying => "retrying jobs",
            Self::OneKey => "waiting jobs of one key",
            Self::Keys => "waiting jobs with a key each",
        }
    }

    /// Returns the size as the cluster reports it, and one job with its state.
    async fn build(
        self,
        plan: &Plan,
        queue: &Queue,
    ) -> Result<(u64, Option<(LogId, JobState)>), String> {
        let (count, options, state): (u64, OptionsOf, JobState) = match self {
            Self::Records => {
                let proc = queue.proc();
                fill(proc.topic(), plan.scheduled, Some(DAY)).await?;
                return Ok((proc.topic().scheduled().await.map_err(text)?.records, None));
            }
            Self::Delayed => (plan.scheduled, |_| JobOptions::new().delay(DAY), JobState::Delayed),
            Self::Dead => (plan.small_backlog, plain, JobState::Dead),
            Self::Retrying => (plan.small_backlog, plain, JobState::Retrying),
            Self::OneKey => (plan.scheduled, one_key, JobState::Waiting),
            Self::Keys => (plan.small_backlog, own_key, JobState::Waiting),
        };
        let id = add(queue, count, options).await?;
        if self == Self::Dead {
            work(queue, count, || Err(JobError::permanent("gone"))).await?;
        } else if self == Self::Retrying {
            work(queue, count, || Err(JobError::retry_after(DAY, "busy"))).await?;
        }
        let status = queue.status().await.map_err(text)?.ok_or("the queue is missing")?;
        Ok((status.counts.of(state), Some((id, state))))
    }
}

fn queue(members: &Members, name: &str) -> Queue {
    members.client.node().queue(members.client.topic(0, name).name())
}

fn plain(_: u64) -> JobOptions {
    JobOptions::new()
}

fn one_key(_: u64) -> JobOptions {
    JobOptions::new().key("a")
}

fn own_key(number: u64) -> JobOptions {
    JobOptions::new().key(number.to_string())
}

/// Adds jobs in batches of 1,000. Returns the id of a job near the middle.
async fn add(queue: &Queue, count: u64, options: OptionsOf) -> Result<LogId, String> {
    let (batch, mut ids) = (bodies(1000, BODY_BYTES), Vec::new());
    for first in (0..count).step_by(batch.len()) {
        let jobs = (first..count).zip(&batch).map(|(number, body)| (body.clone(), options(number)));
        ids.push(queue.add_many(jobs).await.map_err(text)?.ids[0]);
    }
    Ok(ids[ids.len() / 2])
}

/// Runs `count` jobs, which must be all that can start, and waits for their acks.
async fn work(
    queue: &Queue,
    count: u64,
    result: fn() -> Result<(), JobError>,
) -> Result<(), String> {
    let state = Arc::new((AtomicU64::new(0), Notify::new()));
    let counted = Arc::clone(&state);
    let handler = move |_| {
        if counted.0.fetch_add(1, Ordering::Relaxed) + 1 == count {
            counted.1.notify_one();
        }
        std::future::ready(result())
    };
    let options = WorkerOptions::new().concurrency(WORKERS).on_error(|_, _| ());
    let mut worker = queue.work(options, handler).await.map_err(text)?;
    tokio::select! {
        () = state.1.notified() => worker.stop().await,
        error = worker.ended() => return Err(text(error)),
    }
    let counts = queue.status().await.map_err(text)?.ok_or("the queue is missing")?.counts;
    match counts.waiting + counts.running {
        0 => Ok(()),
        left => Err(format!("a worker left {left} jobs unfinished")),
    }
}

/// The median time in seconds from the start of `add` to the start of the job's handler.
async fn time_to_start(queue: &Queue) -> Result<f64, String> {
    let (sender, mut started) = mpsc::unbounded_channel();
    let handler = move |job: Job| {
        if job.key.is_some_and(|key| key == OTHER_KEY) {
            _ = sender.send(());
        }
        std::future::ready(Ok(()))
    };
    let worker = queue.work(WorkerOptions::new(), handler).await.map_err(text)?;
    let mut times = Vec::new();
    for _ in 0..SAMPLES {
        let begun = Instant::now();
        queue.add_with(Bytes::new(), JobOptions::new().key(OTHER_KEY)).await.map_err(text)?;
        started.recv().await.ok_or("the worker has ended")?;
        times.push(begun.elapsed().as_secs_f64());
    }
    worker.stop().await;
    Ok(median(times))
}

/// The median time of a call in seconds.
async fn latency<T>(call: impl AsyncFn() -> Result<T, Error>) -> Result<f64, String> {
    let mut times = Vec::new();
    for _ in 0..SAMPLES {
        let begun = Instant::now();
        call().await.map_err(text)?;
        times.push(begun.elapsed().as_secs_f64());
    }
    Ok(median(times))
}

const BACKLOGS: [Backlog; 6] = [
    Backlog::Records,
    Backlog::Delayed,
    Backlog::Dead,
    Backlog::Retrying,
    Backlog::OneKey,
    Backlog::Keys,
];
/// The number of calls behind each latency.
const SAMPLES: u64 = 100;
const OTHER_KEY: &str = "b";
