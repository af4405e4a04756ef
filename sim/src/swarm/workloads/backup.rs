//! The backup part of a run. It does nothing in a plan without operators.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use madsim::task::JoinHandle;
use ring_core::call::{Action, BackupAction};
use ring_core::ids::{len_u64, len_usize};
use ring_core::shard::backup::command::BackupStep;

use super::wait::{all_ended, clients_linked, none_left};
use super::{Run, Workload};
use crate::lock;
use crate::plan::Origin;
use crate::rng::RngStream;
use crate::swarm::Failure;
use crate::workload::backup::{Operator, RestoreSource};
use crate::world::call::Ask;

pub(super) struct Operators {
    restore_sources: Arc<Mutex<Vec<RestoreSource>>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Workload for Operators {
    /// Starts the operators, which take backups until the faults end. One additional operator
    /// recovers data from copies of the members' disks.
    fn start(run: &Run) -> Self {
        let end = run.faults_end;
        let mut all = Self { restore_sources: Arc::default(), tasks: Vec::new() };
        let count = run.plan().workload.operators;
        for number in 0..count {
            all.tasks.push(run.spawn(all.operator(run, number).back_up(end)));
        }
        if count > 0 {
            all.tasks.push(run.spawn(all.operator(run, count).recover(end)));
        }
        all
    }

    /// Waits until the operators have stopped, and no backup blocks a shard's transactions.
    async fn unblock(&self, run: &Run) -> Result<(), Failure> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        clients_linked(&run.cluster).await?;
        all_ended(&run.cluster, &self.tasks, "backups", ENDED_MAX).await?;
        let held = || run.sim().oracle(|oracle| oracle.held_shard()).map(|g| g.to_string());
        none_left(&run.cluster, "holds", ENDED_MAX, held).await
    }

    /// Begins one more backup in the healthy cluster.
    fn resume(&mut self, run: &Run) {
        if !self.tasks.is_empty() {
            self.tasks.push(run.spawn(self.operator(run, 0).back_up_quietly()));
        }
    }

    /// Waits until no store keeps a snapshot. Chooses the data from which to restore a new cluster.
    async fn finish(&mut self, run: &mut Run) -> Result<(), Failure> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        self.unblock(run).await?;
        let (sim, seed) = (run.sim(), run.plan().seed);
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
        none_left(&run.cluster, "snapshots", EXPIRY_MAX, pinned).await?;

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
        run.restore_source =
            (count > 0).then(|| restore_sources.swap_remove(len_usize(rng.below(count))));
        Ok(())
    }
}

impl Operators {
    fn operator(&self, run: &Run, number: usize) -> Operator {
        Operator::new(run.sim(), &self.restore_sources, run.plan(), number)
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
