//! A client's load of keys, locks, transactions and jobs, and the check of what was acknowledged.

use std::collections::BTreeMap;
use std::time::Duration;

use libring::{Bytes, Error, Job, Node, QueueSettings, Range, ScanError, Worker, WorkerOptions};
use tests::WAIT_TIMEOUT;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::deployment::Deployment;
use crate::samples;

pub(crate) struct Load {
    client: Node,
    acknowledged: watch::Sender<Acknowledged>,
    callers: JoinSet<()>,
    /// The names of the sets of samples that were written.
    samples: Vec<String>,
    _worker: Worker,
    runtime: Runtime,
}

/// The numbers of each kind's acknowledged calls. For locks, they are the fencing tokens.
type Acknowledged = BTreeMap<Call, Vec<u64>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Call {
    Put,
    Lock,
    Transaction,
    Job,
}

impl Load {
    pub(crate) fn start(cluster: &Deployment) -> Self {
        let runtime = Runtime::new().expect("threads can be started");
        let client = runtime.block_on(cluster.client());
        let worker = runtime.block_on(work(client.clone())).expect("the cluster is up");
        let acknowledged = watch::Sender::new(CALLS.map(|call| (call, Vec::new())).into());
        let mut callers = JoinSet::new();
        for call in CALLS {
            callers.spawn_on(call.repeat(client.clone(), acknowledged.clone()), runtime.handle());
        }
        Self { client, acknowledged, callers, samples: Vec::new(), _worker: worker, runtime }
    }

    /// Waits until further calls of each kind are acknowledged.
    pub(crate) fn advance(&self) {
        let mut acknowledged = self.acknowledged.subscribe();
        let before = acknowledged.borrow().clone();
        for call in CALLS {
            let advanced = acknowledged.wait_for(|now| now[&call].len() > before[&call].len() + 20);
            let result = self.runtime.block_on(async { timeout(WAIT_TIMEOUT, advanced).await });
            assert!(result.is_ok(), "calls of the kind {call:?} do not succeed");
        }
    }

    /// Writes 4 MiB, in values that are large enough for value tables.
    pub(crate) fn write_bulk(&self) {
        let bulk = self.client.partition("bulk").with_deadline(WAIT_TIMEOUT);
        for key in 0..BULK_KEYS {
            let put = bulk.put(key.to_string(), vec![key; BULK_VALUE_BYTES]);
            self.runtime.block_on(put).expect("all members are up");
        }
    }

    /// Writes another set of [`samples`] to a cluster of this format.
    pub(crate) fn write_samples(&mut self, format: u8) {
        let name = format!("samples-{}", self.samples.len());
        self.runtime.block_on(samples::write(&self.client, &name)).expect("all members are up");
        let features = samples::check_features(&self.client, &name, format);
        self.runtime.block_on(features).expect("all members are up");
        self.samples.push(name);
    }

    /// Checks the keys, transactions, locks and samples so far, while the load continues.
    pub(crate) fn check(&self) {
        self.advance();
        self.runtime.block_on(self.check_writes(&self.client, false));
    }

    /// Stops the callers, lets the jobs run, and checks everything.
    pub(crate) fn finish(&mut self) {
        self.runtime.block_on(self.callers.shutdown());
        let jobs = self.client.queue::<String>("jobs");
        self.runtime.block_on(jobs.wait_until_done(WAIT_TIMEOUT)).expect("all jobs run");
        self.runtime.block_on(self.check_all(&self.client, false));
    }

    /// Checks a cluster that was restored from a backup of the finished load.
    pub(crate) fn check_on(&self, cluster: &Deployment) {
        self.runtime.block_on(async { self.check_all(&cluster.client().await, true).await });
    }

    async fn check_all(&self, client: &Node, is_restored: bool) {
        self.check_writes(client, is_restored).await;
        let runs = read(client, "runs").await;
        for job in &self.acknowledged.borrow()[&Call::Job] {
            assert_eq!(runs.get(job), Some(&Bytes::from("1")), "the completions of job {job}");
        }
    }

    async fn check_writes(&self, client: &Node, is_restored: bool) {
        let acknowledged = self.acknowledged.borrow().clone();
        let of_transactions = PARTITIONS.map(|partition| (Call::Transaction, partition));
        for (call, partition) in of_transactions.into_iter().chain([(Call::Put, "keys")]) {
            let found = read(client, partition).await;
            for key in &acknowledged[&call] {
                assert_eq!(found.get(key), Some(&value_of(*key)), "key {key} of {partition}");
            }
        }
        let tokens = &acknowledged[&Call::Lock];
        assert!(tokens.is_sorted_by(|a, b| a < b), "a fencing token went back: {tokens:?}");
        let bulk = read(client, "bulk").await;
        assert!((0..BULK_KEYS).all(|key| bulk[&key.into()] == vec![key; BULK_VALUE_BYTES]));
        for name in &self.samples {
            samples::check(client, name, is_restored).await.expect("the samples can be read");
        }
    }
}

impl Call {
    async fn repeat(self, client: Node, acknowledged: watch::Sender<Acknowledged>) {
        let mut pace = interval(Duration::from_millis(30));
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for number in 0..=u64::MAX {
            pace.tick().await;
            if let Ok(number) = self.make(&client, number).await {
                acknowledged.send_modify(|all| all.entry(self).or_default().push(number));
            }
        }
    }

    async fn make(self, client: &Node, number: u64) -> Result<u64, Error> {
        let key = number.to_string();
        match self {
            Self::Put => client.partition("keys").put(key, value_of(number)).await.map(|_| number),
            Self::Lock => Ok(client.lock("lock").exclusive().await?.token().0),
            Self::Job => client.queue::<String>("jobs").add(key).await.map(|_| number),
            Self::Transaction => {
                let transaction = client.transaction();
                for partition in PARTITIONS {
                    transaction.put(partition, key.clone(), value_of(number));
                }
                transaction.commit().await.map(|()| number)
            }
        }
    }
}

/// Starts a worker that counts each job in the transaction that completes it.
async fn work(client: Node) -> Result<Worker, Error> {
    let jobs = client.queue::<String>("jobs");
    let backoff = Duration::from_millis(100);
    jobs.configure(QueueSettings::new().attempts(1000).backoff(backoff, backoff)).await?;
    let handler = move |job: Job<String>| {
        let transaction = client.transaction();
        transaction.increment("runs", job.data, 1, ..);
        transaction.ack(&job.token);
        async move { Ok(transaction.commit().await?) }
    };
    jobs.work(WorkerOptions::new(), handler).await
}

async fn read(client: &Node, partition: &str) -> BTreeMap<u64, Bytes> {
    let partition = client.partition(partition).with_deadline(WAIT_TIMEOUT);
    let mut scan = partition.scan(Range::all());
    let mut found = BTreeMap::new();
    loop {
        match scan.next().await {
            Ok(Some(item)) => {
                let key = String::from_utf8_lossy(&item.key).parse().expect("keys are numbers");
                found.insert(key, item.value);
            }
            Ok(None) => return found,
            // A slow replica loses the scan. Acknowledged keys no longer change.
            Err(ScanError::Interrupted { resume }) => {
                scan = partition.scan(Range::all().from(resume));
            }
            Err(error) => panic!("all members are up: {error}"),
        }
    }
}

fn value_of(key: u64) -> Bytes {
    format!("value {key}").into()
}

const CALLS: [Call; 4] = [Call::Put, Call::Lock, Call::Transaction, Call::Job];
/// The partitions of each transaction.
const PARTITIONS: [&str; 3] = ["a", "b", "c"];
const BULK_KEYS: u8 = 4;
const BULK_VALUE_BYTES: usize = 1 << 20;
