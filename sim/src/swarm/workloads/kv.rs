//! The key-value clients. Their operations form the history that the checkers verify.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use madsim::task::JoinHandle;
use ring_core::caps::Cap;
use ring_core::ids::{len_u64, len_usize};

use super::wait::join;
use super::{Run, Workload};
use crate::check::history::{Key, Op, Value};
use crate::cluster::{Cluster, Stuck};
use crate::lock;
use crate::plan::WorkloadSpec;
use crate::rng::{RngStream, substream};
use crate::swarm::{CALLS_MAX, Failure, broken, stuck};
use crate::workload::kv::{Client, Keys, partition_name};
use crate::world::net::nanos;

pub(super) struct KeyValueClients {
    keys: Arc<Mutex<Keys>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Workload for KeyValueClients {
    fn start(run: &Run) -> Self {
        let spec = &run.plan().workload;
        let keys = Arc::new(Mutex::new(Keys::new(spec)));
        let mut rng = RngStream::KeyValueClients.of(run.plan().seed);
        let mut tasks = Vec::new();
        for n in 0..spec.clients {
            let home = len_usize(rng.below(len_u64(run.sim().machines.len())));
            let (sim, recorder) = (Arc::clone(run.sim()), run.cluster.recorder.clone());
            let client = Client::new(sim, recorder, rng.fork(len_u64(n)), home, spec);
            tasks.push(run.spawn(client.work(Arc::clone(&keys), spec.of(n), run.faults_end)));
        }
        Self { keys, tasks }
    }

    async fn before_recovery(&mut self, run: &Run) -> Result<(), Failure> {
        operations_ended(&run.cluster, run.plan().workload.timeout + CALLS_MAX).await?;
        join(&mut self.tasks).await;
        Ok(())
    }

    async fn finish(&mut self, run: &mut Run) -> Result<(), Failure> {
        write_everywhere(&mut run.cluster).await?;
        read_everything(&mut run.cluster, &self.keys).await
    }
}

/// Waits until no operation is open any more.
async fn operations_ended(cluster: &Cluster, long: Duration) -> Result<(), Failure> {
    let end = cluster.sim.now() + nanos(long);
    loop {
        let open = cluster.recorder.counts().open();
        if open == 0 {
            return Ok(());
        }
        if cluster.sim.now() > end {
            let problem = format!("{open} calls have not ended {long:?} after the faults");
            return Err(stuck(Stuck(problem)));
        }
        let next = cluster.sim.now() + 100_000_000;
        cluster.pass(next).await.map_err(broken)?;
    }
}

/// A client for the final calls in the healthy cluster. It uses a random running node if `anywhere`
/// is set, and otherwise the first running node.
fn last_client(cluster: &mut Cluster, anywhere: bool) -> Client {
    let runs = |m: &usize| {
        let state = cluster.sim.machines[*m].state();
        !state.lost && !state.idle
    };
    let homes: Vec<usize> = (0..cluster.sim.machines.len()).filter(runs).collect();
    let place = if anywhere { len_usize(cluster.rng.below(len_u64(homes.len()))) } else { 0 };
    let workload =
        WorkloadSpec { timeout: Duration::from_secs(30), ..cluster.plan().workload.clone() };
    let (sim, recorder) = (Arc::clone(&cluster.sim), cluster.recorder.clone());
    Client::new(sim, recorder, cluster.rng.fork(substream::LAST_CLIENT), homes[place], &workload)
}

async fn ask_last(client: &mut Client, op: &Op) -> Result<(), Failure> {
    let answered = client.perform(op).await;
    let unanswered = || stuck(Stuck(format!("the last {op} was not answered")));
    answered.map(drop).ok_or_else(unanswered)
}

/// Writes to each partition through any node. In a healthy cluster, no write may have an unknown
/// outcome.
async fn write_everywhere(cluster: &mut Cluster) -> Result<(), Failure> {
    let plan = cluster.plan().clone();
    // A lowered limit has room only for the sessions in use. Until those that were abandoned during
    // the faults have expired, a shard may evict one in use, and its next write is unknown.
    if plan.caps.contains_key(&Cap::Sessions) {
        cluster.pass(cluster.sim.now() + nanos(plan.timers.session_ttl)).await.map_err(broken)?;
    }
    for partition in 0..plan.workload.partitions {
        let op = Op::Put {
            key: last_key(&partition_name(partition)),
            // Use a text value, which is not padded: some limits leave no room for padding.
            value: Value::from(&*format!("last of {}", plan.workload.first_value + partition)),
        };
        ask_last(&mut last_client(cluster, true), &op).await?;
    }
    Ok(())
}

/// The key that is written to a partition in the healthy phase.
fn last_key(partition: &str) -> Key {
    Key::new(partition, "last")
}

/// Reads every key that was ever written, and every partition as a whole.
async fn read_everything(cluster: &mut Cluster, keys: &Mutex<Keys>) -> Result<(), Failure> {
    let (keys, partitions) = lock(keys).all();
    let last = partitions.iter().map(|partition| last_key(partition));
    let all = keys.into_iter().chain(last);
    let mut ops: Vec<Op> = all.map(|key| Op::Get { key, local: false }).collect();
    ops.extend(partitions.iter().map(|partition| Op::Scan {
        from: Key::new(partition, ""),
        to: None,
        limit: 1_000,
        reverse: false,
        local: false,
    }));
    let mut client = last_client(cluster, false);
    for op in ops {
        ask_last(&mut client, &op).await?;
    }
    Ok(())
}
