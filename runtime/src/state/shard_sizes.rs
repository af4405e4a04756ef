//! Queries for the sizes of a member's replicas, which only the store thread can estimate.

use std::sync::Arc;
use std::time::Duration;

use ring_core::ids::GroupId;
use ring_core::ordered::OrdMap;
use ring_core::shard::Worker;
use ring_core::shard::task::StoreTask;
use ring_core::store::Store;
use tokio::sync::oneshot;

use crate::sys::locks::Mutex;
use crate::sys::mailbox::Mailbox;
use crate::sys::time;

/// The queries that wait for the store thread. One estimate serves all of them.
pub(crate) struct ShardSizes {
    /// The mailbox on which the store thread sleeps.
    tasks: Arc<Mailbox<StoreTask>>,
    waiting: Mutex<Vec<oneshot::Sender<Sizes>>>,
}

type Sizes = Arc<OrdMap<GroupId, u64>>;

impl ShardSizes {
    pub(super) fn new(tasks: Arc<Mailbox<StoreTask>>) -> Self {
        Self { tasks, waiting: Mutex::default() }
    }

    /// Returns the bytes of each replica, or `None` unless the store responds within `limit`.
    pub(crate) async fn query(&self, limit: Duration) -> Option<Sizes> {
        let (sender, reply) = oneshot::channel();
        {
            let mut waiting = self.waiting.lock();
            // Expired queries would otherwise accumulate while the store is stalled.
            waiting.retain(|query| !query.is_closed());
            waiting.push(sender);
        }
        self.tasks.nudge();
        time::timeout(limit, reply).await.ok()?.ok()
    }

    /// Replies to the waiting queries. The store thread calls this once per batch of tasks.
    pub(crate) fn serve(&self, worker: &Worker<impl Store>) {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        if waiting.is_empty() {
            return;
        }
        let groups = worker.states().into_iter().map(|state| state.group);
        let sizes = groups.filter_map(|group| Some((group, worker.approximate_bytes(group)?)));
        let sizes: Sizes = Arc::new(sizes.collect());
        for query in waiting {
            drop(query.send(Arc::clone(&sizes)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn queries_of_a_stalled_store_expire_and_do_not_accumulate() {
        let sizes = ShardSizes::new(Arc::new(Mailbox::new()));
        for _ in 0..3 {
            assert_eq!(sizes.query(Duration::ZERO).await, None);
        }
        assert_eq!(sizes.waiting.lock().len(), 1);
    }
}
