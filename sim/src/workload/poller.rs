//! Logical clients that read a few keys again and again through a machine's read cache, and change
//! them in every way. The oracle checks each hit. These clients also check (check CACHE):
//!
//! 1. A get of many keys shows one state.
//! 2. A read sees a write that its node has begun before it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{
    Action, Consistency, Failure, KeyAction, Reply, TransactionAction, put_action,
};
use ring_core::format::CHANGES_EXPIRIES;
use ring_core::ids::len_u64;
use ring_core::rng::Rng;
use ring_core::shard::command::{Change, Command};
use ring_core::shard::kv::command::{Expiry, KeyCommand};
use ring_core::shard::transaction::command::Op;

use super::pick;
use crate::lock;
use crate::plan::Plan;
use crate::rng::RngStream;
use crate::world::Sim;
use crate::world::call::{Ask, Ended};
use crate::world::clock::Nanos;
use crate::world::net::nanos;

/// A client that prefers the first machine.
pub(crate) struct Poller {
    sim: Arc<Sim>,
    rng: Rng,
    timeout: Duration,
    /// They are in different shards, if there are two.
    partitions: [String; 2],
    /// The counter from which this client derives unique values.
    number: u64,
    /// Whether all nodes and the cluster's format can change only an expiry.
    can_expire: bool,
}

impl Poller {
    pub(crate) fn new(sim: &Arc<Sim>, plan: &Plan, number: usize) -> Self {
        Self {
            sim: Arc::clone(sim),
            rng: RngStream::Pollers.of(plan.seed).fork(len_u64(number)),
            timeout: plan.workload.timeout,
            partitions: [12, 13].map(|number| plan.partition(number)),
            number: plan.workload.first_value + len_u64(number) * 100_000,
            can_expire: !plan.releases.has_older(),
        }
    }

    /// Makes calls until `until`.
    pub(crate) async fn work(mut self, until: Nanos) {
        while self.sim.now() < until {
            let (partition, key) = (pick(&mut self.rng, &self.partitions), self.key());
            match self.rng.below(40) {
                0 | 1 => self.write(&partition, key).await,
                2 => self.transact(key).await,
                3 => self.write_pair(&partition).await,
                4 => self.write_and_read(&partition, key).await,
                5..=8 => self.read_pair(&partition).await,
                9..=12 => drop(self.read(&partition, Action::Key(KeyAction::Ttl { key })).await),
                13..=15 => drop(self.call_anywhere(&partition, get(key)).await),
                16 if self.can_expire => self.expire(&partition, key).await,
                _ => drop(self.read(&partition, get(key)).await),
            }
            let pause = self.rng.duration(Duration::from_micros(100), Duration::from_millis(60));
            self.sim.time.sleep(pause).await;
        }
    }

    async fn write(&mut self, partition: &str, key: Bytes) {
        let time = self.rng.duration(Duration::from_millis(20), Duration::from_millis(1500));
        let wall_ms = lock(&self.sim.machines[0].clock).now(self.sim.now()).wall_ms;
        let expiry = match self.rng.below(8) {
            0 => return drop(self.call_anywhere(partition, Action::Delete { key }).await),
            1 | 2 => Expiry::After(time),
            3 | 4 => Expiry::At(wall_ms + self.rng.below(3000)),
            5 => Expiry::WhileUp,
            _ => Expiry::After(Duration::from_secs(600)).evictable(1024),
        };
        let put = put_action(key, self.value(), expiry);
        if let Action::Key(KeyAction::Write(command)) = put.clone() {
            let command = Command::Key { partition: partition.to_owned().into(), command };
            // A node that has just started may not know the cluster's format yet.
            self.sim.oracle(|oracle| oracle.evictions.on_request(&command, true));
        }
        self.call_anywhere(partition, put).await;
    }

    /// Shortens, extends or removes an expiry that a cache may hold.
    async fn expire(&mut self, partition: &str, key: Bytes) {
        let time = self.rng.duration(Duration::from_millis(20), Duration::from_millis(1500));
        let expiry = if self.rng.chance(1, 4) { Expiry::Never } else { Expiry::After(time) };
        let command = KeyCommand::expire(key.clone(), None, expiry);
        let ended = self.call_anywhere(partition, Action::Key(KeyAction::Write(command))).await;
        // A cluster that has crashed before its first entry awaits a finalization.
        let is_supported = self.sim.oracle(|oracle| oracle.cluster_format() >= CHANGES_EXPIRIES);
        if is_supported && matches!(ended, Ended::Answered(Err(Failure::Older))) {
            self.fail(format!("{partition} {key:?}: a change of the expiry ends with {ended:?}"));
        }
        self.read(partition, get(key)).await;
    }

    /// A transaction is acknowledged before its second shard has applied it.
    async fn transact(&mut self, key: Bytes) {
        let (partitions, value) = (self.partitions.clone(), self.value());
        let put = |partition: &String| Op::Put {
            partition: partition.clone().into(),
            key: key.clone(),
            value: value.clone(),
        };
        let mut ops = partitions.iter().map(put).collect();
        let (machine, timeout) = (self.any_machine(), nanos(self.timeout));
        let number = self.sim.oracle(|oracle| oracle.on_transaction(machine, timeout, &mut ops));
        let commit = self.ask("", Action::Transaction(TransactionAction::Commit { ops }));
        let ended = self.sim.call_cached(machine, commit, false).await;
        self.sim.oracle(|oracle| oracle.on_transaction_ended(number, &ended, self.sim.now()));
        let partition = pick(&mut self.rng, &partitions);
        self.read(&partition, get(key)).await;
    }

    async fn write_pair(&mut self, partition: &str) {
        let value = Some(self.value());
        let changes = PAIR.map(|key| Change { key: key.into(), value: value.clone() }).into();
        self.call_anywhere(partition, Action::Batch { changes }).await;
    }

    /// Checks rule 1.
    async fn read_pair(&mut self, partition: &str) {
        if self.rng.chance(1, 2) {
            let key = pick(&mut self.rng, &PAIR);
            self.read(partition, get(key.into())).await;
        }
        let action = Action::Key(KeyAction::GetMany { keys: PAIR.map(Bytes::from).into() });
        if let Ended::Answered(Ok(Reply::Values(values))) = self.read(partition, action).await
            && values[0] != values[1]
        {
            self.fail(format!("{partition}: a get of many keys shows {values:?}"));
        }
    }

    /// Checks rule 2.
    async fn write_and_read(&mut self, partition: &str, key: Bytes) {
        let (machine, value) = (self.home(), self.value());
        let put = self.ask(partition, Action::Put { key: key.clone(), value });
        let written = self.sim.call_cached(machine, put, false);
        let read = self.sim.call_cached(machine, self.ask(partition, get(key.clone())), true).await;
        if let Ended::Answered(Ok(Reply::Written { revision })) = written.await
            && let Ended::Answered(Ok(Reply::Value(Some((_, found))))) = read
            && found < revision
        {
            self.fail(format!(
                "{partition} {key:?}: {found:?} is read after a put of {revision:?}"
            ));
        }
    }

    async fn read(&mut self, partition: &str, action: Action) -> Ended {
        let machine = self.home();
        self.sim.call_cached(machine, self.ask(partition, action), true).await
    }

    /// Makes a call that does not hit, on any running node.
    async fn call_anywhere(&mut self, partition: &str, action: Action) -> Ended {
        let machine = self.any_machine();
        self.sim.call_cached(machine, self.ask(partition, action), false).await
    }

    /// The reader of the first machine also looks while that machine's node is down.
    fn home(&mut self) -> usize {
        if self.rng.chance(3, 4) { 0 } else { self.any_machine() }
    }

    fn any_machine(&mut self) -> usize {
        let serving = self.sim.serving();
        if serving.is_empty() { 0 } else { pick(&mut self.rng, &serving) }
    }

    fn ask(&self, partition: &str, action: Action) -> Ask {
        Ask { timeout: self.timeout, partition: partition.to_owned(), action }
    }

    fn key(&mut self) -> Bytes {
        pick(&mut self.rng, &["a", "b", "c"]).into()
    }

    fn value(&mut self) -> Bytes {
        self.number += 1;
        self.number.to_string().into()
    }

    fn fail(&self, problem: String) {
        self.sim.oracle(|oracle| oracle.fail("CACHE", problem));
    }
}

fn get(key: Bytes) -> Action {
    Action::Get { key, consistency: Consistency::Linearizable }
}

/// Two keys that are only written together.
const PAIR: [&str; 2] = ["left", "right"];
