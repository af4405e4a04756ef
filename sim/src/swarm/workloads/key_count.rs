//! A client that overlaps long reads, to reach the lowered limit on their number.

use std::sync::Arc;
use std::time::Duration;

use ring_core::call::Action;
use ring_core::caps::Cap;
use ring_core::ids::{len_u64, len_usize};
use ring_core::rng::Rng;

use super::{Run, Workload};
use crate::rng::RngStream;
use crate::workload::kv::partition_name;
use crate::world::Sim;
use crate::world::call::Ask;
use crate::world::clock::Nanos;

pub(super) struct KeyCounter;

impl Workload for KeyCounter {
    fn start(run: &Run) -> Self {
        let plan = run.plan();
        // A count is a long read if it takes several steps.
        if [Cap::LongReads, Cap::CountBytes].iter().all(|cap| plan.caps.contains_key(cap)) {
            let (sim, rng) = (Arc::clone(run.sim()), RngStream::KeyCounter.of(plan.seed));
            run.spawn(count_keys(sim, plan.workload.partitions, rng, run.faults_end));
        }
        Self
    }
}

/// Counts the keys of a partition in two calls at once. `oracle/replies` checks the replies.
async fn count_keys(sim: Arc<Sim>, partitions: u64, mut rng: Rng, end: Nanos) {
    while sim.now() < end {
        let partition = partition_name(rng.below(partitions));
        let machine = &sim.machines[len_usize(rng.below(len_u64(sim.machines.len())))];
        let ask = || Ask { timeout: PAUSE, partition: partition.clone(), action: Action::Info };
        for call in [machine.inbox.call(ask()), machine.inbox.call(ask())] {
            call.await;
        }
        sim.time.sleep(PAUSE).await;
    }
}

const PAUSE: Duration = Duration::from_millis(700);
