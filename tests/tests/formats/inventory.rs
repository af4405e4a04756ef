//! Describes a cluster in one line for each partition, semaphore, topic, proc and queue.
//!
//! A line names each field that it covers, so that it stays the same when a type grows. It leaves
//! out what changes with time alone.
//!
//! # Limits
//!
//! No job can stay running, retrying, dead or completed for more than ten years. The lines of the
//! queues with such jobs therefore change in December 2036.

use std::fmt::{self, Debug, Display};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use libring::diagnostics::{ProcStatus, QueueStatus, TopicStatus};
use libring::errors::SemaphoreError;
use libring::{Bytes, Error, JobFilter, JobInfo, JobState, Node, Queue, Range, Ttl};

/// Returns the sorted lines, without those of the names that `is_omitted` selects.
pub(super) async fn inventory(
    node: &Node,
    is_omitted: impl Fn(&str) -> bool,
) -> Result<Vec<String>, Error> {
    let mut lines = Vec::new();
    let mut add = |kind: &str, name: &str, description: String| {
        if !is_omitted(name) {
            lines.push(format!("{kind} {name}: {description}"));
        }
    };
    for name in node.partitions().await? {
        add("partition", &name, partition(node, &name).await?);
    }
    for name in SEMAPHORES {
        if let Some(description) = semaphore(node, name).await? {
            add("semaphore", name, description);
        }
    }
    let queues = node.queues().await?;
    for status in &queues {
        add("queue", &text(&status.name), queue(node, status).await?);
    }
    // A queue removes and copies its records in the background.
    let is_queue = |topic: &Bytes| queues.iter().any(|queue| queue.name == topic);
    for status in node.topic_statuses().await?.iter().filter(|it| !is_queue(&it.info.topic)) {
        add("topic", &text(&status.info.topic), topic(node, status).await?);
    }
    for status in node.proc_statuses().await?.iter().filter(|it| !is_queue(&it.info.topic)) {
        add("proc", &text(&status.info.name), proc(node, status).await?);
    }
    lines.sort_unstable();
    Ok(lines)
}

async fn partition(node: &Node, name: &str) -> Result<String, Error> {
    let partition = node.partition(name);
    let mut scan = partition.scan(Range::all());
    let (mut keys, mut expiring) = (Digest::default(), Vec::new());
    while let Some(item) = scan.next().await.expect("the scan succeeds") {
        keys.add((&item.key, item.revision.0, crc32fast::hash(&item.value)));
        if keys.count <= TTLS_MAX
            && matches!(partition.ttl(item.key.clone()).await?, Some(Ttl::Left(left)) if left > YEAR)
        {
            expiring.push(text(&item.key));
        }
    }
    Ok(format!("keys {keys}, expiring {expiring:?}"))
}

async fn semaphore(node: &Node, name: &str) -> Result<Option<String>, Error> {
    let info = match node.semaphore(name, None).read().await {
        Err(Error::Semaphore(SemaphoreError::NotFound)) => return Ok(None),
        result => result?,
    };
    let holders = Vec::from_iter(info.holders.iter().map(|it| (text(&it.holder), it.token.0)));
    Ok(Some(format!("permits {}, holders {holders:?}", info.permits)))
}

async fn topic(node: &Node, status: &TopicStatus) -> Result<String, Error> {
    let topic = node.topic(&text(&status.info.topic));
    let (mut range, mut records) = (topic.range(..), Digest::default());
    while let Some((record, headers)) = range.next_with_headers().await? {
        records.add((record.id.to_string(), record.body, Vec::from_iter(headers.iter())));
    }
    let scheduled = topic.scheduled().await?;
    Ok(format!(
        "records {records}, last {}, retains {:?}, scheduled {:?}",
        status.info.last.seq,
        status.info.retention.as_ref().and_then(|rule| rule.excess.count),
        (scheduled.records, scheduled.next_due_ms),
    ))
}

async fn proc(node: &Node, status: &ProcStatus) -> Result<String, Error> {
    let ProcStatus { info, is_shared, max_pending, .. } = status;
    let (_, failure) = node.find_proc(&text(&info.name)).await?.diagnose().await?;
    Ok(format!(
        "next {}, lag {}, disabled {}, shared {is_shared}, limits {:?}, error {:?}",
        info.next,
        info.lag,
        info.is_disabled,
        (info.rules.max_reclaims, max_pending),
        failure.map(|failure| failure.to_string()),
    ))
}

async fn queue(node: &Node, status: &QueueStatus) -> Result<String, Error> {
    let queue = node.queue::<Bytes>(&text(&status.name)).with_proc(&text(&status.proc));
    let [mut options, mut jobs, mut keys, mut schedules] = <[Digest; 4]>::default();
    let QueueStatus { options: set, counts, totals, is_paused, .. } = status;
    options.add((set.attempts, set.backoff, set.jitter, set.stall_timeout, set.max_running));
    options.add((set.rate, set.per_key.concurrency, set.per_key.rate));
    options.add((set.keep_dead, set.keep_completed, &set.dead_letter));
    let mut listed = queue.jobs(JobFilter::new());
    while let Some(mut found) = listed.next().await? {
        if found.state != JobState::Waiting {
            // A list lacks the details of attempts.
            found = queue.get(found.id).await?.expect("a listed job exists");
        }
        jobs.add(job(&queue, found).await?);
    }
    for key in queue.keys().await? {
        let overrides = (key.overrides.concurrency, key.overrides.rate);
        keys.add((key.key, key.waiting, key.running, key.retrying, key.is_paused, overrides));
    }
    for it in queue.schedules().await? {
        let spec = (it.spec.rule, it.spec.key, it.spec.priority, it.spec.overlap);
        schedules.add((it.name, spec, it.payload, it.added));
    }
    Ok(format!(
        "jobs {jobs}, states {:?}, totals {:?}, paused {is_paused}, options {:08x}, keys {keys}, \
         schedules {schedules}",
        [
            counts.delayed,
            counts.waiting,
            counts.running,
            counts.retrying,
            counts.dead,
            counts.completed
        ],
        [totals.completed, totals.failed, totals.dead],
        options.hash,
    ))
}

async fn job(queue: &Queue<Bytes>, job: JobInfo) -> Result<impl Debug + use<>, Error> {
    let headers =
        Vec::from_iter(job.headers.iter().map(|(name, it)| (name.to_owned(), it.to_vec())));
    let added = (job.id.to_string(), job.payload, job.key, job.priority, job.reference, headers);
    let due_at = job.due_at.filter(|_| job.state == JobState::Delayed);
    let times = [due_at, job.started_at, job.ended_at].map(|time| time.map(since_1970));
    let state = (job.state, job.is_cancelled, job.attempts, job.last_error, job.schedule, times);
    let failures = job.failures.into_iter().map(|it| (it.attempt, it.kind, it.error, it.stack));
    let reports = (job.worker, job.progress, job.result, Vec::from_iter(failures));
    let children = if job.children.is_some() { queue.children(job.id).await? } else { Vec::new() };
    let children = children.into_iter().map(|it| (it.id.to_string(), it.outcome, it.result));
    Ok((added, state, reports, job.parent.map(|id| id.to_string()), Vec::from_iter(children)))
}

fn since_1970(time: SystemTime) -> u128 {
    time.duration_since(UNIX_EPOCH).expect("the time is later").as_millis()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The length and the checksum of a sequence.
#[derive(Default)]
struct Digest {
    count: usize,
    hash: u32,
}

impl Digest {
    fn add(&mut self, item: impl Debug) {
        self.count += 1;
        self.hash = crc32fast::hash(format!("{} {item:?}", self.hash).as_bytes());
    }
}

impl Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({:08x})", self.count, self.hash)
    }
}

/// The semaphores of all archives. No call lists those that are not in use.
const SEMAPHORES: [&str; 3] = ["pool", "tables.permits", "wal.permits"];
/// The TTLs of a partition's first keys are read, each with a call of its own.
const TTLS_MAX: usize = 4;
const YEAR: Duration = Duration::from_secs(365 * 86_400);
