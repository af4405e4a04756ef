//! One client adds numbered jobs, and another runs them. A job increments one of a few counters in
//! a transaction with its ack, so each counter must end at the number of its jobs.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use libring::{Error, Job, JobError, Node, Queue, QueueSettings, Worker, WorkerOptions};
use tests::lock;

use super::retry;
use crate::Checked;
use crate::calls::Calls;

pub(super) struct Jobs {
    node: Node,
    calls: Calls,
    queue: Queue<String>,
    next_job: Cell<u64>,
    ledger: Arc<Mutex<Ledger>>,
    _worker: Worker,
}

#[derive(Default)]
struct Ledger {
    /// The jobs that may have been added, and have not run.
    unconfirmed: BTreeSet<u64>,
    /// For each counter, the number of jobs that were acknowledged or have run.
    confirmed: BTreeMap<String, i64>,
}

impl Jobs {
    pub(super) async fn start(producer: &Node, consumer: &Node, calls: &Calls) -> Checked<Self> {
        let (queue, ledger) = (producer.queue(QUEUE), Arc::<Mutex<Ledger>>::default());
        let configure = async || queue.configure(QueueSettings::new().attempts(None)).await;
        retry("configuring the queue", configure).await?;
        let shared = (consumer.clone(), calls.clone(), Arc::clone(&ledger));
        let handler = move |job| handle(shared.clone(), job);
        let options = WorkerOptions::new().concurrency(4).on_error(|_, _| ());
        let work = async || consumer.queue(QUEUE).work(options.clone(), handler.clone()).await;
        let worker = retry("starting the worker", work).await?;
        let (node, calls) = (producer.clone(), calls.clone());
        Ok(Self { node, calls, queue, next_job: Cell::new(0), ledger, _worker: worker })
    }

    pub(super) async fn add(&self) -> Checked {
        let job = self.next_job.replace(self.next_job.get() + 1);
        lock(&self.ledger).unconfirmed.insert(job);
        match self.calls.count("add job", self.queue.add(job.to_string())).await {
            Ok(_) => lock(&self.ledger).confirm(job),
            Err(error) if error.is_outcome_unknown() => {}
            Err(error) => {
                if !lock(&self.ledger).unconfirmed.remove(&job) {
                    return Err(format!("job {job} has run, although adding it failed: {error}"));
                }
            }
        }
        Ok(())
    }

    /// Waits for the remaining jobs, and returns the number of all.
    pub(super) async fn check_end(&self) -> Checked<i64> {
        let mut total = 0;
        for key in (0..COUNTERS).map(counter) {
            let completed = async || {
                let count = self.node.partition(EFFECTS).increment(key.clone(), 0).await;
                let count = count.map_err(|error: Error| error.to_string())?;
                let expected = lock(&self.ledger).confirmed.get(&key).copied().unwrap_or(0);
                if count < expected {
                    return Err(format!("only {count} of {expected} jobs have completed"));
                }
                Ok((count, expected))
            };
            let (count, expected) = retry(&key, completed).await?;
            if count > expected {
                return Err(format!("{key}: {expected} jobs have completed {count} times"));
            }
            total += count;
        }
        Ok(total)
    }
}

impl Ledger {
    fn confirm(&mut self, job: u64) {
        if self.unconfirmed.remove(&job) {
            *self.confirmed.entry(counter(job)).or_default() += 1;
        }
    }
}

async fn handle(
    (node, calls, ledger): (Node, Calls, Arc<Mutex<Ledger>>),
    job: Job<String>,
) -> Result<(), JobError> {
    let number = job.data.parse()?;
    lock(&ledger).confirm(number);
    let transaction = node.transaction();
    transaction.increment(EFFECTS, counter(number), 1, ..);
    transaction.ack(&job.token);
    Ok(calls.count("complete job", transaction.commit()).await?)
}

fn counter(job: u64) -> String {
    format!("counter-{}", job % COUNTERS)
}

const QUEUE: &str = "tasks";
const EFFECTS: &str = "effects";
const COUNTERS: u64 = 256;
