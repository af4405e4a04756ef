//! Carries out a [`Deployment`]. While it is the only fault, each of its steps must end in time
//! (check MOVE): a real member closes at the limit of its leave, and takes its replicas with it.

use std::collections::VecDeque;

use super::{Chaos, StepKind};
use crate::cluster::Cluster;
use crate::plan::{Change, Deployment, Name, Target};
use crate::world::clock::Nanos;

/// A deployment in progress.
pub(super) struct Deploying {
    plan: Deployment,
    steps: VecDeque<Step>,
    /// The number of steps that have begun.
    begun: usize,
    /// The step under way, and when it began or last had to wait for a paused member.
    current: Option<(Step, Nanos)>,
    failure_at: Option<Nanos>,
    /// The machine of the successor of a crashed member.
    last_spare: usize,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Join(usize),
    Leave(usize),
}

impl Chaos {
    pub(super) fn begin_deployment(&mut self, cluster: &Cluster, plan: Deployment) -> bool {
        let members = cluster.plan().members;
        if cluster.plan().spares <= members {
            return false;
        }
        let steps = (0..members).flat_map(|m| [Step::Join(members + m), Step::Leave(m)]).collect();
        let deploying = Deploying {
            plan,
            steps,
            begun: 0,
            current: None,
            failure_at: None,
            last_spare: 2 * members,
        };
        self.at(cluster.sim.now(), StepKind::Deploy(Box::new(deploying)));
        true
    }

    pub(super) fn deploy(&mut self, cluster: &mut Cluster, mut it: Box<Deploying>) {
        let now = cluster.sim.now();
        cluster.close_departed();
        if it.failure_at.take_if(|at| *at <= now).is_some() {
            self.fail_member(cluster, &mut it);
        }
        match &mut it.current {
            Some((step, since)) if !step.has_ended(cluster) => {
                let (Step::Join(m) | Step::Leave(m)) = *step;
                if cluster.sim.machines[m].inbox.is_paused() {
                    *since = now;
                } else if now > *since + STEP_MAX && self.done == 1 {
                    let table = cluster.sim.oracle(|oracle| oracle.newest_table().cloned());
                    let problem = format!("{step:?} of the deployment does not end: {table:?}");
                    cluster.sim.oracle(|oracle| oracle.fail("MOVE", problem));
                } else if let Step::Leave(m) = *step {
                    // As `leave_on_close` does, because a refusal may be transient.
                    cluster.leave(m + 1);
                }
            }
            Some(_) | None => {
                it.current = it.steps.pop_front().map(|step| (step, now));
                match it.current {
                    Some((Step::Join(m), _)) => {
                        let through = (0..cluster.sim.members).collect();
                        self.change(cluster, now, &Change::Join(m, Name::Own, through));
                    }
                    Some((Step::Leave(_), _)) => {}
                    None if it.failure_at.is_none() => return,
                    None => {}
                }
                if it.begun == it.plan.step {
                    it.failure_at = Some(now + it.plan.delay);
                }
                it.begun += 1;
            }
        }
        let next = it.failure_at.map_or(now + POLL, |at| at.min(now + POLL));
        self.at(next, StepKind::Deploy(it));
    }

    fn fail_member(&mut self, cluster: &mut Cluster, it: &mut Deploying) {
        let running = (0..cluster.sim.members).filter(|&m| cluster.sim.machines[m].inbox.is_up());
        let running: Vec<usize> = running.collect();
        let (m, now) = (running[it.plan.victim % running.len()], cluster.sim.now());
        let has_failed = match it.plan.pause {
            Some(pause) => {
                cluster.sim.machines[m].inbox.pause();
                self.at(now + pause, StepKind::Resume(m));
                true
            }
            None => self.change(cluster, now, &Change::Bury(Target::Machine(m))),
        };
        // A leave needs enough members that can take its replicas, so this goes before any other.
        if has_failed {
            if let Some((leave @ Step::Leave(_), _)) =
                it.current.take_if(|it| matches!(it.0, Step::Leave(_)))
            {
                it.steps.push_front(leave);
            }
            it.steps.push_front(Step::Join(it.last_spare));
        }
    }
}

impl Step {
    fn has_ended(self, cluster: &Cluster) -> bool {
        match self {
            Self::Join(m) => {
                let state = cluster.sim.machines[m].state();
                state.gone || state.readiness == Some(Ok(()))
            }
            Self::Leave(m) => !cluster.sim.machines[m].inbox.is_up(),
        }
    }
}

const POLL: Nanos = 100_000_000;
/// The manual gives a leave 20 s.
const STEP_MAX: Nanos = 15_000_000_000;
