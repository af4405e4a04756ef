//! The transaction part of a run. It does nothing in a plan without transactors.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use madsim::runtime::NodeHandle;
use madsim::task::JoinHandle;
use ring_core::ids::len_u64;

use super::{Failure, broken, stuck, watched};
use crate::check::history::Recorder;
use crate::cluster::{Cluster, Stuck};
use crate::plan::WorkloadSpec;
use crate::rng::RngStream;
use crate::workload::kv::{Client, Keys};
use crate::workload::transaction::{Notes, PARTITIONS, Transactor};
use crate::workload::watch::Watcher;
use crate::world::clock::Nanos;
use crate::world::net::nanos;

pub(crate) struct Transactors {
    workload_node: NodeHandle,
    notes: Arc<Mutex<Notes>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Transactors {
    /// Starts the transactors, which work until `end`. If the plan has watchers, also starts a
    /// watcher on a partition that the transactors use.
    pub(crate) fn start(
        cluster: &Cluster,
        workload_node: &NodeHandle,
        notes: Arc<Mutex<Notes>>,
        end: Nanos,
    ) -> Self {
        let plan = cluster.plan();
        if plan.workload.transactors.min(plan.workload.watchers) > 0 {
            let (sim, rng) =
                (Arc::clone(&cluster.sim), RngStream::TransactionWatcher.of(plan.seed));
            let partition = plan.partition(0);
            workload_node.spawn(Watcher::of(sim, rng, 0, &plan.workload, &partition).work());
        }
        let mut all = Self { workload_node: workload_node.clone(), notes, tasks: Vec::new() };
        all.work(cluster, end);
        if plan.workload.is_mixed && plan.workload.transactors > 0 {
            all.contend(cluster, end);
        }
        all
    }

    /// Starts key-value clients on the keys that transactions use. Their history lacks the
    /// transactions' writes, so only the reference model checks their responses.
    fn contend(&mut self, cluster: &Cluster, end: Nanos) {
        let plan = cluster.plan();
        let workload = WorkloadSpec { clients: CONTENDERS, rate: 30, ..plan.workload.clone() };
        let partitions = (0..PARTITIONS).map(|n| plan.partition(n)).collect();
        let keys = Arc::new(Mutex::new(Keys::shared(partitions, workload.first_value)));
        for number in 0..CONTENDERS {
            let (sim, rng) = (Arc::clone(&cluster.sim), RngStream::Contenders.of(plan.seed));
            let (rng, home) = (rng.fork(len_u64(number)), number % sim.machines.len());
            let client = Client::new(sim, Recorder::default(), rng, home, &workload);
            let work = client.work(Arc::clone(&keys), workload.clone(), end);
            self.tasks.push(self.workload_node.spawn(work));
        }
    }

    /// Waits until the transactors have stopped, and no shard has a prepared participant or a
    /// stored commit decision.
    pub(crate) async fn ended(&self, cluster: &Cluster) -> Result<(), Failure> {
        all_ended(cluster, &self.tasks, "transactions", ENDED_MAX).await
    }

    /// Runs the transactors once more in the healthy cluster, then reads everything.
    pub(crate) async fn finish(mut self, cluster: &Cluster) -> Result<(), Failure> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        self.work(cluster, cluster.sim.now() + nanos(QUIET_WORK));
        self.ended(cluster).await?;
        let last = Transactor::new(&cluster.sim, &self.notes, cluster.plan(), 0);
        self.tasks.push(self.workload_node.spawn(last.read_everything()));
        self.ended(cluster).await?;
        watched(cluster).await
    }

    fn work(&mut self, cluster: &Cluster, end: Nanos) {
        for number in 0..cluster.plan().workload.transactors {
            let transactor = Transactor::new(&cluster.sim, &self.notes, cluster.plan(), number);
            self.tasks.push(self.workload_node.spawn(transactor.work(end)));
        }
    }
}

/// Waits until the tasks have ended, and no participant or decision is left.
pub(crate) async fn all_ended(
    cluster: &Cluster,
    tasks: &[JoinHandle<()>],
    what: &str,
    within: Duration,
) -> Result<(), Failure> {
    let left = || {
        let works = tasks.iter().any(|task| !task.is_finished());
        let open = cluster.sim.oracle(|oracle| oracle.open_transaction());
        open.or_else(|| works.then(|| String::from("a call")))
    };
    none_left(cluster, what, within, left).await
}

/// Waits until `left` returns `None`. Fails if that takes longer than `within`.
pub(crate) async fn none_left(
    cluster: &Cluster,
    what: &str,
    within: Duration,
    left: impl Fn() -> Option<String>,
) -> Result<(), Failure> {
    let end = cluster.sim.now() + nanos(within);
    loop {
        let Some(left) = left() else { return Ok(()) };
        if cluster.sim.now() > end {
            return Err(stuck(Stuck(format!("{what} do not end: {left}"))));
        }
        cluster.pass(cluster.sim.now() + 100_000_000).await.map_err(broken)?;
    }
}

/// How long calls, prepared participants and stored decisions may last in a cluster that has
/// settled.
const ENDED_MAX: Duration = Duration::from_secs(30);
/// The number of key-value clients that share the transactions' keys in a mixed plan.
const CONTENDERS: usize = 4;
/// How long the transactors work in the healthy cluster.
const QUIET_WORK: Duration = Duration::from_millis(1_300);
