//! Clean shutdowns, upgrades, rollbacks and rolling restarts.
//!
//! While a rolling restart is the only fault so far, it must go unnoticed (check RESTART): every
//! write ends successfully within the plan's bound, a member leads no group when it stops, the
//! other members stay ready, and each step ends within [`STEP_MAX`].

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Reply};
use ring_core::ids::{len_u64, len_usize};

use super::{Chaos, StepKind};
use crate::cluster::Cluster;
use crate::coverage::CoveragePoint;
use crate::lock;
use crate::plan::{RollingRestart, partition_of};
use crate::world::call::{Ask, Ended, Pending};
use crate::world::clock::Nanos;
use crate::world::inbox::Delivery;
use crate::world::net::nanos;
use crate::world::release::{CURRENT_FORMAT, PREVIOUS_FORMAT};

/// A rolling restart in progress.
pub(super) struct Rollout {
    plan: RollingRestart,
    stage: Stage,
    stage_began: Nanos,
    /// The machines that have yet to be restarted.
    remaining: VecDeque<usize>,
    probes: Vec<Probe>,
    probes_sent: u64,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// Waits until all members are ready.
    Preparing,
    /// Waits until the cluster has adapted to the member that stays down.
    Degrading,
    /// Waits until the machine has had more than `starts` processes, and the last one is ready.
    Restarting { machine: usize, starts: u64 },
    /// Waits for the last probes.
    Finishing,
}

/// A write whose latency is measured.
struct Probe {
    machine: usize,
    shard: u64,
    sent: Nanos,
    reply: Pending,
}

impl Chaos {
    /// Asks a running process to shut down. The machine restarts `downtime` after the exit.
    pub(super) fn shut_down(&mut self, cluster: &Cluster, m: usize, downtime: Nanos) {
        let machine = &cluster.sim.machines[m];
        let was_stopping = std::mem::replace(&mut lock(&machine.state).is_stopping, true);
        if !was_stopping {
            machine.inbox.push(Delivery::Shutdown);
            self.at(cluster.sim.now() + EXIT_POLL, StepKind::AwaitExit(m, downtime));
        }
    }

    pub(super) fn await_exit(&mut self, cluster: &mut Cluster, m: usize, downtime: Nanos) {
        let (state, now) = (cluster.sim.machines[m].state(), cluster.sim.now());
        if state.has_exited {
            cluster.kill(m, false);
            self.at(now + downtime, StepKind::Start(m));
        } else if state.is_stopping {
            self.at(now + EXIT_POLL, StepKind::AwaitExit(m, downtime));
        }
        // Otherwise another fault has ended the process, and is responsible for the restart.
    }

    /// Installs a release on a machine, and restarts its process if one is running.
    pub(super) fn upgrade(&mut self, cluster: &Cluster, m: usize, format: u8, downtime: Nanos) {
        let machine = &cluster.sim.machines[m];
        if machine.install(format) && machine.inbox.is_up() {
            self.shut_down(cluster, m, downtime);
        }
    }

    /// Returns a machine to the previous release. Returns false if the upgrade is finalized.
    pub(super) fn downgrade(&mut self, cluster: &mut Cluster, m: usize, downtime: Nanos) -> bool {
        if cluster.sim.oracle(|oracle| oracle.cluster_format()) > PREVIOUS_FORMAT {
            return false;
        }
        *lock(&cluster.sim.machines[m].format) = PREVIOUS_FORMAT;
        if cluster.sim.machines[m].inbox.is_up() {
            cluster.kill(m, false);
            self.at(cluster.sim.now() + downtime, StepKind::Start(m));
        }
        cluster.sim.tracker(|tracker| tracker.reach(CoveragePoint::Downgraded));
        true
    }

    pub(super) fn begin_rollout(&mut self, now: Nanos, plan: &RollingRestart) {
        let rollout = Rollout {
            plan: plan.clone(),
            stage: Stage::Preparing,
            stage_began: now,
            remaining: plan.order.iter().copied().collect(),
            probes: Vec::new(),
            probes_sent: 0,
        };
        self.at(now + ROLLOUT_POLL, StepKind::Roll(Box::new(rollout)));
    }

    /// Checks a rolling restart, and begins its next stage if the current stage has ended.
    pub(super) fn roll(&mut self, cluster: &mut Cluster, mut rollout: Box<Rollout>) {
        let now = cluster.sim.now();
        let is_alone = self.done == 1 && rollout.plan.keeps_majorities(cluster.plan());
        let is_checked = is_alone && rollout.plan.is_checked;
        match is_checked.then(|| rollout.check(cluster)) {
            Some(Ok(())) => rollout.send_probe(cluster),
            Some(Err(problem)) => cluster.sim.oracle(|oracle| oracle.fail("RESTART", problem)),
            None => rollout.probes.clear(),
        }
        if rollout.has_stage_ended(cluster) {
            rollout.stage_began = now;
            rollout.stage = match (rollout.stage, rollout.plan.down) {
                (Stage::Preparing, Some(down)) => {
                    cluster.kill(down, true);
                    Stage::Degrading
                }
                (Stage::Preparing | Stage::Degrading | Stage::Restarting { .. }, _) => {
                    self.restart_next(cluster, &mut rollout)
                }
                (Stage::Finishing, down) => {
                    let point = match (is_checked, down) {
                        (false, _) => CoveragePoint::RestartUnderFaults,
                        (true, None) => CoveragePoint::RestartChecked,
                        (true, Some(_)) => CoveragePoint::RestartWithVoterDown,
                    };
                    cluster.sim.tracker(|tracker| tracker.reach(point));
                    if let Some(m) = down {
                        self.at(now, StepKind::Start(m));
                    }
                    return;
                }
            };
        }
        self.at(now + ROLLOUT_POLL, StepKind::Roll(rollout));
    }

    fn restart_next(&mut self, cluster: &Cluster, rollout: &mut Rollout) -> Stage {
        while let Some(m) = rollout.remaining.pop_front() {
            let machine = &cluster.sim.machines[m];
            if let Some(format) = rollout.plan.format {
                machine.install(format);
            }
            if machine.inbox.is_up() {
                // The shutdown ends the calls through this node.
                rollout.probes.retain(|probe| probe.machine != m);
                self.shut_down(cluster, m, rollout.plan.downtime);
                return Stage::Restarting { machine: m, starts: machine.inbox.starts() };
            }
        }
        Stage::Finishing
    }
}

impl Cluster {
    /// At the end of the faults, upgrades the remaining members and kills the processes that are
    /// still shutting down. The caller restarts them.
    pub(super) fn end_restarts(&mut self) {
        for m in 0..self.sim.machines.len() {
            let machine = &self.sim.machines[m];
            let is_upgraded = m < self.sim.members && machine.install(CURRENT_FORMAT);
            if machine.state().is_stopping || (is_upgraded && machine.inbox.is_up()) {
                self.kill(m, false);
            }
        }
    }
}

impl Rollout {
    fn has_stage_ended(&self, cluster: &Cluster) -> bool {
        let sim = &cluster.sim;
        let is_ready = |m: usize| {
            let state = sim.machines[m].state();
            state.idle || state.lost || state.readiness == Some(Ok(()))
        };
        match self.stage {
            Stage::Preparing => (0..sim.members).all(is_ready),
            Stage::Degrading => {
                let elections = ELECTIONS_MAX * nanos(cluster.plan().timers.election_max);
                sim.now() >= self.stage_began + elections && self.bystanders(cluster).all(is_ready)
            }
            Stage::Restarting { machine, starts } => {
                let is_gone = sim.machines[machine].state().down_for_good();
                is_gone || (sim.machines[machine].inbox.starts() > starts && is_ready(machine))
            }
            Stage::Finishing => self.probes.is_empty(),
        }
    }

    /// The members that are neither restarting nor kept down.
    fn bystanders(&self, cluster: &Cluster) -> impl Iterator<Item = usize> + use<> {
        let restarting = match self.stage {
            Stage::Restarting { machine, .. } => Some(machine),
            Stage::Preparing | Stage::Degrading | Stage::Finishing => None,
        };
        let absent = [restarting, self.plan.down];
        (0..cluster.plan().members).filter(move |m| !absent.contains(&Some(*m)))
    }

    /// Writes once. Successive probes go through every combination of shard and member.
    fn send_probe(&mut self, cluster: &Cluster) {
        let Stage::Restarting { .. } = self.stage else { return };
        let (shards, count) = (cluster.plan().shards, self.probes_sent);
        let members: Vec<usize> = self.bystanders(cluster).collect();
        let machine = members[len_usize(count / u64::from(shards) % len_u64(members.len()))];
        let shard = count % u64::from(shards);
        let action = Action::Put { key: Bytes::from("probe"), value: count.to_string().into() };
        let ask = Ask { timeout: PROBE_TIMEOUT, partition: partition_of(shard, shards), action };
        let reply = cluster.sim.machines[machine].inbox.call(ask);
        self.probes.push(Probe { machine, shard: shard + 1, sent: cluster.sim.now(), reply });
        self.probes_sent += 1;
    }

    fn check(&mut self, cluster: &Cluster) -> Result<(), String> {
        let pause_max = self.plan.pause_max.unwrap_or(nanos(PROBE_TIMEOUT));
        let (sim, now) = (&cluster.sim, cluster.sim.now());
        if now > self.stage_began + nanos(STEP_MAX) {
            let readiness: Vec<_> = sim.machines.iter().map(|m| m.state().readiness).collect();
            return Err(format!("{:?} takes over {STEP_MAX:?}: {readiness:?}", self.stage));
        }
        if let Stage::Restarting { machine, .. } = self.stage {
            if let Some(group) = sim.machines[machine].state().kept_leadership {
                return Err(format!("n{} stopped as the leader of {group}", machine + 1));
            }
            for m in self.bystanders(cluster) {
                if let Some(Err(reason)) = sim.machines[m].state().readiness {
                    return Err(format!(
                        "n{} is unready while n{} restarts: {reason}",
                        m + 1,
                        machine + 1
                    ));
                }
            }
        }
        for mut probe in std::mem::take(&mut self.probes) {
            let outcome = match probe.reply.take() {
                Some(Ended::Answered(Ok(Reply::Written { .. }))) => continue,
                None if now <= probe.sent + pause_max => {
                    self.probes.push(probe);
                    continue;
                }
                None => format!("has waited for over {:?}", Duration::from_nanos(pause_max)),
                Some(ended) => format!("ended with {ended:?}"),
            };
            let Probe { machine, shard, .. } = probe;
            return Err(format!("a write to shard {shard} through n{} {outcome}", machine + 1));
        }
        Ok(())
    }
}

/// The polling interval while a process shuts down.
const EXIT_POLL: Nanos = 5_000_000;
/// The interval between the checks of a rolling restart, and between its probes.
const ROLLOUT_POLL: Nanos = 20_000_000;
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest undisturbed stage of a rolling restart.
const STEP_MAX: Duration = Duration::from_secs(6);
/// The number of election timeouts in which the groups replace a leader that has lost power.
const ELECTIONS_MAX: u64 = 3;
