//! A worker of the shared proc `work` on the topic `jobs`. Each job has a key of the same name in
//! PARTITION, and appends an `x` to that key's value. The write and the ack are one transaction.
//!
//! `worker ADDRESSES PARTITION single|direct`
//!
//! With `single`, the worker connects to only one member.
//!
//! | a job whose name begins with | behaviour |
//! |---|---|
//! | `flaky` | fails twice |
//! | `poison` | always fails |
//! | `slow` | outlasts the timeout of the worker's claim on the job |
//! | `stale` | the first attempt tries to commit only after a later attempt has committed |
//!
//! It also works on the queue `{jobs}tasks`. Each of these jobs appends its payload, or its
//! occurrence, to the topic `{PARTITION}done`, in one transaction with its ack.
//!
//! | a job whose payload ends with | behaviour |
//! |---|---|
//! | `flaky` | fails once |
//! | `early` | is postponed until it is 100 ms old |
//! | `slow` | takes 50 ms |

use std::io::Write;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use libring::errors::TopicError;
use libring::{
    Bytes, Claim, Error, Failure, HandlerError, Job, JobError, Node, Options, ProcessorSettings,
    Range, WorkerOptions,
};

#[tokio::main]
async fn main() {
    let words = Vec::from_iter(std::env::args());
    let [_, addresses, partition, mode] = words.try_into().expect("3 words");
    let join = addresses.split(',').map(String::from).collect();
    let name = format!("worker-{}", std::process::id());
    let single_connection = mode == "single";
    let options = Options { name, client: true, single_connection, join, ..Options::default() };
    let node = Node::open(options).await.expect("the members are running");
    let (own, settings) = (node.clone(), ProcessorSettings::new(&["jobs"]).shared());
    let (tasks, done) = (node.queue("{jobs}tasks"), format!("{{{partition}}}done"));
    let handler = move |claim| handle(own.clone(), partition.clone(), claim);
    let mut processor =
        start(async || node.processor_with("work", settings.clone(), handler.clone()).await).await;
    let (own, options) = (node.clone(), WorkerOptions::new().on_error(|_, _| ()));
    let handler = move |job| handle_task(own.clone(), done.clone(), job);
    let mut worker = start(async || tasks.work(options.clone(), handler.clone()).await).await;
    print_line("ready");
    tokio::select! {
        error = processor.ended() => panic!("the processor has ended: {error}"),
        error = worker.ended() => panic!("the worker has ended: {error}"),
    }
}

/// A shard's new leader may itself have just restarted, and still be replaying its WAL.
async fn start<T>(attempt: impl AsyncFn() -> Result<T, Error>) -> T {
    loop {
        match attempt().await {
            Err(Error::Failed(Failure::Deadline | Failure::OutcomeUnknown)) => {
                print_line("no leader yet")
            }
            started => return started.expect("the options are valid"),
        }
    }
}

async fn handle_task(node: Node, done: String, job: Job<String>) -> Result<(), JobError> {
    let (added, pause) = (UNIX_EPOCH + Duration::from_millis(job.id.ms), Duration::from_millis(50));
    match job.data.rsplit('/').next() {
        Some("flaky") if job.attempt == 1 => return Err(JobError::new("flaky")),
        Some("early") if SystemTime::now() < added + 2 * pause => {
            return Err(JobError::postpone(pause));
        }
        Some("slow") => tokio::time::sleep(pause).await,
        _ => {}
    }
    let transaction = node.transaction();
    transaction.append(&done, job.scheduled_at.map_or(job.data, |at| format!("tick/{at:?}")));
    transaction.ack(&job.token);
    Ok(transaction.commit().await?)
}

async fn handle(node: Node, partition: String, claim: Claim) -> Result<Vec<Bytes>, HandlerError> {
    let job = String::from_utf8_lossy(&claim.records()[0].body).into_owned();
    print_line(&format!("started {job} after {} failures", claim.reclaims));
    match (job.split('/').next(), claim.reclaims) {
        (Some("poison"), _) | (Some("flaky"), 0 | 1) => return Err(HandlerError::new(1, job)),
        (Some("slow"), _) => tokio::time::sleep(claim.left().unwrap_or_default() / 4 * 5).await,
        (Some("stale"), 0) => {
            // Commit in a separate task, which keeps running if this handler is cancelled.
            drop(tokio::spawn(commit_late(node, partition, claim)).await);
            return Ok(Vec::new());
        }
        _ => {}
    }
    match commit(&node, &partition, &claim).await {
        Ok(()) | Err(Error::Topic(TopicError::Acked)) => Ok(Vec::new()),
        Err(error) => Err(HandlerError::new(2, error.to_string())),
    }
}

async fn commit_late(node: Node, partition: String, claim: Claim) {
    let (keys, job) = (node.partition(&partition), Range::prefix(claim.records()[0].body.clone()));
    let mut changes = keys.watch(job).await.expect("a majority is running");
    print_line("holding the stale job");
    changes.next().await.expect("another worker commits");
    print_line(&format!("the late commit returned {:?}", commit(&node, &partition, &claim).await));
}

async fn commit(node: &Node, partition: &str, claim: &Claim) -> Result<(), Error> {
    let job = &claim.records()[0].body;
    let transaction = node.transaction();
    let before = transaction.get(partition, job.clone()).await?.unwrap_or_default();
    transaction.put(partition, job.clone(), [&before[..], b"x"].concat());
    transaction.ack(&claim.token);
    transaction.commit().await
}

fn print_line(line: &str) {
    writeln!(std::io::stdout(), "{line}").expect("stdout is open");
}
