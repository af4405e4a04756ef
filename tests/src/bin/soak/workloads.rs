//! The paced callers, and the checks of their results. No checker keeps a history: its memory grows
//! only with the number of calls whose outcome is unknown.
//!
//! | module | checks |
//! |---|---|
//! | `keys`, `values` | every read returns the last acknowledged write, or one of unknown outcome |
//! | `bank` | transfers across shards conserve the total, and none is lost or repeated |
//! | `locks` | a lock has one holder, and fencing tokens increase |
//! | `jobs` | every acknowledged job is completed exactly once |
//! | `mirrors` | a mirror shows a committed state, never goes back, and converges |
//! | `evictions` | a cache evicts its oldest keys, and only as its budget requires |
//! | `counters` | no increment by a worker of a shared member is lost or repeated |

mod bank;
pub(crate) mod counters;
mod evictions;
mod jobs;
pub(crate) mod keys;
mod locks;
mod mirrors;
mod values;

use std::cell::Cell;
use std::fmt::Display;
use std::rc::Rc;
use std::time::{Duration, Instant};

use ring_core::rng::Rng;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::bank::Bank;
use self::counters::Counters;
use self::evictions::Evictions;
use self::jobs::Jobs;
use self::keys::Keys;
use self::locks::Locks;
use self::mirrors::Mirrors;
use crate::calls::Calls;
use crate::cluster::{Cluster, Unit};
use crate::output::note;
use crate::{Checked, WAIT_LIMIT};

pub(crate) struct Workloads {
    bulk: Rc<Keys>,
    small: Rc<Keys>,
    bank: Rc<Bank>,
    locks: Rc<Locks>,
    jobs: Rc<Jobs>,
    mirrors: Rc<Mirrors>,
    evictions: Rc<Evictions>,
    counters: Rc<Counters>,
}

impl Workloads {
    /// Opens two clients, which last for the whole run, and loads the bulk data.
    pub(crate) async fn prepare(cluster: &Cluster, calls: &Calls, megabytes: u32) -> Checked<Self> {
        let nodes = [cluster.client("soak-1").await?, cluster.client("soak-2").await?];
        let [first, second] = &nodes;
        let bulk = Rc::new(Keys::bulk(first, calls, megabytes));
        bulk.load().await?;
        Ok(Self {
            bulk,
            small: Rc::new(Keys::small(second, calls)),
            bank: Rc::new(Bank::new(first, calls)),
            locks: Rc::new(Locks::new(&nodes, calls)),
            jobs: Rc::new(Jobs::start(first, second, calls).await?),
            mirrors: Rc::new(Mirrors::open(first, second, calls).await?),
            evictions: Rc::new(Evictions::start(second, calls).await?),
            counters: Rc::new(Counters::new(first, calls, cluster.channels())),
        })
    }

    pub(crate) fn bulk(&self) -> &Keys {
        &self.bulk
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    pub(crate) fn start(&self, rng: &Rng) -> Callers {
        let mut callers =
            Callers { tasks: JoinSet::new(), is_stopped: Rc::default(), rng: rng.clone() };
        for partition in 0..keys::SHARDS {
            let mut waits_since = None;
            callers.spawn(&self.small, 250, async move |small, rng| {
                small.use_partition(partition, &mut waits_since, rng).await
            });
        }
        for _ in 0..4 {
            callers.spawn(&self.bulk, 200, async |bulk, rng| bulk.use_any(rng).await);
        }
        for clerk in 0..bank::CLERKS {
            callers.spawn(&self.bank, 500, async move |bank, rng| bank.transfer(clerk, rng).await);
        }
        callers.spawn(&self.bank, 3000, async |bank, _| bank.audit().await);
        for caller in 0..4 {
            callers.spawn(&self.locks, 700, async move |locks, rng| locks.hold(caller, rng).await);
        }
        callers.spawn(&self.jobs, 150, async |jobs, _| jobs.add().await);
        callers.spawn(&self.mirrors, 250, async |mirrors, rng| mirrors.write(rng).await);
        callers.spawn(&self.mirrors, 100, async |mirrors, _| mirrors.read());
        callers.spawn(&self.mirrors, 20_000, async |mirrors, _| mirrors.open_another().await);
        callers.spawn(&self.evictions, 100, async |evictions, _| evictions.write().await);
        for unit in Unit::of_workers() {
            callers.spawn(&self.counters, 200, async move |it, rng| it.increment(unit, rng).await);
        }
        callers
    }

    /// Reads everything back, after the callers have stopped.
    pub(crate) async fn check_end(&self) -> Checked {
        self.mirrors.check_end().await?;
        self.bank.check_end().await?;
        let jobs = self.jobs.check_end().await?;
        note(&format!("the mirror has converged, the total is conserved, {jobs} jobs completed"));
        let evicted = self.evictions.check_end().await?;
        note(&format!("the cache has evicted its {evicted} oldest keys, and no others"));
        let increments = self.counters.check_end().await?;
        note(&format!("the workers' counters have all {increments} increments"));
        let keys = self.small.check_end().await? + self.bulk.check_end().await?;
        note(&format!("all {keys} keys were read back"));
        Ok(())
    }
}

/// The running callers. Each waits for its call, and then pauses.
pub(crate) struct Callers {
    tasks: JoinSet<Checked>,
    is_stopped: Rc<Cell<bool>>,
    rng: Rng,
}

impl Callers {
    /// Waits until a check fails.
    pub(crate) async fn failure(&mut self) -> String {
        self.join().await.expect_err("a caller ends only if it fails or is stopped")
    }

    /// Stops the callers after their current calls.
    pub(crate) async fn stop(&mut self) -> Checked {
        self.is_stopped.set(true);
        let joined = timeout(WAIT_LIMIT, self.join()).await;
        joined.map_err(|_| format!("a call has not ended in {WAIT_LIMIT:?}"))?
    }

    /// Repeats `step`, with pauses of `pause_ms` on average.
    fn spawn<W: 'static>(
        &mut self,
        workload: &Rc<W>,
        pause_ms: u64,
        mut step: impl AsyncFnMut(&W, &mut Rng) -> Checked + 'static,
    ) {
        let (workload, is_stopped) = (Rc::clone(workload), Rc::clone(&self.is_stopped));
        let (mut rng, pause) = (Rng::new(self.rng.next()), Duration::from_millis(pause_ms));
        self.tasks.spawn_local(async move {
            while !is_stopped.get() {
                step(&workload, &mut rng).await?;
                sleep(rng.duration(pause / 2, pause * 3 / 2)).await;
            }
            Ok(())
        });
    }

    async fn join(&mut self) -> Checked {
        while let Some(ended) = self.tasks.join_next().await {
            ended.map_err(|panic| panic.to_string())??;
        }
        Ok(())
    }
}

/// Repeats an attempt until it succeeds, for at most [`WAIT_LIMIT`].
async fn retry<T, E: Display>(
    what: &str,
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> Checked<T> {
    let deadline = Instant::now() + WAIT_LIMIT;
    loop {
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) if Instant::now() > deadline => return Err(format!("{what}: {error}")),
            Err(_) => sleep(Duration::from_millis(500)).await,
        }
    }
}

/// Parses a decimal value. A missing key counts as zero.
fn number(value: Option<&[u8]>) -> i64 {
    value.map_or(0, |text| String::from_utf8_lossy(text).parse().expect("a number was written"))
}
