//! The workers of the shared members increment counters, and each holds a lease meanwhile. Only the
//! processes of one unit use a counter, one after another, so each sum is predictable.

use std::cell::RefCell;
use std::collections::BTreeMap;

use libring::Node;
use ring_core::rng::Rng;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt};

use super::retry;
use crate::Checked;
use crate::calls::Calls;
use crate::cluster::Unit;
use crate::wait::until;
use crate::workers::Channels;

pub(crate) struct Counters {
    node: Node,
    calls: Calls,
    channels: Channels,
    /// By unit and partition.
    counters: RefCell<BTreeMap<(Unit, String), Counter>>,
    successes: RefCell<BTreeMap<Unit, u64>>,
    /// The first failed call or lost lease that has not been taken.
    disruption: RefCell<Option<String>>,
}

#[derive(Default)]
struct Counter {
    /// The number of increments that are known to have committed.
    committed: i64,
    /// The number of further increments that may have committed.
    unknown: i64,
}

#[derive(Debug)]
enum Failure {
    Failed(String),
    Unknown(String),
    LeaseLost,
    /// The process has ended during the call.
    WorkerEnded,
}

impl Counters {
    pub(super) fn new(node: &Node, calls: &Calls, channels: &Channels) -> Self {
        Self {
            node: node.clone(),
            calls: calls.clone(),
            channels: channels.clone(),
            counters: RefCell::default(),
            successes: RefCell::new(Unit::of_workers().map(|unit| (unit, 0)).collect()),
            disruption: RefCell::default(),
        }
    }

    /// Does nothing while the unit has no process.
    pub(super) async fn increment(&self, unit: Unit, rng: &mut Rng) -> Checked {
        let partition = format!("counters-{}", rng.below(PARTITIONS));
        let channel = self.channels.of(unit);
        let mut channel = channel.lock().await;
        if channel.write_all(format!("{partition} {}\n", key(unit)).as_bytes()).await.is_err() {
            return Ok(());
        }
        let reply = async {
            let mut line = String::new();
            channel.read_line(&mut line).await.map_err(|_| Failure::WorkerEnded)?;
            parse(line.trim_end())
        };
        let result = self.calls.count("worker increment", reply).await;
        self.record(unit, &partition, result)
    }

    /// Waits until each worker holds a lease, and has completed a call that began after this one.
    pub(crate) async fn wait_working(&self) -> Checked {
        let before = self.successes.borrow().clone();
        let works = || self.successes.borrow().iter().all(|(unit, now)| *now >= before[unit] + 2);
        until("every worker completes calls", || works().then_some(())).await
    }

    /// The first failed call or lost lease of a running worker since the previous call of this.
    pub(crate) fn take_disruption(&self) -> Option<String> {
        self.disruption.take()
    }

    /// Returns the number of all increments.
    pub(super) async fn check_end(&self) -> Checked<i64> {
        let mut total = 0;
        for ((unit, partition), mut counter) in self.counters.take() {
            let read = async || self.node.partition(&partition).increment(key(unit), 0).await;
            let count = retry("reading a worker's counter", read).await?;
            counter.check(count).map_err(|it| format!("{unit} in {partition}: {it}"))?;
            total += count;
        }
        Ok(total)
    }

    fn record(&self, unit: Unit, partition: &str, result: Result<i64, Failure>) -> Checked {
        let mut counters = self.counters.borrow_mut();
        let counter = counters.entry((unit, partition.into())).or_default();
        let disruption = match result {
            Ok(sum) => {
                counter.check(sum - 1).map_err(|it| format!("{unit} in {partition}: {it}"))?;
                counter.committed += 1;
                *self.successes.borrow_mut().entry(unit).or_default() += 1;
                return Ok(());
            }
            Err(Failure::WorkerEnded) => {
                counter.unknown += 1;
                return Ok(());
            }
            Err(Failure::Unknown(status)) => {
                counter.unknown += 1;
                format!("a call of {unit} has failed with {status}")
            }
            Err(Failure::Failed(status)) => format!("a call of {unit} has failed with {status}"),
            Err(Failure::LeaseLost) => format!("{unit} has lost its lease"),
        };
        self.disruption.borrow_mut().get_or_insert(disruption);
        Ok(())
    }
}

impl Counter {
    fn check(&mut self, count: i64) -> Checked {
        let (least, most) = (self.committed, self.committed + self.unknown);
        if !(least..=most).contains(&count) {
            return Err(format!("the counter is {count}, not {least} to {most}"));
        }
        (self.committed, self.unknown) = (count, most - count);
        Ok(())
    }
}

fn parse(reply: &str) -> Result<i64, Failure> {
    match reply.split_once(' ').unwrap_or((reply, "")) {
        ("ok", sum) => Ok(sum.parse().expect("a sum is a number")),
        ("failed", status) => Err(Failure::Failed(status.into())),
        ("unknown", status) => Err(Failure::Unknown(status.into())),
        ("lost", _) => Err(Failure::LeaseLost),
        ("", _) => Err(Failure::WorkerEnded),
        _ => panic!("a worker has replied with {reply:?}"),
    }
}

fn key(unit: Unit) -> String {
    format!("unit-{}-{}", unit.member, unit.index)
}

/// Enough for each worker to use most shards.
const PARTITIONS: u64 = 32;
