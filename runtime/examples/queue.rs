//! A job queue: jobs in order by key, a delayed job, a retry, and a dead job.
//!
//! Run it with `cargo run -p libring --example queue`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use libring::{Data, Job, JobError, JobOptions, JobState, Node, Offset, Options};
use libring::{QueueSettings, WorkerOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    run().await
}

async fn run() -> Result<(), Box<dyn Error>> {
    let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;
    let (emails, backoff) = (node.queue::<String>("emails"), Duration::from_millis(10));
    emails.configure(QueueSettings::new().attempts(3).backoff(backoff, backoff * 10)).await?;

    // The jobs of a key run one at a time, in order, even if they fail.
    let ada = JobOptions::new().key("ada@example.com");
    let empty = emails.add_with(String::new(), ada.clone()).await?;
    emails.add_with("Welcome".into(), ada.clone()).await?;
    let later = ada.delay(Duration::from_millis(100)).dedupe("reminder-17");
    let reminder = emails.add_with("Reminder".into(), later.clone()).await?;
    assert_eq!(emails.add_with("Reminder".into(), later).await?, reminder);

    let sender = node.clone();
    let options = WorkerOptions::new().on_error(|id, error| println!("job {id} failed: {error}"));
    let worker = emails.work(options, move |job| send(sender, job)).await?;

    let sent = node.topic("sent").tail(Offset::All).await?.limit(2).collect().await?;
    assert_eq!([&sent[0].body, &sent[1].body], ["Welcome", "Reminder"]);
    let dead = emails.get(empty).await?.expect("a dead job is kept for 30 days");
    assert_eq!((dead.state, dead.last_error.as_deref()), (JobState::Dead, Some("no text")));
    println!("sent {} emails, and job {} is dead", sent.len(), dead.id);

    worker.stop().await;
    node.close().await?;
    Ok(())
}

/// Stands in for a mail server that refuses the first attempt of every job.
async fn send(node: Node, job: Job<String>) -> Result<(), JobError> {
    if job.data.is_empty() {
        return Err(JobError::permanent("no text"));
    }
    if job.attempt == 1 {
        return Err(JobError::new("the server is busy"));
    }
    // The record is appended exactly once, because its transaction also completes the job.
    let transaction = node.transaction();
    transaction.append("sent", job.data);
    transaction.ack(&job.token);
    Ok(transaction.commit().await?)
}

#[test]
fn runs() -> Result<(), Box<dyn Error>> {
    main()
}

#[test]
fn runs_in_virtual_time() {
    libring::simulation::Simulation::new().seeds(3).run(async |_| run().await);
}
