//! `bench transactions`: the cost of a transaction, compared with a put and with an etcd
//! transaction.
//!
//! Each caller has keys of its own, so nothing conflicts. Three calls take turns: a put, a
//! transaction of two puts in one shard, and a transaction of two puts in two shards. Values have
//! 64 bytes. `libring` spreads all keys over 2 partitions, and `libring, spread` spreads them over
//! 64. etcd has one Raft group, and its transaction is one `Txn` with two puts.
//!
//! Not measured: a network, reads before the commit, conflicts.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use ring_core::rng::Rng;
use tokio::runtime::Runtime;

use crate::cluster::load::{Caller, Client, Span, value};
use crate::cluster::ring::Ring;
use crate::cluster::{self, Measured, Place, Results, SPREAD, Servers, System};
use crate::process::Directory;
use crate::report::{Columns, Section, median, show};

/// The parameters of the benchmark.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) callers: Vec<usize>,
    pub(crate) rounds: usize,
    pub(crate) window: Duration,
    /// Where data directories are made.
    pub(crate) data: PathBuf,
}

/// A client with transactions.
pub(crate) trait Transacts: Client {
    /// Writes two keys, both or neither.
    fn put_both(
        &self,
        keys: [u64; 2],
        value: Bytes,
    ) -> impl Future<Output = Result<(), String>> + Send;

    /// Whether two keys live in different shards.
    fn are_apart(&self, keys: [u64; 2]) -> bool;
}

struct Writer<C> {
    call: &'static str,
    /// The first of this writer's `2 * SPREAD` keys.
    first: u64,
    client: C,
    rng: Rng,
}

impl<C: Transacts> Caller for Writer<C> {
    async fn call(&mut self) -> Result<(), String> {
        let value = value(&mut self.rng, VALUE_BYTES);
        let key = self.first + self.rng.below(SPREAD);
        // Keys that are the same modulo SPREAD are in one partition.
        let other = match self.call {
            PUT => return self.client.put(key, value).await,
            ONE_SHARD => key + SPREAD,
            _ => {
                let mut others = (0..SPREAD).map(|_| self.first + self.rng.below(SPREAD));
                let apart = others.find(|&other| self.client.are_apart([key, other]));
                apart.ok_or("all partitions are in one shard")?
            }
        };
        self.client.put_both([key, other], value).await
    }
}

pub(crate) fn run(plan: &Plan, ring: &Path) -> Result<Section, String> {
    let mut notes = Vec::new();
    let results = cluster::beside(System::Etcd, plan.rounds, &mut notes, |system, round| {
        run_round(plan, system, ring, round)
    })?;
    let (rates, figures) = cluster::rates(&results);
    Ok(Section {
        name: String::from("transactions"),
        title: String::from("transactions of two puts, compared with puts and etcd"),
        about: vec![format!(
            "Three processes, one client process, no conflicts. Keys are in 2 partitions, or \
             spread over 64. Medians of {} rounds with {TURNS} turns of {} s for each call.",
            plan.rounds,
            plan.window.as_secs_f64()
        )],
        tables: vec![rates, ratios(&results)],
        notes,
        figures: figures.into(),
    })
}

fn run_round(
    plan: &Plan,
    system: System,
    ring: &Path,
    round: usize,
) -> Result<Vec<(Place, Measured)>, String> {
    let dir = Directory::new(&plan.data, &format!("transactions-{}", system.name()))?;
    let runtime = Runtime::new().map_err(|e| format!("no runtime: {e}"))?;
    runtime.block_on(async {
        #[cfg(feature = "peers")]
        if system == System::Etcd {
            let mut servers = cluster::etcd::start(dir.path())?;
            let addresses = servers.addresses.clone();
            let open = || cluster::etcd::Etcd::connect(&addresses);
            let client = cluster::connect(&mut servers, open).await?;
            return take_turns(plan, &[PUT, ONE_SHARD], round, &servers, &client).await;
        }
        let mut servers = cluster::ring::start(ring, dir.path())?;
        let addresses = servers.addresses.clone();
        let partitions = if system == System::Spread { SPREAD } else { 2 };
        let open = || Ring::connect(&addresses, partitions);
        let client = cluster::connect(&mut servers, open).await?;
        let calls = [PUT, ONE_SHARD, TWO_SHARDS];
        let measured = take_turns(plan, &calls, round, &servers, &client).await?;
        client.close().await.map(|()| measured)
    })
}

async fn take_turns<C: Transacts>(
    plan: &Plan,
    calls: &[&'static str],
    round: usize,
    servers: &Servers,
    client: &C,
) -> Result<Vec<(Place, Measured)>, String> {
    // Warm up, so that each shard has a leader and sessions for this client.
    for key in 0..SPREAD {
        client.put(key, Bytes::new()).await?;
        client.put_both([key, key + 1], Bytes::new()).await?;
    }
    let span = Span { warmup: WARMUP, window: plan.window };
    let mut all = Vec::new();
    for &callers in &plan.callers {
        for turn in 0..TURNS {
            for &call in calls.iter().cycle().skip(round + turn).take(calls.len()) {
                let writer = |number| {
                    let (first, rng) = (number * 2 * SPREAD, Rng::new(number));
                    Writer { call, first, client: client.clone(), rng }
                };
                let writers = (0..).map(writer).take(callers).collect();
                all.push(((call, callers), cluster::measure(servers, round, span, writers).await));
            }
        }
    }
    Ok(all)
}

/// Medians of the ratios between measurements that were taken back to back.
fn ratios(results: &Results) -> Columns {
    let mut table =
        Columns::new(&["call", "callers", "system", "rate / put", "p50 / put", "rate / etcd"]);
    for (&((call, callers), system), ours) in results.iter().filter(|(key, _)| key.0.0 != PUT) {
        let ratio = |call, system, figure: fn(&Measured) -> f64| {
            let theirs = results.get(&((call, callers), system)).into_iter().flatten();
            show(median(
                ours.iter().zip(theirs).map(|(ours, theirs)| figure(ours) / figure(theirs)),
            ))
        };
        table.rows.push(vec![
            String::from(call),
            callers.to_string(),
            String::from(system.name()),
            ratio(PUT, system, |m| m.per_second),
            ratio(PUT, system, |m| f64::from(m.p50)),
            ratio(ONE_SHARD, System::Etcd, |m| m.per_second),
        ]);
    }
    table
}

const PUT: &str = "put";
const ONE_SHARD: &str = "one shard";
const TWO_SHARDS: &str = "two shards";
const TURNS: usize = 2;
const VALUE_BYTES: usize = 64;
const WARMUP: Duration = Duration::from_millis(300);
