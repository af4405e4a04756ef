//! `bench locks`: the cost of a lock, compared with a put and with an etcd lock.
//!
//! *Free locks.* Each caller repeatedly acquires and releases an uncontended lock; the pair counts
//! as one call. In alternate turns, the same number of callers put values of 64 bytes. Each
//! caller's puts go to the shard that stores its lock, so that puts and locks are batched alike.
//! `libring` has all locks in one shard. `libring, spread` has the locks in the shards of 64
//! partitions, which resembles the default placement of locks. All callers share one
//! client process.
//!
//! The etcd calls mirror those of `Session` and `Mutex` in the `concurrency` package of etcd's Go
//! client; `locks/etcd.rs` lists the calls. In both systems a lock costs two writes, and is freed
//! some time after its holder dies.
//!
//! *Handover.* Two client nodes pass one lock back and forth. The time runs from the start of the
//! release until the waiter has the lock. For comparison, the holder times a put to the lock's
//! shard before each release.
//!
//! *A held lock.* The CPU time of an idle cluster, alternately with and without a held lock. The
//! kernel reports CPU time per process, in units of 10 ms.
//!
//! Not measured: a network, locks with many waiters, leases that expire.

#[cfg(feature = "peers")]
mod etcd;

use std::future::Future;
use std::mem;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use libring::{Lease, Lock};
use ring_core::rng::Rng;
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::cluster::load::{Call, Caller, Client, Load, Span, value};
use crate::cluster::ring::Ring;
use crate::cluster::{self, FILLERS, Measured, Place, Results, SPREAD, Servers, System};
use crate::process::{Directory, Server, own_cpu};
use crate::report::{Columns, Section, median, range, show};

/// The parameters of the benchmark.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) callers: Vec<usize>,
    pub(crate) rounds: usize,
    /// The number of times that puts and locks alternate in each round.
    pub(crate) turns: usize,
    pub(crate) window: Duration,
    pub(crate) hand_overs: usize,
    /// How long the cluster stays idle before the cost of a held lock is measured.
    pub(crate) settle: Duration,
    /// The number of measurements with and without a held lock, and the length of each.
    pub(crate) watches: usize,
    pub(crate) watch: Duration,
    /// Where data directories are made.
    pub(crate) data: PathBuf,
}

/// A client that gives each caller its own lock.
trait Locks: Client {
    /// A lock. One call acquires and releases it.
    type Lock: Caller + Clone;
    /// An uncontended lock in the same shard as the key with this number.
    fn own_lock(&self, number: u64) -> impl Future<Output = Result<Self::Lock, String>> + Send;
}

impl Locks for Ring {
    type Lock = Lock;

    async fn own_lock(&self, number: u64) -> Result<Lock, String> {
        Ok(self.lock(number))
    }
}

impl Caller for Lock {
    async fn call(&mut self) -> Result<(), String> {
        let lease = self.exclusive().await.map_err(|e| e.to_string())?;
        lease.release().await.map_err(|e| e.to_string())
    }
}

/// A caller that puts values to the shard of lock `number`.
struct Writer<C> {
    number: u64,
    client: C,
    rng: Rng,
}

impl<C: Client> Caller for Writer<C> {
    async fn call(&mut self) -> Result<(), String> {
        // Keys that are the same modulo SPREAD are in one partition.
        let key = self.number % SPREAD + SPREAD * self.rng.below(KEYS / SPREAD);
        self.client.put(key, value(&mut self.rng, VALUE_BYTES)).await
    }
}

/// Latencies of single calls in ms, ascending.
#[derive(Debug, Default)]
struct HandOvers {
    puts: Vec<f64>,
    hand_overs: Vec<f64>,
}

/// CPU use in percent of one core: first of all members together, then of the client's process.
type Cores = [f64; 2];

/// The CPU use of a cluster in each turn, without and with a held lock.
type Held = Vec<[Cores; 2]>;

pub(crate) fn run(plan: &Plan, ring: &Path) -> Result<Section, String> {
    let mut notes = Vec::new();
    let results = cluster::beside(System::Etcd, plan.rounds, &mut notes, |system, round| {
        run_round(plan, system, ring, round)
    })?;
    let (changed, held) = run_one_lock(plan, ring)?;
    Ok(section(plan, &results, &changed, &held, notes))
}

/// Measures uncontended locks and puts for one system in one round.
fn run_round(
    plan: &Plan,
    system: System,
    ring: &Path,
    round: usize,
) -> Result<Vec<(Place, Measured)>, String> {
    let dir = Directory::new(&plan.data, &format!("locks-{}", system.name()))?;
    let runtime = Runtime::new().map_err(|e| format!("no runtime: {e}"))?;
    runtime.block_on(async {
        match system {
            System::Ring | System::Spread => {
                let partitions = if system == System::Ring { 1 } else { SPREAD };
                let (servers, client) = start(ring, dir.path(), partitions).await?;
                let measured = free_locks(plan, system, round, &servers, &client).await?;
                client.close().await?;
                Ok(measured)
            }
            #[cfg(feature = "peers")]
            System::Etcd => {
                let mut servers = cluster::etcd::start(dir.path())?;
                let addresses = servers.addresses.clone();
                let open = || cluster::etcd::Etcd::connect(&addresses);
                let client = cluster::connect(&mut servers, open).await?;
                free_locks(plan, system, round, &servers, &client).await
            }
            #[cfg(not(feature = "peers"))]
            System::Etcd => unreachable!("left out by `available`"),
            System::Gateway | System::Embedded | System::Redis | System::JetStream => {
                unreachable!("this system has no lock benchmark")
            }
        }
    })
}

/// Starts three members and a client, and waits until the client can acquire a lock.
async fn start(ring: &Path, dir: &Path, partitions: u64) -> Result<(Servers, Ring), String> {
    let mut servers = cluster::ring::start(ring, dir)?;
    let addresses = servers.addresses.clone();
    let open = || async {
        let client = Ring::connect(&addresses, partitions).await?;
        // The call is refused until the cluster has learned that all members support locks.
        client.lock(0).call().await.map(|()| client)
    };
    let client = cluster::connect(&mut servers, open).await?;
    Ok((servers, client))
}

async fn free_locks<C: Locks>(
    plan: &Plan,
    system: System,
    round: usize,
    servers: &Servers,
    client: &C,
) -> Result<Vec<(Place, Measured)>, String> {
    let load = Load { call: Call::Put, callers: FILLERS, keys: KEYS, value_bytes: VALUE_BYTES };
    load.fill(client).await?;
    let most = plan.callers.iter().copied().max().unwrap_or(0);
    let mut locks = Vec::new();
    for number in (0..).take(most) {
        locks.push(client.own_lock(number).await?);
    }
    let span = Span { warmup: WARMUP, window: plan.window };
    let mut all = Vec::new();
    for &callers in &plan.callers {
        if system == System::Spread && callers == 1 {
            continue; // One caller uses one shard, which `System::Ring` already measures.
        }
        for turn in 0..plan.turns {
            // Alternate between measuring locks first and puts first.
            for is_lock in [turn % 2 == 0, turn % 2 == 1] {
                let (name, measured) = if is_lock {
                    let callers = locks[..callers].to_vec();
                    (LOCK, cluster::measure(servers, round, span, callers).await)
                } else {
                    let writer =
                        |number| Writer { number, client: client.clone(), rng: Rng::new(number) };
                    let callers = (0..).map(writer).take(callers).collect();
                    (PUT, cluster::measure(servers, round, span, callers).await)
                };
                all.push(((name, callers), measured));
            }
        }
    }
    Ok(all)
}

/// Measures the handover of one lock, and the cost of holding it.
fn run_one_lock(plan: &Plan, ring: &Path) -> Result<(HandOvers, Held), String> {
    let dir = Directory::new(&plan.data, "locks-one")?;
    let runtime = Runtime::new().map_err(|e| format!("no runtime: {e}"))?;
    runtime.block_on(async {
        let (servers, client) = start(ring, dir.path(), 1).await?;
        let other = Ring::connect(&servers.addresses, 1).await?;
        // Spawned, so that the holder runs on a worker thread like the waiter.
        let passed = tokio::spawn(pass_on(plan.hand_overs, client.clone(), other.clone())).await;
        let passed = passed.map_err(|e| format!("the lock was not passed on: {e}")).flatten()?;
        other.close().await?;
        sleep(plan.settle).await;
        let held = hold(plan, &servers, &client.lock(0)).await?;
        client.close().await?;
        Ok((passed, held))
    })
}

/// Passes a lock between two clients `count` times.
async fn pass_on(count: usize, mut holder: Ring, mut waiter: Ring) -> Result<HandOvers, String> {
    let mut times = HandOvers::default();
    let mut rng = Rng::new(0);
    let mut lease = acquire(&holder.lock(0)).await?;
    for _ in 0..count {
        let lock = waiter.lock(0);
        let waiting = tokio::spawn(async move {
            let lease = acquire(&lock).await?;
            Ok::<_, String>((lease, Instant::now()))
        });
        // Query through the waiter's own node. Once the query shows a waiter, that node has learned
        // the waiter's place in the queue and has asked to be notified when the lock is free.
        let lock = waiter.lock(0);
        loop {
            let info = lock.read().await.map_err(|e| e.to_string())?;
            if info.waiting > 0 || waiting.is_finished() {
                break;
            }
        }

        let value = value(&mut rng, VALUE_BYTES);
        let began = Instant::now();
        holder.put(0, value).await?;
        times.puts.push(began.elapsed().as_secs_f64() * 1e3);

        let began = Instant::now();
        let (released, next) = tokio::join!(lease.release(), waiting);
        released.map_err(|e| e.to_string())?;
        let (next, at) = next.map_err(|e| format!("the waiter failed: {e}")).flatten()?;
        times.hand_overs.push((at - began).as_secs_f64() * 1e3);
        lease = next;
        mem::swap(&mut holder, &mut waiter);
    }
    lease.release().await.map_err(|e| e.to_string())?;
    times.puts.sort_by(f64::total_cmp);
    times.hand_overs.sort_by(f64::total_cmp);
    Ok(times)
}

async fn acquire(lock: &Lock) -> Result<Lease, String> {
    lock.exclusive().await.map_err(|e| e.to_string())
}

/// Measures the cluster's CPU use, alternately without and with a held lock.
async fn hold(plan: &Plan, servers: &Servers, lock: &Lock) -> Result<Held, String> {
    let mut held = Vec::new();
    for turn in 0..plan.watches {
        let mut cores = [[0.0; 2]; 2];
        // Alternate the order, because a cluster uses less CPU time the longer it is idle.
        for is_held in [turn % 2 == 1, turn % 2 == 0] {
            if is_held {
                let lease = acquire(lock).await?;
                cores[1] = watch(servers, plan.watch).await;
                // The release fails if the lease was lost during the measurement.
                lease.release().await.map_err(|e| e.to_string())?;
            } else {
                cores[0] = watch(servers, plan.watch).await;
            }
        }
        held.push(cores);
    }
    Ok(held)
}

async fn watch(servers: &Servers, time: Duration) -> Cores {
    let used = || [servers.servers.iter().map(Server::cpu).sum::<Duration>(), own_cpu()];
    let (before, began) = (used(), Instant::now());
    sleep(time).await;
    let (after, watched) = (used(), began.elapsed());
    [0, 1].map(|k| after[k].saturating_sub(before[k]).as_secs_f64() / watched.as_secs_f64() * 100.0)
}

fn section(
    plan: &Plan,
    results: &Results,
    times: &HandOvers,
    held: &Held,
    notes: Vec<String>,
) -> Section {
    let (rates, free) = cluster::rates(results);
    let ([passed, cores], one) = one_lock(times, held);
    let seconds = plan.window.as_secs_f64();
    Section {
        name: String::from("locks"),
        title: String::from("locks, compared with puts and etcd"),
        about: vec![
            format!(
                "Three server processes, one client process. One call acquires and releases an \
                 uncontended lock. Medians of {} rounds with {} turns of {seconds} s for each \
                 call.",
                plan.rounds, plan.turns
            ),
            format!(
                "Then two clients hand over one lock {} times. Finally an idle cluster is \
                 measured {} times for {} s, with and without a held lock.",
                plan.hand_overs,
                plan.watches,
                plan.watch.as_secs_f64()
            ),
        ],
        tables: vec![rates, costs(results), passed, cores],
        notes,
        figures: json!({ "free": free, "one": one }),
    }
}

/// Compares each system's locks with that system's puts and with etcd's locks. Each figure is the
/// median of the ratios measured in the individual turns.
fn costs(results: &Results) -> Columns {
    let mut table = Columns::new(&[
        "callers",
        "system",
        "lock cost / put cost",
        "min",
        "max",
        "by p50",
        "by CPU",
        "rate / etcd",
    ]);
    for (((call, callers), system), locks) in results.iter().filter(|(key, _)| key.0.0 == LOCK) {
        let Some(puts) = results.get(&((PUT, *callers), *system)) else { continue };
        let ratios = |figure: fn(&Measured) -> f64| {
            locks.iter().zip(puts).map(move |(lock, put)| figure(lock) / figure(put))
        };
        let (least, most) = range(ratios(|m| 1.0 / m.per_second));
        let mut row = vec![callers.to_string(), String::from(system.name())];
        row.extend([median(ratios(|m| 1.0 / m.per_second)), least, most].map(show));
        row.extend([ratios(|m| f64::from(m.p50)), ratios(Measured::cpu)].map(median).map(show));
        let etcd = results.get(&((*call, *callers), System::Etcd)).into_iter().flatten();
        let beside = locks.iter().zip(etcd).map(|(ours, etcd)| ours.per_second / etcd.per_second);
        row.push(show(median(beside)));
        table.rows.push(row);
    }
    table
}

/// The tables for the handover of one lock and the cost of holding it.
fn one_lock(times: &HandOvers, held: &Held) -> ([Columns; 2], Value) {
    let HandOvers { puts, hand_overs } = times;
    let place = |times: &[f64], permille: usize| {
        let place = (times.len() * permille).div_ceil(1000).saturating_sub(1);
        times.get(place).copied().unwrap_or(f64::NAN)
    };
    let mut passed = Columns::new(&["", "p50 ms", "p99 ms", "p50 / put"]);
    for (name, times) in [("put", puts), ("handover to a waiter", hand_overs)] {
        let mut row = vec![String::from(name)];
        let in_puts = place(times, 500) / place(puts, 500);
        row.extend([place(times, 500), place(times, 990), in_puts].map(show));
        passed.rows.push(row);
    }
    let mut cores = Columns::new(&["CPU % of a core", "three members", "the client"]);
    let count = f64::from(u32::try_from(held.len()).unwrap_or(u32::MAX));
    let mean = |state: usize, side: usize| {
        held.iter().map(|cores: &[Cores; 2]| cores[state][side]).sum::<f64>() / count
    };
    let [without, with] = [0, 1].map(|state| [mean(state, 0), mean(state, 1)]);
    let lock = [with[0] - without[0], with[1] - without[1]];
    for (name, used) in [("no lock", without), ("one lock held", with), ("difference", lock)] {
        let mut row = vec![String::from(name)];
        row.extend(used.map(show));
        cores.rows.push(row);
    }
    let figures = json!({ "put_ms": puts, "hand_over_ms": hand_overs, "cpu_percent": held });
    ([passed, cores], figures)
}

const LOCK: &str = "lock";
const PUT: &str = "put";
/// About as many keys as in `cluster`, the same number in each partition.
const KEYS: u64 = 156 * SPREAD;
const VALUE_BYTES: usize = 64;
const WARMUP: Duration = Duration::from_millis(300);
