//! The workloads of a run. A *workload* starts the clients of one feature, and ends them with its
//! final checks. Larger clients are in `crate::workload`. `docs/internals/testing.md` explains how
//! to add a workload.
//!
//! | module | contents |
//! |---|---|
//! | `kv` | key-value clients, whose history is checked |
//! | `limits` | a client that writes at the limits on sizes |
//! | `key_count` | a client that overlaps long reads |
//! | `watch` | watchers of key ranges |
//! | `stale_read` | clients that read locally |
//! | `time_limits` | the oracle's periodic checks |
//! | `semaphore` | holders of leases, and clients of expiring keys |
//! | `availability` | callers that must succeed beside a sick minority |
//! | `transaction`, `topic`, `jobs`, `backup`, `cache` | the clients of these features |
//! | `readers` | drivers of core's readers |
//! | `pollers` | clients that read through read caches |
//! | `wait` | the waits that workloads share |

use std::pin::Pin;
use std::sync::{Arc, Mutex};

use madsim::runtime::NodeHandle;
use madsim::task::JoinHandle;

use super::Failure;
use crate::cluster::Cluster;
use crate::plan::Plan;
use crate::workload::backup::RestoreSource;
use crate::workload::transaction::Notes;
use crate::world::Sim;
use crate::world::clock::Nanos;

mod availability;
mod backup;
mod cache;
mod jobs;
mod key_count;
mod kv;
mod limits;
mod pollers;
mod readers;
mod semaphore;
mod stale_read;
mod time_limits;
mod topic;
mod transaction;
pub(super) mod wait;
mod watch;

/// All workloads, in the order in which each phase calls them. That order is part of every trace,
/// so a new workload goes at the end.
///
/// The two rounds take turns in the healthy cluster. The first has finished, and its watchers have
/// caught up, before the second resumes.
const WORKLOADS: &[(Round, Start)] = &[
    (Round::First, start::<kv::KeyValueClients>),
    (Round::First, start::<limits::LimitWriter>),
    (Round::First, start::<key_count::KeyCounter>),
    (Round::First, start::<watch::Watchers>),
    (Round::First, start::<stale_read::StaleReaders>),
    (Round::First, start::<time_limits::TimeLimits>),
    (Round::First, start::<semaphore::LeaseHolders>),
    (Round::First, start::<availability::Canaries>),
    (Round::Second, start::<transaction::Transactors>),
    (Round::Second, start::<topic::TopicUsers>),
    (Round::Second, start::<jobs::JobUsers>),
    (Round::Second, start::<backup::Operators>),
    (Round::Second, start::<readers::ReaderDrivers>),
    (Round::Second, start::<cache::CacheUsers>),
    (Round::Second, start::<pollers::Pollers>),
];

/// The clients of one feature. A run calls the methods in the order of their declaration, each for
/// all workloads before the next. Only `start` is required.
///
/// Every run has every workload. One that the plan does not ask for must neither spawn a task nor
/// wait, because either would change the traces of all seeds.
trait Workload: Sized + 'static {
    /// Spawns the clients, which work until `run.faults_end`. The cluster may not exist yet.
    fn start(run: &Run) -> Self;

    /// The faults have ended, but the cluster may not have recovered. Waits for clients whose calls
    /// end by their own timeouts, and removes whatever would prevent the recovery.
    async fn before_recovery(&mut self, _run: &Run) -> Result<(), Failure> {
        Ok(())
    }

    /// The cluster has recovered. Waits until this workload blocks no other, so that the delay does
    /// not count against their time limits.
    async fn unblock(&self, _run: &Run) -> Result<(), Failure> {
        Ok(())
    }

    /// Waits until the clients have stopped. Afterwards the cluster counts as healthy, and the
    /// oracle's stricter checks apply.
    async fn ended(&self, _run: &Run) -> Result<(), Failure> {
        Ok(())
    }

    /// Spawns clients that work in the healthy cluster while the workloads of this round finish.
    fn resume(&mut self, _run: &Run) {}

    /// Makes the last calls and checks in the healthy cluster.
    async fn finish(&mut self, _run: &mut Run) -> Result<(), Failure> {
        Ok(())
    }
}

/// What the workloads of a run share.
pub(super) struct Run {
    pub(super) cluster: Cluster,
    /// The madsim node of the workloads' tasks. No fault affects it.
    pub(super) workload_node: NodeHandle,
    pub(super) faults_end: Nanos,
    /// What the transactors have observed. It is checked with the history, after the run.
    pub(super) notes: Arc<Mutex<Notes>>,
    /// The data from which the next cluster is restored, once the operators have chosen it.
    pub(super) restore_source: Option<RestoreSource>,
}

impl Run {
    fn plan(&self) -> &Plan {
        self.cluster.plan()
    }

    fn sim(&self) -> &Arc<Sim> {
        &self.cluster.sim
    }

    /// Starts a client. If it does not end, it is killed before the check for leaks.
    fn spawn(&self, client: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        self.workload_node.spawn(client)
    }
}

/// The started workloads of a run.
pub(super) struct Workloads(Vec<(Round, Box<dyn AnyWorkload>)>);

impl Workloads {
    pub(super) fn start(run: &Run) -> Self {
        Self(WORKLOADS.iter().map(|(round, start)| (*round, start(run))).collect())
    }

    /// Takes each workload through a phase, one after another.
    pub(super) async fn enter(&mut self, phase: Phase, run: &mut Run) -> Result<(), Failure> {
        for (round, workload) in &mut self.0 {
            if !matches!(phase, Phase::Resume(its) | Phase::Finish(its) if its != *round) {
                workload.enter(phase, run).await?;
            }
        }
        Ok(())
    }
}

/// Selects the method of [`Workload`] that has the same name.
#[derive(Clone, Copy)]
pub(super) enum Phase {
    BeforeRecovery,
    Unblock,
    Ended,
    Resume(Round),
    Finish(Round),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Round {
    First,
    Second,
}

/// Lets one list hold all workloads: a trait with `async` methods cannot be a trait object.
trait AnyWorkload {
    fn enter<'a>(&'a mut self, phase: Phase, run: &'a mut Run) -> PhaseFuture<'a>;
}

impl<W: Workload> AnyWorkload for W {
    fn enter<'a>(&'a mut self, phase: Phase, run: &'a mut Run) -> PhaseFuture<'a> {
        Box::pin(async move {
            match phase {
                Phase::BeforeRecovery => self.before_recovery(run).await?,
                Phase::Unblock => self.unblock(run).await?,
                Phase::Ended => self.ended(run).await?,
                Phase::Resume(_) => self.resume(run),
                Phase::Finish(_) => self.finish(run).await?,
            }
            Ok(())
        })
    }
}

type PhaseFuture<'a> = Pin<Box<dyn Future<Output = Result<(), Failure>> + 'a>>;
type Start = fn(&Run) -> Box<dyn AnyWorkload>;

fn start<W: Workload>(run: &Run) -> Box<dyn AnyWorkload> {
    Box::new(W::start(run))
}
