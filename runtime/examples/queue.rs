//! A job queue: a pool of workers, a delayed job, a retry, and a dead letter.
//!
//! Run it with `cargo run -p libring --example queue`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use libring::{
    Bytes, Claim, CommitOptions, Data, HandlerError, Headers, Node, Offset, Options, ProcSettings,
    ProcessorSettings,
};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    run().await
}

async fn run() -> Result<(), Box<dyn Error>> {
    let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;

    // After its third failure, a job moves to the topic `emails-dead`.
    let backoff = Duration::from_millis(10);
    let retries = ProcSettings::new().max_reclaims(3).backoff(backoff, backoff * 10);
    let pool = ProcessorSettings::new(&["emails"]).to(&["sent"]).shared().proc(retries);
    let workers = node.processor_with("mail", pool.concurrency(64), send).await?;

    let emails = node.topic("emails");
    emails.commit_all(["ada@example.com", "no address"]).await?;
    let later = CommitOptions::new().delay(Duration::from_millis(100)).dedupe("reminder-17");
    emails.commit_with("grace@example.com", later.clone()).await?;
    assert!(emails.commit_with("grace@example.com", later).await?.is_duplicate);

    for record in node.topic("sent").tail(Offset::All).await?.limit(2).collect().await? {
        println!("sent to {}", str::from_utf8(&record.body)?);
    }
    let mut dead = node.topic("emails-dead").tail(Offset::All).await?;
    let (letter, headers) = dead.next_with_headers().await?.expect("a tail has no end");
    let error = str::from_utf8(headers.get(Headers::DEAD_ERROR).unwrap_or_default())?;
    assert_eq!(letter.body, "no address");
    println!("gave up on {:?}: {error}", letter.body);

    workers.stop().await;
    node.close().await?;
    Ok(())
}

/// Stands in for a mail server that refuses the first attempt of every job.
async fn send(job: Claim) -> Result<Vec<Bytes>, HandlerError> {
    let address = job.logs[0].body.clone();
    if !address.contains(&b'@') {
        return Err(HandlerError::new(1, "not an address"));
    }
    if job.reclaims == 0 {
        return Err(HandlerError::new(2, "the server is busy"));
    }
    Ok(vec![address])
}

#[test]
fn runs() -> Result<(), Box<dyn Error>> {
    main()
}

#[test]
fn runs_in_virtual_time() {
    libring::simulation::Simulation::new().seeds(3).run(async |_| run().await);
}
