//! The transaction part of a run. It does nothing in a plan without transactors.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use madsim::task::JoinHandle;
use ring_core::ids::len_u64;

use super::wait::{all_ended, watched};
use super::{Run, Workload};
use crate::check::history::Recorder;
use crate::plan::WorkloadSpec;
use crate::rng::RngStream;
use crate::swarm::Failure;
use crate::workload::kv::{Client, Keys};
use crate::workload::transaction::{PARTITIONS, Transactor};
use crate::workload::watch::Watcher;
use crate::world::clock::Nanos;
use crate::world::net::nanos;

pub(super) struct Transactors {
    tasks: Vec<JoinHandle<()>>,
}

impl Workload for Transactors {
    /// Starts the transactors, which work until the faults end. If the plan has watchers, also
    /// starts a watcher on a partition that the transactors use.
    fn start(run: &Run) -> Self {
        let end = run.faults_end;
        let plan = run.plan();
        if plan.workload.transactors.min(plan.workload.watchers) > 0 {
            let (sim, rng) = (Arc::clone(run.sim()), RngStream::TransactionWatcher.of(plan.seed));
            let partition = plan.partition(0);
            run.spawn(Watcher::of(sim, rng, 0, &plan.workload, &partition).work());
        }
        let mut all = Self { tasks: Vec::new() };
        all.work(run, end);
        if plan.workload.is_mixed && plan.workload.transactors > 0 {
            all.contend(run, end);
        }
        all
    }

    /// Waits until the transactors have stopped, and no shard has a prepared participant or a
    /// stored commit decision.
    async fn ended(&self, run: &Run) -> Result<(), Failure> {
        all_ended(&run.cluster, &self.tasks, "transactions", ENDED_MAX).await
    }

    /// Runs the transactors once more in the healthy cluster, then reads everything.
    async fn finish(&mut self, run: &mut Run) -> Result<(), Failure> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        self.work(run, run.sim().now() + nanos(QUIET_WORK));
        self.ended(run).await?;
        let last = Transactor::new(run.sim(), &run.notes, run.plan(), 0);
        self.tasks.push(run.spawn(last.read_everything()));
        self.ended(run).await?;
        watched(&run.cluster).await
    }
}

impl Transactors {
    /// Starts key-value clients on the keys that transactions use. Their history lacks the
    /// transactions' writes, so only the reference model checks their responses.
    fn contend(&mut self, run: &Run, end: Nanos) {
        let plan = run.plan();
        let workload = WorkloadSpec { clients: CONTENDERS, rate: 30, ..plan.workload.clone() };
        let partitions = (0..PARTITIONS).map(|n| plan.partition(n)).collect();
        let keys = Arc::new(Mutex::new(Keys::shared(partitions, workload.first_value)));
        for number in 0..CONTENDERS {
            let (sim, rng) = (Arc::clone(run.sim()), RngStream::Contenders.of(plan.seed));
            let (rng, home) = (rng.fork(len_u64(number)), number % sim.machines.len());
            let client = Client::new(sim, Recorder::default(), rng, home, &workload);
            let work = client.work(Arc::clone(&keys), workload.clone(), end);
            self.tasks.push(run.spawn(work));
        }
    }

    fn work(&mut self, run: &Run, end: Nanos) {
        for number in 0..run.plan().workload.transactors {
            let transactor = Transactor::new(run.sim(), &run.notes, run.plan(), number);
            self.tasks.push(run.spawn(transactor.work(end)));
        }
    }
}

/// How long calls, prepared participants and stored decisions may last in a cluster that has
/// settled.
const ENDED_MAX: Duration = Duration::from_secs(30);
/// The number of key-value clients that share the transactions' keys in a mixed plan.
const CONTENDERS: usize = 4;
/// How long the transactors work in the healthy cluster.
const QUIET_WORK: Duration = Duration::from_millis(1_300);
