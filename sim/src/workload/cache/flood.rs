//! A load for limited disks: floods of evictable pages, and bursts of changes of the expiries of
//! large values. One burst rewrites more than the reserve, although its commands are tiny.

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Reply};
use ring_core::shard::kv::command::{Expiry, KeyCommand};
use ring_core::shard::transaction::command::Op;

use super::{CacheUser, LONG_TTL};
use crate::plan::Plan;
use crate::workload::pick;
use crate::world::call::Ended;
use crate::world::clock::Nanos;

/// A client whose partitions no other client uses.
pub(crate) struct Flooder {
    user: CacheUser,
    partitions: [String; 2],
    reserve_bytes: u64,
    /// The number of large values whose write was acknowledged.
    stored: usize,
}

impl Flooder {
    /// `None` unless the plan has both caches and limited disks.
    pub(crate) fn new(user: CacheUser, plan: &Plan) -> Option<Self> {
        let reserve_bytes = plan.disk_bytes.filter(|_| plan.workload.cache_users > 0)? / 6;
        let partitions = [20, 21].map(|number| plan.partition(number));
        Some(Self { user, partitions, reserve_bytes, stored: 0 })
    }

    /// Works until `until`.
    pub(crate) async fn work(mut self, until: Nanos) {
        while self.user.sim.now() < until {
            if self.user.roam() {
                self.store_large_values(until).await;
                match self.user.rng.below(4) {
                    0 => self.write_pages().await,
                    1 => self.expire_in_transaction().await,
                    _ => self.expire_all().await,
                }
            }
            let pause = self.user.rng.duration(Duration::from_millis(1), Duration::from_secs(1));
            self.user.sim.time.sleep(pause).await;
        }
    }

    /// Deletes the large values, so that the healthy cluster has room for all other clients.
    pub(crate) async fn clear(mut self) {
        for place in 0..LARGE_VALUES {
            let (partition, key) = self.name_of(place);
            if self.user.roam() {
                self.user.call(&partition, Action::Delete { key }).await;
            }
        }
    }

    /// The first value is too large for a change of its expiry.
    async fn store_large_values(&mut self, until: Nanos) {
        while self.stored < LARGE_VALUES && self.user.sim.now() < until {
            let (partition, key) = self.name_of(self.stored);
            let value =
                self.user.value_of(self.reserve_bytes / if self.stored == 0 { 3 } else { 10 });
            let put = KeyCommand::Put { key, value, expiry: Expiry::Never };
            let ended = self.user.submit(&partition, put).await;
            if !matches!(ended, Ended::Answered(Ok(Reply::Written { .. }))) {
                return;
            }
            self.stored += 1;
        }
    }

    async fn write_pages(&mut self) {
        let partition = pick(&mut self.user.rng, &self.partitions);
        let expiry = Expiry::After(LONG_TTL).evictable(self.reserve_bytes / 8);
        let page = |_| {
            let key = Bytes::from(format!("f{}", self.user.rng.below(10)));
            let value = self.user.value_of(self.reserve_bytes / 32);
            (partition.clone(), KeyCommand::Put { key, value, expiry })
        };
        let writes = (0..8).map(page).collect();
        self.write_at_once(writes).await;
    }

    async fn expire_all(&mut self) {
        let expire = |place| {
            let (partition, key) = self.name_of(place);
            (partition, KeyCommand::expire(key, None, Expiry::After(LONG_TTL)))
        };
        let writes = (0..LARGE_VALUES).map(expire).collect();
        self.write_at_once(writes).await;
    }

    /// Changes one to three expiries in each partition. Three are too large together.
    async fn expire_in_transaction(&mut self) {
        let first = pick(&mut self.user.rng, &[0, 2, 4, 6, 8]);
        let count = pick(&mut self.user.rng, &[2, 4, 4, 6]);
        let expire = |place| {
            let (partition, key) = self.name_of(place);
            Op::expire((partition.into(), key), Expiry::After(LONG_TTL))
        };
        let ops = (first..first + count).map(expire).collect();
        self.user.commit(ops, Vec::new()).await;
    }

    async fn write_at_once(&self, writes: Vec<(String, KeyCommand<Bytes>)>) {
        let begin = |(partition, write): (String, _)| self.user.begin_write(&partition, write);
        for (command, pending) in Vec::from_iter(writes.into_iter().map(begin)) {
            self.user.end_change(&command, pending).await;
        }
    }

    /// The partition and the key of a large value.
    fn name_of(&self, place: usize) -> (String, Bytes) {
        (self.partitions[place % 2].clone(), format!("l{place}").into())
    }
}

/// Together they take over one and a half reserves.
const LARGE_VALUES: usize = 14;
