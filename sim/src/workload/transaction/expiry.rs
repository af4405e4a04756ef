//! Keys that expire while prepared transactions lock them. This workload runs only in mixed plans,
//! in which all workloads share their keys.

use std::sync::Arc;
use std::time::Duration;

use ring_core::call::{Action, SemaphoreAction};
use ring_core::shard::kv::command::Expiry;

use super::{Draft, PARTITIONS, Transactor};
use crate::check::history::{Key, Value};
use crate::world::call::Ask;

impl Transactor {
    /// Commits a transaction that reads a key in one shard and writes to another shard. Clients act
    /// in simultaneous bursts. In each burst they all read the same key, so that their locks
    /// overlap. Some clients first set the key to expire soon.
    pub(super) async fn read_expiring(&mut self, burst: u64) -> Option<()> {
        let partition = burst % PARTITIONS;
        let key = self.key(partition, "k1");
        if self.rng.chance(1, 3) {
            self.set_expiring(&key).await?;
        }
        let mut draft = Draft::default();
        self.read(&mut draft, &key).await?;
        let own = self.key(partition + 1, &format!("w{}", self.home));
        draft.changes.insert(own, Some(format!("v{}", self.number())));
        self.commit(draft).await
    }

    /// Puts a key that expires within a few round trips, by its TTL or with the lease of its node.
    async fn set_expiring(&mut self, key: &Key) -> Option<()> {
        let time = self.rng.duration(self.round_trip, 6 * self.round_trip);
        // Releasing the node's leases makes the node's other calls fail, which is not allowed in a
        // healthy cluster.
        let is_bound = !self.is_quiet && self.rng.chance(1, 2);
        let life = if is_bound { Expiry::WhileUp } else { Expiry::After(time) };
        let value = Value::from(&*format!("v{}", self.number()));
        self.client.put_living(self.home, key, value, life).await?;
        if is_bound {
            let (sim, home) = (Arc::clone(&self.sim), self.home);
            madsim::task::spawn(async move {
                sim.time.sleep(time).await;
                let action = Action::Semaphore(SemaphoreAction::ReleaseAll);
                let ask = Ask { timeout: Duration::from_secs(5), partition: String::new(), action };
                sim.machines[home].inbox.call(ask).await;
            });
        }
        Some(())
    }
}
