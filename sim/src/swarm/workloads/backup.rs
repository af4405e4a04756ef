//! The backup part of a run. It does nothing in a plan without operators.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use madsim::runtime::NodeHandle;
use madsim::task::JoinHandle;
use ring_core::call::{Action, BackupAction};
use ring_core::ids::{len_u64, len_usize};
use ring_core::shard::backup::command::BackupStep;

use super::transaction::{all_ended, none_left};
use super::{Failure, topic};
use crate::cluster::Cluster;
use crate::lock;
use crate::plan::Origin;
use crate::rng::RngStream;
use crate::workload::backup::{Operator, RestoreSource};
use crate::world::call::Ask;
use crate::world::clock::Nanos;

pub(crate) struct Operators {
    workload_node: NodeHandle,
    restore_sources: Arc<Mutex<Vec<RestoreSource>>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Operators {
    /// Starts the operators, which take backups until `end`. One additional operator recovers data
    /// from copies of the members' disks.
    pub(crate) fn start(cluster: &Cluster, workload_node: &NodeHandle, end: Nanos) -> Self {
        let mut all = Self {
            workload_node: workload_node.clone(),
            restore_sources: Arc::default(),
            tasks: Vec::new(),
        };
        let count = cluster.plan().workload.operators;
        for number in 0..count {
            all.tasks.push(workload_node.spawn(all.operator(cluster, number).back_up(end)));
        }
        if count > 0 {
            all.tasks.push(workload_node.spawn(all.operator(cluster, count).recover(end)));
        }
        all
    }

    /// Waits until the operators have stopped, and no backup blocks a shard's transactions.
    pub(crate) async fn ended(&self, cluster: &Cluster) -> Result<(), Failure> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        topic::clients_linked(cluster).await?;
        all_ended(cluster, &self.tasks, "backups", ENDED_MAX).await?;
        let held = || cluster.sim.oracle(|oracle| oracle.held_shard()).map(|g| g.to_string());
        none_left(cluster, "holds", ENDED_MAX, held).await
    }

    /// Begins one more backup in the healthy cluster.
    pub(crate) fn work_quietly(&mut self, cluster: &Cluster) {
        if !self.tasks.is_empty() {
            self.tasks.push(self.workload_node.spawn(self.operator(cluster, 0).back_up_quietly()));
        }
    }

    /// Waits until no store keeps a snapshot. Returns the data from which to restore a new cluster.
    pub(crate) async fn finish(self, cluster: &Cluster) -> Result<Option<RestoreSource>, Failure> {
        if self.tasks.is_empty() {
            return Ok(None);
        }
        self.ended(cluster).await?;
        let (sim, seed) = (&cluster.sim, cluster.plan().seed);
        let open = || sim.oracle(|oracle| oracle.open_backups());
        for (shard, id) in open().into_iter().filter(|_| seed % EXPIRY_EVERY != EXPIRY_EVERY - 1) {
            let action = Action::Backup { shard, id, action: BackupAction::Step(BackupStep::End) };
            let ask = Ask { timeout: ENDED_MAX, partition: String::new(), action };
            sim.machines[sim.serving()[0]].inbox.call(ask).await;
        }
        let pinned = || {
            let keeps = sim.serving().into_iter().find(|m| sim.machines[*m].store.snapshots() > 0);
            keeps.map(|m| format!("n{}", m + 1)).or(open().first().map(|open| format!("{open:?}")))
        };
        none_left(cluster, "snapshots", EXPIRY_MAX, pinned).await?;

        let (mut restore_sources, mut rng) =
            (lock(&self.restore_sources), RngStream::RestoreSource.of(seed));
        let origin = ORIGINS[len_usize(seed) % ORIGINS.len()];
        restore_sources.retain(|restore_source| restore_source.origin == origin);
        let is_rare =
            |restore_source: &RestoreSource| !restore_source.legacy.parts(true).is_empty();
        if restore_sources.iter().any(is_rare) {
            restore_sources.retain(is_rare);
        }
        let count = len_u64(restore_sources.len());
        Ok((count > 0).then(|| restore_sources.swap_remove(len_usize(rng.below(count)))))
    }

    fn operator(&self, cluster: &Cluster, number: usize) -> Operator {
        Operator::new(&cluster.sim, &self.restore_sources, cluster.plan(), number)
    }
}

/// Each seed restores a new cluster from one of these sources. Consecutive seeds take them in
/// rotation.
const ORIGINS: [Origin; 5] =
    [Origin::Backup, Origin::Disks, Origin::Backup, Origin::Disks, Origin::TooFewDisks];
/// How long a backup may last in a cluster that has settled. Some steps may take 70 s.
const ENDED_MAX: Duration = Duration::from_secs(120);
/// In one of every `EXPIRY_EVERY` seeds, the run waits until the snapshots of abandoned backups
/// expire.
const EXPIRY_EVERY: u64 = 24;
/// The five minutes after which an abandoned backup's snapshot expires, plus the time that leader
/// changes may add.
const EXPIRY_MAX: Duration = Duration::from_secs(360);
