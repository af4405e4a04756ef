//! Verifies the state that the worker keeps in memory. Only the simulator runs these checks.

use super::Worker;
use crate::shard::task::StoreDone;
use crate::store::Store;

impl<S: Store> Worker<S> {
    /// Asserts, for each group that changed according to `done`, that its indexes and counters
    /// match its rows. If the rows are all written, also asserts that they match the store. Call it
    /// after [`Worker::run`]. It takes time in proportion to the state in memory.
    #[doc(hidden)]
    pub fn check_changed(&self, done: &[StoreDone]) {
        let changed = |group| {
            done.iter().any(|done| {
                matches!(done, StoreDone::Applied { group: it, .. } if *it == group)
                    || matches!(done, StoreDone::Installed { state, .. } if state.group == group)
            })
        };
        let groups = self.groups.iter().filter(|(id, _)| !self.failed && changed(**id));
        for state in groups.filter_map(|(_, group)| group.state.as_ref()) {
            state.check(&self.store);
        }
    }
}
