//! A sample of each kind of data that the load lacks. Format 9 accepts them all.

use std::time::Duration;

use libring::{
    Bytes, CommitOptions, Error, Expiry, Failure, Headers, Job, JobError, JobInfo, JobOptions,
    JobState, Node, ProcSettings, Queue, QueueSettings, Schedule, Ttl, WorkerOptions,
};
use tests::WAIT_TIMEOUT;

/// Writes a set of samples. `name` distinguishes it from other sets.
pub(crate) async fn write(client: &Node, name: &str) -> Result<(), Error> {
    let keys = client.partition(name);
    keys.put_with_ttl("expiring", "value", DAY).await?;
    keys.with_max_bytes(1 << 20).put_with_ttl("evictable", "value", DAY).await?;
    keys.increment("counter", 7).await?;
    keys.put("deleted", "value").await?;
    keys.delete("deleted").await?;

    client.semaphore(name, 2).with_lease(DAY).acquire_as("holder").await?;

    let topic = client.topic(name);
    topic.commit("acked").await?;
    let once = CommitOptions::new().dedupe("once").dedupe_window(DAY);
    topic.commit_with("unread", once.headers(headers())).await?;
    topic.commit_with("scheduled", CommitOptions::new().delay(DAY)).await?;
    let proc = topic.proc_with(name, ProcSettings::new());
    proc.claim(1, WAIT_TIMEOUT).await?.expect("the topic has records").ack().await?;

    write_jobs(&queue(client, name)).await
}

/// Checks a set of samples, and leaves it unchanged. A restore removes the holders of leases.
pub(crate) async fn check(client: &Node, name: &str, is_restored: bool) -> Result<(), Error> {
    let keys = client.partition(name);
    for key in ["expiring", "evictable"] {
        let ttl = keys.ttl(key).await?;
        assert!(matches!(ttl, Some(Ttl::Left(left)) if left > DAY / 2), "{name}: {ttl:?}");
    }
    assert_eq!(keys.increment("counter", 0).await?, 7, "{name}");
    assert_eq!(keys.get("deleted").await?, None, "{name}");

    let semaphore = client.semaphore(name, None).read().await?;
    let holders: Vec<_> = semaphore.holders.into_iter().map(|it| it.holder).collect();
    let expected = Vec::from_iter((!is_restored).then_some(Bytes::from("holder")));
    assert_eq!((semaphore.permits, holders), (2, expected), "{name}");

    let topic = client.topic(name);
    let repeated = topic.commit_with("unread", CommitOptions::new().dedupe("once")).await?;
    assert!(repeated.is_duplicate, "{name}");
    let last = topic.revrange(..).next_with_headers().await?.expect("the topic has records");
    assert_eq!((last.0.body, last.1), ("unread".into(), headers()), "{name}");
    assert_eq!((topic.length().await?, topic.scheduled().await?.records), (2, 1), "{name}");
    assert_eq!(topic.existing_proc(name).status().await?.info.lag, 1, "{name}");

    check_jobs(&queue(client, name)).await
}

/// Checks that the calls of each format work exactly if the cluster has it.
pub(crate) async fn check_features(client: &Node, name: &str, format: u8) -> Result<(), Error> {
    let cache = client.partition(&format!("{name}-cache")).with_max_bytes(2 << 10);
    for key in ["first", "second", "third"] {
        cache.put_with_ttl(key, "value", DAY).await?;
    }
    assert_eq!(cache.get("first").await?.is_none(), format >= 11, "{name}");
    assert!(cache.get("second").await?.is_some(), "{name}");

    let expected = if format >= 11 { Ok(()) } else { Err(Failure::Older.into()) };
    let transaction = client.transaction();
    transaction.increment_with(name, "window", 1, .., Expiry::After(DAY));
    assert_eq!(transaction.commit().await, expected, "{name}");
    Ok(())
}

async fn write_jobs(queue: &Queue<String>) -> Result<(), Error> {
    let named = |name: &'static str| JobOptions::new().reference(name);
    queue.configure(QueueSettings::new().keep_completed(DAY)).await?;
    let handler = |job: Job<String>| async move {
        if job.data == "dead" {
            return Err(JobError::permanent("failure"));
        }
        Ok(job.set_result("result")?)
    };
    let worker = queue.work(WorkerOptions::new().on_error(|_, _| {}), handler).await?;
    for name in ["completed", "dead"] {
        let id = queue.add_with(name.into(), named(name)).await?;
        queue.wait(id, WAIT_TIMEOUT).await?;
    }
    worker.stop().await;

    queue.pause().await?;
    queue.add_with("waiting".into(), named("waiting").key("key").priority(3)).await?;
    queue.add_with("delayed".into(), named("delayed").delay(DAY)).await?;
    let children = [(String::from("child"), JobOptions::new())];
    queue.add_with("parent".into(), named("parent").children(children)).await?;
    queue.schedule("yearly", Schedule::cron("0 0 1 1 *"), "scheduled".into()).await
}

async fn check_jobs(queue: &Queue<String>) -> Result<(), Error> {
    let name = queue.name();
    let completed = job(queue, "completed").await?;
    assert_eq!((completed.state, completed.result), (JobState::Completed, Some("result".into())));
    let dead = job(queue, "dead").await?;
    assert_eq!((dead.state, dead.last_error), (JobState::Dead, Some("failure".into())), "{name}");
    let waiting = job(queue, "waiting").await?;
    assert_eq!(waiting.state, JobState::Waiting, "{name}");
    assert_eq!((waiting.key, waiting.priority), (Some("key".into()), 3), "{name}");
    assert_eq!(job(queue, "delayed").await?.state, JobState::Delayed, "{name}");
    assert_eq!(queue.children_by_ref("parent").await?.len(), 1, "{name}");
    let status = queue.status().await?.expect("the queue exists");
    assert_eq!((status.is_paused, status.schedules), (true, 1), "{name}");
    Ok(())
}

async fn job(queue: &Queue<String>, name: &'static str) -> Result<JobInfo<String>, Error> {
    let job = queue.get_by_ref(name).await?;
    Ok(job.unwrap_or_else(|| panic!("{} has lost the job \"{name}\"", queue.name())))
}

fn queue(client: &Node, name: &str) -> Queue<String> {
    client.queue(&format!("{name}-jobs"))
}

fn headers() -> Headers {
    Headers::new([("name", "value")]).expect("the header is valid")
}

const DAY: Duration = Duration::from_secs(24 * 3600);
