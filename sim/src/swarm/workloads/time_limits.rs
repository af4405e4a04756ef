//! Makes the oracle check the time limits of leases, transactions, topics and jobs periodically. It
//! makes no calls.

use std::sync::Arc;

use super::{Run, Workload};
use crate::workload::semaphore::watch;
use crate::world::net::nanos;

pub(super) struct TimeLimits;

impl Workload for TimeLimits {
    fn start(run: &Run) -> Self {
        if run.plan().workload.has_time_limits() {
            run.sim().oracle(|oracle| oracle.watches.expect_news());
            let election = nanos(run.plan().timers.election_max);
            run.spawn(watch(Arc::clone(run.sim()), election, run.plan().changes_voters()));
        }
        Self
    }
}
