//! The part of a run that tests semaphores, locks, elections and keys that expire.

use std::sync::Arc;
use std::time::Duration;

use madsim::task::JoinHandle;
use ring_core::ids::{len_u64, len_usize};

use super::wait::join;
use super::{Run, Workload};
use crate::plan::Plan;
use crate::rng::RngStream;
use crate::swarm::Failure;
use crate::workload::inspector::Inspector;
use crate::workload::named_holder::NamedHolder;
use crate::workload::resizer::Resizer;
use crate::workload::semaphore::Holder;
use crate::workload::shared_holder::SharedHolders;
use crate::workload::ttl::TtlClient;
use crate::world::clock::Nanos;
use crate::world::net::nanos;

pub(super) struct LeaseHolders {
    tasks: Vec<JoinHandle<()>>,
}

impl Workload for LeaseHolders {
    fn start(run: &Run) -> Self {
        Self { tasks: hold(run, run.faults_end) }
    }

    async fn before_recovery(&mut self, _run: &Run) -> Result<(), Failure> {
        join(&mut self.tasks).await;
        Ok(())
    }

    fn resume(&mut self, run: &Run) {
        self.tasks = hold(run, run.sim().now() + nanos(QUIET_WORK));
    }

    async fn finish(&mut self, _run: &mut Run) -> Result<(), Failure> {
        join(&mut self.tasks).await;
        Ok(())
    }
}

/// Starts the clients that hold leases and those that put expiring keys. They work until `end`.
fn hold(run: &Run, end: Nanos) -> Vec<JoinHandle<()>> {
    let plan = run.plan();
    let mut rng = RngStream::Holders.of(plan.seed).fork(end);
    let (sim, mut all) = (run.sim(), Vec::new());
    for n in 0..plan.workload.holders {
        let home = len_usize(rng.below(len_u64(sim.machines.len())));
        let (rng, mark) = (rng.fork(len_u64(n)), format!("h{end}.{n}"));
        let names = names(plan, &HELD);
        let holder = Holder::new(Arc::clone(sim), rng, names, (home, plan.shards), mark);
        all.push(run.spawn(holder.work(end)));
    }
    let rng = RngStream::TtlClients.of(plan.seed).fork(end);
    for n in 0..len_u64(plan.workload.keepers) {
        let keeper = TtlClient::new(Arc::clone(sim), rng.fork(n), n, &plan.workload);
        all.push(run.spawn(keeper.work(end)));
    }
    let rng = RngStream::NamedHolders.of(plan.seed).fork(end);
    for n in 0..plan.workload.repeaters {
        // Every second holder uses the last machine. The faults from `lost_answers` drop the
        // responses to that machine.
        let home = if n % 2 == 0 { sim.machines.len() - 1 } else { n % sim.machines.len() };
        let (rng, mark) = (rng.fork(len_u64(n)), format!("r{end}.{n}"));
        let repeater = NamedHolder::new(Arc::clone(sim), rng, names(plan, &REPEATED), home, mark);
        all.push(run.spawn(repeater.work(end)));
    }
    let rng = RngStream::Sharers.of(plan.seed).fork(end);
    for n in 0..len_u64(plan.workload.sharers) {
        all.push(run.spawn(Inspector::new(sim, plan, rng.fork(2 * n)).work(end)));
        if plan.workload.holders > 0 {
            let holders = SharedHolders::new(sim, plan, rng.fork(2 * n + 1));
            all.push(run.spawn(holders.work(format!("{end}.{n}"), end)));
        }
    }
    all.extend(resize(run, end));
    all
}

/// Starts the operators that resize semaphores, and the holders of those semaphores.
fn resize(run: &Run, end: Nanos) -> Vec<JoinHandle<()>> {
    let (sim, plan, mut all) = (run.sim(), run.plan(), Vec::new());
    let mut rng = RngStream::Resizers.of(plan.seed).fork(end);
    let resized = Vec::from(RESIZED.map(String::from));
    for n in 0..3 * len_u64(plan.workload.resizers) {
        let home = (len_usize(rng.below(len_u64(sim.machines.len()))), plan.shards);
        let (own, mark) = (rng.fork(2 * n), format!("v{end}.{n}"));
        all.push(
            run.spawn(Holder::new(Arc::clone(sim), own, resized.clone(), home, mark).work(end)),
        );
        if n % 3 == 0 {
            let names = resized.iter().chain(&resized).cloned().chain([String::from("e0")]);
            let resizer = Resizer::new(sim, plan, rng.fork(2 * n + 1), names.collect());
            all.push(run.spawn(resizer.work(end)));
        }
    }
    all
}

/// The semaphore, lock and election names that one kind of client uses. In a mixed plan, all kinds
/// share one list. That list includes two locks that transactions release.
fn names(plan: &Plan, own: &[&str]) -> Vec<String> {
    if !plan.workload.is_mixed {
        return own.iter().map(|name| String::from(*name)).collect();
    }
    let beside = |number, name| format!("{{{}}}{name}", plan.partition(number));
    vec![beside(0, "l"), beside(1, "l"), beside(0, "s3.0"), beside(1, "s2.0"), String::from("e0")]
}

/// The elections in which the holders of a plan campaign.
pub(super) fn elections(plan: &Plan) -> Vec<String> {
    let names = names(plan, &HELD).into_iter();
    names.filter(|name| plan.workload.holders > 0 && name.starts_with('e')).collect()
}

/// The names that ordinary holders use. The first letter is the kind (semaphore, lock or election),
/// and a semaphore's first digit is its number of permits. A prefix such as `{p0}` puts the name in
/// that partition's shard.
const HELD: [&str; 8] = ["s1.0", "s2.0", "s3.0", "l0", "e0", "{p0}l1", "s2.1", "{p1}s1.1"];
/// The names that `NamedHolder` clients acquire. These names differ from the names in `HELD`,
/// because a dead node's long lease blocks a name until the run ends.
const REPEATED: [&str; 4] = ["s1.2", "s3.2", "l2", "e2"];
/// The semaphores that are resized. Their names begin with `RESIZED_PREFIX`.
const RESIZED: [&str; 2] = ["resized.0", "resized.1"];
/// How long the lease holders work in the healthy cluster.
const QUIET_WORK: Duration = Duration::from_secs(15);
