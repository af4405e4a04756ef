//! The data of format 8: each `write_` function has a `check_` function that reads its data back.
//!
//! The data was written with a wall clock that was years behind, so every timer on that clock is
//! due when a check runs. Shard time stands still in an archive.
//!
//! Only the writer needs more than the other tests do. It mounts a small disk as root, and steps
//! its clock through libfaketime, with `LD_PRELOAD=libfaketimeMT.so.1`, `FAKETIME_NO_CACHE=1`,
//! `FAKETIME_DONT_FAKE_MONOTONIC=1`, and a writable path in `FAKETIME_TIMESTAMP_FILE`.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, fs};

use libring::JobState::{Completed, Dead, Delayed, Running, Waiting};
use libring::backup::Control;
use libring::diagnostics::Recurrence;
use libring::errors::TopicError;
use libring::raw::{Action, Reply, TopicAction, TopicOutcome};
use libring::{
    Bytes, ChildOutcome, Claim, ClaimToken, Error, JobFilter, JobInfo, JobOptions, KeySettings,
    Node, ProcSettings, Queue, QueueSettings, Rate, Schedule,
};
use ring_core::shard::PAYLOAD_VERSION;
use ring_core::shard::topic::job::attempt::{Attempt, Cause};
use ring_core::shard::topic::job::command::{JobCommand, JobFailure, default_proc};
use tests::WAIT_TIMEOUT;
use tests::disks::Disk;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{
    COPIES, DAY, WRITERS, backup_file, options, original_and_restored, pack, queue, unpacked, until,
};

/// The directory holds every kind of data that format 8 added twice: in tables, and only in the
/// WAL, whose entries have allowances. `8.ring` is a backup of it.
#[tokio::test]
async fn format_8_opens_whole_and_its_backup_is_restored() -> Result<(), Error> {
    if env::var_os("RING_WRITE_FORMAT").is_some() {
        write().await?;
    }
    let dir = unpacked(8);
    for (options, is_restored) in original_and_restored(8, dir.path()).await {
        let node = Node::open(options).await.expect("the node opens");
        // The first schedule has seen the clock errors of both copies.
        for (name, clock_errors) in COPIES.into_iter().zip([2, 1]) {
            check_schedule(&queue(&node, name, "cron"), clock_errors).await?;
            check_ended_jobs(&queue(&node, name, "ended")).await?;
            check_claims(&node, &queue(&node, name, "claims"), is_restored).await?;
            check_retries(&queue(&node, name, "retries")).await?;
            check_family(&queue(&node, name, "family")).await?;
            check_rates(&queue(&node, name, "rates")).await?;
            check_destroyed(&queue(&node, name, "destroyed")).await?;
            check_active_copy(&queue(&node, name, "copy")).await?;
            check_orphans(&queue(&node, name, "orphans")).await?;
        }
        node.close().await.expect("the node closes");
    }
    Ok(())
}

/// Takes over four minutes, because retention copies an active job's record only after two.
async fn write() -> Result<(), Error> {
    assert_eq!(PAYLOAD_VERSION, 8, "a later format has files of its own");
    set_clock_back(AGE);
    let place = tempfile::tempdir().expect("the temporary directory can be written");
    // Entries have allowances once a third of the disk is used.
    let _disk = Disk::mount(place.path(), 256 << 20).expect("the disk is mounted");
    fs::write(place.path().join("filler"), vec![1; 90 << 20]).expect("the disk has room");
    let dir = place.path().join("member");
    let node = Node::open(options(&dir)).await.expect("the node opens");
    for name in COPIES {
        write_schedule(&queue(&node, name, "cron")).await?;
        write_ended_jobs(&node, &queue(&node, name, "ended")).await?;
        write_claims(&node, &queue(&node, name, "claims")).await?;
        write_retries(&node, &queue(&node, name, "retries")).await?;
        write_family(&node, &queue(&node, name, "family")).await?;
        write_rates(&queue(&node, name, "rates")).await?;
        write_destroyed(&queue(&node, name, "destroyed")).await?;
        write_active_copy(&queue(&node, name, "copy")).await?;
        let save = async {
            if name == COPIES[0] {
                node.compact(node.whoami(), |_| ()).await.expect("the compaction succeeds");
            } else {
                node.backup(backup_file(8), Control::default()).await.expect("the backup succeeds");
            }
        };
        write_orphans(&queue(&node, name, "orphans"), save).await?;
    }
    // The node is still open, so the archive holds what a crash would leave.
    pack(8, &dir);
    set_clock_back(Duration::ZERO);
    Ok(())
}

/// A clock error makes the schedule fire late, and the correction rewinds it.
async fn write_schedule(queue: &Queue<String>) -> Result<(), Error> {
    let next_ms = async || Ok::<_, Error>(queue.schedules().await?[0].next_ms);
    queue.schedule("hourly", Schedule::cron_in(HOURLY, "UTC").overlap(), String::new()).await?;
    until(async || Ok(next_ms().await?.is_some())).await?;
    let second_ms = next_ms().await?.map(|first_ms| first_ms + 3_600_000);

    set_clock_back(AGE - HOUR * 5);
    until(async || Ok(queue.schedules().await?[0].skipped == 4)).await?;
    sleep(SECOND).await; // The other shards see the error too.
    set_clock_back(AGE);
    until(async || Ok(next_ms().await? == second_ms)).await
}

/// Each clock error has added a job, and the years since add one more. The rewinds have neither
/// repeated nor left out an occurrence.
async fn check_schedule(queue: &Queue<String>, clock_errors: usize) -> Result<(), Error> {
    until(async || Ok(all_jobs(queue).await?.len() > clock_errors)).await?;
    for pair in all_jobs(queue).await?[..=clock_errors].windows(2) {
        let earlier = pair[0].scheduled_at.expect("the schedule has added the job");
        assert_eq!(pair[1].scheduled_at, Some(earlier + HOUR));
    }
    let schedule = queue.schedules().await?.remove(0);
    let rule = Recurrence::Cron { expression: HOURLY.into(), time_zone: "UTC".into() };
    assert_eq!(schedule.spec.rule, rule);
    assert!(schedule.skipped > 4, "{schedule:?}");
    Ok(())
}

async fn write_ended_jobs(node: &Node, queue: &Queue<String>) -> Result<(), Error> {
    queue.configure(keeping().stall_timeout(SECOND)).await?;
    let _stalled = start(queue, "dead").await?;
    until(async || Ok(job(queue, "dead").await?.attempts == 1)).await?;
    queue.configure(keeping()).await?;
    queue.retry_by_ref("dead").await?;
    let dead = claim(queue, "dead").await?;
    submit(node, queue, failure(&dead, JobFailure::Permanent)).await?;

    let completed = start(queue, "completed").await?;
    submit(node, queue, attempt(&completed).complete("result".into())).await?;
    for name in ["cancelled", "removed"] {
        queue.add_with(name.into(), JobOptions::new().reference(name)).await?;
    }
    queue.cancel_by_ref("cancelled").await?;
    queue.remove_by_ref("removed").await.map(drop)
}

async fn check_ended_jobs(queue: &Queue<String>) -> Result<(), Error> {
    let completed = job(queue, "completed").await?;
    assert_eq!((completed.state, completed.result), (Completed, Some("result".into())));
    assert_eq!(completed.worker.as_deref(), Some(WORKER));
    assert_eq!(completed.ended_at, Some(completed.started_at.expect("it has run") + SECOND));
    let again = queue.add_with(String::new(), JobOptions::new().reference("completed")).await?;
    assert_eq!(again, completed.id, "the ref is still taken");

    let cancelled = job(queue, "cancelled").await?;
    assert_eq!((cancelled.state, cancelled.is_cancelled), (Dead, true));
    assert_eq!(queue.get_by_ref("removed").await?, None);
    let status = queue.status().await?.expect("the queue exists");
    assert_eq!((status.counts.dead, status.cancelled), (2, 1));

    let dead = job(queue, "dead").await?;
    let [stall, failed] = &dead.failures[..] else { panic!("{dead:?}") };
    assert_eq!((stall.attempt, stall.kind.as_deref()), (1, Some("stall")));
    assert_eq!((failed.attempt, failed.kind.as_deref()), (2, Some("Kind")));
    assert_eq!((failed.error.as_str(), failed.stack.as_deref()), ("error", Some("stack")));
    assert_eq!(failed.worker.as_deref(), Some(WORKER));
    assert_eq!(failed.started_at, Some(failed.ended_at - SECOND));
    assert!(queue.retry_by_ref("dead").await?);
    claim(queue, "dead").await?.ack().await
}

/// Two open claims: one has progress and a staged result, and the other's job was cancelled.
async fn write_claims(node: &Node, queue: &Queue<String>) -> Result<(), Error> {
    queue.configure(keeping()).await?;
    let reported = start(queue, "reported").await?;
    let report = attempt(&reported).report(Some("half".into()), Some("staged".into()));
    submit(node, queue, report).await?;
    let cancelled = start(queue, "cancelled").await?;
    queue.cancel_by_ref("cancelled").await?;
    for (name, claim) in [("reported", reported), ("cancelled", cancelled)] {
        node.partition(queue.name()).put(name, claim.token.to_string()).await?;
    }
    Ok(())
}

async fn check_claims(node: &Node, queue: &Queue<String>, is_restored: bool) -> Result<(), Error> {
    let token = async |name: &'static str| -> Result<ClaimToken, Error> {
        let found = node.partition(queue.name()).get(name).await?.expect("the token was stored");
        Ok(String::from_utf8_lossy(&found.value).parse().expect("the token is valid"))
    };
    let reported = job(queue, "reported").await?;
    if is_restored {
        assert_eq!((reported.state, reported.progress), (Waiting, None));
        claim(queue, "reported").await?.ack().await?;
    } else {
        assert_eq!((reported.state, reported.progress), (Running, Some("half".into())));
        assert_eq!((reported.worker.as_deref(), reported.result), (Some(WORKER), None));
        node.ack(&token("reported").await?).await?;
        let cancelled = token("cancelled").await?;
        assert_eq!(node.ack(&cancelled).await, Err(TopicError::Fenced.into()));
        node.reclaim(&cancelled).await?;
    }
    assert_eq!(job(queue, "reported").await?.result, (!is_restored).then(|| "staged".into()));
    let cancelled = job(queue, "cancelled").await?;
    assert_eq!((cancelled.state, cancelled.is_cancelled), (Dead, true));
    Ok(())
}

async fn write_retries(node: &Node, queue: &Queue<String>) -> Result<(), Error> {
    queue.configure(keeping()).await?;
    let delay = u64::try_from(DAY.as_nanos()).expect("a day fits");
    let failed = start(queue, "failed").await?;
    submit(node, queue, failure(&failed, JobFailure::Retry(Some(delay)))).await?;
    let deferred = start(queue, "deferred").await?;
    submit(node, queue, JobCommand::defer(deferred.token.id, delay * 2)).await
}

/// Only their timers on the wall clock can have ended these delays.
async fn check_retries(queue: &Queue<String>) -> Result<(), Error> {
    for (name, attempts) in [("failed", 1), ("deferred", 0)] {
        assert_eq!(job(queue, name).await?.attempts, attempts);
        claim(queue, name).await?.ack().await?;
    }
    Ok(())
}

/// A transaction adds a parent, which then gets a child with each outcome.
async fn write_family(node: &Node, queue: &Queue<String>) -> Result<(), Error> {
    queue.configure(keeping()).await?;
    let children = OUTCOMES.map(|outcome| (outcome.to_string(), JobOptions::new()));
    let options = JobOptions::new().reference("parent").children(children);
    let transaction = node.transaction();
    transaction.add_with(queue, "parent".into(), options)?;
    transaction.commit().await?;

    let completed = claim(queue, "completed").await?;
    submit(node, queue, attempt(&completed).complete("part".into())).await?;
    let dead = claim(queue, "dead").await?;
    submit(node, queue, failure(&dead, JobFailure::Permanent)).await?;
    let children = queue.children_by_ref("parent").await?;
    queue.cancel(children[2].id).await?;
    queue.remove(children[3].id).await.map(drop)
}

async fn check_family(queue: &Queue<String>) -> Result<(), Error> {
    let parent = job(queue, "parent").await?;
    let counts = parent.children.expect("the job is a parent");
    assert_eq!((parent.state, OUTCOMES.map(|outcome| counts.of(outcome))), (Delayed, [1; 5]));
    let blocked = queue.jobs(JobFilter::new().state(Delayed)).next().await?;
    assert_eq!(blocked.map(|job| job.id), Some(parent.id));

    let children = queue.children(parent.id).await?;
    assert_eq!(Vec::from_iter(children.iter().map(|child| child.outcome)), OUTCOMES);
    assert_eq!(children[0].result, Some("part".into()));
    assert_eq!(queue.get(children[4].id).await?.and_then(|child| child.parent), Some(parent.id));
    claim(queue, "pending").await?.ack().await?;
    claim(queue, "parent").await?.ack().await
}

async fn write_rates(queue: &Queue<String>) -> Result<(), Error> {
    queue.configure(one_start_per(DAY)).await?;
    for data in ["first", "second"] {
        queue.add_with(data.into(), JobOptions::new().key("ada")).await?;
    }
    claim(queue, "first").await?.ack().await
}

/// A changed rate counts from the stored last start, which is two minutes old. Counted from the
/// change, its interval would outlast the wait for the claim.
async fn check_rates(queue: &Queue<String>) -> Result<(), Error> {
    assert!(queue.proc().claim(1, Duration::ZERO).await?.is_none());
    queue.configure(one_start_per(SECOND * 100)).await?;
    claim(queue, "second").await?.ack().await
}

/// Another proc keeps the topic and its record.
async fn write_destroyed(queue: &Queue<String>) -> Result<(), Error> {
    queue.proc().topic().proc_with(queue.name(), ProcSettings::new()).create().await?;
    queue.add("old".into()).await?;
    queue.destroy().await.map(drop)
}

async fn check_destroyed(queue: &Queue<String>) -> Result<(), Error> {
    assert_eq!((queue.status().await?, queue.proc().topic().length().await?), (None, 1));
    queue.add("new".into()).await?;
    claim(queue, "new").await?.ack().await
}

/// The job of a paused key holds back finished records, until retention copies it.
async fn write_active_copy(queue: &Queue<String>) -> Result<(), Error> {
    queue.key("paused").pause().await?;
    queue.add_with("held".into(), JobOptions::new().key("paused")).await?;
    for _ in 0..3 {
        queue.add("finished".into()).await?;
        claim(queue, "finished").await?.ack().await?;
    }
    sleep(SECOND * 120).await;
    until(async || Ok(queue.proc().topic().length().await? == 0)).await
}

async fn check_active_copy(queue: &Queue<String>) -> Result<(), Error> {
    assert_eq!(queue.proc().topic().length().await?, 0);
    let status = queue.status().await?.expect("the queue exists");
    queue.key("paused").resume().await?;
    let held = claim(queue, "held").await?;
    assert_eq!((status.oldest_job, status.bytes), (Some(held.records()[0].id), Some(4)));
    held.ack().await
}

/// Removes parents while `save` runs, because the next entry deletes the row that lists orphans.
async fn write_orphans(queue: &Queue<String>, save: impl Future<Output = ()>) -> Result<(), Error> {
    queue.configure(keeping()).await?;
    let is_done = Arc::new(AtomicBool::new(false));
    let mut writers = JoinSet::<Result<(), Error>>::new();
    for writer in 0..WRITERS {
        let (queue, is_done) = (queue.clone(), Arc::clone(&is_done));
        writers.spawn(async move {
            while !is_done.load(Ordering::Relaxed) {
                let child = (String::from("orphan"), JobOptions::new());
                let options = JobOptions::new().reference(writer.to_string()).children([child]);
                let addition = queue.add_with("parent".into(), options);
                tokio::try_join!(addition, queue.remove_by_ref(writer.to_string()))?;
            }
            Ok(())
        });
    }
    until(async || Ok(queue.status().await?.is_some_and(|it| it.counts.waiting > 0))).await?;
    save.await;
    is_done.store(true, Ordering::Relaxed);
    writers.join_all().await.into_iter().collect()
}

async fn check_orphans(queue: &Queue<String>) -> Result<(), Error> {
    // The backup may have come between an addition and its removal.
    for writer in 0..WRITERS {
        queue.remove_by_ref(writer.to_string()).await?;
    }
    for (job, seq) in all_jobs(queue).await?.into_iter().zip((1..).step_by(2)) {
        assert_eq!((job.id.seq, job.state, job.parent), (seq, Waiting, None));
    }
    claim(queue, "orphan").await?.ack().await
}

/// Adds and claims a job whose payload and ref are `name`.
async fn start(queue: &Queue<String>, name: &'static str) -> Result<Claim, Error> {
    queue.add_with(name.into(), JobOptions::new().reference(name)).await?;
    claim(queue, name).await
}

/// Claims the next job, which must have this payload.
async fn claim(queue: &Queue<String>, payload: &str) -> Result<Claim, Error> {
    let claim = queue.proc().claim(1, WAIT_TIMEOUT).await?;
    let claim = claim.unwrap_or_else(|| panic!("{payload} of {} does not start", queue.name()));
    assert_eq!(claim.records()[0].body, payload);
    Ok(claim)
}

async fn job(queue: &Queue<String>, name: &'static str) -> Result<JobInfo<String>, Error> {
    let job = queue.get_by_ref(name).await?.expect("a job has the ref");
    assert_eq!(job.payload, name);
    assert_eq!(job.reference, Some(name.into()));
    Ok(job)
}

async fn all_jobs(queue: &Queue<String>) -> Result<Vec<JobInfo<String>>, Error> {
    let mut listed = queue.jobs(JobFilter::new());
    let mut jobs = Vec::new();
    while let Some(job) = listed.next().await? {
        jobs.push(job);
    }
    Ok(jobs)
}

/// Sends a worker's command. A real worker would store varying times, and paths in its stacks.
async fn submit(
    node: &Node,
    queue: &Queue<String>,
    command: JobCommand<Bytes>,
) -> Result<(), Error> {
    let name = default_proc(queue.name().as_bytes()).into();
    let action = Action::Topic(TopicAction::Job { name, command });
    let (sender, reply) = oneshot::channel();
    node.submit(queue.name(), action, None, move |_, result| drop(sender.send(result)))?;
    assert_eq!(reply.await.expect("the call completes")?, Reply::Topic(TopicOutcome::Done));
    Ok(())
}

/// An attempt that began 1 s ago.
fn attempt(claim: &Claim) -> Attempt<Bytes> {
    Attempt::new(claim.token.id, WORKER.into(), 1000)
}

fn failure(claim: &Claim, failure: JobFailure) -> JobCommand<Bytes> {
    attempt(claim).fail(failure, Cause::new("Kind".into(), "error".into(), "stack".into()))
}

/// Settings under which claims, retries and ended jobs last for a day.
fn keeping() -> QueueSettings {
    QueueSettings::new().stall_timeout(DAY).backoff(DAY, DAY).keep_dead(DAY).keep_completed(DAY)
}

fn one_start_per(interval: Duration) -> QueueSettings {
    let rate = Rate::new(1, interval);
    QueueSettings::new().rate(rate).per_key(KeySettings::new().rate(rate))
}

/// Sets how far this process's wall clock is behind the system's.
fn set_clock_back(time: Duration) {
    let file =
        PathBuf::from(env::var_os("FAKETIME_TIMESTAMP_FILE").expect("libfaketime is set up"));
    let new = file.with_extension("new");
    fs::write(&new, format!("-{}\n", time.as_secs())).expect("the file can be written");
    fs::rename(new, file).expect("the file can be replaced");
}

const OUTCOMES: [ChildOutcome; 5] = [
    ChildOutcome::Completed,
    ChildOutcome::Dead,
    ChildOutcome::Cancelled,
    ChildOutcome::Removed,
    ChildOutcome::Pending,
];
/// An expression with a range that wraps.
const HOURLY: &str = "0 * * * FRI-THU";
const WORKER: &str = "worker";
/// How far the writer's wall clock is behind.
const AGE: Duration = Duration::from_secs(2000 * 86_400);
const HOUR: Duration = Duration::from_secs(3600);
const SECOND: Duration = Duration::from_secs(1);
