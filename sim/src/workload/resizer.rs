//! An operator that resizes semaphores while `Holder` clients hold them and wait for them.

use std::sync::Arc;
use std::time::Duration;

use ring_core::call::{Action, Failure, Reply, SemaphoreAction};
use ring_core::format::RESIZES;
use ring_core::ids::{len_u64, len_usize};
use ring_core::rng::Rng;
use ring_core::shard::semaphore::command::SemaphoreOutcome;

use super::pick;
use crate::coverage::CoveragePoint;
use crate::oracle::RESIZED_PREFIX;
use crate::plan::Plan;
use crate::world::Sim;
use crate::world::call::{Ask, Ended};
use crate::world::clock::Nanos;

pub(crate) struct Resizer {
    sim: Arc<Sim>,
    rng: Rng,
    /// The names that it resizes. A lock or an election among them must refuse that.
    names: Vec<String>,
    /// The number of machines that it uses. Clients of an earlier release have no such call.
    machines: usize,
    is_finalized: bool,
}

impl Resizer {
    pub(crate) fn new(sim: &Arc<Sim>, plan: &Plan, rng: Rng, names: Vec<String>) -> Self {
        let format = sim.oracle(|oracle| oracle.cluster_format());
        Self {
            sim: Arc::clone(sim),
            rng,
            names,
            machines: if plan.releases.clients.is_some() {
                sim.members
            } else {
                sim.machines.len()
            },
            is_finalized: !plan.releases.has_older_members() || format >= RESIZES,
        }
    }

    /// Makes one call at a time until `until`.
    pub(crate) async fn work(mut self, until: Nanos) {
        while self.sim.now() < until {
            let pause = self.rng.duration(Duration::from_millis(1), PAUSE);
            self.sim.time.sleep(pause).await;
            let name = pick(&mut self.rng, &self.names);
            let action = self.an_action(&name);
            self.call(name, action).await;
        }
    }

    fn an_action(&mut self, name: &str) -> SemaphoreAction {
        let permits = a_number(&mut self.rng);
        if !name.starts_with(RESIZED_PREFIX) {
            return SemaphoreAction::Resize { permits, create: None };
        }
        match self.rng.below(16) {
            0 => SemaphoreAction::Destroy,
            1 | 2 => SemaphoreAction::Create { permits },
            _ => SemaphoreAction::Resize { permits, create: a_stated_number(&mut self.rng) },
        }
    }

    async fn call(&mut self, partition: String, action: SemaphoreAction) {
        let machine = len_usize(self.rng.below(len_u64(self.machines)));
        let timeout = self.rng.duration(Duration::from_millis(1), Duration::from_secs(5));
        let ask = Ask { timeout, partition, action: Action::Semaphore(action) };
        let Ended::Answered(result) = self.sim.machines[machine].inbox.call(ask).await else {
            return;
        };
        if let Ok(Reply::Semaphore(SemaphoreOutcome::Resized { .. })) = result {
            self.sim.tracker(|tracker| tracker.reach(CoveragePoint::Resized));
        } else if result == Err(Failure::Older) && self.is_finalized {
            let problem = String::from("a resize is refused after the finalization");
            self.sim.oracle(|oracle| oracle.fail("LEASE", problem));
        }
    }
}

/// The number that a caller states for a resized semaphore: mostly the one that it began with.
pub(crate) fn a_stated_number(rng: &mut Rng) -> Option<u32> {
    match rng.below(8) {
        0 => None,
        1 | 2 => Some(a_number(rng)),
        _ => Some(2),
    }
}

fn a_number(rng: &mut Rng) -> u32 {
    pick(rng, &[1, 1, 2, 3, 4])
}

/// The longest pause between two calls.
const PAUSE: Duration = Duration::from_secs(2);
