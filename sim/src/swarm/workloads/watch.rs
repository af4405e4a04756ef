//! The watchers of key ranges. They never stop, and must catch up in the healthy cluster: see
//! `wait::watched`.

use std::sync::Arc;

use ring_core::ids::{len_u64, len_usize};

use super::{Run, Workload};
use crate::rng::RngStream;
use crate::workload::ttl;
use crate::workload::watch::Watcher;

pub(super) struct Watchers;

impl Workload for Watchers {
    fn start(run: &Run) -> Self {
        let spec = &run.plan().workload;
        let mut rng = RngStream::Watchers.of(run.plan().seed);
        // A plan with watchers also watches the partitions of expiring keys.
        let more = if spec.watchers.min(spec.keepers) > 0 { len_usize(ttl::PARTITIONS) } else { 0 };
        for n in 0..spec.watchers + more {
            let home = len_usize(rng.below(len_u64(run.sim().machines.len())));
            let (sim, rng) = (Arc::clone(run.sim()), rng.fork(len_u64(n)));
            let watcher = match n.checked_sub(spec.watchers) {
                None => Watcher::new(sim, rng, home, spec),
                Some(n) => Watcher::of(sim, rng, home, spec, &ttl::partition_of(len_u64(n))),
            };
            run.spawn(watcher.work());
        }
        Self
    }
}
