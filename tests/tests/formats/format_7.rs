//! The data of format 7: each `write_` function has a `check_` function that reads its data back.
//!
//! Leases, retries and rates use shard time, which stands still in an archive. Delays and schedules
//! use the wall clock, so their checks hold both before and after they are due.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use libring::JobState::{self, Completed, Dead, Delayed, Retrying, Running, Waiting};
use libring::backup::Control;
use libring::diagnostics::{GroupId, LastFailure, Recurrence};
use libring::raw::Action;
use libring::{
    CommitOptions, Error, Expiry, Headers, Job, JobError, JobFilter, JobOptions, KeySettings, Node,
    Options, ProcSettings, Prune, Queue, QueueSettings, Range, Rate, Schedule, Ttl, Worker,
    WorkerOptions,
};
use ring_core::call::BackupAction;
use ring_core::shard::PAYLOAD_VERSION;
use ring_core::shard::backup::command::BackupStep;
use tests::WAIT_TIMEOUT;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{
    COPIES, DAY, PARTITIONS, WRITERS, backup_file, check_keys_and_queue, options,
    original_and_restored, pack, queue, unpacked, until, write_keys_and_queue,
};

/// The directory holds every kind of data twice: in tables, and only in the WAL. The tables also
/// hold a zone, unfinished transactions and a backup in progress. `7.ring` is a backup of it.
#[tokio::test]
async fn format_7_opens_whole_and_its_backup_is_restored() -> Result<(), Error> {
    if std::env::var_os("RING_WRITE_FORMAT").is_some() {
        write().await?;
    }
    let dir = unpacked(7);
    for (options, is_restored) in original_and_restored(7, dir.path()).await {
        let node = Node::open(in_zone(options)).await.expect("the node opens");
        // These leases end within seconds, because no node renews them.
        for name in COPIES {
            check_leases(&node, name, is_restored).await?;
        }
        for name in COPIES {
            check_keys(&node, name, is_restored).await?;
            check_keys_and_queue(&node, name, is_restored).await?;
            check_topics(&node, name).await?;
            check_settings(&queue(&node, name, "jobs")).await?;
            check_jobs(&queue(&node, name, "jobs"), is_restored).await?;
            check_schedules(&queue(&node, name, "cron")).await?;
        }
        check_transactions(&node).await?;
        assert_eq!(node.read_replication().await?, 5);
        until(async || Ok(node.zones().of(node.whoami()) == Some(ZONE))).await?;
        node.close().await.expect("the node closes");
    }
    Ok(())
}

/// Takes two minutes, because retention copies a job's record only after one minute.
async fn write() -> Result<(), Error> {
    assert_eq!(PAYLOAD_VERSION, 7, "a later format has files of its own");
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let node = Node::open(in_zone(options(dir.path()))).await.expect("the node opens");
    node.set_replication(5).await?;
    let mut workers = Vec::new();
    for name in COPIES {
        let jobs = queue(&node, name, "jobs");
        write_keys_and_queue(&node, name).await?;
        write_leases(&node, name).await?;
        write_keys(&node, name).await?;
        write_topics(&node, name).await?;
        write_settings(&jobs).await?;
        workers.push(write_jobs(&node, &jobs).await?);
        write_schedules(&queue(&node, name, "cron")).await?;
        sleep(Duration::from_secs(65)).await;
        if name == COPIES[0] {
            begin_backup(&node).await?;
            write_transactions(&node).await?;
        }
    }
    node.backup(backup_file(7), Control::default()).await.expect("the backup succeeds");
    // The node is still open, so the archive holds what a crash would leave.
    pack(7, dir.path());
    Ok(())
}

/// An ephemeral key, and a waiter whose grant would be provisional.
async fn write_leases(node: &Node, name: &str) -> Result<(), Error> {
    node.partition(name).put_while_up("ephemeral", "up").await?;
    let gate = node.semaphore(&format!("{name}-gate"), 1).with_lease(DAY).with_wait(DAY);
    gate.acquire_as("ada").await?;
    let waiter = gate.clone();
    tokio::spawn(async move { waiter.acquire_as("bob").await });
    until(async || Ok(gate.read().await?.waiting == 1)).await
}

async fn check_leases(node: &Node, name: &str, is_restored: bool) -> Result<(), Error> {
    assert_eq!(node.partition(name).get("ephemeral").await?.is_none(), is_restored);
    let gate = node.semaphore(&format!("{name}-gate"), None).read().await?;
    assert_eq!([gate.active, gate.waiting], [u32::from(!is_restored); 2]);
    Ok(())
}

async fn write_keys(node: &Node, name: &str) -> Result<(), Error> {
    let partition = format!("{name}-keys");
    node.partition(&partition).put_with("past", "", Expiry::At(1)).await?;
    node.partition(&partition).put_with("put", "", Expiry::At(YEAR_2200_MS)).await?;
    let token = node.semaphore(name, None).read().await?.holders[0].token;
    let transaction = node.transaction();
    transaction.expect_held_as(name, "ada", token);
    transaction.put_with(&partition, "committed", "", Expiry::At(YEAR_2200_MS));
    transaction.increment(&partition, "stock", -3, -5..=5);
    transaction.commit().await
}

async fn check_keys(node: &Node, name: &str, is_restored: bool) -> Result<(), Error> {
    let keys = node.partition(&format!("{name}-keys"));
    assert_eq!(keys.get("past").await?, None);
    for key in ["put", "committed"] {
        let Some(Ttl::Left(left)) = keys.ttl(key).await? else { panic!("{key} has no expiry") };
        let end = UNIX_EPOCH.elapsed().expect("the clock is after 1970") + left;
        assert!(end.abs_diff(Duration::from_millis(YEAR_2200_MS)) < WAIT_TIMEOUT, "{end:?}");
    }
    let stock = keys.get("stock").await?.expect("the counter exists");
    assert_eq!(stock.value, "-3");
    if !is_restored {
        // Tables hold no history, only a bound on the partition's last change.
        let mut watch = keys.watch_after(Range::all(), stock.revision)?;
        let revision = keys.put("next", "").await?;
        assert_eq!(watch.next().await.expect("the watch continues").revision, revision);
    }
    Ok(())
}

async fn write_topics(node: &Node, name: &str) -> Result<(), Error> {
    let dormant = node.topic(&format!("{name}-dormant"));
    dormant.commit("deleted").await?;
    dormant.delete().await?;

    let topic = node.topic(&format!("{name}-topic"));
    topic.commit("record").await?;
    topic.retain_finished(Prune { count: Some(9), ..Prune::default() }, DAY).await?;
    let cancelled = topic.commit_with("", tomorrow("cancelled")).await?;
    topic.cancel(cancelled.scheduled[0]).await?;
    let freed = topic.commit_with("", tomorrow("freed")).await?;
    topic.cancel_and_free_key(freed.scheduled[0]).await?;

    let failed = topic.proc_with(&format!("{name}-failed"), ProcSettings::new());
    let claim = failed.claim(1, DAY).await?.expect("the topic has a record");
    claim.reclaim_with(None, Some("broken")).await?;
    let settings = ProcSettings::new().shared().reclaim_timeout(Duration::from_secs(1));
    let stalled = topic.proc_with(&format!("{name}-stalled"), settings);
    let _claim = stalled.claim(1, DAY).await?;
    until(async || Ok(stalled.status().await?.retries == 1)).await
}

async fn check_topics(node: &Node, name: &str) -> Result<(), Error> {
    assert_eq!(node.topic(&format!("{name}-dormant")).commit("revived").await?.seq, 1);

    let topic = node.topic(&format!("{name}-topic"));
    let status = topic.status().await?;
    assert_eq!((status.info.length, status.scheduled, status.removes_only_finished), (1, 0, true));
    assert!(topic.commit_with("", tomorrow("cancelled")).await?.is_cancelled);
    assert!(!topic.commit_with("", tomorrow("freed")).await?.is_duplicate);

    let (_, failure) = node.find_proc(&format!("{name}-failed")).await?.diagnose().await?;
    assert_eq!(failure, Some(LastFailure::Error("broken".into())));
    let stalled = node.find_proc(&format!("{name}-stalled")).await?;
    assert_eq!(stalled.claim(1, WAIT_TIMEOUT).await?.map(|claim| claim.reclaims), Some(1));
    Ok(())
}

async fn write_settings(queue: &Queue<String>) -> Result<(), Error> {
    let settings = QueueSettings::new()
        .attempts(4)
        .backoff(DAY, DAY * 2)
        .jitter(0.125)
        .stall_timeout(DAY * 3)
        .max_running(50)
        .rate(Rate::new(900, DAY).burst(800))
        .per_key(KeySettings::new().concurrency(2))
        .keep_dead(DAY * 4)
        .keep_completed(DAY * 5);
    queue.configure(settings).await?;
    queue.key("slow").configure(KeySettings::new().rate(Rate::new(1, DAY))).await?;
    queue.key("paused").pause().await?;
    queue.key("reset").pause().await?;
    queue.key("reset").reset().await
}

async fn check_settings(queue: &Queue<String>) -> Result<(), Error> {
    let status = queue.status().await?.expect("the queue exists");
    assert_eq!((status.is_paused, status.totals.completed, status.totals.dead), (true, 2, 1));
    let options = status.options;
    assert_eq!((options.attempts, options.backoff, options.jitter), (Some(4), (DAY, DAY * 2), 125));
    assert_eq!((options.max_running, options.per_key.concurrency), (50, 2));
    assert_eq!(options.rate, Some(Rate::new(900, DAY).burst(800)));
    let times = [options.stall_timeout, options.keep_dead, options.keep_completed];
    assert_eq!(times, [DAY * 3, DAY * 4, DAY * 5]);

    let keys = queue.keys().await?;
    assert_eq!(Vec::from_iter(keys.iter().map(|it| it.key.clone())), ["ada", "paused", "slow"]);
    assert_eq!((keys[0].retrying, keys[1].is_paused), (1, true));
    assert_eq!(keys[2].limits.rate, Some(Rate::new(1, DAY)));
    Ok(())
}

/// Writes [`JOBS`]. The returned worker holds the running job.
async fn write_jobs(node: &Node, queue: &Queue<String>) -> Result<Worker, Error> {
    let handler = |job: Job<String>| async move {
        match job.data.as_str() {
            "dead" => Err(JobError::permanent("gone")),
            "retrying" => Err(JobError::retry_after(DAY, "busy")),
            "postponed" => Err(JobError::postpone(DAY)),
            "running" => pending().await,
            _ => Ok(()),
        }
    };
    let worker = queue.work(WorkerOptions::new(), handler).await?;
    let removed = queue.add_with("removed".into(), tomorrow("removed").into()).await?;
    queue.remove(removed).await?;
    for (data, state, key, priority, _) in JOBS {
        let headers = Headers::new([("trace", data)]).expect("the header is valid");
        let mut options = JobOptions::new().headers(headers).priority(priority);
        if let Some(key) = key {
            options = options.key(key);
        }
        if matches!(data, "delayed" | "hastened") {
            options = options.delay(DAY * 3650);
        }
        let id = if state == Waiting {
            queue.pause().await?;
            let transaction = node.transaction();
            transaction.add_with(queue, data.into(), options)?;
            transaction.commit_with_ids().await?[0]
        } else {
            queue.add_with(data.into(), options).await?
        };
        if data == "hastened" {
            queue.retry(id).await?;
        }
        until(async || Ok(queue.get(id).await?.is_some_and(|job| job.state == state))).await?;
    }
    Ok(worker)
}

async fn check_jobs(queue: &Queue<String>, is_restored: bool) -> Result<(), Error> {
    assert_eq!(queue.proc().topic().length().await?, 6, "the first four jobs are copies");
    let (mut listed, mut jobs) = (queue.jobs(JobFilter::new()), Vec::new());
    while let Some(job) = listed.next().await? {
        jobs.push(job);
    }
    assert_eq!(jobs.len(), JOBS.len());
    for (job, (data, state, key, priority, error)) in jobs.iter().zip(JOBS) {
        assert_eq!(job.payload, data);
        assert_eq!(job.headers.get("trace"), Some(data.as_bytes()));
        assert_eq!((job.key.as_deref(), job.priority), (key.map(str::as_bytes), priority));
        assert_eq!((job.last_error.as_deref(), job.attempts), (error, u32::from(error.is_some())));
        let state = if is_restored && state == Running { Waiting } else { state };
        let is_due = state == Delayed && job.due_at.is_some_and(|at| at.elapsed().is_ok());
        assert!(job.state == state || is_due, "{job:?}");
        queue.retry(job.id).await?;
    }

    queue.resume().await?;
    let mut started = Vec::new();
    while let Some(claim) = queue.proc().claim(1, Duration::ZERO).await? {
        started.push(claim.records()[0].body.clone());
        claim.ack().await?;
    }
    // The order is by priority. The rate of its key still holds back the job `limited`.
    let mut expected = vec!["urgent", "dead", "delayed", "retrying", "plain", "postponed"];
    expected.extend(is_restored.then_some("running"));
    assert_eq!(started, expected);
    Ok(())
}

/// Each schedule adds one job. That job stays unfinished, so all later occurrences are skipped.
async fn write_schedules(queue: &Queue<String>) -> Result<(), Error> {
    queue.schedule("removed", Schedule::cron("0 0 29 2 *"), String::new()).await?;
    queue.unschedule("removed").await?;
    let leap_day = Schedule::cron_in("0 0 29 2 *", "Europe/Paris");
    for (name, schedule) in [("daily", Schedule::every(DAY)), ("leap", leap_day)] {
        queue.schedule(name, Schedule::every(Duration::from_secs(1)), name.into()).await?;
        until(async || Ok(queue.schedules().await?.iter().all(|it| it.skipped > 0))).await?;
        queue.schedule(name, schedule.key(name).priority(3), name.into()).await?;
    }
    Ok(())
}

async fn check_schedules(queue: &Queue<String>) -> Result<(), Error> {
    let leap_day =
        Recurrence::Cron { expression: "0 0 29 2 *".into(), time_zone: "Europe/Paris".into() };
    let expected = [("daily", Recurrence::Every(86_400_000)), ("leap", leap_day)];
    let schedules = queue.schedules().await?;
    assert_eq!(schedules.len(), expected.len());
    for (found, (name, rule)) in schedules.into_iter().zip(expected) {
        assert_eq!([found.name, found.payload, found.spec.key.unwrap_or_default()], [name; 3]);
        assert_eq!((found.spec.rule, found.spec.priority, found.added), (rule, 3, 1));
        assert!(found.skipped > 0);
        let job = queue.get(found.last_job.expect("the schedule has added a job")).await?;
        assert_eq!(job.and_then(|job| job.schedule).as_deref(), Some(name));
    }
    Ok(())
}

async fn begin_backup(node: &Node) -> Result<(), Error> {
    for step in [BackupStep::Hold, BackupStep::Pin] {
        let action = Action::Backup { shard: GroupId(1), id: 1, action: BackupAction::Step(step) };
        let (sender, reply) = oneshot::channel();
        node.submit("", action, None, move |_, result| drop(sender.send(result)))?;
        reply.await.expect("the call completes")?;
    }
    Ok(())
}

/// Moves all data to tables while transactions run, so that some of them are stored unfinished.
async fn write_transactions(node: &Node) -> Result<(), Error> {
    let is_done = Arc::new(AtomicBool::new(false));
    let mut writers = JoinSet::<Result<(), Error>>::new();
    for writer in 0..WRITERS {
        let (node, is_done) = (node.clone(), Arc::clone(&is_done));
        writers.spawn(async move {
            while !is_done.load(Ordering::Relaxed) {
                let transaction = node.transaction();
                for partition in PARTITIONS {
                    transaction.increment(partition, vec![writer], 1, 0..);
                }
                transaction.add(&queue(&node, "writer", &writer.to_string()), String::new())?;
                transaction.commit().await?;
            }
            Ok(())
        });
    }
    until(async || Ok(node.partition(PARTITIONS[0]).get(vec![0]).await?.is_some())).await?;
    node.compact(node.whoami(), |_| ()).await?;
    is_done.store(true, Ordering::Relaxed);
    writers.join_all().await.into_iter().collect()
}

async fn check_transactions(node: &Node) -> Result<(), Error> {
    for writer in 0..WRITERS {
        let status = queue(node, "writer", &writer.to_string()).status().await?;
        let jobs = status.expect("the queue exists").counts.waiting;
        for partition in PARTITIONS {
            let found = node.partition(partition).get(vec![writer]).await?;
            assert_eq!(found.expect("the counter exists").value, jobs.to_string());
        }
    }
    Ok(())
}

fn tomorrow(dedupe: &'static str) -> CommitOptions {
    CommitOptions::new().delay(DAY).dedupe(dedupe).dedupe_window(DAY)
}

fn in_zone(options: Options) -> Options {
    Options { zone: Some(ZONE.into()), ..options }
}

/// A job's payload, state, key, priority and last error.
type StoredJob = (&'static str, JobState, Option<&'static str>, i8, Option<&'static str>);

const JOBS: [StoredJob; 10] = [
    ("dead", Dead, None, 3, Some("gone")),
    ("completed", Completed, Some("slow"), 0, None),
    ("hastened", Completed, None, 0, None),
    ("delayed", Delayed, None, 2, None),
    ("retrying", Retrying, Some("ada"), 1, Some("busy")),
    ("postponed", Retrying, None, -1, None),
    ("running", Running, Some("ada"), -2, None),
    ("plain", Waiting, None, 0, None),
    ("urgent", Waiting, Some("ada"), 5, None),
    ("limited", Waiting, Some("slow"), 0, None),
];
const ZONE: &str = "north";
const YEAR_2200_MS: u64 = 7_258_118_400_000;
