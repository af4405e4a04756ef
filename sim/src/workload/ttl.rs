//! Logical clients that put expiring keys and read them back, to check that no key expires earlier
//! than the clocks excuse. `oracle/semaphore.rs` and `oracle/ttl.rs` check that none is late.

use std::sync::Arc;
use std::time::Duration;

use ring_core::ids::{len_u64, len_usize};
use ring_core::rng::Rng;
use ring_core::shard::kv::command::Expiry;
use serde_json::Map;

use crate::check::history::{Done, Key, Op, Recorder, Value};
use crate::plan::WorkloadSpec;
use crate::rng::substream;
use crate::workload::kv::Client;
use crate::world::Sim;
use crate::world::clock::Nanos;
use crate::world::net::nanos;

/// The number of partitions for expiring keys. They hold no other keys.
pub(crate) const PARTITIONS: u64 = 2;
/// The longest pause between two reads of a key.
const PAUSE: Duration = Duration::from_millis(900);
/// The longest time for which a key is polled.
const STAY: Duration = Duration::from_secs(12);

/// A client that puts and polls its own expiring key.
pub(crate) struct TtlClient {
    sim: Arc<Sim>,
    rng: Rng,
    client: Client,
    partition: String,
    name: String,
    /// Part of the key's name. It changes when a key is abandoned because its state is unknown.
    generation: u64,
    values: u64,
}

/// The name of a partition for expiring keys.
pub(crate) fn partition_of(number: u64) -> String {
    format!("t{}", number % PARTITIONS)
}

impl TtlClient {
    pub(crate) fn new(sim: Arc<Sim>, rng: Rng, number: u64, workload: &WorkloadSpec) -> Self {
        // Use the current time as the generation, so that the key name is unique.
        let generation = sim.now();
        let recorder = Recorder::new(Map::new());
        let client =
            Client::new(Arc::clone(&sim), recorder, rng.fork(substream::INNER_CLIENT), 0, workload);
        let (partition, name) = (partition_of(number), format!("k{}", number / PARTITIONS));
        Self { sim, rng, client, partition, name, generation, values: workload.first_value }
    }

    /// Repeatedly puts its key and polls it, until `until`.
    pub(crate) async fn work(mut self, until: Nanos) {
        while self.sim.now() < until {
            let machine = len_usize(self.rng.below(len_u64(self.sim.machines.len())));
            let life = match self.rng.chance(1, 3) {
                true => Expiry::WhileUp,
                false => {
                    let most = Duration::from_secs(if self.rng.chance(1, 2) { 2 } else { 9 });
                    Expiry::After(self.rng.duration(Duration::from_millis(100), most))
                }
            };
            let key = Key::new(&self.partition, &format!("{}.{}", self.name, self.generation));
            self.values += 1;
            let value = Value::Number(self.values);
            let begun = self.sim.now();
            let bound = self.sim.oracle(|oracle| oracle.leases.life_of(machine));
            let put = self.client.put_living(machine, &key, value, life).await;
            if put.is_none() {
                self.generation += 1;
                self.pause().await;
                continue;
            }
            let stay = self.rng.duration(Duration::ZERO, STAY);
            let end = until.min(self.sim.now() + nanos(stay));
            while self.sim.now() < end {
                self.pause().await;
                let get = Op::Get { key: key.clone(), local: false };
                if self.client.perform(&get).await != Some(Done::Value(None)) {
                    continue;
                }
                let now = self.sim.now();
                let is_early = if let Expiry::After(time) = life {
                    !self.sim.oracle(|oracle| {
                        oracle.may_have_ended(&self.partition, begun, nanos(time), now)
                    })
                } else {
                    let is_bound =
                        self.sim.oracle(|oracle| oracle.leases.life_of(machine)) == bound;
                    is_bound && self.sim.machines[machine].inbox.runs()
                };
                if is_early {
                    let problem =
                        format!("{key} set at {begun} for {life:?} expired early, at {now}");
                    self.sim.oracle(|oracle| oracle.fail("LEASE", problem));
                }
                break;
            }
        }
    }

    async fn pause(&mut self) {
        let pause = self.rng.duration(Duration::from_millis(1), PAUSE);
        self.sim.time.sleep(pause).await;
    }
}
