//! The callers of `ring bench`, and the tally of their results.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use libring::{Bytes, Change, Error, Failure, Node, Partition};
use ring_core::ids::{len_u64, len_usize};
use ring_core::ordered::OrdMap;
use ring_core::rng::Rng;
use tokio::task::{JoinError, JoinSet};

use crate::Boxed;

/// A workload and its results.
pub struct Load {
    workload: Workload,
    partitions: Vec<Partition>,
    /// Values are slices of this buffer, so creating a value costs nothing.
    noise: Bytes,
    /// Several tallies, so that callers do not contend for one lock.
    tallies: Vec<Mutex<Tally>>,
    done: AtomicU64,
}

impl Load {
    /// Prepares a workload, without a call.
    pub fn new(node: &Node, workload: Workload) -> Arc<Self> {
        let mut rng = Rng::new(0);
        let noise: Vec<u8> =
            (0..workload.value_size + NOISE_OFFSETS).map(|_| rng.next().to_be_bytes()[0]).collect();
        Arc::new(Self {
            workload,
            partitions: (0..workload.partitions.min(workload.keys))
                .map(|number| node.partition(&format!("bench-{number}")))
                .collect(),
            noise: Bytes::from(noise),
            tallies: (0..TALLIES).map(|_| Mutex::new(Tally::new())).collect(),
            done: AtomicU64::new(0),
        })
    }

    /// Writes every key once, so that gets find something.
    pub fn fill(self: &Arc<Self>, progress: Progress) -> Boxed<'_, Result<(), LoadError>> {
        let mut fillers = JoinSet::new();
        for number in 0..self.partitions.len() {
            fillers.spawn(Arc::clone(self).fill_partition(number, Arc::clone(&progress)));
        }
        Box::pin(join(fillers))
    }

    /// Runs concurrent callers until the end of the window. A denied call ends the run.
    pub fn run(
        self: &Arc<Self>,
        callers: u32,
        window: Window,
    ) -> Boxed<'_, Result<Tally, LoadError>> {
        let mut tasks = JoinSet::new();
        for number in 0..callers {
            tasks.spawn(Arc::clone(self).call_until_end(number, window));
        }
        Box::pin(async move {
            join(tasks).await?;
            let mut total = Tally::new();
            for tally in &self.tallies {
                total.add(&tally.lock().unwrap_or_else(PoisonError::into_inner));
            }
            Ok(total)
        })
    }

    /// The number of calls that have ended since the start of the window.
    pub fn calls_done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    async fn fill_partition(
        self: Arc<Self>,
        number: usize,
        progress: Progress,
    ) -> Result<(), Error> {
        let mut rng = Rng::new(len_u64(number));
        let most = (FILL_BYTES / (self.workload.value_size + 64)).clamp(1, 1000);
        let mut changes = Vec::new();
        for key in (len_u64(number)..self.workload.keys).step_by(self.partitions.len()) {
            changes.push(Change { key: key_name(key), value: Some(self.value(&mut rng)) });
            if changes.len() == most {
                progress(len_u64(most));
                self.partitions[number].batch(std::mem::take(&mut changes)).await?;
            }
        }
        if !changes.is_empty() {
            progress(len_u64(changes.len()));
            self.partitions[number].batch(changes).await?;
        }
        Ok(())
    }

    /// Runs one caller, which makes calls in sequence.
    async fn call_until_end(self: Arc<Self>, number: u32, window: Window) -> Result<(), Error> {
        let mut rng = Rng::new(u64::from(number));
        let place = usize::try_from(number).unwrap_or(0) % self.tallies.len();
        while Instant::now() < window.to {
            let key = rng.below(self.workload.keys);
            let partition = &self.partitions[len_usize(key % len_u64(self.partitions.len()))];
            let is_put = rng.below(100) < self.workload.puts_percent;
            let began = Instant::now();
            let result = if is_put {
                let value = self.value(&mut rng);
                partition.put(key_name(key), value).await.map(drop)
            } else {
                partition.get(key_name(key)).await.map(drop)
            };
            let ended = Instant::now();
            if let Err(Error::Denied(_)) = result {
                return result;
            }
            if ended < window.from {
                continue;
            }
            self.done.fetch_add(1, Ordering::Relaxed);
            let mut tally = self.tallies[place].lock().unwrap_or_else(PoisonError::into_inner);
            tally.note(is_put, result, ended - began, ended < window.to);
        }
        Ok(())
    }

    fn value(&self, rng: &mut Rng) -> Bytes {
        let from = len_usize(rng.below(len_u64(NOISE_OFFSETS)));
        self.noise.slice(from..from + self.workload.value_size)
    }
}

/// Waits for all tasks, or for the first failure, which cancels the others.
async fn join(mut tasks: JoinSet<Result<(), Error>>) -> Result<(), LoadError> {
    while let Some(result) = tasks.join_next().await {
        result.map_err(LoadError::Caller)?.map_err(LoadError::Call)?;
    }
    Ok(())
}

/// The calls that a [`Load`] makes.
#[derive(Clone, Copy, Debug)]
pub struct Workload {
    /// The number of keys.
    pub keys: u64,
    /// The number of partitions that the keys are spread over.
    pub partitions: u64,
    /// The size of a value in bytes.
    pub value_size: usize,
    /// The percentage of calls that are puts; the others are gets.
    pub puts_percent: u64,
}

/// The interval in which calls are measured.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    /// The end of the warm-up.
    pub from: Instant,
    /// The time after which no call begins.
    pub to: Instant,
}

/// Is called with the number of keys in each batch.
pub type Progress = Arc<dyn Fn(u64) + Send + Sync>;

/// Why a [`Load`] ended early.
#[derive(Debug)]
pub enum LoadError {
    /// A call failed.
    Call(Error),
    /// The task of a caller panicked.
    Caller(JoinError),
}

/// The results of calls.
#[derive(Debug)]
pub struct Tally {
    puts: Kind,
    gets: Kind,
    /// The number of failed calls, by their cause.
    pub errors: OrdMap<&'static str, u64>,
}

impl Tally {
    /// The kinds of calls of which some succeeded, with their names.
    pub fn kinds(&self) -> Vec<(&'static str, &Kind)> {
        let all = [("put", &self.puts), ("get", &self.gets)];
        all.into_iter().filter(|(_, kind)| !kind.latency.is_empty()).collect()
    }

    fn new() -> Self {
        Self { puts: Kind::new(), gets: Kind::new(), errors: OrdMap::new() }
    }

    fn note(&mut self, is_put: bool, result: Result<(), Error>, took: Duration, in_window: bool) {
        let kind = if is_put { &mut self.puts } else { &mut self.gets };
        match result {
            Ok(()) => {
                kind.count += u64::from(in_window);
                let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
                kind.latency.saturating_record(micros);
            }
            Err(error) => *self.errors.entry(error_kind(&error)).or_default() += 1,
        }
    }

    fn add(&mut self, other: &Self) {
        self.puts.add(&other.puts);
        self.gets.add(&other.gets);
        for (kind, count) in &other.errors {
            *self.errors.entry(kind).or_default() += count;
        }
    }
}

/// Calls of one kind.
#[derive(Debug)]
pub struct Kind {
    /// Calls that succeeded within the window.
    pub count: u64,
    /// Latency in microseconds. It includes the calls that were still in flight when the
    /// measurement window closed, so that a stall at the end of the window is visible.
    latency: Histogram<u64>,
}

impl Kind {
    fn new() -> Self {
        // Up to 1 hour, with three significant digits.
        let latency = Histogram::new_with_bounds(1, 3_600_000_000, 3);
        Self { count: 0, latency: latency.expect("the bounds are in order") }
    }

    fn add(&mut self, other: &Self) {
        self.count += other.count;
        self.latency.add(&other.latency).expect("all histograms have the same bounds");
    }

    /// Latencies in microseconds, with their names.
    pub fn percentiles(&self) -> [(&'static str, u64); 5] {
        [
            ("p50", self.latency.value_at_quantile(0.5)),
            ("p90", self.latency.value_at_quantile(0.9)),
            ("p99", self.latency.value_at_quantile(0.99)),
            ("p999", self.latency.value_at_quantile(0.999)),
            ("max", self.latency.max()),
        ]
    }
}

fn key_name(key: u64) -> Bytes {
    Bytes::from(format!("key-{key:010}"))
}

#[expect(clippy::wildcard_enum_match_arm, reason = "`Error` is not exhaustive")]
fn error_kind(error: &Error) -> &'static str {
    match error {
        Error::Denied(_) => "denied by the certificate",
        Error::Request(failure) if failure.is_outcome_unknown() => "outcome unknown",
        Error::Request(_) => "request failed",
        Error::Failed(Failure::Deadline) => "deadline, did not happen",
        Error::Failed(Failure::OutcomeUnknown) | Error::Incomplete(_) => "outcome unknown",
        Error::Failed(Failure::Interrupted) => "interrupted",
        Error::Failed(Failure::Older) => "older members",
        Error::Failed(Failure::Locked) | Error::Conflict(_) => "transactions",
        Error::Failed(Failure::DiskFull(_)) => "disk full",
        Error::Failed(Failure::DirectoryLost(_)) => "directory lost",
        Error::Failed(Failure::Malformed) => "malformed",
        Error::Failed(Failure::Closed { .. }) => "closed",
        _ => "refused",
    }
}

const TALLIES: usize = 8;
const NOISE_OFFSETS: usize = 4096;
const FILL_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tallies_of_several_callers_add_up() {
        let mut total = Tally::new();
        for took in [1, 3] {
            let mut tally = Tally::new();
            tally.note(true, Ok(()), Duration::from_millis(took), true);
            tally.note(false, Ok(()), Duration::from_millis(took), false);
            tally.note(false, Err(Error::Failed(Failure::Deadline)), Duration::ZERO, true);
            total.add(&tally);
        }
        assert_eq!((total.puts.count, total.gets.count), (2, 0));
        assert_eq!(total.gets.latency.len(), 2, "late calls show in the percentiles");
        assert_eq!(total.puts.latency.max() / 100, 30);
        assert_eq!(total.errors, [("deadline, did not happen", 2)].into());
    }

    #[test]
    fn random_numbers_differ_by_stream_and_stay_below_the_bound() {
        let (mut a, mut b) = (Rng::new(0), Rng::new(1));
        assert_ne!(a.next(), b.next());
        assert!((0..1000).all(|_| a.below(7) < 7));
    }
}
