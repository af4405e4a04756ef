//! Checks progress during faults (check AVAILABLE): while only a minority of a shard's voters is
//! sick and the rest are well connected, its calls succeed and its leases hold.
//!
//! The check applies to every plan that has the default timers and no other faults. Each node,
//! including the sick ones, then holds a default lease in each shard, and keeps writing, reading
//! and watching a key there. Only the nodes that the plan pauses are exempt.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use madsim::task::JoinHandle;
use ring_core::call::{Action, Consistency, Reply, SemaphoreAction};
use ring_core::config::{Limits, Timers};
use ring_core::ids::{GroupId, len_u64};
use ring_core::ordered::OrdSet;
use ring_core::ring::shard_of;
use ring_core::shard::semaphore::command::Want;

use super::wait::join;
use super::{Run, Workload};
use crate::cluster::secs;
use crate::plan::{Fault, Plan, Scheduled, Target};
use crate::swarm::Failure;
use crate::world::call::{Ask, Ended, Pending};
use crate::world::clock::Nanos;
use crate::world::net::nanos;
use crate::world::{Sim, member_id};

pub(super) struct Canaries {
    tasks: Vec<JoinHandle<()>>,
}

impl Workload for Canaries {
    fn start(run: &Run) -> Self {
        Self { tasks: spawn_canaries(run) }
    }

    async fn before_recovery(&mut self, _run: &Run) -> Result<(), Failure> {
        join(&mut self.tasks).await;
        Ok(())
    }
}

/// One node's caller in one shard.
struct Canary {
    sim: Arc<Sim>,
    machine: usize,
    /// The name of its partition and of its lock.
    name: String,
    timeout: Duration,
}

/// Starts the callers, if the check applies.
fn spawn_canaries(run: &Run) -> Vec<JoinHandle<()>> {
    let (plan, end) = (run.plan(), run.faults_end);
    let Some(begin) = first_sickness(plan) else { return Vec::new() };
    let faults = || plan.faults.iter().map(|one| &one.fault);
    let is_paused =
        |m| faults().any(|it| matches!(it, Fault::Pause(Target::Machine(x), _) if *x == m));
    let has_slowness = faults().any(|it| matches!(it, Fault::Slow(..) | Fault::Pause(..)));
    let timeout = if has_slowness { DEFAULT_TIME } else { HANG_TIME };
    let mut all = Vec::new();
    for machine in (0..run.sim().machines.len()).filter(|m| !is_paused(*m)) {
        for shard in (1..=plan.shards).map(GroupId) {
            let mut names = (0..).map(|number| format!("canary-{machine}-{number}"));
            let name = names.find(|name| shard_of(name.as_bytes(), plan.shards) == shard);
            let name = name.expect("the names do not end");
            let canary = Canary { sim: Arc::clone(run.sim()), machine, name, timeout };
            all.push(run.spawn(canary.run(begin.saturating_sub(nanos(secs(2))), end)));
        }
    }
    all
}

/// When the first member becomes sick, if the check applies. Upgrades may precede that.
fn first_sickness(plan: &Plan) -> Option<Nanos> {
    let first = plan.faults.iter().find(|one| sickness(one).is_some())?.at;
    let is_over = |one: &&Scheduled| {
        matches!(one.fault, Fault::Upgrade(..)) && one.at + nanos(HANG_TIME) < first
    };
    let all = plan.faults.iter().filter(|one| !is_over(one)).map(sickness);
    let all: Vec<_> = all.collect::<Option<_>>()?;
    let is_minority_at = |at: &Nanos| {
        let sick = all.iter().filter(|(_, time)| time.contains(at)).map(|(machine, _)| machine);
        len_u64(OrdSet::from_iter(sick).len()) * 2 < u64::from(plan.replication)
    };
    let has_defaults = plan.timers == Timers::default() && plan.limits == Limits::default();
    let is_plain = has_defaults && plan.caps.is_empty() && !plan.unreliable && plan.spares == 0;
    (is_plain && all.iter().all(|(_, time)| is_minority_at(&time.start))).then_some(first)
}

fn sickness(Scheduled { at, fault }: &Scheduled) -> Option<(usize, std::ops::Range<Nanos>)> {
    let (Fault::Hang(Target::Machine(machine), _, long)
    | Fault::Slow(Target::Machine(machine), _, long)
    | Fault::Pause(Target::Machine(machine), long)) = fault
    else {
        return None;
    };
    Some((*machine, *at..at + long))
}

impl Canary {
    async fn run(self, begin: Nanos, end: Nanos) {
        self.sim.time.sleep(Duration::from_nanos(begin.saturating_sub(self.sim.now()))).await;
        if let Err(problem) = self.work(end).await {
            let problem = format!("{}: {}: {problem}", member_id(self.machine), self.name);
            self.sim.oracle(|oracle| oracle.fail("AVAILABLE", problem));
        }
    }

    async fn work(&self, end: Nanos) -> Result<(), String> {
        let holder = Bytes::from(self.name.clone());
        let acquire = SemaphoreAction::Acquire {
            holder: holder.clone(),
            want: Want::Exclusive,
            lease: DEFAULT_TIME,
            wait: Duration::ZERO,
            keep: true,
            value: Bytes::new(),
        };
        let reply = succeeded("an acquire", self.call(Action::Semaphore(acquire))).await?;
        let Reply::Held { token, .. } = reply else { return Err(format!("{reply:?}")) };
        let mut after = None;
        while self.sim.now() < end {
            let watch = self.call(Action::Watch { from: KEY, to: None, after, limit: 1.into() });
            self.sim.time.sleep(PAUSE).await;
            let value = self.sim.now().to_string().into();
            let reply = succeeded("a put", self.call(Action::Put { key: KEY, value })).await?;
            let Reply::Written { revision } = reply else { return Err(format!("{reply:?}")) };
            after = Some(revision);
            succeeded("a watch", watch).await?;
            let consistency = Consistency::Linearizable;
            succeeded("a get", self.call(Action::Get { key: KEY, consistency })).await?;
            if self.sim.oracle(|oracle| oracle.leases.has_lost(self.machine, &self.name, token)) {
                return Err(String::from("the lease is lost"));
            }
        }
        let release = SemaphoreAction::Release { holder, token: Some(token) };
        succeeded("a release", self.call(Action::Semaphore(release))).await.map(drop)
    }

    fn call(&self, action: Action) -> Pending {
        // A watch first waits for the next put.
        let idle = if matches!(action, Action::Watch { .. }) { PAUSE } else { Duration::ZERO };
        let ask = Ask { timeout: self.timeout + idle, partition: self.name.clone(), action };
        self.sim.machines[self.machine].inbox.call(ask)
    }
}

async fn succeeded(what: &str, call: Pending) -> Result<Reply, String> {
    let ended = call.await;
    let Ended::Answered(Ok(reply)) = ended else { return Err(format!("{what}: {ended:?}")) };
    Ok(reply)
}

const KEY: Bytes = Bytes::from_static(b"1");
const PAUSE: Duration = Duration::from_millis(700);
/// The longest time for which a hang may block a call.
const HANG_TIME: Duration = Duration::from_secs(5);
/// The default timeout of a call, and the default length of a lease.
const DEFAULT_TIME: Duration = Duration::from_secs(10);
