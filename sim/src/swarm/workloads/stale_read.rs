//! The clients that make only local reads.

use std::sync::Arc;

use ring_core::ids::len_u64;

use super::{Run, Workload};
use crate::rng::RngStream;
use crate::workload::stale_read::StaleReader;

pub(super) struct StaleReaders;

impl Workload for StaleReaders {
    fn start(run: &Run) -> Self {
        let spec = &run.plan().workload;
        let rng = RngStream::StaleReaders.of(run.plan().seed);
        for n in 0..len_u64(spec.stale_readers) {
            let reader = StaleReader::new(Arc::clone(run.sim()), rng.fork(n), spec);
            run.spawn(reader.work(run.faults_end));
        }
        Self
    }
}
